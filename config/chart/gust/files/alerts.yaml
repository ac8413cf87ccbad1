# Alerts on the server's own metrics, /metrics of the monitoring port.
groups:
- name: gust
  rules:
  - alert: GustDown
    expr: up == 0 and on (job, instance) count_over_time(gust_info[1d])
    for: 1m
    labels: { severity: critical }
    annotations:
      summary: "{{ $labels.instance }} does not answer"
      description: Look at the end of its log. Clients have moved to the other servers of a cluster.
  - alert: GustRestartsAgainAndAgain
    expr: changes(gust_start_time_seconds[1h]) > 2
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} started {{ $value }} times within an hour"
      description: The log of the run before says why. Memory is the usual reason in containers.

  - alert: GustDiskFull
    expr: gust_disk_short == 1
    labels: { severity: critical }
    annotations:
      summary: "{{ $labels.instance }} refuses publishes: its disk is full"
      description: Purge streams, give them limits, or enlarge the volume. Publishing goes on by itself.
  - alert: GustDiskNearlyFull
    expr: gust_disk_free_bytes / gust_disk_size_bytes < 0.15
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
      description: Give streams limits or enlarge the volume before publishes are refused.
  - alert: GustDiskFullWithinADay
    expr: predict_linear(gust_disk_free_bytes[6h], 86400) < 0
    for: 30m
    labels: { severity: warning }
    annotations:
      summary: "The disk of {{ $labels.instance }} is full within a day at this pace"
      description: See which stream grows, in the dashboard or with `nats stream report`.
  - alert: GustStorageLimitNear
    expr: gust_jetstream_storage_bytes / (gust_jetstream_max_storage_bytes > 0) > 0.85
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "Streams of {{ $labels.instance }} use {{ $value | humanizePercentage }} of max_file_store"
      description: At the limit publishes are refused. Raise max_file_store or give streams limits.
  - alert: GustLogStopped
    expr: gust_wal_fenced == 1
    labels: { severity: critical }
    annotations:
      summary: "{{ $labels.instance }} could not write to its disk and acknowledges nothing"
      description: The log names the error. See to the disk, then restart the server.
  - alert: GustStreamsDamaged
    expr: gust_streams_damaged > 0
    labels: { severity: critical }
    annotations:
      summary: "{{ $value }} streams of {{ $labels.instance }} were not recovered"
      description: /healthz and the log name them and what to do.
  - alert: GustGroupStopped
    expr: gust_findings{kind=~"no_quorum|stalled"} > 0
    for: 1m
    labels: { severity: critical }
    annotations:
      summary: "{{ $labels.instance }} sees streams that take no writes ({{ $labels.kind }})"
      description: gust doctor names them and what to do.
  - alert: GustClusterDegraded
    expr: gust_findings{kind=~"server_.*|replica_.*|store_copied|damage|clock_skew"} > 0
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} sees {{ $labels.kind }}"
      description: gust doctor names the server or stream and what to do.
  - alert: GustLeadersChangeOften
    expr: increase(gust_raft_leader_changes_total[10m]) / (gust_raft_replicas + 1) > 5
    labels: { severity: warning }
    annotations:
      summary: "Groups on {{ $labels.instance }} change their leader again and again"
      description: Look for a slow disk, a starved processor or a bad link; gust doctor names what it sees.
  - alert: GustSlowDisk
    expr: rate(gust_wal_sync_seconds_total[5m]) / (rate(gust_wal_syncs_total[5m]) > 0) > 0.1
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "A sync takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
      description: Every acknowledged publish waits for one. Use a faster volume, or find who else uses it.
  - alert: GustPublishesRefused
    expr: increase(gust_publishes_refused_total[5m]) > 0
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} refuses publishes because too much waits for its disk"
      description: Let publishers wait for their acks, or use a faster volume.

  - alert: GustConsumerFallsBehind
    expr: deriv(gust_consumer_pending[15m]) > 0 and gust_consumer_pending > 1000
    for: 15m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.consumer }} of stream {{ $labels.stream }} falls behind"
      description: Add workers to the consumer, or see why they are slow.
  - alert: GustConsumerStuck
    expr: gust_consumer_ack_pending > 0 and changes(gust_consumer_ack_floor[5m]) == 0
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.consumer }} of stream {{ $labels.stream }} does not get on"
      description: Its page in the console names the message that holds it.
  - alert: GustMirrorBehind
    expr: >-
      max by (instance, account, stream_name) ({__name__=~"(jetstream|nats)_stream_(mirror|source)_lag"}) > 1000
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.stream_name }} is {{ $value }} messages behind its origin"
      description: nats stream info shows the origin and its error.
  - alert: GustRedeliveries
    expr: gust_consumer_redelivered / (gust_consumer_ack_pending > 10) > 0.5
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "Half of what {{ $labels.consumer }} of stream {{ $labels.stream }} has open was delivered before"
      description: Workers fail, or need longer than ack_wait.
  - alert: GustSlowConsumers
    expr: increase(gust_slow_consumers_total[5m]) > 0
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} cut clients that read too slowly"
      description: The log has their names. They lost messages of core NATS.
  - alert: GustApiErrors
    expr: >-
      rate(gust_jetstream_api_errors_total[10m])
      / (rate(gust_jetstream_api_requests_total[10m]) > 0.1) > 0.05
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $value | humanizePercentage }} of the JetStream requests to {{ $labels.instance }} fail"
      description: The answers say why; `nats event --js-advisory` shows them live.
  - alert: GustConnectionsNearLimit
    expr: gust_connections / gust_max_connections > 0.85
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of max_connections"
      description: Raise max_connections (in the chart, the preset), or find clients that leave connections open.
  - alert: GustCertificateEndsSoon
    expr: gust_certificate_expiry_time_seconds - time() < 30 * 86400
    labels: { severity: warning }
    annotations:
      summary: "The {{ $labels.listener }} certificate of {{ $labels.instance }} ends within 30 days"
      description: Renew it and reload the server; no restart is needed.
  - alert: GustCertificateEnds
    expr: gust_certificate_expiry_time_seconds - time() < 7 * 86400
    labels: { severity: critical }
    annotations:
      summary: "The {{ $labels.listener }} certificate of {{ $labels.instance }} ends within 7 days"
      description: Renew it and reload the server; no restart is needed.
