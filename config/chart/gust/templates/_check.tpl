{{- /* What a schema cannot say with its reason. Each refusal names the value and the remedy. */ -}}
{{- define "gust.check" -}}
{{- include "gust.checkRunning" . }}
{{- range $name, $remedy := dict
  "natsBox" "Run the nats tool on your machine, through `kubectl port-forward`."
  "reloader" "A changed configuration restarts the servers; after a certificate is renewed, run `nats-server -sl=reload=/var/run/nats/nats.pid` in each pod." }}
{{- if and (hasKey $.Values $name) (dig "enabled" true (index $.Values $name)) }}
{{- fail (printf "%s is not part of this chart. Set %s.enabled to false. %s" $name $name $remedy) }}
{{- end }}
{{- end }}
{{- with .Values.config }}
{{- range $name, $size := dict
  "jetstream.fileStore.pvc.size" .jetstream.fileStore.pvc.size
  "jetstream.fileStore.maxSize" .jetstream.fileStore.maxSize
  "jetstream.memoryStore.maxSize" .jetstream.memoryStore.maxSize
  "resolver.pvc.size" .resolver.pvc.size }}
{{- if not (or (kindIs "invalid" $size) (regexMatch "^[1-9][0-9]*[KMGT]i?$" (toString $size))) }}
{{- fail (printf "config.%s is %q. Write a whole number with Ki, Mi, Gi or Ti, as in 20Gi." $name (toString $size)) }}
{{- end }}
{{- end }}
{{- if and .cluster.enabled (not (has (int .cluster.replicas) (list 1 3 5))) }}
{{- fail (printf "config.cluster.replicas is %d: streams need a majority of the servers, so an even number survives no more failures than one server less, and two none at all. Use 1, 3 or 5." (int .cluster.replicas)) }}
{{- end }}
{{- if .profiling.enabled }}
{{- fail "config.profiling.enabled: the server has no profiling yet. Set it to false." }}
{{- end }}
{{- if and .gateway.enabled $.Values.networkPolicy.enabled (not $.Values.networkPolicy.gateways) }}
{{- fail "networkPolicy: a gateway sees all accounts, so its port is not opened to everybody. Name the other clusters in networkPolicy.gateways." }}
{{- end }}
{{- if and .mqtt.enabled (not .jetstream.enabled) }}
{{- fail "config.mqtt.enabled: MQTT keeps its sessions in streams. Set config.jetstream.enabled." }}
{{- end }}
{{- if and .admin.enabled (hasKey $.Values.users "console") }}
{{- fail "users.console: with config.admin that name is the console's in the Secret of the passwords. Rename the user." }}
{{- end }}
{{- if and .monitor.tls.enabled (not .nats.tls.enabled) }}
{{- fail "config.monitor.tls.enabled: monitoring uses the certificate of config.nats.tls. Enable that too." }}
{{- end }}
{{- range $name := list "nats" "websocket" "cluster" "leafnodes" "gateway" "mqtt" "admin" }}
{{- $block := index $.Values.config $name }}
{{- if and (dig "enabled" true $block) $block.tls.enabled (not $block.tls.secretName) (not $block.tls.merge) }}
{{- fail (printf "config.%s.tls.enabled: there is no certificate. Name its Secret in config.%s.tls.secretName." $name $name) }}
{{- end }}
{{- end }}
{{- if and .websocket.ingress.enabled (not (and .websocket.enabled .websocket.ingress.hosts $.Values.service.enabled)) }}
{{- fail "config.websocket.ingress.enabled: it leads hosts to the service. Set config.websocket.enabled, service.enabled and at least one of config.websocket.ingress.hosts." }}
{{- end }}
{{- if ne (empty .cluster.routeURLs.user) (empty .cluster.routeURLs.password) }}
{{- fail "config.cluster.routeURLs: user and password go together. Give both or none." }}
{{- end }}
{{- with .jetstream }}
{{- if and .enabled (not .fileStore.enabled) (not .memoryStore.enabled) }}
{{- fail "config.jetstream: neither fileStore nor memoryStore is enabled, so there is no place for streams. Enable one of them." }}
{{- end }}
{{- if and .enabled .memoryStore.enabled }}
{{- $size := include "gust.size" $ | fromJson }}
{{- if and (not .memoryStore.maxSize) (eq $size.room "0") }}
{{- fail "config.jetstream.memoryStore: a server of this size has no room for streams in memory. Use a larger preset or memory limit, or set memoryStore.maxSize." }}
{{- end }}
{{- if and .memoryStore.maxSize $size.memory (ge (include "gust.bytes" .memoryStore.maxSize | int64) (include "gust.bytes" $size.memory | int64)) }}
{{- fail (printf "config.jetstream.memoryStore.maxSize is %s, but a server is killed when it uses %v of memory. Lower it, or use a larger preset or memory limit." .memoryStore.maxSize $size.memory) }}
{{- end }}
{{- end }}
{{- end }}
{{- if .jetstream.enabled }}
{{- $accounts := false }}
{{- range $.Values.users }}{{ if not (has (dig "account" "" (. | default dict)) (list "" "$SYS")) }}{{ $accounts = true }}{{ end }}{{ end }}
{{- range $user, $given := $.Values.users }}
{{- if and $accounts (not (dig "account" "" ($given | default dict))) }}
{{- fail (printf "users.%s has no account, and beside others the default one has no JetStream. Give each user an account. Streams of the default one stay there: take them along with `nats account backup` and `restore`." $user) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and .resolver.enabled $.Values.users }}
{{- fail "users: with config.resolver the operator's accounts have the users. Remove one of the two." }}
{{- end }}
{{- if and $.Values.users (or (hasKey .merge "authorization") (hasKey .merge "accounts")) }}
{{- fail "users: config.merge has authorization or accounts as well, which would replace them. Declare all users in one place." }}
{{- end }}
{{- end }}
{{- if and .Values.tlsCA.enabled (not .Values.tlsCA.configMapName) (not .Values.tlsCA.secretName) }}
{{- fail "tlsCA.enabled: name the bundle in tlsCA.configMapName or tlsCA.secretName." }}
{{- end }}
{{- if and (or .Values.promExporter.podMonitor.enabled) (not .Values.config.monitor.enabled) }}
{{- fail "promExporter.podMonitor.enabled: the metrics are on the monitoring port. Set config.monitor.enabled." }}
{{- end }}
{{- end }}

{{- /* Over a release of the official chart Helm would turn the Services away from its pods and then
       fail at the selector, which cannot change; or it would delete a StatefulSet of another name. */ -}}
{{- define "gust.checkRunning" -}}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace }}
{{- $own := .Values.statefulSet.name | default (include "gust.fullname" .) }}
{{- range $name := list $own (printf "%s-nats" .Release.Name) }}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $has := .spec.selector.matchLabels | default dict }}
{{- $wants := (include "gust.merged" (list $ "gust.statefulset" $.Values.statefulSet.merge) | fromYaml).spec.selector.matchLabels }}
{{- if and (not (deepEqual $has $wants)) (or (eq $name $own) (eq (get $has "app.kubernetes.io/instance") $.Release.Name)) }}
{{- fail (printf "The StatefulSet %s selects its pods by other labels, %s: it is of another chart, or nameOverride has changed. Gust does not upgrade nats-servers in place. Install it under another release name and move the streams, as docs/migrating.md says under Kubernetes." $name (toJson $has)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
