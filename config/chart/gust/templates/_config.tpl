{{- /* The configuration as a map; gust.conf writes it down. */ -}}
{{- define "gust.config" -}}
{{- $size := include "gust.size" $ | fromJson -}}
{{- with .Values.config }}
server_name: << $SERVER_NAME >>
port: {{ .nats.port }}
{{- with $size.connections }}
max_connections: {{ . }}
{{- end }}
pid_file: /var/run/nats/nats.pid
# Together less than the pod's terminationGracePeriodSeconds.
lame_duck_grace_period: 10s
lame_duck_duration: 30s
{{- if .monitor.enabled }}
{{ ternary "https_port" "http_port" .monitor.tls.enabled }}: {{ .monitor.port }}
{{- end }}
{{- if .nats.tls.enabled }}
tls: {{ include "gust.tls" (list $ .nats.tls) }}
{{- end }}
{{- with .websocket }}
{{- if .enabled }}
websocket:
  port: {{ .port }}
  {{- if .tls.enabled }}
  tls: {{ include "gust.tls" (list $ .tls) }}
  {{- else }}
  no_tls: true
  {{- end }}
{{- end }}
{{- end }}
{{- range $name, $block := pick . "leafnodes" "gateway" "mqtt" "admin" }}
{{- if .enabled }}
{{ $name }}:
  port: {{ .port }}
  {{- if .tls.enabled }}
  tls: {{ include "gust.tls" (list $ .tls) }}
  {{- end }}
  {{- if eq $name "leafnodes" }}
  no_advertise: true
  {{- else if eq $name "gateway" }}
  name: {{ dig "name" ($.Values.statefulSet.name | default (include "gust.fullname" $)) ($.Values.config.cluster.merge | default dict) }}
  {{- else if eq $name "admin" }}
  host: {{ ternary "0.0.0.0" "127.0.0.1" .tls.enabled }}
  users: [{{ dict "user" "console" "role" "admin" "password" (include "gust.passwords" $ | fromJson).console | toJson }}]
  {{- end }}
{{- end }}
{{- end }}
{{- if include "gust.clustered" $ }}
cluster: {{ include "gust.cluster" $ | fromYaml | toJson }}
{{- end }}
{{- with .jetstream }}
{{- if .enabled }}
jetstream:
  max_memory_store: << {{ ternary (.memoryStore.maxSize | default $size.room) "0" .memoryStore.enabled }} >>
  store_dir: {{ .fileStore.dir }}
  {{- if .fileStore.enabled }}
  max_file_store: << {{ .fileStore.maxSize | default .fileStore.pvc.size }} >>
  {{- else }}
  max_file_store: 0
  {{- end }}
{{- end }}
{{- end }}
{{- if .resolver.enabled }}
resolver: { dir: {{ .resolver.dir }} }
{{- end }}
{{- end }}
{{- include "gust.logins" $ }}
{{- end }}

{{- define "gust.cluster" -}}
{{- with .Values.config.cluster }}
{{- $name := $.Values.statefulSet.name | default (include "gust.fullname" $) }}
{{- $domain := $.Values.headlessService.name | default (printf "%s-headless" (include "gust.fullname" $)) }}
{{- if .routeURLs.useFQDN }}
{{- $domain = printf "%s.%s.svc.%s" $domain ($.Values.namespaceOverride | default $.Release.Namespace) .routeURLs.k8sClusterDomain }}
{{- end }}
{{- $login := "" }}
{{- with .routeURLs }}
{{- if .password }}
{{- /* Only in a query does a plus stand for a space. */}}
{{- $login = printf "%s:%s@" (urlquery .user) (urlquery .password) | replace "+" "%20" }}
authorization: {{ dict "user" .user "password" .password | toJson }}
{{- end }}
{{- end }}
name: {{ $name }}
port: {{ .port }}
no_advertise: {{ .noAdvertise }}
{{- if .tls.enabled }}
tls: {{ include "gust.tls" (list $ .tls) }}
{{- end }}
# All servers, this one too: it finds itself and goes on.
routes:
{{- range $i := until (int .replicas) }}
- {{ printf "%s://%s%s-%d.%s:%d" (ternary "tls" "nats" $.Values.config.cluster.tls.enabled) $login $name $i $domain (int $.Values.config.cluster.port) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A tls block: (list $ VALUES) */ -}}
{{- define "gust.tls" -}}
{{- $ca := (first .).Values.tlsCA -}}
{{- with last . -}}
{{- $made := dict -}}
{{- if .secretName -}}
{{- $made = dict "cert_file" (printf "%s/%s" .dir .cert) "key_file" (printf "%s/%s" .dir .key) -}}
{{- end -}}
{{- if $ca.enabled }}{{ $_ := set $made "ca_file" (printf "%s/%s" $ca.dir $ca.key) }}{{ end -}}
{{- mergeOverwrite $made (deepCopy (.merge | default dict)) | toJson -}}
{{- end -}}
{{- end }}

