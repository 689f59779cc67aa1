# promtool test rules alerts_test.yaml
#
# Each alert has a case that fires it and a similar one that does not. Samples are a minute apart.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: WpdNodeDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1 0x10'}
    alert_rule_test:
      - alertname: WpdNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: Prometheus cannot scrape n1.
              runbook: docs/operations/monitor.md#wpdnodedown
  - name: WpdNodeDown ignores a restart, and a target of another service
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x3 0 0 1x5'}
      - {series: 'up{job="postgres", instance="n1"}', values: '0x10'}
    alert_rule_test:
      - {alertname: WpdNodeDown, eval_time: 5m, exp_alerts: []}

  - name: WpdNodeNotReady fires
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_node_ready{job="wpd", instance="n1"}', values: '1 0x10'}
    alert_rule_test:
      - alertname: WpdNodeNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 runs but takes no appends.
              runbook: docs/operations/monitor.md#wpdnodenotready
  - name: WpdNodeNotReady ignores a moment without a lease
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_node_ready{job="wpd", instance="n1"}', values: '1x4 0 1x5'}
    alert_rule_test:
      - {alertname: WpdNodeNotReady, eval_time: 5m, exp_alerts: []}

  - name: WpdNodeNotReady fires for a node that does not finish starting
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x10'}
    alert_rule_test:
      - alertname: WpdNodeNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 runs but takes no appends.
              runbook: docs/operations/monitor.md#wpdnodenotready

  - name: WpdNodeFailed fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_failed{job="wpd", instance="n1"}', values: '0x10'}
      - {series: 'wpd_wal_failed{job="wpd", instance="n1"}', values: '0x3 1x6'}
    alert_rule_test:
      - alertname: WpdNodeFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has failed and will not recover by itself.
              runbook: docs/operations/monitor.md#wpdnodefailed
  - name: WpdNodeFailed ignores a healthy node
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_failed{job="wpd", instance="n1"}', values: '0x10'}
      - {series: 'wpd_wal_failed{job="wpd", instance="n1"}', values: '0x10'}
    alert_rule_test:
      - {alertname: WpdNodeFailed, eval_time: 5m, exp_alerts: []}

  - name: WpdNodeRestarting fires
    interval: 1m
    input_series:
      - {series: 'wpd_node_start_time_seconds{job="wpd", instance="n1"}', values: '0 0 120 120 240 240 360x5'}
    alert_rule_test:
      - alertname: WpdNodeRestarting
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has restarted three times within 30 minutes.
              runbook: docs/operations/monitor.md#wpdnoderestarting
  - name: WpdNodeRestarting ignores one restart
    interval: 1m
    input_series:
      - {series: 'wpd_node_start_time_seconds{job="wpd", instance="n1"}', values: '0 0 120x10'}
    alert_rule_test:
      - {alertname: WpdNodeRestarting, eval_time: 10m, exp_alerts: []}

  - name: WpdDiskShort fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_disk_short{job="wpd", instance="n1"}', values: '0x3 1x6'}
    alert_rule_test:
      - alertname: WpdDiskShort
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: The data directory of n1 has less than min_free left.
              runbook: docs/operations/monitor.md#wpddiskshort
  - name: WpdDiskShort ignores enough space
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_disk_short{job="wpd", instance="n1"}', values: '0x10'}
    alert_rule_test:
      - {alertname: WpdDiskShort, eval_time: 5m, exp_alerts: []}

  - name: WpdDiskFillingUp fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_disk_free_bytes{job="wpd", instance="n1"}', values: '10000000000-10000000x120'}
    alert_rule_test:
      - alertname: WpdDiskFillingUp
        eval_time: 120m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The disk of the data directory of n1 will be full within a day.
              runbook: docs/operations/monitor.md#wpddiskfillingup
  - name: WpdDiskFillingUp ignores a week to go
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_disk_free_bytes{job="wpd", instance="n1"}', values: '10000000000-1000000x120'}
    alert_rule_test:
      - {alertname: WpdDiskFillingUp, eval_time: 120m, exp_alerts: []}

  - name: WpdCertificateExpiresSoon fires
    interval: 1m
    input_series:
      - {series: 'wpd_tls_certificate_expiry_timestamp_seconds{job="wpd", instance="n1"}', values: '1000000x20'}
    alert_rule_test:
      - alertname: WpdCertificateExpiresSoon
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The TLS certificate of n1 expires within 14 days.
              runbook: docs/operations/monitor.md#wpdcertificateexpiressoon
  - name: WpdCertificateExpiresSoon ignores 15 days to go
    interval: 1m
    input_series:
      - {series: 'wpd_tls_certificate_expiry_timestamp_seconds{job="wpd", instance="n1"}', values: '1300000x20'}
    alert_rule_test:
      - {alertname: WpdCertificateExpiresSoon, eval_time: 15m, exp_alerts: []}

  - name: WpdCertificateExpiring fires
    interval: 1m
    input_series:
      - {series: 'wpd_tls_certificate_expiry_timestamp_seconds{job="wpd", instance="n1"}', values: '80000x10'}
    alert_rule_test:
      - alertname: WpdCertificateExpiring
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: The TLS certificate of n1 expires within a day.
              runbook: docs/operations/monitor.md#wpdcertificateexpiring
  - name: WpdCertificateExpiring ignores two days to go
    interval: 1m
    input_series:
      - {series: 'wpd_tls_certificate_expiry_timestamp_seconds{job="wpd", instance="n1"}', values: '180000x10'}
    alert_rule_test:
      - {alertname: WpdCertificateExpiring, eval_time: 5m, exp_alerts: []}

  - name: WpdKeysUnavailable fires
    interval: 1m
    input_series:
      - {series: 'wpd_keys_unavailable{job="wpd", instance="n1"}', values: '2x10'}
    alert_rule_test:
      - alertname: WpdKeysUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 lacks the keys of some encrypted logs.
              runbook: docs/operations/monitor.md#wpdkeysunavailable
  - name: WpdKeysUnavailable ignores a short outage
    interval: 1m
    input_series:
      - {series: 'wpd_keys_unavailable{job="wpd", instance="n1"}', values: '2x3 0x7'}
    alert_rule_test:
      - {alertname: WpdKeysUnavailable, eval_time: 6m, exp_alerts: []}

  - name: WpdKeysLocked fires
    interval: 1m
    input_series:
      - {series: 'wpd_keys_locked{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_keys_unavailable{job="wpd", instance="n1"}', values: '2x10'}
    alert_rule_test:
      - alertname: WpdKeysLocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has no open key store, and serves only plain logs.
              runbook: docs/operations/monitor.md#wpdkeyslocked
      - {alertname: WpdKeysUnavailable, eval_time: 6m, exp_alerts: []}
  - name: WpdKeysLocked ignores a node that unlocks at once
    interval: 1m
    input_series:
      - {series: 'wpd_keys_locked{job="wpd", instance="n1"}', values: '1 0x9'}
    alert_rule_test:
      - {alertname: WpdKeysLocked, eval_time: 1m, exp_alerts: []}

  - name: WpdNoLeader fires
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '0x10'}
      - {series: 'up{job="wpd-other", instance="n1"}', values: '1x10'}
      - {series: 'wpd_cluster_leads{job="wpd-other", instance="n1"}', values: '1x10'}
    alert_rule_test:
      - alertname: WpdNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd}
            exp_annotations:
              summary: No node of wpd is known to lead.
              runbook: docs/operations/monitor.md#wpdnoleader
  - name: WpdNoLeader ignores an election
    interval: 1m
    input_series:
      - {series: 'up{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'up{job="wpd", instance="n2"}', values: '1x10'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x3 0x6'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n2"}', values: '0x4 1x5'}
    alert_rule_test:
      - {alertname: WpdNoLeader, eval_time: 5m, exp_alerts: []}

  - name: WpdMemberUnhealthy fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_cluster_members{job="wpd", instance="n1"}', values: '3x10'}
      - {series: 'wpd_cluster_members_well{job="wpd", instance="n1"}', values: '3 2x10'}
    alert_rule_test:
      - alertname: WpdMemberUnhealthy
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: A member of wpd does not answer the leader, or does not keep up.
              runbook: docs/operations/monitor.md#wpdmemberunhealthy
  - name: WpdMemberUnhealthy ignores the old figures of a former leader
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '0x10'}
      - {series: 'wpd_cluster_members{job="wpd", instance="n1"}', values: '3x10'}
      - {series: 'wpd_cluster_members_well{job="wpd", instance="n1"}', values: '2x10'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n2"}', values: '1x10'}
      - {series: 'wpd_cluster_members{job="wpd", instance="n2"}', values: '3x10'}
      - {series: 'wpd_cluster_members_well{job="wpd", instance="n2"}', values: '3x10'}
    alert_rule_test:
      - {alertname: WpdMemberUnhealthy, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdMemberUnhealthy, eval_time: 9m, exp_alerts: []}

  - name: WpdQuorumAtRisk fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_members{job="wpd", instance="n1"}', values: '3x20'}
      - {series: 'wpd_cluster_failure_tolerance{job="wpd", instance="n1"}', values: '1 0x20'}
    alert_rule_test:
      - alertname: WpdQuorumAtRisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd}
            exp_annotations:
              summary: wpd stops if one more voter fails.
              runbook: docs/operations/monitor.md#wpdquorumatrisk
  - name: WpdQuorumAtRisk ignores a single node, and a whole cluster of three
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_members{job="wpd", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_failure_tolerance{job="wpd", instance="n1"}', values: '0x20'}
      - {series: 'wpd_cluster_leads{job="wpd-other", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_members{job="wpd-other", instance="n1"}', values: '3x20'}
      - {series: 'wpd_cluster_failure_tolerance{job="wpd-other", instance="n1"}', values: '1x20'}
    alert_rule_test:
      - {alertname: WpdQuorumAtRisk, eval_time: 20m, exp_alerts: []}

  - name: WpdZoneHoldsMajority fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_zone_majority{job="wpd", instance="n1"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: WpdZoneHoldsMajority
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: One zone holds a majority of the voters of wpd.
              runbook: docs/operations/monitor.md#wpdzoneholdsmajority
  - name: WpdZoneHoldsMajority ignores a follower that is behind
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x20'}
      - {series: 'wpd_cluster_zone_majority{job="wpd", instance="n1"}', values: '1x3 0x17'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n2"}', values: '0x20'}
      - {series: 'wpd_cluster_zone_majority{job="wpd", instance="n2"}', values: '1x20'}
    alert_rule_test:
      - {alertname: WpdZoneHoldsMajority, eval_time: 20m, exp_alerts: []}

  - name: WpdNodeSick fires for a node that is not scraped
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_cluster_sick_since_timestamp_seconds{job="wpd", instance="n1", member="n1", cause="none"}', values: '0x10'}
      - {series: 'wpd_cluster_sick_since_timestamp_seconds{job="wpd", instance="n1", member="n3", cause="silent"}', values: '_ 60x9'}
    alert_rule_test:
      - {alertname: WpdNodeSick, eval_time: 2m, exp_alerts: []}
      - alertname: WpdNodeSick
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, member: n3, cause: silent}
            exp_annotations:
              summary: Node n3 of wpd has been sick since 1970-01-01 00:01:00 +0000 UTC, with the cause silent.
              runbook: docs/operations/monitor.md#wpdnodesick
  - name: WpdNodeSick ignores the old verdicts of a node that does not hear the leader
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_leads{job="wpd", instance="n1"}', values: '1x10'}
      - {series: 'wpd_cluster_leads{job="wpd", instance="n2"}', values: '0x10'}
      - {series: 'wpd_cluster_sick_since_timestamp_seconds{job="wpd", instance="n2", member="n3", cause="bucket"}', values: '_ 60x9'}
    alert_rule_test:
      - {alertname: WpdNodeSick, eval_time: 10m, exp_alerts: []}

  - name: WpdLeaseNotHeld fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_lapsed_leases{job="wpd", instance="n1"}', values: '0 1x10'}
    alert_rule_test:
      - alertname: WpdLeaseNotHeld
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 does not hold its lease.
              runbook: docs/operations/monitor.md#wpdleasenotheld
  - name: WpdLeaseNotHeld ignores a moment without a lease
    interval: 1m
    input_series:
      - {series: 'wpd_wal_lapsed_leases{job="wpd", instance="n1"}', values: '0x4 1 0x5'}
    alert_rule_test:
      - {alertname: WpdLeaseNotHeld, eval_time: 5m, exp_alerts: []}

  - name: WpdLeasesLapsing fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_lease_timeouts_total{job="wpd", instance="n1"}', values: '0 1 1 2 2 3x6'}
    alert_rule_test:
      - alertname: WpdLeasesLapsing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The leases of n1 have lapsed three times within 30 minutes.
              runbook: docs/operations/monitor.md#wpdleaseslapsing
  - name: WpdLeasesLapsing ignores one pause of a node with five chains
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_lease_timeouts_total{job="wpd", instance="n1"}', values: '0 0 5x10'}
    alert_rule_test:
      - {alertname: WpdLeasesLapsing, eval_time: 10m, exp_alerts: []}

  - name: WpdClockSkew fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_lease_clock_skew_seconds{job="wpd", instance="n1"}', values: '-2x10'}
    alert_rule_test:
      - alertname: WpdClockSkew
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The clock of n1 is more than a second off the leader's.
              runbook: docs/operations/monitor.md#wpdclockskew
  - name: WpdClockSkew ignores half a second
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_lease_clock_skew_seconds{job="wpd", instance="n1"}', values: '0.5x10'}
    alert_rule_test:
      - {alertname: WpdClockSkew, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdClockSkew, eval_time: 9m, exp_alerts: []}

  - name: WpdRaftBehind fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_applied_index{job="wpd", instance="n1"}', values: '100x20'}
      - {series: 'wpd_cluster_applied_index{job="wpd", instance="n2"}', values: '100+10x20'}
    alert_rule_test:
      - alertname: WpdRaftBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The metadata of n1 is minutes behind that of other nodes.
              runbook: docs/operations/monitor.md#wpdraftbehind
  - name: WpdRaftBehind ignores a small lag, and another cluster
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_applied_index{job="wpd", instance="n1"}', values: '95+10x20'}
      - {series: 'wpd_cluster_applied_index{job="wpd", instance="n2"}', values: '100+10x20'}
      - {series: 'wpd_cluster_applied_index{job="wpd-other", instance="n1"}', values: '9000x20'}
    alert_rule_test:
      - {alertname: WpdRaftBehind, eval_time: 15m, exp_alerts: []}

  - name: WpdRaftCommitsFollowAppends fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_commits_total{job="wpd", instance="n1", command="trim"}', values: '0+600x50'}
      - {series: 'wpd_wal_appended_batches_total{job="wpd", instance="n1"}', values: '0+600x50'}
    alert_rule_test:
      - alertname: WpdRaftCommitsFollowAppends
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: wpd commits to Raft about as often as it appends.
              runbook: docs/operations/monitor.md#wpdraftcommitsfollowappends
  - name: WpdRaftCommitsFollowAppends ignores few commits that three nodes apply, and far more appends than commits
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_commits_total{job="wpd", instance="n1", command="trim"}', values: '0+240x50'}
      - {series: 'wpd_cluster_commits_total{job="wpd", instance="n2", command="trim"}', values: '0+240x50'}
      - {series: 'wpd_cluster_commits_total{job="wpd", instance="n3", command="trim"}', values: '0+240x50'}
      - {series: 'wpd_wal_appended_batches_total{job="wpd", instance="n1"}', values: '0+60x50'}
      - {series: 'wpd_cluster_commits_total{job="wpd-other", instance="n1", command="trim"}', values: '0+600x50'}
      - {series: 'wpd_wal_appended_batches_total{job="wpd-other", instance="n1"}', values: '0+60000x50'}
    alert_rule_test:
      - {alertname: WpdRaftCommitsFollowAppends, eval_time: 45m, exp_alerts: []}

  - name: WpdChainNotSealed fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_sealing_chains{job="wpd", instance="n1"}', values: '0 1x10'}
      - {series: 'wpd_cluster_sealing_chains{job="wpd", instance="n2"}', values: '0 1x10'}
    alert_rule_test:
      - alertname: WpdChainNotSealed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd}
            exp_annotations:
              summary: A takeover in wpd does not finish, so some logs take no appends.
              runbook: docs/operations/monitor.md#wpdchainnotsealed
  - name: WpdChainNotSealed ignores a takeover that one node has not seen end
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_sealing_chains{job="wpd", instance="n1"}', values: '0 1x10'}
      - {series: 'wpd_cluster_sealing_chains{job="wpd", instance="n2"}', values: '0 1 0x10'}
    alert_rule_test:
      - {alertname: WpdChainNotSealed, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdChainNotSealed, eval_time: 9m, exp_alerts: []}

  - name: WpdLimitNearlyReached fires once for a limit
    interval: 1m
    input_series:
      - {series: 'wpd_limit_used_ratio{job="wpd", instance="n1", limit="tokens"}', values: '0.8x10'}
      - {series: 'wpd_limit_used_ratio{job="wpd", instance="n2", limit="tokens"}', values: '0.8x10'}
      - {series: 'wpd_limit_used_ratio{job="wpd", instance="n1", limit="log_holds"}', values: '0.79x10'}
    alert_rule_test:
      - alertname: WpdLimitNearlyReached
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, limit: tokens}
            exp_annotations:
              summary: wpd uses 80% or more of the limit tokens.
              runbook: docs/operations/monitor.md#wpdlimitnearlyreached
  - name: WpdLimitNearlyReached ignores a short peak and a large topic
    interval: 1m
    input_series:
      - {series: 'wpd_limit_used_ratio{job="wpd", instance="n1", limit="log_holds"}', values: '0.7x7 0.9x3'}
      - {series: 'wpd_limit_used_ratio{job="wpd", instance="n1", limit="topic_partitions"}', values: '1x10'}
    alert_rule_test:
      - {alertname: WpdLimitNearlyReached, eval_time: 10m, exp_alerts: []}

  - name: WpdMemoryFull fires
    interval: 1m
    input_series:
      - {series: 'wpd_node_memory_used_ratio{job="wpd", instance="n1"}', values: '1.1x10'}
    alert_rule_test:
      - alertname: WpdMemoryFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has outgrown its memory_limit, and takes no new producers or groups.
              runbook: docs/operations/monitor.md#wpdmemoryfull
  - name: WpdMemoryFull fires for a node that refuses while its memory swings around the mark
    interval: 1m
    input_series:
      - {series: 'wpd_node_memory_used_ratio{job="wpd", instance="n1"}', values: '0.98x10'}
      - {series: 'wpd_node_memory_refusals_total{job="wpd", instance="n1"}', values: '0+5x10'}
    alert_rule_test:
      - alertname: WpdMemoryFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has outgrown its memory_limit, and takes no new producers or groups.
              runbook: docs/operations/monitor.md#wpdmemoryfull
  - name: WpdMemoryFull ignores a peak of load
    interval: 1m
    input_series:
      - {series: 'wpd_node_memory_refusals_total{job="wpd", instance="n1"}', values: '0x3 9x6'}
      - {series: 'wpd_node_memory_used_ratio{job="wpd", instance="n1"}', values: '0.9x7 1.1x3'}
    alert_rule_test:
      - {alertname: WpdMemoryFull, eval_time: 10m, exp_alerts: []}

  - name: WpdStoreCreatesFailing fires
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_creates_failing{job="wpd", instance="n1"}', values: '0 8x10'}
    alert_rule_test:
      - alertname: WpdStoreCreatesFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: The store refuses the creates of n1, or does not respond.
              runbook: docs/operations/monitor.md#wpdstorecreatesfailing
  - name: WpdStoreCreatesFailing ignores one retry
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_creates_failing{job="wpd", instance="n1"}', values: '0x4 1 0x5'}
    alert_rule_test:
      - {alertname: WpdStoreCreatesFailing, eval_time: 5m, exp_alerts: []}

  - name: WpdStoreErrors fires
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_requests_total{job="wpd", instance="n1", op="read", result="ok"}', values: '0+90x20'}
      - {series: 'wpd_blobstore_requests_total{job="wpd", instance="n1", op="read", result="denied"}', values: '0+10x20'}
    alert_rule_test:
      - alertname: WpdStoreErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: More than 5 % of the requests of n1 to the store fail.
              runbook: docs/operations/monitor.md#wpdstoreerrors
  - name: WpdStoreErrors ignores missing objects, and a few timeouts
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_requests_total{job="wpd", instance="n1", op="read", result="ok"}', values: '0+50x20'}
      - {series: 'wpd_blobstore_requests_total{job="wpd", instance="n1", op="read", result="not_found"}', values: '0+49x20'}
      - {series: 'wpd_blobstore_requests_total{job="wpd", instance="n1", op="read", result="timeout"}', values: '0+1x20'}
    alert_rule_test:
      - {alertname: WpdStoreErrors, eval_time: 20m, exp_alerts: []}

  - name: WpdStoreThrottling fires
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_in_flight_limit_requests{job="wpd", instance="n1", kind="writes"}', values: '4x20'}
      - {series: 'wpd_blobstore_limit_waits_total{job="wpd", instance="n1", kind="writes"}', values: '0+50x20'}
    alert_rule_test:
      - alertname: WpdStoreThrottling
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 holds requests back because the store throttles or is slow.
              runbook: docs/operations/monitor.md#wpdstorethrottling
  - name: WpdStoreThrottling ignores an old limit on an idle node
    interval: 1m
    input_series:
      - {series: 'wpd_blobstore_in_flight_limit_requests{job="wpd", instance="n1", kind="writes"}', values: '4x20'}
      - {series: 'wpd_blobstore_limit_waits_total{job="wpd", instance="n1", kind="writes"}', values: '50x20'}
    alert_rule_test:
      - {alertname: WpdStoreThrottling, eval_time: 20m, exp_alerts: []}

  - name: WpdBufferFull fires
    interval: 1m
    input_series:
      - {series: 'wpd_segment_buffered_bytes{job="wpd", instance="n1"}', values: '95x10'}
      - {series: 'wpd_wal_buffer_limit_bytes{job="wpd", instance="n1"}', values: '100x10'}
    alert_rule_test:
      - alertname: WpdBufferFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The store is slower than the appends to n1.
              runbook: docs/operations/monitor.md#wpdbufferfull
  - name: WpdBufferFull ignores a burst
    interval: 1m
    input_series:
      - {series: 'wpd_segment_buffered_bytes{job="wpd", instance="n1"}', values: '60x7 95 95 60'}
      - {series: 'wpd_wal_buffer_limit_bytes{job="wpd", instance="n1"}', values: '100x10'}
    alert_rule_test:
      - {alertname: WpdBufferFull, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdBufferFull, eval_time: 9m, exp_alerts: []}

  - name: WpdDataLoss fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_lost_ranges_total{job="wpd", instance="n1"}', values: '0 0 1x8'}
    alert_rule_test:
      - alertname: WpdDataLoss
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has told readers that entries are lost.
              runbook: docs/operations/monitor.md#wpddataloss
  - name: WpdDataLoss ignores an old loss
    interval: 1m
    input_series:
      - {series: 'wpd_wal_lost_ranges_total{job="wpd", instance="n1"}', values: '1x10'}
    alert_rule_test:
      - {alertname: WpdDataLoss, eval_time: 5m, exp_alerts: []}

  - name: WpdScrubFoundDamage fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_scrub_problems{job="wpd", instance="n1"}', values: '0 0 1x8'}
    alert_rule_test:
      - alertname: WpdScrubFoundDamage
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: The scrub of n1 has found a damaged, missing or foreign object.
              runbook: docs/operations/monitor.md#wpdscrubfounddamage
  - name: WpdScrubFoundDamage ignores an intact bucket
    interval: 1m
    input_series:
      - {series: 'wpd_wal_scrub_problems{job="wpd", instance="n1"}', values: '0x10'}
    alert_rule_test:
      - {alertname: WpdScrubFoundDamage, eval_time: 5m, exp_alerts: []}

  - name: WpdScrubSkipped fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_scrub_skipped{job="wpd", instance="n1"}', values: '0 3x70'}
    alert_rule_test:
      - alertname: WpdScrubSkipped
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The scrub of n1 could not check some objects.
              runbook: docs/operations/monitor.md#wpdscrubskipped
  - name: WpdScrubSkipped ignores a whole pass
    interval: 1m
    input_series:
      - {series: 'wpd_wal_scrub_skipped{job="wpd", instance="n1"}', values: '0x70'}
    alert_rule_test:
      - {alertname: WpdScrubSkipped, eval_time: 70m, exp_alerts: []}

  - name: WpdCollectionFailing fires
    interval: 1m
    input_series:
      - {series: 'wpd_gc_failures_total{job="wpd", instance="n1"}', values: '0x9 1x9 2x9 3x9 4x9 5x9 6x9 7x9 8x9'}
    alert_rule_test:
      - alertname: WpdCollectionFailing
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The garbage collection cycles of n1 keep failing.
              runbook: docs/operations/monitor.md#wpdcollectionfailing
  - name: WpdCollectionFailing ignores one failed cycle
    interval: 1m
    input_series:
      - {series: 'wpd_gc_failures_total{job="wpd", instance="n1"}', values: '0x9 1x80'}
    alert_rule_test:
      - {alertname: WpdCollectionFailing, eval_time: 80m, exp_alerts: []}

  - name: WpdCutFailing fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_cut_failing{job="wpd", instance="n1"}', values: '0x2 1x10'}
    alert_rule_test:
      - alertname: WpdCutFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 cannot store the index of what it writes.
              runbook: docs/operations/monitor.md#wpdcutfailing
  - name: WpdCutFailing ignores a short failure
    interval: 1m
    input_series:
      - {series: 'wpd_wal_cut_failing{job="wpd", instance="n1"}', values: '0x6 1x3'}
    alert_rule_test:
      - {alertname: WpdCutFailing, eval_time: 10m, exp_alerts: []}

  - name: WpdCheckpointFailing fires
    interval: 1m
    input_series:
      - {series: 'wpd_gc_checkpoint_failing{job="wpd", instance="n1"}', values: '0x2 1x10'}
    alert_rule_test:
      - alertname: WpdCheckpointFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 cannot write the latest metadata to the bucket.
              runbook: docs/operations/monitor.md#wpdcheckpointfailing
  - name: WpdCheckpointFailing ignores a short failure
    interval: 1m
    input_series:
      - {series: 'wpd_gc_checkpoint_failing{job="wpd", instance="n1"}', values: '0x6 1x3'}
    alert_rule_test:
      - {alertname: WpdCheckpointFailing, eval_time: 10m, exp_alerts: []}

  - name: WpdCollectionPaused fires
    interval: 1m
    input_series:
      - {series: 'wpd_gc_paused{job="wpd", instance="n1"}', values: '1x1450'}
    alert_rule_test:
      - alertname: WpdCollectionPaused
        eval_time: 1450m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: Garbage collection in wpd has been paused for a day.
              runbook: docs/operations/monitor.md#wpdcollectionpaused
  - name: WpdCollectionPaused ignores a pause of four hours
    interval: 1m
    input_series:
      - {series: 'wpd_gc_paused{job="wpd", instance="n1"}', values: '0x1200 1x250'}
    alert_rule_test:
      - {alertname: WpdCollectionPaused, eval_time: 1450m, exp_alerts: []}

  - name: WpdRetentionPaused fires
    interval: 1m
    input_series:
      - {series: 'wpd_gc_retention_paused_logs{job="wpd", instance="n1"}', values: '3x10'}
    alert_rule_test:
      - alertname: WpdRetentionPaused
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: A recovery has paused retention in wpd.
              runbook: docs/operations/monitor.md#wpdretentionpaused
  - name: WpdRetentionPaused ends when retention is resumed
    interval: 1m
    input_series:
      - {series: 'wpd_gc_retention_paused_logs{job="wpd", instance="n1"}', values: '3x7 0x3'}
    alert_rule_test:
      - {alertname: WpdRetentionPaused, eval_time: 10m, exp_alerts: []}

  - name: WpdBackupOld fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd", instance="n1"}', values: '60x1600'}
    alert_rule_test:
      - {alertname: WpdBackupOld, eval_time: 25h, exp_alerts: []}
      - alertname: WpdBackupOld
        eval_time: 1570m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: The last good backup of wpd is over 26 hours old.
              runbook: docs/operations/monitor.md#wpdbackupold
  - name: WpdBackupOld ignores a node that lags, and a cluster without backups
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd", instance="n1"}', values: '60x1600'}
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd", instance="n2"}', values: '60x1440 86400x160'}
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd-test", instance="n1"}', values: '0x1600'}
    alert_rule_test:
      - {alertname: WpdBackupOld, eval_time: 1570m, exp_alerts: []}

  - name: WpdBackupTargetOld fires
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd", instance="n1"}', values: '60x1440 86400x160'}
      - {series: 'wpd_cluster_backup_target_timestamp_seconds{job="wpd", instance="n1", target="s3://a"}', values: '60x1440 86400x160'}
      - {series: 'wpd_cluster_backup_target_timestamp_seconds{job="wpd", instance="n1", target="s3://b"}', values: '60x1600'}
    alert_rule_test:
      - {alertname: WpdBackupTargetOld, eval_time: 25h, exp_alerts: []}
      - alertname: WpdBackupTargetOld
        eval_time: 1570m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, target: "s3://b"}
            exp_annotations:
              summary: The last good backup of wpd to s3://b is over 26 hours old.
              runbook: docs/operations/monitor.md#wpdbackuptargetold
  - name: WpdBackupTargetOld does not repeat WpdBackupOld
    interval: 1m
    input_series:
      - {series: 'wpd_cluster_last_backup_timestamp_seconds{job="wpd", instance="n1"}', values: '60x1600'}
      - {series: 'wpd_cluster_backup_target_timestamp_seconds{job="wpd", instance="n1", target="s3://a"}', values: '60x1600'}
    alert_rule_test:
      - {alertname: WpdBackupTargetOld, eval_time: 1570m, exp_alerts: []}

  - name: WpdOIDCKeysOld fires
    interval: 1m
    input_series:
      - {series: 'wpd_oidc_keys_timestamp_seconds{job="wpd", instance="n1"}', values: '60x30'}
    alert_rule_test:
      - {alertname: WpdOIDCKeysOld, eval_time: 15m, exp_alerts: []}
      - alertname: WpdOIDCKeysOld
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 cannot get the keys of the OIDC issuer.
              runbook: docs/operations/monitor.md#wpdoidckeysold
  - name: WpdOIDCKeysOld ignores a node that gets the keys
    interval: 1m
    input_series:
      - {series: 'wpd_oidc_keys_timestamp_seconds{job="wpd", instance="n1"}', values: '0+60x30'}
    alert_rule_test:
      - {alertname: WpdOIDCKeysOld, eval_time: 25m, exp_alerts: []}

  - name: WpdCleaningStuck fires
    interval: 1m
    input_series:
      - {series: 'wpd_clean_overdue_seconds{job="wpd", instance="n1"}', values: '0+60x70'}
    alert_rule_test:
      - alertname: WpdCleaningStuck
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: A compacted log of n1 has been due for cleaning for over an hour.
              runbook: docs/operations/monitor.md#wpdcleaningstuck
  - name: WpdCleaningStuck ignores long runs and a pause
    interval: 1m
    input_series:
      - {series: 'wpd_clean_overdue_seconds{job="wpd", instance="n1"}', values: '0+60x40 0+60x40'}
      - {series: 'wpd_clean_overdue_seconds{job="wpd", instance="n2"}', values: '0+60x70'}
      - {series: 'wpd_gc_paused{job="wpd", instance="n2"}', values: '1x70'}
    alert_rule_test:
      - {alertname: WpdCleaningStuck, eval_time: 70m, exp_alerts: []}

  - name: WpdTransactionHoldsReaders fires
    interval: 1m
    input_series:
      - {series: 'wpd_transaction_oldest_open_seconds{job="wpd", instance="n1"}', values: '0+60x20'}
    alert_rule_test:
      - alertname: WpdTransactionHoldsReaders
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd}
            exp_annotations:
              summary: A transaction has been open for over 15 minutes, and holds the readers of its logs back.
              runbook: docs/operations/monitor.md#wpdtransactionholdsreaders
  - name: WpdTransactionHoldsReaders ignores a commit every ten minutes
    interval: 1m
    input_series:
      - {series: 'wpd_transaction_oldest_open_seconds{job="wpd", instance="n1"}', values: '0+60x10 0+60x10'}
    alert_rule_test:
      - {alertname: WpdTransactionHoldsReaders, eval_time: 20m, exp_alerts: []}

  - name: WpdJournalFallback fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_fallback_logs{job="wpd", instance="n1"}', values: '0 4x10'}
    alert_rule_test:
      - alertname: WpdJournalFallback
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 acknowledges journal logs from the bucket.
              runbook: docs/operations/monitor.md#wpdjournalfallback
  - name: WpdJournalFallback ignores a short fallback
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_fallback_logs{job="wpd", instance="n1"}', values: '0x7 4 4 0'}
    alert_rule_test:
      - {alertname: WpdJournalFallback, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdJournalFallback, eval_time: 9m, exp_alerts: []}

  - name: WpdJournalMemberFailing fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_failing_members{job="wpd", instance="n1"}', values: '0 1x10'}
    alert_rule_test:
      - alertname: WpdJournalMemberFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: A journal of a chain of n1 takes no records.
              runbook: docs/operations/monitor.md#wpdjournalmemberfailing
  - name: WpdJournalMemberFailing ignores a restart of a member
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_failing_members{job="wpd", instance="n1"}', values: '0x7 1 1 0'}
    alert_rule_test:
      - {alertname: WpdJournalMemberFailing, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdJournalMemberFailing, eval_time: 9m, exp_alerts: []}

  - name: WpdJournalSlow fires
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_slow_chains{job="wpd", instance="n1"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: WpdJournalSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The journals of n1 are much slower than the bucket.
              runbook: docs/operations/monitor.md#wpdjournalslow
  - name: WpdJournalSlow ignores one burst
    interval: 1m
    input_series:
      - {series: 'wpd_wal_journal_slow_chains{job="wpd", instance="n1"}', values: '0x7 1x11 0'}
    alert_rule_test:
      - {alertname: WpdJournalSlow, eval_time: 19m, exp_alerts: []}

  - name: WpdJournalBucketDown fires
    interval: 1m
    input_series:
      - {series: 'wpd_journal_bucket_up{job="wpd", instance="n1", bucket="s3://a"}', values: '1 0x10'}
    alert_rule_test:
      - alertname: WpdJournalBucketDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1, bucket: "s3://a"}
            exp_annotations:
              summary: n1 cannot use the journal bucket s3://a.
              runbook: docs/operations/monitor.md#wpdjournalbucketdown
  - name: WpdJournalBucketDown ignores a short failure
    interval: 1m
    input_series:
      - {series: 'wpd_journal_bucket_up{job="wpd", instance="n1", bucket="s3://a"}', values: '1x7 0 0 1'}
    alert_rule_test:
      - {alertname: WpdJournalBucketDown, eval_time: 9m, exp_alerts: []}

  - name: WpdJournalUploadLate fires
    interval: 1m
    input_series:
      - {series: 'wpd_journal_oldest_pending_seconds{job="wpd", instance="n1"}', values: '0+60x10'}
    alert_rule_test:
      - alertname: WpdJournalUploadLate
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 has not uploaded acknowledged entries for over a minute.
              runbook: docs/operations/monitor.md#wpdjournaluploadlate
  - name: WpdJournalUploadLate ignores uploads every second
    interval: 1m
    input_series:
      - {series: 'wpd_journal_oldest_pending_seconds{job="wpd", instance="n1"}', values: '1.2x10'}
    alert_rule_test:
      - {alertname: WpdJournalUploadLate, eval_time: 10m, exp_alerts: []}
      - {alertname: WpdJournalUploadLate, eval_time: 9m, exp_alerts: []}

  - name: WpdJournalDamaged fires
    interval: 1m
    input_series:
      - {series: 'wpd_journal_damaged_total{job="wpd", instance="n1"}', values: '0x65 1x5'}
      - {series: 'wpd_node_start_time_seconds{job="wpd", instance="n1"}', values: '0x70'}
    alert_rule_test:
      - alertname: WpdJournalDamaged
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: A journal on n1 was missing or corrupt, or could not be written.
              runbook: docs/operations/monitor.md#wpdjournaldamaged
  - name: WpdJournalDamaged ignores old damage
    interval: 1m
    input_series:
      - {series: 'wpd_journal_damaged_total{job="wpd", instance="n1"}', values: '1x70'}
      - {series: 'wpd_node_start_time_seconds{job="wpd", instance="n1"}', values: '0x70'}
    alert_rule_test:
      - {alertname: WpdJournalDamaged, eval_time: 70m, exp_alerts: []}

  - name: WpdJournalDamaged fires for damage found at the start
    interval: 1m
    input_series:
      - {series: 'wpd_journal_damaged_total{job="wpd", instance="n1"}', values: '1x70'}
      - {series: 'wpd_node_start_time_seconds{job="wpd", instance="n1"}', values: '0x70'}
    alert_rule_test:
      - alertname: WpdJournalDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: A journal on n1 was missing or corrupt, or could not be written.
              runbook: docs/operations/monitor.md#wpdjournaldamaged

  - name: WpdInternalErrors fires
    interval: 1m
    input_series:
      - {series: 'wpd_rpc_calls_total{job="wpd", instance="n1", method="Read", code="Internal"}', values: '0+2x20'}
    alert_rule_test:
      - alertname: WpdInternalErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: gRPC calls to n1 keep ending with internal errors.
              runbook: docs/operations/monitor.md#wpdinternalerrors
  - name: WpdInternalErrors ignores one error, and mistakes of clients
    interval: 1m
    input_series:
      - {series: 'wpd_rpc_calls_total{job="wpd", instance="n1", method="Read", code="Internal"}', values: '0 1x20'}
      - {series: 'wpd_rpc_calls_total{job="wpd", instance="n1", method="GetLog", code="NotFound"}', values: '0+50x20'}
    alert_rule_test:
      - {alertname: WpdInternalErrors, eval_time: 20m, exp_alerts: []}

  - name: WpdHTTPErrors fires
    interval: 1m
    input_series:
      - {series: 'wpd_http_requests_total{job="wpd", instance="n1", method="POST", status="2xx"}', values: '0+90x20'}
      - {series: 'wpd_http_requests_total{job="wpd", instance="n1", method="POST", status="5xx"}', values: '0+10x20'}
    alert_rule_test:
      - alertname: WpdHTTPErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: More than 5 % of the requests to the HTTP API of n1 fail.
              runbook: docs/operations/monitor.md#wpdhttperrors
  - name: WpdHTTPErrors ignores mistakes of clients, and clients that leave
    interval: 1m
    input_series:
      - {series: 'wpd_http_requests_total{job="wpd", instance="n1", method="GET", status="4xx"}', values: '0+50x20'}
      - {series: 'wpd_http_requests_total{job="wpd", instance="n1", method="GET", status="abandoned"}', values: '0+49x20'}
      - {series: 'wpd_http_requests_total{job="wpd", instance="n1", method="GET", status="5xx"}', values: '0+1x20'}
    alert_rule_test:
      - {alertname: WpdHTTPErrors, eval_time: 20m, exp_alerts: []}

  - name: WpdConnectionsRefused fires
    interval: 1m
    input_series:
      - {series: 'wpd_rpc_refused_connections_total{job="wpd", instance="n1"}', values: '0+5x20'}
    alert_rule_test:
      - alertname: WpdConnectionsRefused
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: n1 refuses connections because it has too many.
              runbook: docs/operations/monitor.md#wpdconnectionsrefused
  - name: WpdConnectionsRefused ignores one burst
    interval: 1m
    input_series:
      - {series: 'wpd_rpc_refused_connections_total{job="wpd", instance="n1"}', values: '0 5x20'}
    alert_rule_test:
      - {alertname: WpdConnectionsRefused, eval_time: 20m, exp_alerts: []}

  - name: WpdSubscriptionBehind fires, also across a takeover
    interval: 1m
    input_series:
      - {series: 'wpd_subscription_oldest_age_seconds{job="wpd", instance="n1", source="job/*", subscription="mailer"}', values: '0+60x70 stale'}
      - {series: 'wpd_subscription_oldest_age_seconds{job="wpd", instance="n2", source="job/*", subscription="mailer"}', values: '_x71 4260+60x10'}
      - {series: 'wpd_subscription_oldest_age_seconds{job="wpd", instance="n1", subscription="@42"}', values: '0+60x80'}
    alert_rule_test:
      - alertname: WpdSubscriptionBehind
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, source: 'job/*', subscription: mailer}
            exp_annotations:
              summary: Subscription mailer has an entry that is over an hour old and not done.
              runbook: docs/operations/monitor.md#wpdsubscriptionbehind
          - exp_labels: {severity: warning, job: wpd, subscription: '@42'}
            exp_annotations:
              summary: Subscription @42 has an entry that is over an hour old and not done.
              runbook: docs/operations/monitor.md#wpdsubscriptionbehind
  - name: WpdSubscriptionBehind ignores a steady backlog, and a short replay of old entries
    interval: 1m
    input_series:
      - {series: 'wpd_subscription_oldest_age_seconds{job="wpd", instance="n1", source="orders", subscription="steady"}', values: '900x80'}
      - {series: 'wpd_subscription_oldest_age_seconds{job="wpd", instance="n1", source="orders", subscription="replays"}', values: '0x69 90000-8000x10'}
    alert_rule_test:
      - {alertname: WpdSubscriptionBehind, eval_time: 80m, exp_alerts: []}

  - name: WpdGroupFallsBehind fires
    interval: 1m
    input_series:
      - {series: 'wpd_group_lag_records{job="wpd", instance="n1", group="billing", topic="orders"}', values: '0+10x25 stale'}
      - {series: 'wpd_group_lag_records{job="wpd", instance="n2", group="billing", topic="orders"}', values: '_x26 260+10x30'}
    alert_rule_test:
      - alertname: WpdGroupFallsBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, group: billing, topic: orders}
            exp_annotations:
              summary: The lag of group billing in topic orders keeps growing.
              runbook: docs/operations/monitor.md#wpdgroupfallsbehind
  - name: WpdGroupFallsBehind ignores a steady lag, and a group that catches up
    interval: 1m
    input_series:
      - {series: 'wpd_group_lag_records{job="wpd", instance="n1", group="steady", topic="orders"}', values: '5000x60'}
      - {series: 'wpd_group_lag_records{job="wpd", instance="n1", group="replays", topic="orders"}', values: '0x15 90000-1000x45'}
    alert_rule_test:
      - {alertname: WpdGroupFallsBehind, eval_time: 50m, exp_alerts: []}

  - name: WpdGroupQuotaNearlyUsed fires
    interval: 1m
    input_series:
      - {series: 'wpd_group_token_used_ratio{job="wpd", instance="n1", token="@1f"}', values: '0.9x10'}
    alert_rule_test:
      - alertname: WpdGroupQuotaNearlyUsed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, token: '@1f'}
            exp_annotations:
              summary: The groups of token @1f use over 80% of its quota.
              runbook: docs/operations/monitor.md#wpdgroupquotanearlyused
  - name: WpdGroupQuotaNearlyUsed ignores a short peak
    interval: 1m
    input_series:
      - {series: 'wpd_group_token_used_ratio{job="wpd", instance="n1", token="@1f"}', values: '0.7x7 0.9x3'}
    alert_rule_test:
      - {alertname: WpdGroupQuotaNearlyUsed, eval_time: 10m, exp_alerts: []}

  - name: WpdGroupShardNearlyFull fires
    interval: 1m
    input_series:
      - {series: 'wpd_group_shard_used_ratio{job="wpd", instance="n1", shard="03"}', values: '0.9x10'}
    alert_rule_test:
      - alertname: WpdGroupShardNearlyFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, shard: '03'}
            exp_annotations:
              summary: Shard 03 of the consumer groups is over 80% full.
              runbook: docs/operations/monitor.md#wpdgroupshardnearlyfull
  - name: WpdGroupShardNearlyFull ignores a short peak
    interval: 1m
    input_series:
      - {series: 'wpd_group_shard_used_ratio{job="wpd", instance="n1", shard="03"}', values: '0.7x7 0.9x3'}
    alert_rule_test:
      - {alertname: WpdGroupShardNearlyFull, eval_time: 10m, exp_alerts: []}

  - name: WpdDiskCacheErrors fires
    interval: 1m
    input_series:
      - {series: 'wpd_diskcache_read_errors_total{job="wpd", instance="n1"}', values: '0x45'}
      - {series: 'wpd_diskcache_write_errors_total{job="wpd", instance="n1"}', values: '0+3x45'}
    alert_rule_test:
      - alertname: WpdDiskCacheErrors
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: wpd, instance: n1}
            exp_annotations:
              summary: The disk cache of n1 keeps failing.
              runbook: docs/operations/monitor.md#wpddiskcacheerrors
  - name: WpdDiskCacheErrors ignores damaged files after a crash
    interval: 1m
    input_series:
      - {series: 'wpd_diskcache_read_errors_total{job="wpd", instance="n1"}', values: '0 9x45'}
      - {series: 'wpd_diskcache_write_errors_total{job="wpd", instance="n1"}', values: '0x45'}
    alert_rule_test:
      - {alertname: WpdDiskCacheErrors, eval_time: 45m, exp_alerts: []}

  - name: WpdPostgresNotStreaming fires when the only receiver has exited
    interval: 1m
    input_series:
      - {series: 'wpd_pg_streaming{job="pg", instance="r1", database="shop"}', values: '1x5 stale'}
    alert_rule_test:
      - alertname: WpdPostgresNotStreaming
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: pg, database: shop}
            exp_annotations:
              summary: No receiver stores the WAL of shop, so its commits wait or are not protected.
              runbook: docs/operations/monitor.md#wpdpostgresnotstreaming
  - name: WpdPostgresNotStreaming ignores a receiver that stands by
    interval: 1m
    input_series:
      - {series: 'wpd_pg_streaming{job="pg", instance="r1", database="shop"}', values: '1x5 0x25'}
      - {series: 'wpd_pg_streaming{job="pg", instance="r2", database="shop"}', values: '0x5 1x25'}
    alert_rule_test:
      - {alertname: WpdPostgresNotStreaming, eval_time: 30m, exp_alerts: []}

  - name: WpdPostgresNotSynchronous fires when the server stops waiting
    interval: 1m
    input_series:
      - {series: 'wpd_pg_streaming{job="pg", instance="r1", database="shop"}', values: '1x10'}
      - {series: 'wpd_pg_synchronous{job="pg", instance="r1", database="shop"}', values: '1x4 0x5'}
    alert_rule_test:
      - alertname: WpdPostgresNotSynchronous
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: pg, database: shop}
            exp_annotations:
              summary: Commits of shop do not wait for wpd, so the last ones can be lost.
              runbook: docs/operations/monitor.md#wpdpostgresnotsynchronous
  - name: WpdPostgresNotSynchronous ignores a receiver that stands by
    interval: 1m
    input_series:
      - {series: 'wpd_pg_streaming{job="pg", instance="r1", database="shop"}', values: '1x10'}
      - {series: 'wpd_pg_synchronous{job="pg", instance="r1", database="shop"}', values: '1x10'}
      - {series: 'wpd_pg_streaming{job="pg", instance="r2", database="shop"}', values: '0x10'}
      - {series: 'wpd_pg_synchronous{job="pg", instance="r2", database="shop"}', values: '0x10'}
    alert_rule_test:
      - {alertname: WpdPostgresNotSynchronous, eval_time: 8m, exp_alerts: []}
