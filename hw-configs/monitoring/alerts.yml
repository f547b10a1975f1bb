# Alerts for Pollux. The label `job` names the cluster. A critical alert means that clients fail or records are at risk.
# The pages that the descriptions name are in controlplane/pollux/docs. Test with `promtool test rules alerts.test.yml`.
groups:
  - name: pollux-nodes
    rules:
      - alert: PolluxNodeDown
        expr: up{job=~".*pollux.*", component!="backup"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: >-
            Check that the host and `pollux start` run, and that Prometheus can reach the address of the setting
            `metrics`.

      - alert: PolluxControlPlaneDown
        expr: pollux_controlplane_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The control plane of {{ $labels.instance }} is down, so its groups and transactions wait."
          description: "The supervisor restarts it. Read in the node's log why it ends or does not answer."

      - alert: PolluxNodeNotReady
        expr: pollux_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but cannot serve clients."
          description: "Ask /ready on its metrics address for the reason, and read the node's log."

      - alert: PolluxNodeIll
        expr: max by (job, broker, cause) (max_over_time(pollux_ill_node[2m])) == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.broker }} has handed its partitions over. The cause is {{ $labels.cause }}."
          description: "Run `pollux cluster health`. failover.md explains each cause."

      - alert: PolluxNodeSymptom
        expr: pollux_node_symptom == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} finds itself ill. The cause is {{ $labels.cause }}."
          description: "Partitions that no other broker can take over still wait for it. failover.md explains each cause."

      - alert: PolluxDataPlaneRestarts
        expr: increase(pollux_links_lost_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "The control plane of {{ $labels.instance }} keeps losing its data plane."
          description: >-
            Read in the node's log why the data plane ends. Look for device errors and a lack of memory in the kernel's
            log.

      - alert: PolluxCoreBusy
        expr: max by (job, instance) (rate(pollux_loop_busy_seconds_total[5m])) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A core of {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time."
          description: >-
            Raise the setting `cores`, spread the load over more partitions, or let producers send larger batches.

      - alert: PolluxCertificateExpires
        expr: pollux_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate {{ $labels.subject }} of {{ $labels.instance }} expires within 14 days, or has expired.
          description: >-
            Replace it in the store that the labels name. See "Renewing a certificate" in security.md.

      - alert: PolluxRevocationListExpires
        expr: pollux_revocation_list_expiry_timestamp_seconds - time() < 6 * 3600
        labels: {severity: critical}
        annotations:
          summary: >-
            The revocation list of {{ $labels.issuer }} at {{ $labels.instance }} expires within 6 hours, or has expired.
          description: >-
            The node then refuses all certificates of that issuer. Replace the file that ssl.crl.location names.

      - alert: PolluxPortLinkDown
        expr: sum by (job, instance) (pollux_port_links_down) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A network port of {{ $labels.instance }} has no link."
          description: "Check the cable and the switch. The node's log names the port."

      - alert: PolluxPortMemberDown
        expr: sum by (job, instance) (pollux_port_members_down) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A device of a bonded port of {{ $labels.instance }} cannot carry frames."
          description: >-
            The port works only while it has another device. Check the cable, and the port and the LACP settings of the
            switch. The node's log names the device.

  - name: pollux-cluster
    rules:
      - alert: PolluxNoActiveController
        expr: sum by (job) (pollux_active_controller) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no active controller, so it elects no leaders."
          description: >-
            Bring a majority of the voters back, and check the network between their controller listeners.

      - alert: PolluxFrequentElections
        expr: max by (job) (changes(pollux_quorum_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The quorum of {{ $labels.job }} keeps electing leaders."
          description: "Look for voters that restart, lack CPU time, or have a slow disk or network."

      - alert: PolluxBrokerFenced
        expr: max by (job) (pollux_fenced_brokers and on (job, instance) pollux_active_controller == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers of {{ $labels.job }} send no heartbeats."
          description: "`pollux cluster health` names them. Start them, or unregister those that are gone for good."

      - alert: PolluxBalancingHeldBack
        expr: max by (job) (pollux_balance_held_back_topics) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Automatic balancing finds no safe broker for {{ $value }} topics of {{ $labels.job }}."
          description: >-
            The other brokers might delete or refuse more of their records. The log of the active controller names the
            settings. Give the brokers equal defaults, or the topics their own settings. If the log says that the settings
            cannot be compared, give the controller the right DescribeConfigs on the cluster.

      - alert: PolluxPartitionsOffline
        expr: max by (job) (pollux_offline_partitions and on (job, instance) pollux_active_controller == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader."
          description: >-
            Run `pollux cluster health`, and start the nodes that have their replicas. An unclean election can lose
            records.

      - alert: PolluxPartitionsUnderMinIsr
        expr: max by (job) (pollux_under_min_isr_partitions and on (job, instance) pollux_active_controller == 1) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse producers with acks=all."
          description: >-
            They have fewer replicas in sync than min.insync.replicas. Run `pollux cluster health`, and bring the
            missing replicas back.

      - alert: PolluxUncleanElection
        expr: sum by (job) (increase(pollux_unclean_leader_elections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A partition of {{ $labels.job }} has got a leader that may lack acknowledged records."
          description: >-
            All its complete replicas were down or had lost records. Find out why, tell the owners of the topics that
            were offline, and check whether they need unclean.leader.election.enable.

      # A partition with one replica is always at its minimum, so pollux_at_min_isr_partitions would always fire.
      - alert: PolluxPartitionsAtMinIsr
        expr: |-
          max by (job) (
            pollux_at_min_isr_under_replicated_partitions and on (job, instance) pollux_active_controller == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse acks=all if they lose one more replica."
          description: >-
            Stop no further node. Run `pollux cluster health`, and bring the missing replicas back.

      - alert: PolluxReassignmentStuck
        expr: max by (job) (pollux_reassigning_partitions and on (job, instance) pollux_active_controller == 1) > 0
          unless max by (job) (changes(pollux_reassigning_partitions[6h])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are moving, and none has arrived for 6 hours."
          description: >-
            Run `pollux cluster moves`. Start a target that is down, or raise a throttle that is below the rate of the
            producers.

      - alert: PolluxPartitionsUnderReplicated
        expr: sum by (job) (pollux_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have a replica that is not in sync."
          description: >-
            Restart no further node. Find the follower that is down, or whose pollux_follower_lag_max does not fall.

      - alert: PolluxFollowerFailed
        expr: sum by (job, instance) (pollux_follower_failed_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot store {{ $value }} partitions that it follows."
          description: "The node's log names the partitions and the reason. Make room if its namespace is full."

  - name: pollux-storage
    rules:
      - alert: PolluxSpaceLow
        expr: |-
          sum by (job, instance) (pollux_namespace_taken_bytes)
          / sum by (job, instance) (pollux_namespace_capacity_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The namespace of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: >-
            Find the largest topics with pollux_topic_size_bytes, and lower their retention. Or raise `data.size` and
            restart the node.

      - alert: PolluxSpaceAlmostFull
        expr: |-
          sum by (job, instance) (pollux_namespace_taken_bytes)
          / sum by (job, instance) (pollux_namespace_capacity_bytes) > 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The namespace of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: "A full namespace refuses producers. Delete or trim topics now, or lower their retention."

      # With one drive, the two alerts above say the same as the next two.
      - alert: PolluxDriveSpaceLow
        expr: |-
          pollux_drive_taken_bytes / pollux_drive_capacity_bytes > 0.8
          and on (job, instance) count by (job, instance) (pollux_drive_failed) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The drive {{ $labels.drive }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: "Even out the drives with `pollux cluster balance --execute`, or lower the retention of topics."

      - alert: PolluxDriveAlmostFull
        expr: |-
          pollux_drive_taken_bytes / pollux_drive_capacity_bytes > 0.95
          and on (job, instance) count by (job, instance) (pollux_drive_failed) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The drive {{ $labels.drive }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: >-
            A full drive refuses the producers of its partitions. Run `pollux cluster balance --execute`, or delete or
            trim topics now.

      - alert: PolluxDriveFailed
        expr: pollux_drive_failed > 0
        labels: {severity: critical}
        annotations:
          summary: "The drive {{ $labels.drive }} of {{ $labels.instance }} has failed."
          description: >-
            The node goes on with its other drives. Read the reason in its log. Then mount or replace the drive, and
            restart the node: see drives.md.

      - alert: PolluxDriveIll
        expr: pollux_drive_ill > 0 and on (job, instance) count by (job, instance) (pollux_drive_failed) > 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The drive {{ $labels.drive }} of {{ $labels.instance }} hangs, is slow or is full."
          description: "Its replicas are out of sync while that lasts. Read the logs of the node and of the kernel."

      - alert: PolluxDriveWear
        expr: max by (job, instance) (pollux_drive_writes_per_day) > 3
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} overwrites its namespace {{ $value | humanize }} times a day."
          description: >-
            Compare that with the drive writes per day (DWPD) for which the drive is rated, and set this limit to the
            rating. Larger batches (`linger.ms`) write less. So does a larger drive for each of its bytes.

      - alert: PolluxDeviceErrors
        expr: |-
          max by (job, instance) (pollux_namespace_stopped) > 0
          or sum by (job, instance) (increase(pollux_device_errors_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Operations on the device of {{ $labels.instance }} have failed."
          description: >-
            Read the logs of the node and of the kernel. Check the drive, and the free space of the file system.

      - alert: PolluxDriveWarning
        expr: max by (job, instance) (pollux_device_critical_warning) > 0
        labels: {severity: critical}
        annotations:
          summary: "The NVMe drive of {{ $labels.instance }} reports a critical warning."
          description: >-
            The node's log says whether the drive is too hot, worn out or damaged. Cool it, or replace it.

      - alert: PolluxDamagedRecords
        expr: |-
          sum by (job, instance) (pollux_scrub_damaged_offsets) > 0
          or sum by (job, instance) (increase(pollux_log_corrupt_reads_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Stored data of {{ $labels.instance }} has failed its checksum."
          description: >-
            Check the drive. A cluster repairs the records from another replica. Stop a lone node, and run
            `pollux repair --extents`.

      - alert: PolluxReplicaNotRepaired
        expr: pollux_defective_replicas > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "A replica on {{ $labels.instance }} is still damaged, suspect or stale."
          description: >-
            The node's log names the partition. A repair needs another replica in sync that has the records, so start
            the nodes that are down. repair.md says what to do without one.

      - alert: PolluxCompactionFails
        expr: sum by (job, instance) (pollux_cleaner_uncleanable_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} partitions, so they grow."
          description: >-
            Do what the line "cannot clean this partition" in the node's log says.

  - name: pollux-clients
    rules:
      - alert: PolluxRequestsFail
        expr: |-
          sum by (job, instance, api) (rate(pollux_api_errors_total{
            error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR|REQUEST_TIMED_OUT|NOT_ENOUGH_REPLICAS.*"
          }[5m]))
          / sum by (job, instance, api) (rate(pollux_request_seconds_count[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the {{ $labels.api }} requests to {{ $labels.instance }} fail in the
            broker.
          description: >-
            pollux_api_errors_total names the error. Check space, the device and the replicas, as
            troubleshooting.md says.

      - alert: PolluxProduceSlow
        expr: |-
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(pollux_request_seconds_bucket{api="Produce"}[5m]))
          ) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of Produce on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: >-
            pollux_log_commit_seconds shows a slow device, pollux_produce_waiting_batches slow followers, and
            pollux_loop_busy_seconds_total a busy core.

      # A scrape during a change of leaders has no sample. Such a gap must not begin the 15 minutes again.
      - alert: PolluxGroupFallsBehind
        expr: |-
          max by (job, group, topic) (last_over_time(pollux_group_lag_records[5m])) > 10000
          unless max by (job, group, topic) (last_over_time(pollux_group_lag_records[5m]))
            < max by (job, group, topic) (last_over_time(pollux_group_lag_records[5m] offset 10m))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The group {{ $labels.group }} is {{ $value | humanize }} records behind in {{ $labels.topic }}, and does not
            catch up.
          description: >-
            `pollux group describe` shows its members and partitions. Repair or add consumers, or delete the group if
            nobody uses it.

      # On a quiet topic, the lag in records stays small.
      - alert: PolluxGroupRecordsWait
        expr: |-
          max by (job, group, topic) (last_over_time(pollux_group_lag_seconds[5m])) > 30 * 60
          unless max by (job, group, topic) (last_over_time(pollux_group_lag_seconds[5m]))
            < max by (job, group, topic) (last_over_time(pollux_group_lag_seconds[5m] offset 10m))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A record of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for the group
            {{ $labels.group }}.
          description: >-
            `pollux group describe` shows its members and partitions. Repair the consumers, or delete the group if
            nobody uses it. Raise this threshold for a group that reads only now and then.

      - alert: PolluxGroupLagUnknown
        expr: |-
          pollux_group_lag_unknown_series > 0
          or (pollux_ready == 1 unless pollux_group_lag_age_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot measure the lag of some groups."
          description: >-
            Look for offline partitions. Check that the node reaches the other brokers, and that they have it in
            super.users. Scrape at least once a minute.

      - alert: PolluxSeriesOmitted
        expr: pollux_topics_omitted > 0 or pollux_group_lag_omitted_series > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leaves some topics or groups out of its metrics."
          description: >-
            A secured node shows none of them until you set `metrics_names` to true, so no alert on lag can fire. Or
            raise the setting `metrics_series_max`, or delete unused topics and groups. A group whose id has more than
            1,024 bytes is left out with any setting: find it with `pollux group list`, and delete it. If you have
            turned these metrics off, remove this alert.

      - alert: PolluxTransactionCoordinatorLoading
        expr: pollux_transaction_partitions_loading > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not loaded its transactions, so their producers wait."
          description: >-
            Read the log of the node. Check that __transaction_state has its replicas in sync, and that the cleaner
            compacts it.

      - alert: PolluxTransactionQueueLong
        expr: pollux_transaction_queued_operations + pollux_transaction_pending_markers > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} writes of the transaction coordinator on {{ $labels.instance }} wait."
          description: >-
            Run `pollux cluster health`. A partition without a leader, a full drive or a slow follower holds them up.

      - alert: PolluxManyProducerIds
        expr: pollux_producer_ids > 1000000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The partitions of {{ $labels.instance }} remember {{ $value }} producers."
          description: >-
            An application probably starts a producer for each record. Look for it with `pollux cluster clients`, or
            lower producer.id.expiration.ms.

      - alert: PolluxTransactionHangs
        expr: max by (job, instance) (pollux_transaction_oldest_open_age_seconds) > 20 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A transaction on {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}, and holds up
            read_committed consumers.
          description: >-
            Find and abort it as "Transactions" in troubleshooting.md says. Raise this threshold if
            transaction.max.timeout.ms exceeds 15 minutes.

      - alert: PolluxLoginsFail
        expr: sum by (job, instance) (rate(pollux_logins_failed_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins fail each second on {{ $labels.instance }}."
          description: >-
            The audit log names the users and their addresses. Correct their passwords, or block the addresses.

      - alert: PolluxDeadLettersDropped
        expr: increase(pollux_dead_letters_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has given up records of a share group without a dead letter."
          description: >-
            The log names the wrong setting of the group or of its dead-letter topic. Correct it. The records are
            still in their own topic.

      - alert: PolluxDeadLettersFail
        expr: increase(pollux_dead_letter_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write dead letters, and keeps trying."
          description: >-
            Check that each partition of the dead-letter topic has a leader and enough replicas in sync.

  - name: pollux-tier
    rules:
      - alert: PolluxTierCopiesLate
        expr: pollux_tier_oldest_pending_segment_age_seconds > 15 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A segment on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for its copy."
          description: >-
            The namespace fills until copying goes on. The log names a failure of the store. If there is none, look for
            an open transaction, a low copy quota, or an offline partition of __remote_log_metadata.

      - alert: PolluxTierProcessDown
        expr: pollux_tier_process_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no tier process, so it neither copies nor reads remote segments."
          description: >-
            The log says why the process has ended. Without a supervisor, run `pollux tier-process`.

      - alert: PolluxTierObjectDamaged
        expr: increase(pollux_tier_damaged_objects_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found a missing or damaged object in the store."
          description: >-
            The log names its key. Run `pollux tier check`, put the object back, and check that no lifecycle rule of
            the bucket expires objects.

      - alert: PolluxTierReadsFail
        expr: increase(pollux_tier_read_errors_total[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read remote segments, so their consumers make no progress."
          description: >-
            The log has the answer of the store. Check the credentials and the right to read, and that no lifecycle
            rule moves objects to an archive.

      - alert: PolluxTierDeletionsFail
        expr: increase(pollux_tier_delete_errors_total[10m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot delete remote segments, so they outlive their retention."
          description: >-
            The log has the answer of the store. Check the right to delete, and whether the bucket locks its objects.

  - name: pollux-backup
    rules:
      # Service discovery drops the target of a dead backup. That fires for a day.
      - alert: PolluxBackupDown
        expr: >-
          up{job=~".*pollux.*", component="backup"} == 0
          or (last_over_time(up{job=~".*pollux.*", component="backup"}[1d])
          unless on (job) up{job=~".*pollux.*", component="backup"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape the backup at {{ $labels.instance }}."
          description: >-
            Check that `pollux backup run --continuous` runs, and that Prometheus can reach the address of `--metrics`.
            A run ends if another one writes to its store.

      - alert: PolluxBackupOld
        expr: pollux_backup_age_seconds > 15 * 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backup at {{ $labels.instance }} has made no restore point for {{ $value | humanizeDuration }}."
          description: >-
            A disaster would lose all newer records. The log of the backup names a failure of the cluster or the store.
            If there is none, the backup is still copying: check `--rate` and `--interval`.

      - alert: PolluxBackupIncomplete
        expr: pollux_backup_missing > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The restore points of the backup at {{ $labels.instance }} lack topics or partitions."
          description: >-
            `pollux backup verify` and the log of the backup name them. Bring back the leaders of the partitions, grant
            the missing right, or correct `--topic`.

      - alert: PolluxBackupRetentionFails
        expr: pollux_backup_retention_failing > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backup at {{ $labels.instance }} cannot delete old restore points, so its store grows."
          description: >-
            The log has the answer of the store. Grant the right to delete, or make `--keep` longer than the lock of
            the bucket.

      # A backup that has been down for long counts its findings before the first scrape, so no increase shows them.
      - alert: PolluxBackupMissedRecords
        expr: >-
          increase(pollux_backup_findings_total{kind=~"expired|truncated|damaged"}[1h]) > 0
          or (pollux_backup_findings_total{kind=~"expired|truncated|damaged"} > 0
          unless last_over_time(pollux_backup_findings_total[30m] offset 30m))
        labels: {severity: warning}
        annotations:
          summary: "The backup at {{ $labels.instance }} has found {{ $labels.kind }} records."
          description: >-
            The log of the backup names the partitions. Expired records were deleted before their copy, so raise the
            retention or the rate. Truncated ones are now only in older restore points. Damaged ones were copied again,
            so find out what changes the store. backup.md has the details.
