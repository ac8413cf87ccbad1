{{- if and .Values.external (not (or .Values.users .Values.config.merge)) }}
{{- fail "external: everybody who reaches the address could do everything. Declare users." }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.secretName) }}
{{- fail "tls.enabled: this package issues no certificate. Name the Secret of one in tls.secretName." }}
{{- end }}
{{- if and .Values.external (not .Values.tls.secretName) (not (hasKey .Values.tls "enabled")) }}
{{- fail "external: passwords would cross the network in plain text. Set tls.secretName, or tls.enabled to false." }}
{{- end }}
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: {{ .Release.Name }}-system
  labels: { sharding.fluxcd.io/key: tenants }
spec:
  chartRef: { kind: OCIRepository, name: gust, namespace: cozy-system }
  interval: 10m
  # Five servers restart one after the other, and each may take a minute to leave.
  timeout: 15m
  values:
    fullnameOverride: {{ .Release.Name }}
    credentials: { name: {{ .Release.Name }}-credentials }
    preset: {{ .Values.resourcesPreset }}
    users: {{ toJson .Values.users }}
    container:
      image: { registry: registry.example.com }
      {{- with .Values.resources }}
      resources: {{ dict "requests" . "limits" . | toJson }}
      {{- end }}
    config:
      cluster: { enabled: true, replicas: {{ .Values.replicas }} }
      jetstream:
        enabled: {{ .Values.jetstream.enabled }}
        fileStore:
          pvc: {{ dict "size" .Values.jetstream.size "storageClassName" .Values.storageClass | toJson }}
      {{- if and .Values.tls.secretName (dig "enabled" true .Values.tls) }}
      nats: { tls: { enabled: true, secretName: {{ quote .Values.tls.secretName }} } }
      {{- end }}
      resolver: {{ toJson .Values.config.resolver }}
      merge: {{ toJson .Values.config.merge }}
    promExporter: { podMonitor: { enabled: true } }
    {{- if .Values.external }}
    service: { merge: { spec: { type: LoadBalancer } } }
    {{- end }}
---
# How the platform knows whether the servers are up: streams need a majority.
apiVersion: cozystack.io/v1alpha1
kind: WorkloadMonitor
metadata: { name: {{ .Release.Name }} }
spec:
  selector: { app.kubernetes.io/instance: {{ .Release.Name }}-system }
  replicas: {{ .Values.replicas }}
  minReplicas: {{ div .Values.replicas 2 | add1 }}
  kind: nats
  type: nats
  version: {{ .Chart.AppVersion }}
