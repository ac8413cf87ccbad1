{{- /* What a schema cannot say with its reason. Each refusal names the value and the remedy. */ -}}
{{- define "gust.check" -}}
{{- with .Values.config }}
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
{{- if and .enabled .memoryStore.enabled (not .memoryStore.maxSize) (eq $.Values.preset "nano") }}
{{- fail "config.jetstream.memoryStore: the preset nano has no room for streams in memory. Use a larger preset, or set memoryStore.maxSize." }}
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
