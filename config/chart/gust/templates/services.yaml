{{- define "gust.service" }}
apiVersion: v1
kind: Service
metadata:
  {{- include "gust.metadata" (list . (.Values.service.name | default (include "gust.fullname" .))) | nindent 2 }}
spec:
  selector:
    {{- include "gust.selector" . | nindent 4 }}
  ports:
  {{- range $name, $port := include "gust.ports" . | fromYaml }}
  {{- if dig $name "enabled" false $.Values.service.ports }}
  - { name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }} }
  {{- end }}
  {{- end }}
{{- end }}

{{- define "gust.headless" }}
apiVersion: v1
kind: Service
metadata:
  {{- include "gust.metadata" (list . (.Values.headlessService.name | default (printf "%s-headless" (include "gust.fullname" .)))) | nindent 2 }}
spec:
  clusterIP: None
  # Servers look for each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "gust.selector" . | nindent 4 }}
  ports:
  {{- range $name, $port := include "gust.ports" . | fromYaml }}
  - { name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }} }
  {{- end }}
{{- end }}
{{- define "gust.ingress" }}
{{- $service := .Values.service.name | default (include "gust.fullname" .) }}
{{- with .Values.config.websocket.ingress }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "gust.metadata" (list $ (.name | default (printf "%s-ws" (include "gust.fullname" $)))) | nindent 2 }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  rules:
  {{- range $host := .hosts }}
  - host: {{ $host | quote }}
    http:
      paths:
      - path: {{ $.Values.config.websocket.ingress.path }}
        pathType: {{ $.Values.config.websocket.ingress.pathType }}
        backend: { service: { name: {{ $service }}, port: { name: websocket } } }
  {{- end }}
  {{- if .tlsSecretName }}
  tls:
  - { secretName: {{ .tlsSecretName }}, hosts: {{ toJson .hosts }} }
  {{- end }}
{{- end }}
{{- end }}
{{- if .Values.config.websocket.ingress.enabled }}
{{ include "gust.merged" (list . "gust.ingress" .Values.config.websocket.ingress.merge) }}
---
{{- end }}
{{- if (include "gust.ports" . | fromYaml).admin }}
# Apart from the clients' Service, which may be a load balancer.
apiVersion: v1
kind: Service
metadata:
  {{- include "gust.metadata" (list . (printf "%s-admin" (include "gust.fullname" .))) | nindent 2 }}
spec:
  sessionAffinity: ClientIP
  selector:
    {{- include "gust.selector" . | nindent 4 }}
  ports:
  - { name: admin, port: {{ .Values.config.admin.port }}, targetPort: admin }
---
{{- end }}
{{- if .Values.service.enabled }}
{{ include "gust.merged" (list . "gust.service" .Values.service.merge) }}
---
{{- end }}
{{ include "gust.merged" (list . "gust.headless" .Values.headlessService.merge) }}
