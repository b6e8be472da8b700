# Unit tests of the backup's alert rules, for `promtool test rules`; `make alerts` runs them.
rule_files: [../../deploy/prometheus/backup-alerts.yml]
evaluation_interval: 1m
tests:
  - name: ages at their limits and a single failure fire nothing
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "60+0x200"}
      - {series: martlet_backup_remote_age_seconds, values: "300+0x200"}
      - {series: martlet_backup_verified_age_seconds, values: "7200+0x200"}
      - {series: martlet_backup_snapshot_age_seconds, values: "10800+0x200"}
      - {series: martlet_backup_failures_total, values: "0 1+0x200"}
    promql_expr_test:
      - eval_time: 62m
        expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 200m
        expr: *firing
        exp_samples: []
  - name: damage keeps the alert on until it is repaired or expires
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x1500"}
      - {series: martlet_backup_verified_age_seconds, values: "+Inf+0x1440 5+0x20"}
    promql_expr_test:
      - eval_time: 29m
        expr: *firing
        exp_samples: []
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupUnverified"}', value: 1}]
      - eval_time: 700m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupUnverified"}', value: 1}]
      - eval_time: 1440m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupUnverified"}', value: 1}]
      - eval_time: 1441m
        expr: *firing
        exp_samples: []
  - name: a large store has longer intervals, until the ages exceed those too
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x200"}
      - {series: martlet_backup_verify_interval_seconds, values: "9000+0x200"}
      - {series: martlet_backup_snapshot_interval_seconds, values: "12000+0x200"}
      - {series: martlet_backup_verified_age_seconds, values: "36000+0x100 36001+0x100"}
      - {series: martlet_backup_snapshot_age_seconds, values: "36000+0x100 36001+0x100"}
    promql_expr_test:
      - eval_time: 100m
        expr: *firing
        exp_samples: []
      - eval_time: 140m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="MartletBackupUnverified"}', value: 1}
          - {labels: '{alertname="MartletBackupSnapshotOld"}', value: 1}
  - name: the checks have stopped
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x1500"}
      - {series: martlet_backup_verified_age_seconds, values: "7201+0x60"}
    promql_expr_test:
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupUnverified"}', value: 1}]
  - name: the backup lags
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "61+0x10"}
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 5m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupOld"}', value: 1}]
  - name: the bucket lags
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x1500"}
      - {series: martlet_backup_remote_age_seconds, values: "301+0x20"}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 15m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupRemoteOld"}', value: 1}]
  - name: snapshots fail
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x1500"}
      - {series: martlet_backup_snapshot_age_seconds, values: "10801+0x20"}
    promql_expr_test:
      - eval_time: 14m
        expr: *firing
        exp_samples: []
      - eval_time: 15m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupSnapshotOld"}', value: 1}]
  - name: failures go on
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1+0x1500"}
      - {series: martlet_backup_failures_total, values: "0+1x90"}
    promql_expr_test:
      - eval_time: 60m
        expr: *firing
        exp_samples: []
      - eval_time: 61m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupFailing"}', value: 1}]
  - name: the backup has stopped
    interval: 1m
    input_series:
      - {series: martlet_backup_age_seconds, values: "1 stale"}
    promql_expr_test:
      - eval_time: 5m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletBackupAbsent"}', value: 1}]
