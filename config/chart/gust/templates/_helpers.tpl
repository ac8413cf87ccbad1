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

{{- /* By rising size: name, processor, memory, most connections, room for streams in memory. */ -}}
{{- define "gust.presets" -}}
- [nano,    250m, 128Mi,   500, "0"]
- [micro,   500m, 256Mi,  2000, 32Mi]
- [small,   "1",  512Mi,  5000, 96Mi]
- [medium,  "1",  1Gi,   10000, 192Mi]
- [large,   "2",  2Gi,   20000, 384Mi]
- [xlarge,  "4",  4Gi,   40000, 768Mi]
- [2xlarge, "8",  8Gi,   64000, 1536Mi]
{{- end }}

{{- /* The size of a server: resources, memory (its limit), connections, and room for streams in
       memory. Resources that are given replace the preset's, and the rest follows their memory. */ -}}
{{- define "gust.size" -}}
{{- $presets := include "gust.presets" . | fromYamlArray }}
{{- $row := list }}
{{- range $presets }}{{ if eq (first .) $.Values.preset }}{{ $row = . }}{{ end }}{{ end }}
{{- $merged := dig "resources" dict (.Values.container.merge | default dict) | default dict }}
{{- $resources := mergeOverwrite (deepCopy (.Values.container.resources | default dict)) (deepCopy $merged) }}
{{- if not $resources }}
{{- $both := dict "cpu" (index $row 1) "memory" (index $row 2) }}
{{- $resources = dict "requests" $both "limits" $both }}
{{- end }}
{{- $memory := ($resources.limits | default dict).memory }}
{{- if $memory }}
{{- $row = first $presets }}
{{- range $presets }}
{{- if le (include "gust.bytes" (index . 2) | int64) (include "gust.bytes" $memory | int64) }}{{ $row = . }}{{ end }}
{{- end }}
{{- end }}
{{- dict "resources" $resources "memory" $memory "connections" (ternary 0 (index $row 3) (empty $memory)) "room" (last $row) | toJson }}
{{- end }}

{{- /* A quantity of Kubernetes as a number. */ -}}
{{- define "gust.bytes" -}}
{{- $number := regexFind "^[0-9.]+([eE][+-]?[0-9]+)?" (toString .) }}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := get $units (trimPrefix $number (toString .)) }}
{{- if not (and $number $unit) }}{{ fail (printf "%v is no amount of memory. Write it with Ki, Mi, Gi or Ti, as in 2Gi." .) }}{{ end }}
{{- mulf $number $unit | int64 }}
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

{{- /* Volumes that the server writes to: name, directory, claim. JetStream needs one also for
       streams in memory. */ -}}
{{- define "gust.stores" -}}
{{- $name := include "gust.fullname" . -}}
{{- with .Values.config.jetstream }}
{{- if .enabled }}
- { name: {{ .fileStore.pvc.name | default (printf "%s-js" $name) }}, dir: {{ .fileStore.dir }}, pvc: {{ ternary .fileStore.pvc (dict "enabled" false) .fileStore.enabled | toJson }} }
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
