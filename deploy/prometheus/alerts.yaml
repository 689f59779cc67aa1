# Alerts for wpd. docs/operations/monitor.md has the runbook, and alerts_test.yaml the tests.
#
# One Prometheus job scrapes one cluster, and its name contains "wpd": see prometheus.yaml.
# critical: appends stop or entries are at risk. warning: look within a working day.
groups:
  - name: wpd-nodes
    rules:
      - alert: WpdNodeDown
        expr: up{job=~".*wpd.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          runbook: docs/operations/monitor.md#wpdnodedown

      # A node that is still starting has no wpd_node_ready.
      - alert: WpdNodeNotReady
        expr: up{job=~".*wpd.*"} == 1 unless on (job, instance) wpd_node_ready == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs but takes no appends."
          runbook: docs/operations/monitor.md#wpdnodenotready

      - alert: WpdNodeFailed
        expr: wpd_cluster_failed == 1 or wpd_wal_failed == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has failed and will not recover by itself."
          runbook: docs/operations/monitor.md#wpdnodefailed

      - alert: WpdNodeRestarting
        expr: changes(wpd_node_start_time_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted three times within 30 minutes."
          runbook: docs/operations/monitor.md#wpdnoderestarting

      - alert: WpdDiskShort
        expr: wpd_cluster_disk_short == 1
        labels: {severity: critical}
        annotations:
          summary: The data directory of {{ $labels.instance }} has less than min_free left.
          runbook: docs/operations/monitor.md#wpddiskshort

      - alert: WpdDiskFillingUp
        expr: predict_linear(wpd_cluster_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk of the data directory of {{ $labels.instance }} will be full within a day.
          runbook: docs/operations/monitor.md#wpddiskfillingup

      - alert: WpdCertificateExpiresSoon
        expr: wpd_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires within 14 days.
          runbook: docs/operations/monitor.md#wpdcertificateexpiressoon

      - alert: WpdCertificateExpiring
        expr: wpd_tls_certificate_expiry_timestamp_seconds - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires within a day.
          runbook: docs/operations/monitor.md#wpdcertificateexpiring

      - alert: WpdKeysUnavailable
        expr: wpd_keys_unavailable > 0 unless wpd_keys_locked == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks the keys of some encrypted logs."
          runbook: docs/operations/monitor.md#wpdkeysunavailable

      - alert: WpdKeysLocked
        expr: wpd_keys_locked == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no open key store, and serves only plain logs."
          runbook: docs/operations/monitor.md#wpdkeyslocked

  - name: wpd-cluster
    rules:
      - alert: WpdNoLeader
        expr: count by (job) (up{job=~".*wpd.*"}) unless max by (job) (wpd_cluster_leads) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.job }} is known to lead.
          runbook: docs/operations/monitor.md#wpdnoleader

      # Only the leader's figures of the members are current.
      - alert: WpdMemberUnhealthy
        expr: max by (job) (wpd_cluster_members - wpd_cluster_members_well and wpd_cluster_leads == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member of {{ $labels.job }} does not answer the leader, or does not keep up.
          runbook: docs/operations/monitor.md#wpdmemberunhealthy

      # The leader's series also cover a node that cannot be scraped. Unlike "for", the verdict's age
      # outlasts a change of the leader or of the cause.
      - alert: WpdNodeSick
        expr: max by (job, member, cause) (wpd_cluster_sick_since_timestamp_seconds > 0 and on (job, instance) wpd_cluster_leads == 1) < time() - 120
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.member }} of {{ $labels.job }} has been sick since {{ $value | humanizeTimestamp }}, with the cause {{ $labels.cause }}.
          runbook: docs/operations/monitor.md#wpdnodesick

      - alert: WpdQuorumAtRisk
        expr: min by (job) (wpd_cluster_failure_tolerance and wpd_cluster_leads == 1 and wpd_cluster_members >= 3) == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails."
          runbook: docs/operations/monitor.md#wpdquorumatrisk

      - alert: WpdZoneHoldsMajority
        expr: max by (job) (wpd_cluster_zone_majority and wpd_cluster_leads == 1) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: One zone holds a majority of the voters of {{ $labels.job }}.
          runbook: docs/operations/monitor.md#wpdzoneholdsmajority

      - alert: WpdLeaseNotHeld
        expr: wpd_wal_lapsed_leases > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not hold its lease."
          runbook: docs/operations/monitor.md#wpdleasenotheld

      # One pause lapses the lease of every chain, so this counts occasions.
      - alert: WpdLeasesLapsing
        expr: changes(wpd_cluster_lease_timeouts_total[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: The leases of {{ $labels.instance }} have lapsed three times within 30 minutes.
          runbook: docs/operations/monitor.md#wpdleaseslapsing

      - alert: WpdClockSkew
        expr: abs(wpd_cluster_lease_clock_skew_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} is more than a second off the leader's.
          runbook: docs/operations/monitor.md#wpdclockskew

      - alert: WpdRaftBehind
        expr: wpd_cluster_applied_index < on (job) group_left () max by (job) (wpd_cluster_applied_index offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The metadata of {{ $labels.instance }} is minutes behind that of other nodes.
          runbook: docs/operations/monitor.md#wpdraftbehind

      # Every node applies every commit, so commits are not summed over nodes.
      - alert: WpdRaftCommitsFollowAppends
        expr: |
          max by (job) (sum by (job, instance) (rate(wpd_cluster_commits_total[10m]))) > 5
          and
          max by (job) (sum by (job, instance) (rate(wpd_cluster_commits_total[10m]))) > 0.5 * sum by (job) (rate(wpd_wal_appended_batches_total[10m]))
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} commits to Raft about as often as it appends."
          runbook: docs/operations/monitor.md#wpdraftcommitsfollowappends

      - alert: WpdChainNotSealed
        expr: min by (job) (wpd_cluster_sealing_chains) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A takeover in {{ $labels.job }} does not finish, so some logs take no appends.
          runbook: docs/operations/monitor.md#wpdchainnotsealed

      # A topic's partitions are chosen, and do not grow by themselves.
      - alert: WpdLimitNearlyReached
        expr: max by (job, limit) (wpd_limit_used_ratio{limit!="topic_partitions"}) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} uses 80% or more of the limit {{ $labels.limit }}."
          runbook: docs/operations/monitor.md#wpdlimitnearlyreached

      - alert: WpdMemoryFull
        expr: wpd_node_memory_used_ratio >= 1 or increase(wpd_node_memory_refusals_total[3m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has outgrown its memory_limit, and takes no new producers or groups."
          runbook: docs/operations/monitor.md#wpdmemoryfull

  - name: wpd-bucket
    rules:
      - alert: WpdStoreCreatesFailing
        expr: wpd_blobstore_creates_failing > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The store refuses the creates of {{ $labels.instance }}, or does not respond.
          runbook: docs/operations/monitor.md#wpdstorecreatesfailing

      - alert: WpdStoreErrors
        expr: |
          sum by (job, instance) (rate(wpd_blobstore_requests_total{result!~"ok|exists|not_found|canceled|key_busy"}[5m]))
          / sum by (job, instance) (rate(wpd_blobstore_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests of {{ $labels.instance }} to the store fail.
          runbook: docs/operations/monitor.md#wpdstoreerrors

      # Without requests the limit stays as it was, so it counts only while requests wait.
      - alert: WpdStoreThrottling
        expr: max by (job, instance) (wpd_blobstore_in_flight_limit_requests > 0 and rate(wpd_blobstore_limit_waits_total[5m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds requests back because the store throttles or is slow."
          runbook: docs/operations/monitor.md#wpdstorethrottling

      - alert: WpdBufferFull
        expr: wpd_segment_buffered_bytes > 0.8 * wpd_wal_buffer_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The store is slower than the appends to {{ $labels.instance }}.
          runbook: docs/operations/monitor.md#wpdbufferfull

      - alert: WpdDataLoss
        expr: increase(wpd_wal_lost_ranges_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has told readers that entries are lost."
          runbook: docs/operations/monitor.md#wpddataloss

      - alert: WpdScrubFoundDamage
        expr: wpd_wal_scrub_problems > 0
        labels: {severity: critical}
        annotations:
          summary: The scrub of {{ $labels.instance }} has found a damaged, missing or foreign object.
          runbook: docs/operations/monitor.md#wpdscrubfounddamage

      - alert: WpdScrubSkipped
        expr: wpd_wal_scrub_skipped > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The scrub of {{ $labels.instance }} could not check some objects.
          runbook: docs/operations/monitor.md#wpdscrubskipped

      # The range must be longer than gc_interval.
      - alert: WpdCollectionFailing
        expr: increase(wpd_gc_failures_total[30m]) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The garbage collection cycles of {{ $labels.instance }} keep failing.
          runbook: docs/operations/monitor.md#wpdcollectionfailing

      - alert: WpdCutFailing
        expr: wpd_wal_cut_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot store the index of what it writes."
          runbook: docs/operations/monitor.md#wpdcutfailing

      - alert: WpdCheckpointFailing
        expr: wpd_gc_checkpoint_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write the latest metadata to the bucket."
          runbook: docs/operations/monitor.md#wpdcheckpointfailing

      - alert: WpdCollectionPaused
        expr: max by (job) (wpd_gc_paused) == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: Garbage collection in {{ $labels.job }} has been paused for a day.
          runbook: docs/operations/monitor.md#wpdcollectionpaused

      - alert: WpdRetentionPaused
        expr: max by (job) (wpd_gc_retention_paused_logs) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A recovery has paused retention in {{ $labels.job }}.
          runbook: docs/operations/monitor.md#wpdretentionpaused

      # The metric is 0 in a cluster that was never backed up.
      - alert: WpdBackupOld
        expr: time() - (max by (job) (wpd_cluster_last_backup_timestamp_seconds) > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last good backup of {{ $labels.job }} is over 26 hours old.
          runbook: docs/operations/monitor.md#wpdbackupold

      # WpdBackupOld speaks for all targets if none is recent.
      - alert: WpdBackupTargetOld
        expr: |
          time() - max by (job, target) (wpd_cluster_backup_target_timestamp_seconds) > 26 * 3600
          unless on (job) time() - max by (job) (wpd_cluster_last_backup_timestamp_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last good backup of {{ $labels.job }} to {{ $labels.target }} is over 26 hours old.
          runbook: docs/operations/monitor.md#wpdbackuptargetold

      - alert: WpdOIDCKeysOld
        expr: time() - wpd_oidc_keys_timestamp_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot get the keys of the OIDC issuer.'
          runbook: docs/operations/monitor.md#wpdoidckeysold

      - alert: WpdCleaningStuck
        expr: wpd_clean_overdue_seconds > 3600 unless on (job, instance) wpd_gc_paused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A compacted log of {{ $labels.instance }} has been due for cleaning for over an hour.
          runbook: docs/operations/monitor.md#wpdcleaningstuck

  - name: wpd-transactions
    rules:
      - alert: WpdTransactionHoldsReaders
        expr: max by (job) (wpd_transaction_oldest_open_seconds) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A transaction has been open for over 15 minutes, and holds the readers of its logs back.
          runbook: docs/operations/monitor.md#wpdtransactionholdsreaders

  - name: wpd-journals
    rules:
      - alert: WpdJournalFallback
        expr: wpd_wal_journal_fallback_logs > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} acknowledges journal logs from the bucket."
          runbook: docs/operations/monitor.md#wpdjournalfallback

      - alert: WpdJournalMemberFailing
        expr: wpd_wal_journal_failing_members > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A journal of a chain of {{ $labels.instance }} takes no records.
          runbook: docs/operations/monitor.md#wpdjournalmemberfailing

      - alert: WpdJournalSlow
        expr: wpd_wal_journal_slow_chains > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The journals of {{ $labels.instance }} are much slower than the bucket.
          runbook: docs/operations/monitor.md#wpdjournalslow

      - alert: WpdJournalBucketDown
        expr: wpd_journal_bucket_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the journal bucket {{ $labels.bucket }}."
          runbook: docs/operations/monitor.md#wpdjournalbucketdown

      - alert: WpdJournalUploadLate
        expr: wpd_journal_oldest_pending_seconds > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not uploaded acknowledged entries for over a minute."
          runbook: docs/operations/monitor.md#wpdjournaluploadlate

      # Damage that a node finds as it starts is counted before the first scrape.
      - alert: WpdJournalDamaged
        expr: increase(wpd_journal_damaged_total[1h]) > 0 or wpd_journal_damaged_total > 0 and time() - wpd_node_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: A journal on {{ $labels.instance }} was missing or corrupt, or could not be written.
          runbook: docs/operations/monitor.md#wpdjournaldamaged

  - name: wpd-clients
    rules:
      - alert: WpdInternalErrors
        expr: sum by (job, instance) (rate(wpd_rpc_calls_total{code="Internal"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: gRPC calls to {{ $labels.instance }} keep ending with internal errors.
          runbook: docs/operations/monitor.md#wpdinternalerrors

      - alert: WpdHTTPErrors
        expr: |
          sum by (job, instance) (rate(wpd_http_requests_total{status="5xx"}[5m]))
          / sum by (job, instance) (rate(wpd_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests to the HTTP API of {{ $labels.instance }} fail.
          runbook: docs/operations/monitor.md#wpdhttperrors

      - alert: WpdConnectionsRefused
        expr: rate(wpd_rpc_refused_connections_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections because it has too many."
          runbook: docs/operations/monitor.md#wpdconnectionsrefused

      - alert: WpdSubscriptionBehind
        expr: max by (job, source, subscription) (wpd_subscription_oldest_age_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Subscription {{ $labels.subscription }} has an entry that is over an hour old and not done.
          runbook: docs/operations/monitor.md#wpdsubscriptionbehind

      - alert: WpdGroupFallsBehind
        expr: |
          max by (job, group, topic) (wpd_group_lag_records)
          > max by (job, group, topic) (wpd_group_lag_records offset 15m)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The lag of group {{ $labels.group }} in topic {{ $labels.topic }} keeps growing.
          runbook: docs/operations/monitor.md#wpdgroupfallsbehind

      - alert: WpdGroupQuotaNearlyUsed
        expr: max by (job, token) (wpd_group_token_used_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The groups of token {{ $labels.token }} use over 80% of its quota.
          runbook: docs/operations/monitor.md#wpdgroupquotanearlyused

      - alert: WpdGroupShardNearlyFull
        expr: max by (job, shard) (wpd_group_shard_used_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Shard {{ $labels.shard }} of the consumer groups is over 80% full.
          runbook: docs/operations/monitor.md#wpdgroupshardnearlyfull

      - alert: WpdDiskCacheErrors
        expr: rate(wpd_diskcache_read_errors_total[10m]) + rate(wpd_diskcache_write_errors_total[10m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The disk cache of {{ $labels.instance }} keeps failing.
          runbook: docs/operations/monitor.md#wpddiskcacheerrors

  # These read the metrics of wpd pg receive. Scrape it in a job without "wpd" in its name, because it is no node.
  - name: wpd-postgres
    rules:
      # The range keeps the alert firing after the last receiver has exited.
      - alert: WpdPostgresNotStreaming
        expr: |
          max by (job, database) (max_over_time(wpd_pg_streaming[1d]))
          unless max by (job, database) (wpd_pg_streaming) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No receiver stores the WAL of {{ $labels.database }}, so its commits wait or are not protected.
          runbook: docs/operations/monitor.md#wpdpostgresnotstreaming
      - alert: WpdPostgresNotSynchronous
        expr: |
          max by (job, database) (wpd_pg_synchronous) == 0
          and max by (job, database) (wpd_pg_streaming) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Commits of {{ $labels.database }} do not wait for wpd, so the last ones can be lost.
          runbook: docs/operations/monitor.md#wpdpostgresnotsynchronous
