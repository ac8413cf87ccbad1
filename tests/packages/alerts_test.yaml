# promtool test rules: alerts fire when they should, and not before.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
- name: A server that was there and does not answer. One that never was is somebody else's matter.
  interval: 1m
  input_series:
  - { series: 'up{job="nats", instance="a"}', values: "1x5 0x10" }
  - { series: 'gust_info{job="nats", instance="a"}', values: "1x5" }
  - { series: 'up{job="nats", instance="b"}', values: "0x20" }
  alert_rule_test:
  - { eval_time: 5m, alertname: GustDown }
  - eval_time: 10m
    alertname: GustDown
    exp_alerts:
    - exp_labels: { severity: critical, job: nats, instance: a }
      exp_annotations:
        summary: a does not answer
        description: Look at the end of its log. Clients have moved to the other servers of a cluster.
- name: A disk that fills up warns before it is full.
  interval: 1m
  input_series:
  - { series: 'gust_disk_free_bytes{instance="a"}', values: "50-1x60" }
  - { series: 'gust_disk_size_bytes{instance="a"}', values: "100x60" }
  - { series: 'gust_disk_short{instance="a"}', values: "0x50 1x10" }
  alert_rule_test:
  - { eval_time: 40m, alertname: GustDiskNearlyFull }
  - { eval_time: 45m, alertname: GustDiskFull }
  - eval_time: 50m
    alertname: GustDiskNearlyFull
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: a has 0% of its disk left
        description: Give streams limits or enlarge the volume before publishes are refused.
  - eval_time: 55m
    alertname: GustDiskFull
    exp_alerts:
    - exp_labels: { severity: critical, instance: a }
      exp_annotations:
        summary: "a refuses publishes: its disk is full"
        description: Purge streams, give them limits, or enlarge the volume. Publishing goes on by itself.
- name: A backlog is no matter while workers catch up.
  interval: 1m
  input_series:
  - { series: 'gust_consumer_pending{stream="S", consumer="grows"}', values: "2000+10x60" }
  - { series: 'gust_consumer_pending{stream="S", consumer="shrinks"}', values: "9000-10x60" }
  - { series: 'gust_consumer_pending{stream="S", consumer="small"}', values: "1+10x60" }
  alert_rule_test:
  - eval_time: 50m
    alertname: GustConsumerFallsBehind
    exp_alerts:
    - exp_labels: { severity: warning, stream: S, consumer: grows }
      exp_annotations:
        summary: grows of stream S falls behind
        description: Add workers to the consumer, or see why they are slow.
- name: What is stuck, behind, restless or about to end is told from what is only busy.
  interval: 1m
  input_series:
  - { series: 'gust_consumer_ack_pending{stream="S", consumer="held"}', values: "5x30" }
  - { series: 'gust_consumer_ack_floor{stream="S", consumer="held"}', values: "7x30" }
  - { series: 'gust_consumer_ack_pending{stream="S", consumer="busy"}', values: "5x30" }
  - { series: 'gust_consumer_ack_floor{stream="S", consumer="busy"}', values: "7+1x30" }
  - { series: 'nats_stream_mirror_lag{stream_name="M"}', values: "2000x30" }
  - { series: 'jetstream_stream_source_lag{stream_name="N"}', values: "9x30" }
  - { series: 'gust_raft_leader_changes_total{instance="a"}', values: "0+10x30" }
  - { series: 'gust_raft_replicas{instance="a"}', values: "3x30" }
  - { series: 'gust_raft_leader_changes_total{instance="b"}', values: "0x25 900x5" }
  - { series: 'gust_raft_replicas{instance="b"}', values: "900x30" }
  - { series: 'gust_certificate_expiry_time_seconds{instance="a", listener="client"}', values: "900000x30" }
  alert_rule_test:
  - { eval_time: 30m, alertname: GustCertificateEnds }
  - eval_time: 30m
    alertname: GustCertificateEndsSoon
    exp_alerts:
    - exp_labels: { severity: warning, instance: a, listener: client }
      exp_annotations:
        summary: The client certificate of a ends within 30 days
        description: Renew it and reload the server; no restart is needed.
  - eval_time: 30m
    alertname: GustConsumerStuck
    exp_alerts:
    - exp_labels: { severity: warning, stream: S, consumer: held }
      exp_annotations:
        summary: held of stream S does not get on
        description: Its page in the console names the message that holds it.
  - eval_time: 30m
    alertname: GustMirrorBehind
    exp_alerts:
    - exp_labels: { severity: warning, stream_name: M }
      exp_annotations:
        summary: M is 2000 messages behind its origin
        description: nats stream info shows the origin and its error.
  - eval_time: 30m
    alertname: GustLeadersChangeOften
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: Groups on a change their leader again and again
        description: Look for a slow disk, a starved processor or a bad link; gust doctor names what it sees.
