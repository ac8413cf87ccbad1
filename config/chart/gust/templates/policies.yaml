{{- define "gust.disruption" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "gust.metadata" (list . (.Values.podDisruptionBudget.name | default (include "gust.fullname" .))) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "gust.selector" . | nindent 6 }}
{{- end }}

{{- define "gust.network" }}
{{- $ports := include "gust.ports" . | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "gust.metadata" (list . (include "gust.fullname" .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "gust.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports:
    {{- range $name, $port := omit $ports "cluster" "gateway" "monitor" "admin" }}
    - { port: {{ $name }} }
    {{- end }}
    {{- with .Values.networkPolicy.clients }}
    from: {{ toJson . }}
    {{- end }}
  {{- range $name, $port := pick $ports "monitor" "admin" }}
  - ports: [{ port: {{ $name }} }]
    {{- with $.Values.networkPolicy.monitoring }}
    from: {{ toJson . }}
    {{- end }}
  {{- end }}
  {{- if $ports.gateway }}
  - ports: [{ port: gateway }]
    from: {{ toJson .Values.networkPolicy.gateways }}
  {{- end }}
  {{- if $ports.cluster }}
  - ports: [{ port: cluster }]
    from:
    - podSelector:
        matchLabels:
          {{- include "gust.selector" . | nindent 10 }}
  {{- end }}
{{- end }}
{{- define "gust.account" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "gust.metadata" (list . (.Values.serviceAccount.name | default (include "gust.fullname" .))) | nindent 2 }}
{{- end }}
{{- if .Values.serviceAccount.enabled }}
{{ include "gust.merged" (list . "gust.account" .Values.serviceAccount.merge) }}
---
{{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
{{ include "gust.merged" (list . "gust.disruption" .Values.podDisruptionBudget.merge) }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
{{ include "gust.merged" (list . "gust.network" .Values.networkPolicy.merge) }}
{{- end }}
