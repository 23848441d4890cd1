# Prometheus alert rules. Give each cluster its own job with "balsa" in its name, because a node that is down can be
# identified only by its job.
groups:
  - name: balsa
    rules:
      - alert: BalsaHasNoLeader
        expr: count by (job) (up{job=~".*balsa.*"} or balsa_ready) unless on (job) balsa_raft_role{role="leader"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has no leader'
          description: Writes and linearizable reads fail. Start or reconnect a majority of the nodes.

      - alert: BalsaNodeIsNotReady
        expr: up{job=~".*balsa.*"} == 0 or balsa_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is down or not ready'
          description: Check its /readyz endpoint or the end of its log for the reason.

      # A scrape omits the disk metrics if the disk is slow. That must not resolve the alert.
      - alert: BalsaNeedsAnOperator
        expr: balsa_alarm == 1 or last_over_time(balsa_disk_low[10m]) == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} reports damaged data or a nearly full disk'
          description: Run `balsa status` to see which, and follow docs/recovery.md.

      - alert: BalsaMemoryIsLow
        expr: balsa_memory_low == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses new keys for lack of memory'
          description: Delete keys, or raise the memory limit of the node that `balsa status` names.

      - alert: BalsaDiskHangs
        expr: balsa_log_write_running_seconds > 10
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.instance }} has not finished a write for ten seconds'
          description: Check the kernel log, and replace the node if its disk has failed.

      - alert: BalsaDiskIsSlow
        expr: histogram_quantile(0.99, rate(balsa_log_write_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Syncs on {{ $labels.instance }} often take more than 100 ms'
          description: Give the node a faster or dedicated disk.

      - alert: BalsaNodeIsSlow
        expr: balsa_condition{kind=~"disk slow|link slow"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} reports {{ $labels.kind }}'
          description: Run `balsa status`, which names the slow disk or links.

      - alert: BalsaMemoryFillsUp
        expr: balsa_memory_budget_used_ratio > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The index of {{ $labels.instance }} uses over 80% of its memory budget'
          description: Delete keys or raise the memory limit before new keys are refused.

      - alert: BalsaDiskFillsUp
        expr: predict_linear(balsa_disk_free_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be full within four hours'
          description: Enlarge the disk, delete keys, or keep less history.

      - alert: BalsaNearLeaseLimit
        expr: max by (job) (balsa_leases / balsa_leases_limit) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} uses 80% or more of its leases'
          description: At the limit, new keys with a TTL are refused. Shorten TTLs, or let keys share leases.

      - alert: BalsaNearQuota
        expr: max by (job) (balsa_quota_max_used_ratio) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A prefix in {{ $labels.job }} uses over 80% of its quota'
          description: Run `balsa quota ls` to find it, then delete keys or raise the quota.

      - alert: BalsaFollowerLags
        expr: balsa_raft_follower_lag_entries > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.follower }} is more than 10,000 entries behind its leader'
          description: It is down, or its disk or network is too slow for the load.

      - alert: BalsaChangesLeaders
        expr: max by (job) (increase(balsa_raft_leader_changes_total[1h])) > 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} has changed leaders more than three times in an hour'
          description: Unless nodes were restarted, a disk or the network is too slow for --election-ms.

      - alert: BalsaRefusesRequests
        expr: sum by (job, instance) (rate(balsa_requests_failed_total{code="RESOURCE_EXHAUSTED"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} keeps refusing requests'
          description: It is overloaded, low on disk space or memory, or a quota is full. Check the client errors to see which.

      - alert: BalsaCertificateExpires
        expr: balsa_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires within two weeks'
          description: Renew it, for example with `balsa certs renew`. No restart is needed.

      # Aggregated by job, so that a leader change does not reset the timer.
      - alert: BalsaArchiveBehind
        expr: max by (job) (max_over_time(balsa_archive_failing[2m])) == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'The archive of {{ $labels.job }} is failing or lagging'
          description: Recent changes cannot be restored. Run `balsa archive status` for details.

      - alert: BalsaClockDiffers
        expr: balsa_condition{kind="clock"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} differs from the other nodes'
          description: Tokens may be refused, and changes misdated. Synchronize the clocks of all nodes.

      - alert: BalsaIssuerKeysStale
        expr: balsa_condition{kind="issuer"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot get the keys of a token issuer'
          description: Logins may fail, and withdrawn keys stay trusted. Run `balsa status` for the cause.

      - alert: BalsaSelfRepairBlocked
        expr: balsa_condition{kind="self-repair"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has no login that allows self-repair'
          description: It cannot rejoin if it loses its data. Run `balsa status` for the cause.

      - alert: BalsaRateLimitNear
        expr: max by (job, instance) (balsa_rate_limit_usage_ratio) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A client of {{ $labels.instance }} uses over 80% of its rate limit'
          description: The node's log names it. Compare `balsa clients` with `balsa rate-limit ls`.

      - alert: BalsaArchiveStopped
        expr: max by (job) (balsa_archive_enabled) < max by (job) (max_over_time(balsa_archive_enabled[1d]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The archive of {{ $labels.job }} is off'
          description: It was stopped, or the cluster was restored. Run `balsa archive start`.

      - alert: BalsaStandbyFailing
        expr: max by (job) (max_over_time(balsa_follow_failing[2m])) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The standby {{ $labels.job }} is stalled or stopped'
          description: It receives no changes from its source. Run `balsa follow` for details.

      - alert: BalsaStandbyBehind
        expr: max by (job) (balsa_follow_lag_seconds) > 60
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The standby {{ $labels.job }} is lagging behind its source'
          description: A promotion would lose changes. Run `balsa follow` for details.
