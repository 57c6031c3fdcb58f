# Alerts for Prometheus. docs/operations.md says what to do about each.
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
          summary: "{{ $value | humanize }} logins per second fail on {{ $labels.instance }}"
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
  - name: kafka-groups
    rules:
      - alert: ExporterLostCluster
        expr: milepost_exporter_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The cluster does not answer the exporter {{ $labels.instance }}, so the alerts about its groups are silent"
      - alert: GroupLagGrows
        expr: kafka_consumergroup_lag_sum > 1000 and deriv(kafka_consumergroup_lag_sum[15m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value }} records behind in {{ $labels.topic }}, and the lag grows"
      - alert: GroupStandsStill
        expr: >
          kafka_consumergroup_lag > 0 and changes(kafka_consumergroup_current_offset[15m]) == 0
          and kafka_consumergroup_current_offset offset 15m >= 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} has committed nothing in {{ $labels.topic }}-{{ $labels.partition }} for 15 minutes"
      # Consumers that use assign() are never members. They count as stopped only if records wait and the offsets stand still.
      - alert: GroupHasNoMembers
        expr: >
          kafka_consumergroup_members == 0
          and on (instance, cluster_name, consumergroup) kafka_consumergroup_current_offset_sum
          unless on (instance, cluster_name, consumergroup) changes(kafka_consumergroup_current_offset_sum[15m]) > 0
          and on (instance, cluster_name, consumergroup) (
            max_over_time(kafka_consumergroup_members[1d]) > 0
            or (kafka_consumergroup_lag_sum > 0 and changes(kafka_consumergroup_current_offset_sum[1d]) > 0)
          )
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} was in use within the last day, and has no members now"
      - alert: GroupOffsetsExpireSoon
        expr: >
          milepost_consumergroup_expiry_timestamp_seconds - time() < 24 * 3600
          and changes(kafka_consumergroup_current_offset_sum[15m]) == 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "The offsets of {{ $labels.consumergroup }} in {{ $labels.topic }} expire in {{ $value | humanizeDuration }}, and records wait"
      # It ends with the undo, with `milepost group acknowledge`, or after seven days.
      - alert: GroupSkippedRecords
        expr: milepost_group_skipped_records > 0
        for: 2m
        labels:
          severity: '{{ if eq $labels.evidence "certain" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: >-
            {{ $labels.group }} {{ if eq $labels.evidence "certain" }}skipped{{ else }}may have skipped up to{{ end }}
            {{ $value | printf "%.0f" }} records of {{ $labels.topic }}
      - alert: ReaderLosesRecordsSoon
        expr: milepost_reader_loss_seconds < 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.reader }} may lose unread records in {{ $value | humanizeDuration }}"
      - alert: ReaderFarBehind
        expr: milepost_reader_time_lag_seconds > 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.reader }} is {{ $value | humanizeDuration }} behind"
      - alert: HistoryBehind
        expr: milepost_exporter_recorder_current == 0 or milepost_history_behind_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The history of {{ $labels.instance }} lacks the newest commits"
      - alert: HistoryBlind
        expr: milepost_exporter_history_blind == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The history that {{ $labels.instance }} reads may lack skips: {{ $labels.cause }}"
      - alert: GroupRebalances
        expr: milepost_consumergroup_state{state=~"PreparingRebalance|CompletingRebalance"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} has been rebalancing for 5 minutes"
      - alert: CommitsFenced
        expr: increase(milepost_fenced_commits_total[15m]) > 10
        labels: { severity: warning }
        annotations:
          summary: "Consumers on {{ $labels.instance }} commit after they have lost their partitions"
