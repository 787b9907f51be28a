# Prometheus alert rules for Corelog. docs/monitoring.md describes them.
#
# Each cluster is one scrape job whose name starts with "corelog".
# critical: requests fail now. warning: redundancy is reduced, or requests are slow or will fail later.
#
# Every node reports the cluster-wide gauges from its own metadata, which is out of date on an isolated node. The rules read them from one
# node only: `and on (job, instance) topk by (job) (1, corelog_image_version)` selects the node with the newest metadata.

groups:
  - name: corelog-cluster
    rules:
      - alert: CorelogPartitionsOffline
        expr: max by (job) (corelog_offline_partitions and on (job, instance) topk by (job) (1, corelog_image_version)) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} partitions have no leader, so their reads and writes fail"
          runbook: docs/operations.md#check-the-cluster

      - alert: CorelogPartitionsUnderMinIsr
        expr: sum by (job) (corelog_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} partitions are below min.insync.replicas and refuse acks=all"
          runbook: docs/operations.md#check-the-cluster

      - alert: CorelogNoController
        expr: max by (job) (corelog_controller_id) < 0 or min by (job) (corelog_image_age_seconds) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: there is no active controller, so no leader or ISR can change"
          runbook: docs/operations.md#lost-quorum

      - alert: CorelogAllNodesDown
        expr: max by (job) (up{job=~"corelog.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node answers scrapes"
          runbook: docs/operations.md#power-cut

      - alert: CorelogNotScraped
        expr: absent(up{job=~"corelog.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no target in a job whose name starts with corelog
          runbook: docs/operations.md#missing-metrics

      - alert: CorelogNodeDown
        expr: up{job=~"corelog.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          runbook: docs/operations.md#check-the-cluster

      - alert: CorelogBrokerFenced
        expr: max by (job, node) (corelog_broker_fenced and on (job, instance) topk by (job) (1, corelog_image_version)) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: broker {{ $labels.node }} is fenced"
          runbook: docs/operations.md#check-the-cluster

      - alert: CorelogBrokerFaulty
        expr: max by (job, node) (corelog_broker_faulty and on (job, instance) topk by (job) (1, corelog_image_version)) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: broker {{ $labels.node }} keeps crashing, or its disk hangs or is offline"
          runbook: docs/operations.md#faulty-broker

      - alert: CorelogPartitionsUnderReplicated
        expr: sum by (job) (corelog_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} partitions are under-replicated"
          runbook: docs/operations.md#check-the-cluster

      - alert: CorelogIsrUnstable
        expr: sum by (job) (rate(corelog_isr_shrinks_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: followers keep dropping out of the ISR"
          runbook: docs/operations.md#slow-or-unstable-broker

      - alert: CorelogControllerUnstable
        expr: max by (job) (changes(corelog_controller_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: at least {{ $value }} controller elections in 15 minutes"
          runbook: docs/operations.md#slow-or-unstable-broker

      - alert: CorelogNodeIsolated
        expr: corelog_image_age_seconds > 30 and on (job) min by (job) (corelog_image_age_seconds) <= 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not heard from the controller for {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#slow-or-unstable-broker

      - alert: CorelogSelfHealingStopped
        expr: max by (job, state) (corelog_self_healing_state{state=~"stopped_.*"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: self-healing cannot replace lost replicas ({{ $labels.state }})"
          runbook: docs/operations.md#lost-disk

  - name: corelog-disks
    rules:
      - alert: CorelogDiskFull
        expr: corelog_log_dir_guard_level > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses produce requests because its disk {{ $labels.log_dir }} is full"
          runbook: docs/operations.md#disk-filling

      - alert: CorelogLogDirectoryOffline
        expr: corelog_log_dir_offline > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} took its log directory {{ $labels.log_dir }} offline"
          runbook: docs/operations.md#lost-disk

      - alert: CorelogDiskHung
        expr: max by (job, instance, directory) (corelog_disk_hung) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk of {{ $labels.directory }} hangs"
          runbook: docs/operations.md#hung-disk

      - alert: CorelogPartitionsNotOpen
        expr: sum by (job, instance) (corelog_partitions_not_open) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot open {{ $value }} partitions"
          runbook: docs/operations.md#disk-filling

      # A full disk and an offline directory have their own alerts.
      - alert: CorelogLeadersUnavailable
        expr: sum by (job, instance, reason) (corelog_unavailable_replicas{role="leader", reason!~"disk_full|log_dir_offline"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads {{ $value }} partitions that cannot serve requests ({{ $labels.reason }})"
          runbook: docs/operations.md#unavailable-replicas

      - alert: CorelogFollowersUnavailable
        expr: sum by (job, instance, reason) (corelog_unavailable_replicas{role="follower", reason!~"disk_full|log_dir_offline"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} followers that cannot serve requests ({{ $labels.reason }})"
          runbook: docs/operations.md#unavailable-replicas

      - alert: CorelogDiskFillingUp
        expr: corelog_log_dir_seconds_until_full < 4 * 3600 and corelog_log_dir_guard_level == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will refuse produce requests for {{ $labels.log_dir }} in {{ $value | humanizeDuration }} at the current growth rate"
          runbook: docs/operations.md#disk-filling

      - alert: CorelogDiskUsageHigh
        expr: corelog_log_dir_used_ratio > 0.85
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its disk {{ $labels.log_dir }}"
          runbook: docs/operations.md#disk-filling

      - alert: CorelogDiskErrors
        expr: sum by (job, instance) (increase(corelog_disk_errors_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had failed disk operations in the last 15 minutes"
          runbook: docs/operations.md#disk-errors-and-damage

      # A start can find the sectors before the first scrape, so the count never has to rise.
      - alert: CorelogSectorsUnreadable
        expr: max by (job, instance) (corelog_unreadable_sectors_total) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found {{ $value }} unreadable sectors since its start"
          runbook: docs/operations.md#disk-errors-and-damage

      - alert: CorelogReplicaDamaged
        expr: sum by (job, instance) (increase(corelog_damaged_copies_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found a damaged replica in the last hour"
          runbook: docs/operations.md#disk-errors-and-damage

      - alert: CorelogDamageUnrepaired
        expr: sum by (job, instance) (corelog_damaged_segments) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not repaired its damaged segments"
          runbook: docs/operations.md#disk-errors-and-damage

      - alert: CorelogFilesSetAside
        expr: sum by (job, instance) (corelog_set_aside_files) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has set damaged or truncated records aside"
          runbook: docs/operations.md#set-aside-files

      - alert: CorelogCompactionFailed
        expr: sum by (job, instance) (increase(corelog_cleaner_failures_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to compact a log in the last hour"
          runbook: docs/operations.md#disk-errors-and-damage

      - alert: CorelogJournalFull
        expr: sum by (job, instance) (rate(corelog_journal_full_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} delays acknowledgements because its journal keeps filling up"
          runbook: docs/operations.md#slow-or-unstable-broker

  - name: corelog-brokers
    rules:
      # A shard that has never ticked is still starting.
      - alert: CorelogShardStuck
        expr: rate(corelog_ticks_total[3m]) == 0 and corelog_ticks_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: shard {{ $labels.shard }} is stuck"
          runbook: docs/operations.md#slow-or-unstable-broker

      - alert: CorelogNodeRestarting
        expr: changes(process_start_time_seconds{job=~"corelog.*"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          runbook: docs/operations.md#slow-or-unstable-broker

      - alert: CorelogProduceSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(corelog_request_duration_seconds_bucket{api="Produce", stage="total"}[5m])))
          > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the 99th percentile of produce latency is {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#slow-or-unstable-broker

      # NOT_LEADER_OR_FOLLOWER is the normal answer after a leader change.
      - alert: CorelogProduceErrors
        expr: sum by (job, error) (rate(corelog_request_errors_total{api="Produce", error!="NOT_LEADER_OR_FOLLOWER"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: produce requests keep failing with {{ $labels.error }}"
          runbook: docs/operations.md#refused-clients

      - alert: CorelogConnectionsRefused
        expr: sum by (job, instance) (rate(corelog_connections_refused_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients at a connection limit"
          runbook: docs/operations.md#refused-clients

      - alert: CorelogClockJumped
        expr: max by (job, instance) (corelog_clock_held_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: retention ignores a forward clock jump of {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#wrong-clock

      - alert: CorelogSeriesOmitted
        expr: corelog_series_omitted > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} omits {{ $value }} {{ $labels.kind }} series because of metrics.series.max"
          runbook: docs/operations.md#missing-metrics

      - alert: CorelogSeriesHidden
        expr: max by (job) (corelog_series_hidden) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: ACLs hide the series of some topics or groups from Prometheus"
          runbook: docs/operations.md#missing-metrics

  - name: corelog-tiered-storage
    rules:
      - alert: CorelogUploadsStalled
        expr: max by (job, instance) (corelog_remote_upload_stall_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: an upload to the remote store has been due for {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#remote-store

      # The minimum, because the lag jumps by a segment at every roll.
      - alert: CorelogUploadLagGrowing
        expr: >-
          sum by (job, instance) (min_over_time(corelog_remote_upload_lag_bytes[10m])) > 10e9
          and sum by (job, instance) (deriv(corelog_remote_upload_lag_bytes[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: over {{ $value | humanize }}B wait for their upload, and the lag grows"
          runbook: docs/operations.md#remote-store

      - alert: CorelogStoreUnusable
        expr: max by (job, instance) (corelog_remote_store_unusable) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the remote store"
          runbook: docs/operations.md#wrong-store

      - alert: CorelogStoreConflict
        expr: max by (job, instance) (corelog_remote_store_conflict) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: another copy of the cluster may be using the remote store"
          runbook: docs/operations.md#copy-of-a-cluster

      - alert: CorelogRemoteReadsFailing
        expr: sum by (job, instance) (rate(corelog_remote_read_errors_total[5m])) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read from the remote store"
          runbook: docs/operations.md#remote-store

      - alert: CorelogSchemaBackupFailing
        expr: max by (job, instance) (corelog_schema_registry_backup_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot back up the schemas to the remote store"
          runbook: docs/operations.md#remote-store

      - alert: CorelogRemoteDeletesFailing
        expr: sum by (job, instance) (rate(corelog_remote_delete_errors_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot delete objects from the remote store"
          runbook: docs/operations.md#remote-store

  - name: corelog-consumers
    rules:
      # max, because two brokers can report a group for a moment while its coordinator moves.
      # last_over_time, because the series is absent while a partition has no leader, and a gap would restart the 15 minutes.
      # unless, because a healthy group on a busy topic is many records behind between two commits.
      - alert: CorelogConsumerLagGrowing
        expr: >-
          max by (job, group, topic) (last_over_time(corelog_consumer_group_lag_records[3m])) > 10000
          and max by (job, group, topic) (deriv(corelog_consumer_group_lag_records[10m])) > 0
          unless max by (job, group, topic) (last_over_time(corelog_consumer_group_lag_records[3m]))
          < on (job, topic) group_left () 60 * sum by (job, topic) (rate(corelog_topic_records_in_total[10m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: group {{ $labels.group }} is {{ $value | humanize }} records behind on {{ $labels.topic }}, and the lag grows"
          runbook: docs/operations.md#consumer-lag

      # The age of the oldest unread batch rises by one second per second only while the group does not move.
      - alert: CorelogConsumerStuck
        expr: >-
          max by (job, group, topic) (last_over_time(corelog_consumer_group_lag_records[3m])) > 10000
          and max by (job, group, topic) (deriv(corelog_consumer_group_lag_seconds[10m])) > 0.9
          and on (job, group) max by (job, group) (last_over_time(corelog_consumer_group_members[3m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: group {{ $labels.group }} has members, but is stuck {{ $value | humanize }} records behind on {{ $labels.topic }}"
          runbook: docs/operations.md#consumer-lag

      # A rejection is the application's own decision, so it raises no alert.
      - alert: CorelogShareRecordsGivenUp
        expr: sum by (job) (increase(corelog_share_records_exhausted_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a share group gave up records at its delivery limit in the last hour"
          runbook: docs/operations.md#consumer-lag

      - alert: CorelogDeadLettersFailing
        expr: sum by (job, instance) (rate(corelog_share_dead_letter_failures_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write the dead letters of a share group"
          runbook: docs/operations.md#consumer-lag

      - alert: CorelogDeadLettersDropped
        expr: sum by (job, instance) (increase(corelog_share_dead_letters_dropped_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped dead letters in the last hour, because their topic refuses them"
          runbook: docs/operations.md#consumer-lag

      # A coordinator aborts a transaction after transaction.max.timeout.ms at the latest, which is 15 minutes by default.
      - alert: CorelogTransactionHanging
        expr: max by (job, instance) (corelog_oldest_open_transaction_age_seconds) > 1200
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a transaction has blocked read_committed consumers for {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#hanging-transaction
