{{- /* A Secret, because passwords of users and routes are in it. */}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "gust.metadata" (list . (printf "%s-config" (include "gust.fullname" .))) | nindent 2 }}
stringData:
  nats.conf: |
    {{- include "gust.conf" . | trim | nindent 4 }}
{{- if or .Values.users .Values.config.admin.enabled }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "gust.metadata" (list . (include "gust.credentials" .)) | nindent 2 }}
data:
  {{- range $user, $password := include "gust.passwords" . | fromJson }}
  {{ $user }}: {{ $password | b64enc }}
  {{- end }}
{{- end }}
