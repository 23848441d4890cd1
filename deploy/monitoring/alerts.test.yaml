# promtool test rules alerts.test.yaml
# Each alert is silent at first, and fires once the problem persists. There is one sample per minute.
rule_files: [alerts.yaml]

tests:
  - name: the leader steps down
    interval: 1m
    input_series:
      - series: up{job="balsa",instance="n1"}
        values: 1x30
      - series: balsa_raft_role{job="balsa",instance="n1",role="leader"}
        values: 1x9 0x20
    alert_rule_test:
      - { alertname: BalsaHasNoLeader, eval_time: 10m, exp_alerts: [] }
      - alertname: BalsaHasNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa }
            exp_annotations:
              summary: balsa has no leader
              description: Writes and linearizable reads fail. Start or reconnect a majority of the nodes.

  - name: all nodes are down
    interval: 1m
    input_series:
      - series: up{job="balsa",instance="n1"}
        values: 1x9 0x20
      - series: balsa_raft_role{job="balsa",instance="n1",role="leader"}
        values: 1x9 stale
    alert_rule_test:
      - { alertname: BalsaHasNoLeader, eval_time: 10m, exp_alerts: [] }
      - alertname: BalsaHasNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa }
            exp_annotations:
              summary: balsa has no leader
              description: Writes and linearizable reads fail. Start or reconnect a majority of the nodes.

  - name: a node restarts, and later dies
    interval: 1m
    input_series:
      - series: up{job="balsa",instance="n1"}
        values: 1 0 1x7 0x20
    alert_rule_test:
      - { alertname: BalsaNodeIsNotReady, eval_time: 2m, exp_alerts: [] }
      - alertname: BalsaNodeIsNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 is down or not ready
              description: Check its /readyz endpoint or the end of its log for the reason.

  - name: a node is partitioned
    interval: 1m
    input_series:
      - series: balsa_ready{job="balsa",instance="n1"}
        values: 1x9 0x20
    alert_rule_test:
      - { alertname: BalsaNodeIsNotReady, eval_time: 11m, exp_alerts: [] }
      - alertname: BalsaNodeIsNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 is down or not ready
              description: Check its /readyz endpoint or the end of its log for the reason.

  - name: data is damaged
    interval: 1m
    input_series:
      - series: balsa_alarm{job="balsa",instance="n1"}
        values: 0 1
    alert_rule_test:
      - { alertname: BalsaNeedsAnOperator, eval_time: 0m, exp_alerts: [] }
      - alertname: BalsaNeedsAnOperator
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 reports damaged data or a nearly full disk
              description: Run `balsa status` to see which, and follow docs/recovery.md.

  - name: a disk is nearly full
    interval: 1m
    input_series:
      - series: balsa_alarm{job="balsa",instance="n1"}
        values: 0 0
      - series: balsa_disk_low{job="balsa",instance="n1"}
        values: 0 1
    alert_rule_test:
      - { alertname: BalsaNeedsAnOperator, eval_time: 0m, exp_alerts: [] }
      - alertname: BalsaNeedsAnOperator
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 reports damaged data or a nearly full disk
              description: Run `balsa status` to see which, and follow docs/recovery.md.

  - name: a nearly full disk is too slow for some scrapes
    interval: 1m
    input_series:
      - series: balsa_disk_low{job="balsa",instance="n1"}
        values: 1 stale _x6 0
    alert_rule_test:
      - alertname: BalsaNeedsAnOperator
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 reports damaged data or a nearly full disk
              description: Run `balsa status` to see which, and follow docs/recovery.md.
      - { alertname: BalsaNeedsAnOperator, eval_time: 8m, exp_alerts: [] }

  - name: a write hangs
    interval: 1m
    input_series:
      - series: balsa_log_write_running_seconds{job="balsa",instance="n1"}
        values: 0.2 45
    alert_rule_test:
      - { alertname: BalsaDiskHangs, eval_time: 0m, exp_alerts: [] }
      - alertname: BalsaDiskHangs
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa, instance: n1 }
            exp_annotations:
              summary: The disk of n1 has not finished a write for ten seconds
              description: Check the kernel log, and replace the node if its disk has failed.

  - name: a cache fills the lease table
    interval: 1m
    input_series:
      - series: balsa_leases{job="balsa",instance="n1"}
        values: 390000x9 410000x10
      - series: balsa_leases_limit{job="balsa",instance="n1"}
        values: 500000x20
    alert_rule_test:
      - { alertname: BalsaNearLeaseLimit, eval_time: 9m, exp_alerts: [] }
      - alertname: BalsaNearLeaseLimit
        eval_time: 17m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: balsa uses 80% or more of its leases
              description: At the limit, new keys with a TTL are refused. Shorten TTLs, or let keys share leases.

  - name: syncs become slow
    interval: 1m
    input_series:
      - series: balsa_log_write_duration_seconds_bucket{job="balsa",instance="n1",le="0.01"}
        values: 0+100x15 1500x20
      - series: balsa_log_write_duration_seconds_bucket{job="balsa",instance="n1",le="0.5"}
        values: 0+100x36
      - series: balsa_log_write_duration_seconds_bucket{job="balsa",instance="n1",le="+Inf"}
        values: 0+100x36
    alert_rule_test:
      - { alertname: BalsaDiskIsSlow, eval_time: 20m, exp_alerts: [] }
      - alertname: BalsaDiskIsSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: Syncs on n1 often take more than 100 ms
              description: Give the node a faster or dedicated disk.

  - name: keys fill the memory
    interval: 1m
    input_series:
      - series: balsa_memory_budget_used_ratio{job="balsa",instance="n1"}
        values: 0.5x4 0.9x9 1x5
      - series: balsa_memory_low{job="balsa",instance="n1"}
        values: 0x14 1x5
    alert_rule_test:
      - { alertname: BalsaMemoryFillsUp, eval_time: 4m, exp_alerts: [] }
      - alertname: BalsaMemoryFillsUp
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: The index of n1 uses over 80% of its memory budget
              description: Delete keys or raise the memory limit before new keys are refused.
      - { alertname: BalsaMemoryIsLow, eval_time: 12m, exp_alerts: [] }
      - alertname: BalsaMemoryIsLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: critical, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 refuses new keys for lack of memory
              description: Delete keys, or raise the memory limit of the node that `balsa status` names.

  - name: free space shrinks
    interval: 1m
    input_series:
      - series: balsa_disk_free_bytes{job="balsa",instance="n1"}
        values: 9000x59 9000-60x120
    alert_rule_test:
      - { alertname: BalsaDiskFillsUp, eval_time: 70m, exp_alerts: [] }
      - alertname: BalsaDiskFillsUp
        eval_time: 150m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: The disk of n1 will be full within four hours
              description: Enlarge the disk, delete keys, or keep less history.

  - name: a follower falls behind
    interval: 1m
    input_series:
      - series: balsa_raft_follower_lag_entries{job="balsa",instance="n1",follower="n2"}
        values: 20x9 50000x20
    alert_rule_test:
      - { alertname: BalsaFollowerLags, eval_time: 12m, exp_alerts: [] }
      - alertname: BalsaFollowerLags
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, follower: n2 }
            exp_annotations:
              summary: n2 is more than 10,000 entries behind its leader
              description: It is down, or its disk or network is too slow for the load.

  - name: elections repeat
    interval: 1m
    input_series:
      - series: balsa_raft_leader_changes_total{job="balsa",instance="n1"}
        values: 1x29 2x29 2+1x10
    alert_rule_test:
      - { alertname: BalsaChangesLeaders, eval_time: 59m, exp_alerts: [] }
      - alertname: BalsaChangesLeaders
        eval_time: 66m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: balsa has changed leaders more than three times in an hour
              description: Unless nodes were restarted, a disk or the network is too slow for --election-ms.

  - name: overload persists
    interval: 1m
    input_series:
      - series: balsa_requests_failed_total{job="balsa",instance="n1",code="RESOURCE_EXHAUSTED"}
        values: 0 9x14 9+50x20
    alert_rule_test:
      - { alertname: BalsaRefusesRequests, eval_time: 12m, exp_alerts: [] }
      - alertname: BalsaRefusesRequests
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: n1 keeps refusing requests
              description: It is overloaded, low on disk space or memory, or a quota is full. Check the client errors to see which.

  - name: the links of a node become slow
    interval: 1m
    input_series:
      - series: balsa_condition{job="balsa",instance="n1",kind="link slow"}
        values: 0 1x10
    alert_rule_test:
      - { alertname: BalsaNodeIsSlow, eval_time: 4m, exp_alerts: [] }
      - alertname: BalsaNodeIsSlow
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, kind: link slow }
            exp_annotations:
              summary: n1 reports link slow
              description: Run `balsa status`, which names the slow disk or links.

  - name: an issuer is down
    interval: 1m
    input_series:
      - series: balsa_condition{job="balsa",instance="n1",kind="issuer"}
        values: 0 1x10
    alert_rule_test:
      - { alertname: BalsaIssuerKeysStale, eval_time: 4m, exp_alerts: [] }
      - alertname: BalsaIssuerKeysStale
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, kind: issuer }
            exp_annotations:
              summary: n1 cannot get the keys of a token issuer
              description: Logins may fail, and withdrawn keys stay trusted. Run `balsa status` for the cause.

  - name: a clock differs
    interval: 1m
    input_series:
      - series: balsa_condition{job="balsa",instance="n1",kind="clock"}
        values: 0 1x10
    alert_rule_test:
      - { alertname: BalsaClockDiffers, eval_time: 4m, exp_alerts: [] }
      - alertname: BalsaClockDiffers
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, kind: clock }
            exp_annotations:
              summary: The clock of n1 differs from the other nodes
              description: Tokens may be refused, and changes misdated. Synchronize the clocks of all nodes.

  - name: a self-repairing node has no valid login
    interval: 1m
    input_series:
      - series: balsa_condition{job="balsa",instance="n1",kind="self-repair"}
        values: 0 1x20
    alert_rule_test:
      - { alertname: BalsaSelfRepairBlocked, eval_time: 14m, exp_alerts: [] }
      - alertname: BalsaSelfRepairBlocked
        eval_time: 17m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, kind: self-repair }
            exp_annotations:
              summary: n1 has no login that allows self-repair
              description: It cannot rejoin if it loses its data. Run `balsa status` for the cause.

  - name: a certificate is about to expire
    interval: 1m
    input_series:
      - series: balsa_certificate_expiry_timestamp_seconds{job="balsa",instance="n1",port="clients"}
        values: 1210200x20
    alert_rule_test:
      - { alertname: BalsaCertificateExpires, eval_time: 9m, exp_alerts: [] }
      - alertname: BalsaCertificateExpires
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1, port: clients }
            exp_annotations:
              summary: A certificate of n1 expires within two weeks
              description: Renew it, for example with `balsa certs renew`. No restart is needed.

  - name: the archive fails for days, across leader changes
    interval: 1m
    input_series:
      - series: balsa_archive_failing{job="balsa",instance="n1"}
        values: 0 1x6 stale
      - series: balsa_archive_failing{job="balsa",instance="n2"}
        values: _x8 1x3000
    alert_rule_test:
      - { alertname: BalsaArchiveBehind, eval_time: 9m, exp_alerts: [] }
      - alertname: BalsaArchiveBehind
        eval_time: 12m
        exp_alerts: &behind
          - exp_labels: { severity: critical, job: balsa }
            exp_annotations:
              summary: The archive of balsa is failing or lagging
              description: Recent changes cannot be restored. Run `balsa archive status` for details.
      - { alertname: BalsaArchiveBehind, eval_time: 2d, exp_alerts: *behind }

  - name: the archive is stopped
    interval: 1m
    input_series:
      - series: balsa_archive_enabled{job="balsa",instance="n1"}
        values: 0x15 1x5 0x20
    alert_rule_test:
      - { alertname: BalsaArchiveStopped, eval_time: 14m, exp_alerts: [] }
      - alertname: BalsaArchiveStopped
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: The archive of balsa is off
              description: It was stopped, or the cluster was restored. Run `balsa archive start`.

  - name: a standby stops, across leader changes and with unknown lag
    interval: 1m
    input_series:
      - series: balsa_follow_failing{job="balsa",instance="n1"}
        values: 0 1x6 stale
      - series: balsa_follow_failing{job="balsa",instance="n2"}
        values: _x8 1x10 stale
    alert_rule_test:
      - { alertname: BalsaStandbyFailing, eval_time: 9m, exp_alerts: [] }
      - alertname: BalsaStandbyFailing
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: The standby balsa is stalled or stopped
              description: It receives no changes from its source. Run `balsa follow` for details.
      - { alertname: BalsaStandbyFailing, eval_time: 22m, exp_alerts: [] }

  - name: a client nears its rate limit
    interval: 1m
    input_series:
      - series: balsa_rate_limit_usage_ratio{job="balsa",instance="n1",resource="requests"}
        values: 0.1x20
      - series: balsa_rate_limit_usage_ratio{job="balsa",instance="n1",resource="bytes"}
        values: 0.79x6 0.85x8 0.2x4
    alert_rule_test:
      - { alertname: BalsaRateLimitNear, eval_time: 11m, exp_alerts: [] }
      - alertname: BalsaRateLimitNear
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa, instance: n1 }
            exp_annotations:
              summary: A client of n1 uses over 80% of its rate limit
              description: The node's log names it. Compare `balsa clients` with `balsa rate-limit ls`.
      - { alertname: BalsaRateLimitNear, eval_time: 18m, exp_alerts: [] }

  - name: a standby loses its source
    interval: 1m
    input_series:
      - series: balsa_follow_lag_seconds{job="balsa",instance="n1"}
        values: 0+60x20
    alert_rule_test:
      - { alertname: BalsaStandbyBehind, eval_time: 9m, exp_alerts: [] }
      - alertname: BalsaStandbyBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: The standby balsa is lagging behind its source
              description: A promotion would lose changes. Run `balsa follow` for details.

  - name: a prefix nears its quota, and is cleaned up
    interval: 1m
    input_series:
      - series: balsa_quota_max_used_ratio{job="balsa",instance="n1"}
        values: 0.8x9 0.85x9 0.1x5
      - series: balsa_quota_max_used_ratio{job="balsa",instance="n2"}
        values: 0.8x9 0.85x9 0.1x5
    alert_rule_test:
      - { alertname: BalsaNearQuota, eval_time: 14m, exp_alerts: [] }
      - alertname: BalsaNearQuota
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: balsa }
            exp_annotations:
              summary: A prefix in balsa uses over 80% of its quota
              description: Run `balsa quota ls` to find it, then delete keys or raise the quota.
      - { alertname: BalsaNearQuota, eval_time: 21m, exp_alerts: [] }
