{{- define "gust.podMonitor" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "gust.metadata" (list . (.Values.promExporter.podMonitor.name | default (include "gust.fullname" .))) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "gust.selector" . | nindent 6 }}
  podMetricsEndpoints:
  - port: monitor
    path: /metrics
    {{- if .Values.config.monitor.tls.enabled }}
    scheme: https
    # Pods are asked by their address, which no certificate names.
    tlsConfig: { insecureSkipVerify: true }
    {{- end }}
{{- end }}

{{- define "gust.rules" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "gust.metadata" (list . (include "gust.fullname" .)) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.promExporter.podMonitor.enabled }}
{{ include "gust.merged" (list . "gust.podMonitor" .Values.promExporter.podMonitor.merge) }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
{{ include "gust.merged" (list . "gust.rules" .Values.prometheusRule.merge) }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $metadata := include "gust.metadata" (list . (printf "%s-dashboard" (include "gust.fullname" .))) | fromYaml }}
  {{- mergeOverwrite $metadata (dict "labels" .Values.dashboard.labels) | toYaml | nindent 2 }}
data:
  gust.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
