# Alert rules for Prometheus: see docs/monitoring.md.
# Give each cluster a scrape job of its own, with a name that begins with "pgcm".
groups:
  - name: pgcm
    rules:
      - alert: PgcmNoPrimary
        expr: sum by (job) (pgcm_check_ok{check="primary"}) < 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has no primary that accepts clients. Run `pgcm status` on any node.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#the-primary-is-lost

      - alert: PgcmTwoPrimaries
        expr: sum by (job) (pgcm_check_ok{check="primary"}) > 1
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: 'Two nodes of {{ $labels.job }} say that they are the primary. Run `pgcm status`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#two-primaries

      # A busy standby also fails this check, if it exceeds max-replica-lag. pgcm status knows whether that matters.
      - alert: PgcmNoSyncStandby
        expr: sum by (job) (pgcm_check_ok{check="sync"}) < 1 unless min by (job) (pgcm_cluster_well) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No standby of {{ $labels.job }} is ready to become the primary. `pgcm status` shows the reason.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-failover-might-not-work

      - alert: PgcmMemberDown
        expr: pgcm_postgres_up == 0 or pgcm_replica_receiving == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }}: PostgreSQL is down, or receives no WAL. `pgcm status` shows the reason.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-standby-is-down

      # The address of the primary has changed more often than switchovers have moved it.
      - alert: PgcmFailover
        expr: >-
          max by (job) (changes(pgcm_route_revision[15m]))
          > max by (job) (sum by (job, instance) (changes(pgcm_switchovers_total{outcome!~"refused|rolled-back"}[15m])))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The primary of {{ $labels.job }} has changed without a switchover. Run `pgcm history`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#after-a-failover

      - alert: PgcmProxyAstray
        expr: >-
          pgcm_route_applied_revision < on (job) group_left () max by (job) (pgcm_route_revision)
          or pgcm_route_state{state="failing"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not connect its clients to the primary. Its log says why.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-proxy-does-not-follow-the-primary

      - alert: PgcmConstraintLeft
        expr: max by (job) (pgcm_move_constraints) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} still has a request to move the primary. Unless a switchover runs, run `pgcm cleanup`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-failover-command-died

      - alert: PgcmHoldOver
        expr: pgcm_hold_over == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} still had no primary when hold-timeout expired. The clients see errors now.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#the-primary-is-lost

      - alert: PgcmPauseEndless
        expr: pgcm_pause_remaining_seconds == +Inf or increase(pgcm_pauses_expired_total[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: a pause has no time limit, or has timed out. `pgcm failover` may have crashed.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-failover-command-died

      - alert: PgcmSwitchoverFailed
        expr: >-
          max by (job, outcome)
          (increase(pgcm_switchovers_total{outcome=~"failed-after-move|cleanup-left|unexpected"}[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: 'A switchover of {{ $labels.job }} ended with {{ $labels.outcome }}. Run `pgcm history`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-switchover-has-failed

      - alert: PgcmSourceSilent
        expr: pgcm_source_age_seconds{source=~"etcd|cluster_manager"} > 60
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has had no answer from {{ $labels.source }} for a minute.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-daemon-is-down-or-cut-off

      - alert: PgcmCommitsBlocked
        expr: pgcm_commits_waiting == 1 or pgcm_postgres_read_only == 1 and pgcm_postgres_in_recovery == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: the primary accepts no commits. `pgcm status` shows the reason.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#when-commits-wait

      - alert: PgcmFailoverEndangered
        expr: >-
          pgcm_etcd_alarms > 0 or pgcm_config_errors > 0 or pgcm_report_outdated == 1
          or pgcm_member_unfit == 1 or pgcm_replica_replay_paused == 1 or pgcm_replica_lag_bytes > 1e9
          or pgcm_etcd_members_down > 0 or pgcm_member_rehearsal_failures > 0 or pgcm_proxy_rehearsal_failures > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: a failover might not work. `pgcm status` shows the reason.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-failover-might-not-work

      - alert: PgcmDiskFull
        expr: pgcm_disk_free_bytes / pgcm_disk_size_bytes < 0.1 or pgcm_disk_free_bytes < 64 * 1024 * 1024
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: the {{ $labels.disk }} disk is nearly full.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-disk-is-nearly-full

      - alert: PgcmDiskBad
        expr: pgcm_disk_faulty == 1 or pgcm_disk_write_seconds > 0.5
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: the disk of {{ $labels.path }} hangs, fails or is very slow. Run `pgcm status`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/disks.md#a-disk-is-slow-hangs-or-fails

      - alert: PgcmArchiveBehind
        expr: pgcm_archive_failing == 1 or pgcm_archive_oldest_waiting_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }}: WAL does not reach the archive. Check archive_command.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#backups-fail

      - alert: PgcmBackupProblem
        expr: max by (job) (pgcm_backup_problems) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }}: a backup or its verification failed or is overdue, or the archive has a gap. Run pgcm backup list.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#backups-fail

      # Only pgcm status knows max_wal_size, and which idle slots pgcm advances by itself.
      - alert: PgcmSlotBehind
        expr: >-
          (pgcm_slot_retained_bytes > 1e10 or pgcm_slot_xmin_age > 1e7)
          and on (job) pgcm_findings{kind="slot"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }}: the slot {{ $labels.slot }} keeps much WAL, or holds back VACUUM.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-slot-is-behind

      - alert: PgcmWraparound
        expr: max by (job, of) (pgcm_id_age) >= 1e9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} has used a billion {{ $labels.of }} IDs that VACUUM has not frozen. `pgcm status` names the cause.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#transaction-ids-run-out

      # Only pgcm status knows which differences are intended.
      - alert: PgcmSettingsDiffer
        expr: >-
          (count by (job, of) (count_values by (job, of) ("checksum", pgcm_settings_checksum)) > 1
          or pgcm_settings_pending_restart > 0)
          and on (job) pgcm_findings{kind=~"settings-differ|pending-restart"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'The members of {{ $labels.job }} have different settings, or one needs a restart. Run `pgcm status`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#the-settings-differ

      - alert: PgcmCertificateExpires
        expr: pgcm_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }}: the certificate in {{ $labels.option }} expires within two weeks.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-certificate-expires

      - alert: PgcmClusterCertificateExpires
        expr: >-
          min by (job, kind, host) (pgcm_cluster_certificate_expiry_timestamp_seconds{kind!="clients"}) - time() < 30 * 86400
          or min by (job) (pgcm_ca_expiry_timestamp_seconds) - time() < 60 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'The CA or a certificate of {{ $labels.job }} expires soon. Run `pgcm certificates`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-certificate-expires

      - alert: PgcmRestartPending
        expr: max by (job) (min_over_time(pgcm_hosts_with_old_code[1d])) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'An update has not been in effect in {{ $labels.job }} for a day. Run `pgcm restart --pending`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#an-update-is-not-in-effect

      - alert: PgcmProgramMixed
        expr: pgcm_program_mixed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: an update has replaced the files of the running PostgreSQL. Run `pgcm restart --pending`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#an-update-is-not-in-effect

      - alert: PgcmSortOrderDiffers
        expr: max by (job) (pgcm_sort_order_problems) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'A member or an index of {{ $labels.job }} sorts text otherwise than the primary. Run `pgcm status`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#the-sort-order-differs

      - alert: PgcmConnectionsScarce
        expr: pgcm_connections_used >= 0.9 * pgcm_connections_limit
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has used 90 % of max_connections. Run `pgcm status`.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#no-connection-is-free

      - alert: PgcmClientsWait
        expr: pgcm_pool_longest_wait_seconds >= 10
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }}: clients wait long at the {{ $labels.endpoint }} endpoint. `pgcm status` names the cause.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#clients-wait-for-a-pool

      # The verdict of pgcm status. The severity comes with each kind of finding: see docs/reference/findings.md.
      - alert: PgcmFinding
        expr: max by (job, kind, severity) (pgcm_findings{severity!="none"})
        for: 2m
        annotations:
          summary: '{{ $labels.job }} has the finding {{ $labels.kind }}. `pgcm status` says what to do.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#other-findings

      - alert: PgcmDown
        expr: up{job=~"pgcm.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is down or unreachable. If it is a proxy, its clients will miss the next failover.'
          runbook_url: file:///usr/share/doc/pgcm/docs/troubleshooting.md#a-daemon-is-down-or-cut-off
