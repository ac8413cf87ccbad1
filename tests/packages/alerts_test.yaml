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