- name: Trouble with the store. Server a has it, b has not.
  interval: 1m
  input_series:
  - { series: 'gust_disk_free_bytes{instance="a"}', values: "1000-1x60" }
  - { series: 'gust_disk_free_bytes{instance="b"}', values: "9000-1x60" }
  - { series: 'gust_jetstream_storage_bytes{instance="a"}', values: "90x60" }
  - { series: 'gust_jetstream_storage_bytes{instance="b"}', values: "90x60" }
  - { series: 'gust_jetstream_max_storage_bytes{instance="a"}', values: "100x60" }
  - { series: 'gust_jetstream_max_storage_bytes{instance="b"}', values: "0x60" }
  - { series: 'gust_wal_fenced{instance="a"}', values: "1x60" }
  - { series: 'gust_wal_fenced{instance="b"}', values: "0x60" }
  - { series: 'gust_streams_damaged{instance="a"}', values: "2x60" }
  - { series: 'gust_streams_damaged{instance="b"}', values: "0x60" }
  - { series: 'gust_wal_sync_seconds_total{instance="a"}', values: "0+30x60" }
  - { series: 'gust_wal_sync_seconds_total{instance="b"}', values: "0+30x60" }
  - { series: 'gust_wal_syncs_total{instance="a"}', values: "0+60x60" }
  - { series: 'gust_wal_syncs_total{instance="b"}', values: "0+6000x60" }
  - { series: 'gust_publishes_refused_total{instance="a"}', values: "0+1x60" }
  - { series: 'gust_publishes_refused_total{instance="b"}', values: "7x60" }
  alert_rule_test:
  - eval_time: 60m
    alertname: GustDiskFullWithinADay
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: The disk of a is full within a day at this pace
        description: See which stream grows, in the dashboard or with `nats stream report`.
  - eval_time: 60m
    alertname: GustStorageLimitNear
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: Streams of a use 90% of max_file_store
        description: At the limit publishes are refused. Raise max_file_store or give streams limits.
  - eval_time: 60m
    alertname: GustLogStopped
    exp_alerts:
    - exp_labels: { severity: critical, instance: a }
      exp_annotations:
        summary: a could not write to its disk and acknowledges nothing
        description: The log names the error. See to the disk, then restart the server.
  - eval_time: 60m
    alertname: GustStreamsDamaged
    exp_alerts:
    - exp_labels: { severity: critical, instance: a }
      exp_annotations:
        summary: 2 streams of a were not recovered
        description: /healthz and the log name them and what to do.
  - eval_time: 60m
    alertname: GustSlowDisk
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: A sync takes 500ms on a
        description: Every acknowledged publish waits for one. Use a faster volume, or find who else uses it.
  - eval_time: 60m
    alertname: GustPublishesRefused
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: a refuses publishes because too much waits for its disk
        description: Let publishers wait for their acks, or use a faster volume.
