# Alert rules for Prometheus. Each cluster is one job whose name begins with "rockpool": see docs/operating/monitor.md.
groups:
  - name: rockpool
    rules:
      - alert: RockpoolNodeDown
        expr: up{job=~"rockpool.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          description: "Start it; its log says why it stopped."

      - alert: RockpoolNoLeader
        expr: max by (job) (rockpool_raft_is_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no leader, and serves nobody."
          description: "Bring a majority back. The console of any member says who is missing."

      - alert: RockpoolNotReady
        expr: rockpool_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot do its work."
          description: "Its /ready says why."

      - alert: RockpoolMemberUnreachable
        expr: min by (job, node) (rockpool_member_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Another member does not reach n{{ $labels.node }}."
          description: "Start it or repair the network. If it is lost, remove it and add another."

      - alert: RockpoolFrequentElections
        expr: max by (job) (delta(rockpool_raft_term[15m])) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Leaders keep changing."
          description: "Look for an overloaded network, disk or CPU."

      - alert: RockpoolMemberLags
        expr: max by (job, node) (rockpool_member_lag_entries) > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "n{{ $labels.node }} is {{ $value }} entries behind."
          description: "Look at its disk and its network."

      - alert: RockpoolSlowSyncs
        expr: rate(rockpool_raft_log_sync_seconds_total[5m]) / rate(rockpool_raft_log_syncs_total[5m]) > 0.02
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A sync at {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          description: "The disk is too slow, or busy with something else."

      - alert: RockpoolDiskNearlyFull
        expr: min by (job, node) (rockpool_member_disk_free_bytes) < 2 ^ 30
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "n{{ $labels.node }} has {{ $value | humanize1024 }}B left."
          description: "Make room, or enlarge the disk."

      - alert: RockpoolDiskFilling
        expr: min by (job, node) (predict_linear(rockpool_member_disk_free_bytes[6h], 86400)) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of n{{ $labels.node }} will be full within a day."
          description: "Make room, or find what grows."

      - alert: RockpoolStateDamaged
        expr: rockpool_state_damaged == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damage that is not repaired."
          description: "See Scrub and repair in docs/operating/data-folder.md."

      - alert: RockpoolRepairs
        expr: increase(rockpool_scrub_repairs_total[1h]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had to fetch damaged data from the others."
          description: "Check its disk."

      - alert: RockpoolStatementsFail
        expr: sum by (job, sqlstate) (rate(rockpool_sql_statement_failures_total{sqlstate=~"XX...|53...|57P03|40003"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Statements keep failing with {{ $labels.sqlstate }}."
          description: "See docs/operating/troubleshooting.md."

      - alert: RockpoolConnectionsNearLimit
        expr: rockpool_sql_connections / rockpool_sql_connections_limit > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon refuse SQL clients."
          description: "Spread them over the nodes, or raise pg_connections_max."

      - alert: RockpoolLongLockWait
        expr: max by (job) (rockpool_sql_longest_lock_wait_seconds) > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A session has waited {{ $value | humanizeDuration }} for a lock."
          description: "The console shows the holder, and can end it."

      - alert: RockpoolNoRecentBackup
        expr: time() - max by (job) (rockpool_backup_last_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No backup was taken for over a day."
          description: "Set up rockpool-node backup schedule, or run rockpool-node backup."

      - alert: RockpoolScheduledBackupsFail
        expr: max by (job) (rockpool_backup_schedule_failing) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Scheduled backups keep failing."
          description: "rockpool-node backup status says why."

      - alert: RockpoolScheduledBackupsBehind
        expr: >-
          time() - max by (job) (rockpool_backup_schedule_restorable_timestamp_seconds)
          > 3 * (max by (job) (rockpool_backup_schedule_interval_seconds) > 0)
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: "Recent commits are in no backup."
          description: "See rockpool-node backup status. After six hours, the time since the last backup can no longer be covered."

      - alert: RockpoolClockDoubted
        expr: rockpool_clock_doubted == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} doubts its clock, and deletes nothing by it."
          description: "rockpool-node doctor says why."

      - alert: RockpoolPreparedTransactionWaits
        expr: max by (job) (rockpool_sql_oldest_prepared_transaction_seconds) > 600
        labels: { severity: warning }
        annotations:
          summary: "A prepared transaction has reserved its rows for ten minutes."
          description: "Find it in pg_prepared_xacts, and commit it or roll it back."

      - alert: RockpoolWebCertificateEnds
        # A certificate for an IP address never has a week left, so it counts only in its last 36 hours.
        expr: >
          rockpool_web_certificate_expiry_timestamp_seconds - time() < 36 * 3600
          or (rockpool_web_certificate_expiry_timestamp_seconds - time() < 7 * 86400
            and max_over_time((rockpool_web_certificate_expiry_timestamp_seconds - time())[7d:1h]) > 7 * 86400)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate for browsers of {{ $labels.instance }} ends within a week, or there is none."
          description: "No tab gets past one that has ended. Replace it; with --acme, the node's log says why renewing fails."
