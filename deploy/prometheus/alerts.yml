# The alerts of docs/operating/monitor.md.
groups:
  - name: martlet
    rules:
      - alert: MartletNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member has no leader, and accepts no changes.
          description: Check whether a majority of the members run, and whether {{ $labels.instance }} reaches them.
      - alert: MartletMemberDown
        # No other member misses a lone one, or the last one.
        expr: up == 0 and on (job, instance) last_over_time(etcd_server_has_leader[7d])
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: A member does not answer.
          description: Start {{ $labels.instance }}, or remove it from the targets if it has left its cluster.
      - alert: MartletNoSpaceAlarm
        expr: etcd_debugging_server_alarms{alarm_type="NOSPACE"} == 1
        labels: {severity: critical}
        annotations:
          summary: The quota is reached, and the cluster refuses all puts.
          description: >-
            `martletctl du` shows what fills {{ $labels.instance }}. Delete keys and compact, or raise
            --quota-backend-bytes.
      - alert: MartletCorruptAlarm
        expr: etcd_debugging_server_alarms{alarm_type="CORRUPT"} == 1
        labels: {severity: critical}
        annotations:
          summary: The members' data differ, and the cluster refuses all writes.
          description: Replace the member of the cluster of {{ $labels.instance }} that is wrong, and disarm the alarm.
      - alert: MartletMemberMissing
        # A member that has not been reached since the start has no sample in etcd_network_active_peers.
        expr: >-
          etcd_network_known_peers
          unless on (instance, Remote) etcd_network_active_peers == 1
          unless on (instance, Remote) label_replace(etcd_server_id, "Remote", "$1", "server_id", "(.*)")
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: A member is down or cut off, and the cluster survives one failure less.
          description: "{{ $labels.instance }} does not reach member {{ $labels.Remote }}. Start or replace it."
      - alert: MartletStandbyLags
        # The leader and the learner both report a lag, so the rule fires once for each learner.
        expr: max without (instance, pod) (martlet_server_learner_lag_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A learner is over 10 s behind. Its reads are stale or slow, and a recovery from it would lose writes.
          description: >-
            Learner {{ $labels.learner }} is {{ $value | humanizeDuration }} behind. Start it if it is down. Otherwise
            check its disk and processor, and the link between it and the leader.
      - alert: MartletLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in an hour.
          description: Check the disks and the network of the cluster of {{ $labels.instance }}.
      - alert: MartletSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred syncs of the log takes more than 10 ms.
          description: The disk of {{ $labels.instance }} is too slow, or other programs use it.
      - alert: MartletDiskStalled
        expr: martlet_disk_stall_seconds > 5 and martlet_disk_full == 0
        labels: {severity: warning}
        annotations:
          summary: A member's disk does not finish a write. The member counts for no quorum while its log hangs.
          description: Check the disk of {{ $labels.instance }}, and the programs that use it.
      - alert: MartletDiskFull
        expr: martlet_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: A member's disk is full.
          description: Free space on {{ $labels.instance }}, or delete keys and compact.
      - alert: MartletMemberRefusesClients
        expr: martlet_disk_refusing_clients == 1
        labels: {severity: critical}
        annotations:
          summary: A member refuses clients, because its disk is stalled or full.
          description: Repair the disk of {{ $labels.instance }}. The member recovers without a restart.
      - alert: MartletCommitsStalled
        expr: martlet_server_commit_stalled == 1
        labels: {severity: critical}
        annotations:
          summary: There is a leader, but no quorum stores its entries. Changes time out.
          description: Check the disks of all members of the cluster of {{ $labels.instance }}.
      - alert: MartletSlowLeader
        expr: increase(martlet_server_slow_leader_transfers_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A member gave up leadership, because it was much slower than the others.
          description: The log of {{ $labels.instance }} names the cause, its processor or its disk.
      - alert: MartletMemberQuarantined
        expr: martlet_server_quarantined == 1
        labels: {severity: critical}
        annotations:
          summary: A member serves no clients, because its data are damaged, or differ from those of a majority.
          description: >-
            Restart {{ $labels.instance }} with --resync-corrupt-member, or remove the member, delete its data and add
            it again. The other members go on.
      - alert: MartletClusterSplit
        expr: max without (member, identity) (martlet_cluster_foreign_members) == 1
        labels: {severity: critical}
        annotations:
          summary: Members hold the data of different clusters, because some were bootstrapped again without the others.
          description: >-
            {{ $labels.instance }} refuses the members of the other cluster. Delete no data directory, and run
            martletctl doctor to see which members have the original data.
      - alert: MartletDatabaseDamaged
        expr: martlet_backend_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: A member's database has a damaged page. The member gives no snapshot, and may not start again.
          description: >-
            Replace {{ $labels.instance }}. If no other member is healthy, restore a backup, or stop it and run
            `martletutl salvage`.
      - alert: MartletMembersDiverged
        expr: increase(martlet_divergences_found_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Two members applied the same entries with different results.
          description: The log of {{ $labels.instance }} names both members and what to do.
      - alert: MartletTLSReloadFailing
        expr: martlet_tls_reloads_failing > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A certificate, a key or a revocation list cannot be reloaded.
          description: >-
            The log of {{ $labels.instance }} names the file and the reason. The former certificate stays in use until
            it expires. Without a readable revocation list new connections are refused.
      - alert: MartletCertificateExpiresSoon
        expr: martlet_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within two weeks.
          description: Replace {{ $labels.file }} at {{ $labels.instance }}. The member reads it without a restart.
      - alert: MartletCertificateExpires
        expr: martlet_tls_certificate_expiry_timestamp_seconds - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: A certificate expires within a day, or has expired. New connections then fail.
          description: Replace {{ $labels.file }} at {{ $labels.instance }}. The member reads it without a restart.
      - alert: MartletQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 90 % of the quota are in use; at 100 % no puts are accepted.
          description: Compact the history of {{ $labels.instance }}, delete keys, or raise --quota-backend-bytes.
      - alert: MartletPrefixFillsTheStore
        # This and the next two need a reserve: --quota-policy=reserve, or tenants.
        expr: >-
          martlet_quota_filling_prefix_bytes > 0 and ignoring (prefix)
          etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.85
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Over 85 % of the quota are in use; at 100 % writers that grow are refused.
          description: >-
            {{ $labels.instance }} is filled by {{ or $labels.prefix "a prefix that its log names" }}, which has
            {{ $value | humanize1024 }}B. If a runaway writes there, stop it. Otherwise raise --quota-backend-bytes.
      - alert: MartletHistoryCutShort
        expr: increase(martlet_quota_compactions_total[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Old revisions fill the store again and again, so undo and slow watches lose their history.
          description: The log of {{ $labels.instance }} names the prefix that is rewritten. Slow its writer down.
      - alert: MartletWritersRefused
        expr: increase(martlet_quota_refused_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The quota is reached, and writers that grow are refused.
          description: >-
            Leases, updates and deletes go on. The log of {{ $labels.instance }} names the prefix.
            If a runaway writes there, stop it and delete its keys. Otherwise raise --quota-backend-bytes.
      - alert: MartletTenantNearItsLimit
        # All members report the same size, so the rule fires once for each tenant.
        expr: max without (instance, pod) (martlet_tenant_bytes / martlet_tenant_max_bytes) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A tenant uses over 90 % of its space; at 100 % its growing writes are refused.
          description: >-
            Delete keys of {{ $labels.tenant }}, or raise its limit with
            `martletctl tenant update {{ $labels.tenant }} --max-bytes=SIZE`.
      - alert: MartletTenantDefinitionIgnored
        expr: max without (instance, pod) (martlet_tenants_ignored) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A tenant's definition is ignored, so its limits do not hold.
          description: Run `martletctl tenant list` as root for its key and the reason, and correct or delete it.
      - alert: MartletFilesNearlyUsed
        expr: os_fd_used / os_fd_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 80 % of the open files are in use; new connections will have to wait.
          description: Raise the limit of open files for {{ $labels.instance }} (LimitNOFILE in the unit file).
      - alert: MartletWatchersBehind
        expr: etcd_debugging_mvcc_slow_watcher_total > 100
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Many watches are still to be sent past events.
          description: Clients of {{ $labels.instance }} read slowly, or begin their watches far in the past.
