{{- include "gust.check" . }}
{{- define "gust.container" }}
{{- $monitor := .Values.config.monitor }}
name: nats
image: {{ include "gust.image" . }}
{{- with .Values.container.image.pullPolicy | default .Values.global.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
args: [--config, /etc/nats-config/nats.conf]
env:
- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- { name: SERVER_NAME, value: {{ printf "%s$(POD_NAME)" .Values.config.serverNamePrefix }} }
{{- range $name, $value := .Values.container.env }}
- {{ ternary $value (dict "value" (toString $value)) (kindIs "map" $value) | merge (dict "name" $name) | toJson }}
{{- end }}
ports:
{{- range $name, $port := include "gust.ports" . | fromYaml }}
- {{ merge (dict "name" $name "containerPort" $port) (index $.Values.container.ports $name | default dict) | toJson }}
{{- end }}
# The server takes as many threads as it may use processors, and sizes its buffers by the memory.
resources: {{ (include "gust.size" . | fromJson).resources | toJson }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
lifecycle:
  # Clients are asked to move on before they are cut. It returns at once; the SIGTERM that
  # follows does not shorten this.
  preStop: { exec: { command: [nats-server, -sl=ldm=/var/run/nats/nats.pid] } }
{{- if $monitor.enabled }}
{{- $scheme := ternary "HTTPS" "HTTP" $monitor.tls.enabled }}
startupProbe:
  # Until all streams are recovered and have caught up, a quarter of an hour at most.
  httpGet: { path: "/healthz?js-started-only=true", port: monitor, scheme: {{ $scheme }} }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 180
readinessProbe:
  httpGet: { path: "/healthz?js-server-only=true", port: monitor, scheme: {{ $scheme }} }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 3
livenessProbe:
  httpGet: { path: "/healthz?js-enabled-only=true", port: monitor, scheme: {{ $scheme }} }
  periodSeconds: 30
  timeoutSeconds: 5
  failureThreshold: 3
{{- end }}
volumeMounts:
- { name: config, mountPath: /etc/nats-config, readOnly: true }
- { name: pid, mountPath: /var/run/nats }
{{- range include "gust.stores" . | fromYamlArray }}
- { name: {{ .name }}, mountPath: {{ .dir }} }
{{- end }}
{{- range include "gust.certificates" . | fromYamlArray }}
- { name: {{ .name }}, mountPath: {{ .dir }}, readOnly: true }
{{- end }}
{{- end }}

{{- define "gust.pod" }}
metadata:
  labels:
    {{- include "gust.selector" . | nindent 4 }}
    {{- with .Values.global.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- if .Values.podTemplate.configChecksumAnnotation }}
  annotations:
    # More people see pods than Secrets. Passwords are in what this is made of, so it is made by
    # a slow function: nobody can try many of them against it.
    checksum/config: {{ derivePassword 1 "maximum" (include "gust.conf" . | sha256sum) .Release.Name .Release.Namespace | sha256sum }}
  {{- end }}
spec:
  containers:
  - {{ include "gust.merged" (list . "gust.container" .Values.container.merge) | nindent 4 }}
  enableServiceLinks: false
  automountServiceAccountToken: false
  {{- if .Values.serviceAccount.enabled }}
  serviceAccountName: {{ .Values.serviceAccount.name | default (include "gust.fullname" .) }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  terminationGracePeriodSeconds: 60
  {{- with .Values.global.image.pullSecretNames }}
  imagePullSecrets:
  {{- range . }}
  - { name: {{ . }} }
  {{- end }}
  {{- end }}
  topologySpreadConstraints:
  {{- range $key, $rule := .Values.podTemplate.topologySpreadConstraints }}
  {{- if $rule }}
  - {{ merge (dict "topologyKey" $key "labelSelector" (dict "matchLabels" (include "gust.selector" $ | fromYaml))) $rule | toJson }}
  {{- end }}
  {{- end }}
  volumes:
  - name: config
    secret: { secretName: {{ include "gust.fullname" . }}-config }
  - { name: pid, emptyDir: {} }
  {{- range include "gust.stores" . | fromYamlArray }}
  {{- if not .pvc.enabled }}
  - { name: {{ .name }}, emptyDir: {} }
  {{- end }}
  {{- end }}
  {{- range include "gust.certificates" . | fromYamlArray }}
  - {{ merge (dict "name" .name) .source | toJson }}
  {{- end }}
{{- end }}

{{- define "gust.statefulset" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "gust.metadata" (list . (.Values.statefulSet.name | default (include "gust.fullname" .))) | nindent 2 }}
spec:
  replicas: {{ include "gust.replicas" . }}
  serviceName: {{ .Values.headlessService.name | default (printf "%s-headless" (include "gust.fullname" .)) }}
  # Servers need each other to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "gust.selector" . | nindent 6 }}
  template:
    {{- include "gust.merged" (list . "gust.pod" .Values.podTemplate.merge) | nindent 4 }}
  volumeClaimTemplates:
  {{- range include "gust.stores" . | fromYamlArray }}
  {{- if .pvc.enabled }}
  {{- $claim := dict "metadata" (dict "name" .name) "spec" (dict "accessModes" (list "ReadWriteOnce") "resources" (dict "requests" (dict "storage" .pvc.size))) }}
  {{- with .pvc.storageClassName }}{{ $_ := set $claim.spec "storageClassName" . }}{{ end }}
  - {{ mergeOverwrite $claim (.pvc.merge | default dict) | toJson }}
  {{- end }}
  {{- end }}
{{- end }}
{{ include "gust.merged" (list . "gust.statefulset" .Values.statefulSet.merge) }}