{{- /* Passwords by user: given, or those of the release before, or new ones; the same for all
       templates of one rendering. */ -}}
{{- define "gust.passwords" -}}
{{- if not (hasKey $ "passwords") }}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace }}
{{- $secret := lookup "v1" "Secret" $namespace (include "gust.credentials" .) }}
{{- $before := dig "data" dict ($secret | default dict) }}
{{- $passwords := dict }}
{{- $users := deepCopy .Values.users }}
{{- if .Values.config.admin.enabled }}{{ $_ := set $users "console" .Values.config.admin }}{{ end }}
{{- range $user, $given := $users }}
{{- $kept := index $before $user | default "" | b64dec }}
{{- $_ := set $passwords $user (dig "password" "" ($given | default dict) | default $kept | default (randAlphaNum 32)) }}
{{- end }}
{{- $_ := set $ "passwords" $passwords }}
{{- end }}
{{- toJson $.passwords }}
{{- end }}

{{- /* Users without an account belong to the default one. */ -}}
{{- define "gust.logins" -}}
{{- $passwords := include "gust.passwords" . | fromJson }}
{{- $here := list }}
{{- $accounts := dict }}
{{- range $user, $given := .Values.users }}
{{- $login := dict "user" $user "password" (index $passwords $user) }}
{{- with dig "permissions" dict ($given | default dict) }}{{ $_ := set $login "permissions" . }}{{ end }}
{{- with dig "account" "" ($given | default dict) }}
{{- $account := index $accounts . | default (dict "users" list) }}
{{- if and $.Values.config.jetstream.enabled (ne . "$SYS") }}{{ $_ := set $account "jetstream" "enabled" }}{{ end }}
{{- $_ := set $account "users" (append $account.users $login) }}
{{- $_ := set $accounts . $account }}
{{- else }}
{{- $here = append $here $login }}
{{- end }}
{{- end }}
{{- with $here }}
authorization: {{ dict "users" . | toJson }}
{{- end }}
{{- with $accounts }}
accounts: {{ toJson . }}
{{- end }}
{{- end }}

{{- /* The file: what the chart makes, with each block's `merge`. */ -}}
{{- define "gust.conf" -}}
{{- $config := include "gust.config" . | fromYaml }}
{{- with $config.Error }}{{ fail . }}{{ end }}
{{- range $name := list "websocket" "cluster" "jetstream" "resolver" "leafnodes" "gateway" "mqtt" "admin" }}
{{- if hasKey $config $name }}
{{- $_ := set $config $name (mergeOverwrite (index $config $name) (deepCopy (index $.Values.config $name "merge" | default dict))) }}
{{- end }}
{{- end }}
{{- $config = mergeOverwrite $config (deepCopy (.Values.config.merge | default dict)) }}
{{- range $key, $value := $config }}
{{- if ne (toString $value) "<nil>" }}
{{ include "gust.key" $key }}{{ include "gust.value" (list $value "") }}
{{- end }}
{{- end }}
{{ end }}

{{- define "gust.key" -}}
{{- if hasSuffix "$include" . }}include {{ else if regexMatch "^[A-Za-z_]+$" . }}{{ . }}: {{ else }}{{ toRawJson . }}: {{ end }}
{{- end }}

{{- /* (list VALUE INDENT) */ -}}
{{- define "gust.value" -}}
{{- $value := first . }}{{ $indent := last . }}{{ $deeper := printf "%s  " $indent }}
{{- if kindIs "map" $value }}{
{{- range $key, $inner := $value }}{{ if ne (toString $inner) "<nil>" }}
{{ $deeper }}{{ include "gust.key" $key }}{{ include "gust.value" (list $inner $deeper) }}
{{- end }}{{ end }}
{{ $indent }}}
{{- else if kindIs "slice" $value }}[
{{- range $value }}
{{ $deeper }}{{ include "gust.value" (list . $deeper) }}
{{- end }}
{{ $indent }}]
{{- else if and (kindIs "string" $value) (regexMatch "^<<.*>>$" $value) }}{{ $value | trimPrefix "<<" | trimSuffix ">>" | trim }}
{{- else }}{{ toRawJson $value }}
{{- end }}
{{- end }}
