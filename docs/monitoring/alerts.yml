# Alerts for Prometheus. docs/operations.md says what to do about each.
# The links in `runbook_url` work if Prometheus serves milepost's folder docs, with --web.user-assets=docs.
#
#   rule_files: [alerts.yml]
#   scrape_configs:
#     - job_name: milepost
#       static_configs: [{ targets: ["127.0.0.1:9644"] }]
groups:
  - name: milepost-server
    rules:
      - alert: MilepostDown
        expr: up{job="milepost"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: MilepostNotReady
        expr: milepost_ready == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not ready for clients"
      - alert: MilepostDiskFull
        expr: milepost_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its disk is full"
      - alert: MilepostDiskAlmostFull
        expr: milepost_disk_free_bytes / milepost_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
      - alert: MilepostMemoryFull
        expr: milepost_memory_full == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses new groups, topics and producers because its memory is full"
      - alert: MilepostJournalFull
        expr: milepost_journal_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses records because its checkpoints are behind"
      - alert: MilepostTaskStalled
        expr: milepost_task_stalled == 1
        labels: { severity: warning }
        annotations:
          summary: "The task {{ $labels.task }} of {{ $labels.instance }} makes no progress"
      - alert: MilepostPartitionOffline
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be read or written"
      - alert: MilepostCoordinatorFailed
        expr: sum by (instance) (milepost_coordinators{state="failed"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} coordinators of {{ $labels.instance }} cannot be loaded"
      - alert: MilepostHistoryStopped
        expr: milepost_history_state{state="damaged"} == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} records no history of positions, because a log of it is damaged"
      - alert: MilepostHistoryGap
        expr: increase(milepost_history_gaps_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The history of {{ $labels.instance }} has a new gap"
      - alert: MilepostSlowCommits
        expr: >
          histogram_quantile(0.99,
          sum by (instance, le) (rate(milepost_request_duration_seconds_bucket{api="OffsetCommit"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 % of the commits on {{ $labels.instance }} take longer than {{ $value | humanizeDuration }}"
      - alert: MilepostFailedLogins
        expr: sum by (instance) (rate(milepost_logins_total{result="failed"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} authentications per second fail on {{ $labels.instance }}"
      - alert: MilepostCertificateExpires
        expr: milepost_certificate_remaining_seconds < 7 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the listener {{ $labels.listener }} on {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
      - alert: MilepostAuditEventsDropped
        expr: increase(milepost_audit_dropped_events_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Events are missing in the audit log of {{ $labels.instance }}"
      - alert: MilepostSeriesOmitted
        expr: sum by (instance) (milepost_metrics_omitted_series) > 0
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} time series of {{ $labels.instance }} are left out"
      - alert: MilepostNoStandby
        expr: milepost_cluster_servers{state="warm"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No server is ready to take over from {{ $labels.instance }}"
      - alert: MilepostStoreUnreachable
        expr: milepost_cluster_store_reachable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach its store and refuses commits"
      - alert: MilepostFailover
        expr: increase(milepost_cluster_takeovers_total{cause="failure"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} took over from a server that failed"
  # `milepost exporter` and `milepost ui --metrics` judge the readers. These alerts take their severity from the finding, and a
  # silence in the web UI ends them. The part of an expression after `or` fires if no topic, partition or cause is known.
  - name: kafka-groups
    rules:
      - alert: ExporterMissing
        expr: count(kafka_consumergroup_members) and absent(milepost_exporter_up)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus reads groups but no findings, so the alerts about groups are silent"
      - alert: ExporterLostCluster
        expr: milepost_finding{rule="poll-failed"} == 1
        for: 2m
        annotations:
          summary: "A cluster does not answer the exporter {{ $labels.instance }}, so nothing guards its readers"
          runbook_url: "{{ $externalURL }}/user/cli/doctor.md"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: GroupStandsStill
        expr: >
          milepost_partition_finding{rule="stuck"} == 1
          or ignoring (topic, partition) milepost_finding{rule="stuck",severity!="notice"} == 1
        annotations:
          summary: "{{ $labels.reader }} is stuck{{ if $labels.topic }} in {{ $labels.topic }}:{{ $labels.partition }}{{ end }}"
          runbook_url: "{{ $externalURL }}/user/findings.md#records-that-wait"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: GroupHasNoMembers
        expr: milepost_finding{rule="stopped",severity!="notice"} == 1
        annotations:
          summary: "{{ $labels.reader }} is stopped, and records wait"
          runbook_url: "{{ $externalURL }}/user/findings.md#records-that-wait"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      # The finding is about the whole group. On the last day, the alert names each topic in which records wait.
      - alert: GroupOffsetsExpireSoon
        expr: >
          (milepost_finding{rule="near-expiry",system="kafka",severity!="notice"} == 1)
          * ignoring (system, rule, severity, topic) group_right (system, rule, severity)
          group without (consumergroup) (
            label_replace(milepost_consumergroup_expiry_timestamp_seconds - time() < 24 * 3600, "reader", "$1", "consumergroup", "(.*)")
          )
          or ignoring (topic) milepost_finding{rule="near-expiry",severity!="notice"} == 1
        annotations:
          summary: "The offsets of {{ $labels.reader }}{{ if $labels.topic }} in {{ $labels.topic }}{{ end }} expire soon"
          runbook_url: "{{ $externalURL }}/user/expiry.md"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      # It ends with the undo, with `milepost group acknowledge`, or after seven days. A skip is critical exactly if it is certain.
      - alert: GroupSkippedRecords
        expr: >
          max without (partition) (
            label_replace(milepost_partition_finding{rule="skipped-records",severity="critical"}, "evidence", "certain", "", "")
            or label_replace(milepost_partition_finding{rule="skipped-records",severity="warning"}, "evidence", "possible", "", "")
          ) == 1
          or ignoring (topic, evidence) milepost_finding{rule="skipped-records",severity!="notice"} == 1
        annotations:
          summary: "{{ $labels.reader }} has skipped records{{ if $labels.topic }} of {{ $labels.topic }}{{ end }}, or may have"
          runbook_url: "{{ $externalURL }}/user/history.md#skipped-records"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: ReaderLosesRecordsSoon
        expr: milepost_finding{rule=~"near-loss|below-log-start",severity!="notice"} == 1
        for: 1m
        annotations:
          summary: "Retention deletes unread records of {{ $labels.reader }}, or soon will"
          runbook_url: "{{ $externalURL }}/user/findings.md#near-loss"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      # Each topic that is behind has a finding. A topic that recovers keeps its alert for 15 minutes, if another is still behind.
      - alert: GroupLagGrows
        expr: >
          max without (partition) (max_over_time(milepost_partition_finding{rule=~"too-slow|far-behind|behind-limit"}[15m])) == 1
          and ignoring (topic) milepost_finding{rule=~"too-slow|far-behind|behind-limit"} == 1
          or ignoring (topic) milepost_finding{rule=~"too-slow|far-behind|behind-limit",system="kafka",severity!="notice"} == 1
        annotations:
          summary: "{{ $labels.reader }} is too slow, or further behind than its lag limit allows"
          runbook_url: "{{ $externalURL }}/user/findings.md#records-that-wait"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: ReaderFarBehind
        expr: milepost_finding{rule=~"too-slow|far-behind|behind-limit",system!="kafka",severity!="notice"} == 1
        annotations:
          summary: "{{ $labels.reader }} is too slow, or further behind than its lag limit allows"
          runbook_url: "{{ $externalURL }}/user/findings.md#records-that-wait"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: HistoryBehind
        expr: milepost_finding{rule="recorder-behind"} == 1 or milepost_history_behind_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The history of {{ $labels.instance }} lacks the newest commits"
          runbook_url: "{{ $externalURL }}/user/history.md"
          runbook: "milepost doctor --explain recorder-behind"
      - alert: HistoryBlind
        expr: >
          (milepost_finding{rule="blind-history",system="kafka",reader="",severity!="notice"} == 1)
          * ignoring (system, rule, severity, cause) group_right (system, rule, severity) (milepost_exporter_history_blind == 1)
          or ignoring (cause) milepost_finding{rule="blind-history",severity!="notice"} == 1
        for: 2m
        annotations:
          summary: "The history that {{ $labels.instance }} reads may lack skips{{ if $labels.cause }}: {{ $labels.cause }}{{ end }}"
          runbook_url: "{{ $externalURL }}/user/history.md"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      # Replicas are out of sync during every rolling restart, so that finding must last for ten minutes.
      - alert: MilepostFinding
        expr: >
          milepost_finding{severity!="notice",
          rule!~"poll-failed|stuck|stopped|near-expiry|skipped-records|near-loss|below-log-start|too-slow|far-behind|behind-limit|recorder-behind|blind-history"}
          == 1
          unless (milepost_finding{rule="offsets-topic-under-replicated"}
          unless count_over_time(milepost_finding{rule="offsets-topic-under-replicated"}[8m:30s]) >= 16)
        for: 2m
        annotations:
          summary: "{{ $labels.rule }} holds for {{ or $labels.reader $labels.instance }}"
          runbook_url: "{{ $externalURL }}/user/cli/doctor.md"
          runbook: "milepost doctor --explain {{ $labels.rule }}"
      - alert: GroupRebalances
        expr: milepost_consumergroup_state{state=~"PreparingRebalance|CompletingRebalance"} == 1
        for: 5m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.consumergroup }} has been rebalancing for 5 minutes"
      - alert: CommitsFenced
        expr: increase(milepost_fenced_commits_total[15m]) > 10
        labels: { severity: warning }
        annotations:
          summary: "Consumers on {{ $labels.instance }} commit after they have lost their partitions"
