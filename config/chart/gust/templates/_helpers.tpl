{{- define "gust.fullname" -}}
{{- .Values.fullnameOverride | default .Release.Name | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "gust.credentials" -}}
{{- .Values.credentials.name | default (printf "%s-credentials" .Release.Name) }}
{{- end }}

{{- define "gust.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* Metadata of an object: (list $ NAME) */ -}}
{{- define "gust.metadata" -}}
{{- $ := first . -}}
name: {{ last . }}
namespace: {{ $.Values.namespaceOverride | default $.Release.Namespace }}
labels:
  {{- include "gust.selector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ $.Chart.Name }}-{{ $.Chart.Version }}
  {{- with $.Values.global.labels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- /* What the template NAME makes, with the user's `merge` laid over it: (list $ NAME MERGE) */ -}}
{{- define "gust.merged" -}}
{{- $made := include (index . 1) (first .) | fromYaml -}}
{{- with $made.Error }}{{ fail (printf "template %s: %s" (index $ 1) .) }}{{ end -}}
{{- mergeOverwrite $made (deepCopy (last . | default dict)) | toYaml }}
{{- end }}

{{- define "gust.replicas" -}}
{{- with .Values.config.cluster }}{{ ternary .replicas 1 .enabled }}{{ end }}
{{- end }}

{{- /* Whether there are routes: one server alone would wait for others before it has streams. */ -}}
{{- define "gust.clustered" -}}
{{- if and .Values.config.cluster.enabled (gt (include "gust.replicas" . | int) 1) }}yes{{ end }}
{{- end }}

{{- /* Processor, memory, most connections, room for streams in memory. */ -}}
{{- define "gust.preset" -}}
{{- index (dict
  "nano"    (list "250m" "128Mi"   500 "0")
  "micro"   (list "500m" "256Mi"  2000 "32Mi")
  "small"   (list "1"    "512Mi"  5000 "96Mi")
  "medium"  (list "1"    "1Gi"   10000 "192Mi")
  "large"   (list "2"    "2Gi"   20000 "384Mi")
  "xlarge"  (list "4"    "4Gi"   40000 "768Mi")
  "2xlarge" (list "8"    "8Gi"   64000 "1536Mi")) .Values.preset | toJson }}
{{- end }}

{{- define "gust.image" -}}
{{- $image := .Values.container.image -}}
{{- $name := printf "%s:%s" $image.repository ($image.tag | default .Chart.AppVersion | toString) -}}
{{- with $image.digest }}{{ $name = printf "%s@%s" $image.repository . }}{{ end -}}
{{- with $image.registry | default .Values.global.image.registry }}{{ $name = printf "%s/%s" . $name }}{{ end -}}
{{- $image.fullImageName | default $name }}
{{- end }}

{{- /* The open ports by name, in the order of the services. */ -}}
{{- define "gust.ports" -}}
{{- with .Values.config }}
nats: {{ .nats.port }}
{{- range $name, $block := pick . "websocket" "leafnodes" "gateway" "mqtt" }}
{{- if $block.enabled }}
{{ $name }}: {{ $block.port }}
{{- end }}
{{- end }}
{{- if and .admin.enabled .admin.tls.enabled }}
admin: {{ .admin.port }}
{{- end }}
{{- if include "gust.clustered" $ }}
cluster: {{ .cluster.port }}
{{- end }}
{{- if .monitor.enabled }}
monitor: {{ .monitor.port }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Volumes of the pods that outlive them: name, directory, claim. */ -}}
{{- define "gust.stores" -}}
{{- $name := include "gust.fullname" . -}}
{{- with .Values.config.jetstream }}
{{- if and .enabled .fileStore.enabled }}
- { name: {{ .fileStore.pvc.name | default (printf "%s-js" $name) }}, dir: {{ .fileStore.dir }}, pvc: {{ toJson .fileStore.pvc }} }
{{- end }}
{{- end }}
{{- with .Values.config.resolver }}
{{- if .enabled }}
- { name: {{ .pvc.name | default (printf "%s-resolver" $name) }}, dir: {{ .dir }}, pvc: {{ toJson .pvc }} }
{{- end }}
{{- end }}
{{- end }}

{{- /* Mounted certificates: name, directory, and the source as a volume has it. */ -}}
{{- define "gust.certificates" -}}
{{- range $name := list "nats" "websocket" "cluster" "leafnodes" "gateway" "mqtt" "admin" }}
{{- $block := index $.Values.config $name }}
{{- if and (dig "enabled" true $block) $block.tls.enabled $block.tls.secretName }}
- { name: {{ $name }}-tls, dir: {{ $block.tls.dir }}, source: { secret: { secretName: {{ $block.tls.secretName }} } } }
{{- end }}
{{- end }}
{{- with .Values.tlsCA }}
{{- if .enabled }}
- name: tls-ca
  dir: {{ .dir }}
  source: {{ ternary (dict "configMap" (dict "name" .configMapName)) (dict "secret" (dict "secretName" .secretName)) (not (empty .configMapName)) | toJson }}
{{- end }}
{{- end }}
{{- end }}