- name: Trouble in the cluster. One restart is none.
  interval: 1m
  input_series:
  - { series: 'gust_start_time_seconds{instance="a"}', values: "1x5 2x5 3x5 4x20" }
  - { series: 'gust_start_time_seconds{instance="b"}', values: "1x5 2x30" }
  - { series: 'gust_findings{instance="a", kind="no_quorum"}', values: "1x30" }
  - { series: 'gust_findings{instance="a", kind="server_down"}', values: "1x30" }
  - { series: 'gust_findings{instance="b", kind="server_down"}', values: "0x25 1x5" }
  alert_rule_test:
  - eval_time: 30m
    alertname: GustRestartsAgainAndAgain
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: a started 3 times within an hour
        description: The log of the run before says why. Memory is the usual reason in containers.
  - eval_time: 30m
    alertname: GustGroupStopped
    exp_alerts:
    - exp_labels: { severity: critical, instance: a, kind: no_quorum }
      exp_annotations:
        summary: a sees streams that take no writes (no_quorum)
        description: gust doctor names them and what to do.
  - eval_time: 30m
    alertname: GustClusterDegraded
    exp_alerts:
    - exp_labels: { severity: warning, instance: a, kind: server_down }
      exp_annotations:
        summary: a sees server_down
        description: gust doctor names the server or stream and what to do.
- name: Trouble with clients. A few failures of a few are none.
  interval: 1m
  input_series:
  - { series: 'gust_consumer_redelivered{stream="S", consumer="fails"}', values: "15x30" }
  - { series: 'gust_consumer_ack_pending{stream="S", consumer="fails"}', values: "20x30" }
  - { series: 'gust_consumer_redelivered{stream="S", consumer="few"}', values: "2x30" }
  - { series: 'gust_consumer_ack_pending{stream="S", consumer="few"}', values: "2x30" }
  - { series: 'gust_slow_consumers_total{instance="a"}', values: "0+1x30" }
  - { series: 'gust_slow_consumers_total{instance="b"}', values: "7x30" }
  - { series: 'gust_jetstream_api_errors_total{instance="a"}', values: "0+30x30" }
  - { series: 'gust_jetstream_api_errors_total{instance="b"}', values: "0+1x30" }
  - { series: 'gust_jetstream_api_requests_total{instance="a"}', values: "0+60x30" }
  - { series: 'gust_jetstream_api_requests_total{instance="b"}', values: "0+1x30" }
  - { series: 'gust_connections{instance="a"}', values: "90x30" }
  - { series: 'gust_connections{instance="b"}', values: "80x30" }
  - { series: 'gust_max_connections{instance="a"}', values: "100x30" }
  - { series: 'gust_max_connections{instance="b"}', values: "100x30" }
  - { series: 'gust_certificate_expiry_time_seconds{instance="a", listener="client"}', values: "90000x30" }
  alert_rule_test:
  - eval_time: 30m
    alertname: GustRedeliveries
    exp_alerts:
    - exp_labels: { severity: warning, stream: S, consumer: fails }
      exp_annotations:
        summary: Half of what fails of stream S has open was delivered before
        description: Workers fail, or need longer than ack_wait.
  - eval_time: 30m
    alertname: GustSlowConsumers
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: a cut clients that read too slowly
        description: The log has their names. They lost messages of core NATS.
  - eval_time: 30m
    alertname: GustApiErrors
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: 50% of the JetStream requests to a fail
        description: The answers say why; `nats event --js-advisory` shows them live.
  - eval_time: 30m
    alertname: GustConnectionsNearLimit
    exp_alerts:
    - exp_labels: { severity: warning, instance: a }
      exp_annotations:
        summary: a has 90% of max_connections
        description: Raise max_connections (in the chart, the preset), or find clients that leave connections open.
  - eval_time: 30m
    alertname: GustCertificateEnds
    exp_alerts:
    - exp_labels: { severity: critical, instance: a, listener: client }
      exp_annotations:
        summary: The client certificate of a ends within 7 days
        description: Renew it and reload the server; no restart is needed.
