# The alerts of docs/operating/backup.md, for `martletctl backup run --listen-metrics-url`.
groups:
  - name: martlet-backup
    rules:
      - alert: MartletBackupOld
        expr: martlet_backup_age_seconds > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The backup lacks the cluster's latest changes.
          description: The log of {{ $labels.instance }} says why. Check its disk, and whether it reaches a quorum.
      - alert: MartletBackupRemoteOld
        # A start sends a snapshot first.
        expr: martlet_backup_remote_age_seconds > 300
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: The remote copy of the backup lacks the cluster's latest changes.
          description: The files wait on {{ $labels.instance }}, whose log says why. Check the store and the credentials.
      - alert: MartletBackupUnverified
        # The age is +Inf for as long as a fault lasts.
        expr: >-
          martlet_backup_verified_age_seconds > 2 * 3600
          unless martlet_backup_verified_age_seconds <= 4 * martlet_backup_verify_interval_seconds
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Some states of the backup may not be restorable.
          description: The log of {{ $labels.instance }} names the damaged file, the other cluster's history, or the failed check.
      - alert: MartletBackupFailing
        expr: increase(martlet_backup_failures_total[15m]) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Some work of the backup keeps failing.
          description: The log of {{ $labels.instance }} says which, such as the removal of expired files.
      - alert: MartletBackupAbsent
        expr: absent(martlet_backup_age_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No backup is running, or none is scraped.
          description: Check `systemctl status martlet-backup`.
      - alert: MartletBackupSnapshotOld
        expr: >-
          martlet_backup_snapshot_age_seconds > 3 * 3600
          unless martlet_backup_snapshot_age_seconds <= 3 * martlet_backup_snapshot_interval_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Snapshots fail, so restores take longer and no file expires.
          description: The log of {{ $labels.instance }} says why. A snapshot needs room for the database twice.
