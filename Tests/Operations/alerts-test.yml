# Unit tests of the members' alert rules, for `promtool test rules`; `make alerts` runs them.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy member, and a target of another program that is down, fire nothing
    interval: 1m
    input_series:
      - {series: 'up{job="m",instance="a"}', values: "1+0x20"}
      - {series: 'etcd_server_has_leader{job="m",instance="a"}', values: "1+0x20"}
      - {series: 'etcd_debugging_server_alarms{alarm_type="NOSPACE"}', values: "0+0x20"}
      - {series: martlet_backend_damaged, values: "0+0x20"}
      - {series: martlet_tls_certificate_expiry_timestamp_seconds, values: "1300000+0x20"}
      - {series: 'up{job="web",instance="b"}', values: "0+0x20"}
    promql_expr_test:
      - eval_time: 20m
        expr: &firing count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: []
  - name: a lone member that has been down for an hour is still critical
    interval: 1m
    input_series:
      - {series: 'up{job="m",instance="a"}', values: "1 1 0+0x70"}
      - {series: 'etcd_server_has_leader{job="m",instance="a"}', values: "1 1 stale"}
    promql_expr_test:
      - eval_time: 70m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletMemberDown",severity="critical"}', value: 1}]
  - name: whatever stops writes or threatens the data is critical
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{alarm_type="NOSPACE"}', values: "1+0x5"}
      - {series: 'etcd_debugging_server_alarms{alarm_type="CORRUPT"}', values: "1+0x5"}
      - {series: martlet_backend_damaged, values: "1+0x5"}
      - {series: 'martlet_cluster_foreign_members{instance="a",member="b",identity="1"}', values: "1+0x5"}
      - {series: 'martlet_cluster_foreign_members{instance="a",member="c",identity="1"}', values: "1+0x5"}
      - {series: martlet_tls_certificate_expiry_timestamp_seconds, values: "80000+0x5"}
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="MartletNoSpaceAlarm",severity="critical"}', value: 1}
          - {labels: '{alertname="MartletCorruptAlarm",severity="critical"}', value: 1}
          - {labels: '{alertname="MartletClusterSplit",severity="critical"}', value: 1}
          - {labels: '{alertname="MartletDatabaseDamaged",severity="critical"}', value: 1}
          - {labels: '{alertname="MartletCertificateExpires",severity="critical"}', value: 1}
          - {labels: '{alertname="MartletCertificateExpiresSoon",severity="warning"}', value: 1}
  - name: a tenant near its limit fires once for all members, and one with room or without a limit does not
    interval: 1m
    input_series:
      - {series: 'martlet_tenant_bytes{job="m",instance="a",pod="m-0",tenant="ci"}', values: "91+0x10"}
      - {series: 'martlet_tenant_max_bytes{job="m",instance="a",pod="m-0",tenant="ci"}', values: "100+0x10"}
      - {series: 'martlet_tenant_bytes{job="m",instance="b",pod="m-1",tenant="ci"}', values: "92+0x10"}
      - {series: 'martlet_tenant_max_bytes{job="m",instance="b",pod="m-1",tenant="ci"}', values: "100+0x10"}
      - {series: 'martlet_tenant_bytes{job="m",instance="a",pod="m-0",tenant="shop"}', values: "90+0x10"}
      - {series: 'martlet_tenant_max_bytes{job="m",instance="a",pod="m-0",tenant="shop"}', values: "100+0x10"}
      - {series: 'martlet_tenant_bytes{job="m",instance="a",pod="m-0",tenant="free"}', values: "1000000+0x10"}
      - {series: 'martlet_tenants_ignored{job="m",instance="a",pod="m-0"}', values: "0+0x10"}
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, tenant) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="MartletTenantNearItsLimit",tenant="ci"}', value: 1}]
  - name: an ignored definition fires once for all members, until it is corrected
    interval: 1m
    input_series:
      - {series: 'martlet_tenants_ignored{job="m",instance="a"}', values: "1+0x6 0 0"}
      - {series: 'martlet_tenants_ignored{job="m",instance="b"}', values: "1+0x6 0 0"}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples: [{labels: '{alertname="MartletTenantDefinitionIgnored",severity="warning"}', value: 1}]
      - eval_time: 8m
        expr: *firing
        exp_samples: []
  - name: a lagging standby fires once, also across a change of the leader, until it has caught up
    interval: 1m
    input_series:
      - {series: 'martlet_server_learner_lag_seconds{job="m",instance="a",learner="d"}', values: "60 120 180 stale"}
      - {series: 'martlet_server_learner_lag_seconds{job="m",instance="b",learner="d"}', values: "_x3 40+60x3 0 0"}
      - {series: 'martlet_server_learner_lag_seconds{job="m",instance="d",learner="d"}', values: "0+0x8"}
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, severity, learner) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="MartletStandbyLags",severity="warning",learner="d"}', value: 1}]
      - eval_time: 8m
        expr: *firing
        exp_samples: []
  - name: a distant standby, and a new learner that catches up within minutes, fire nothing
    interval: 1m
    input_series:
      - {series: 'martlet_server_learner_lag_seconds{job="m",instance="a",learner="d"}', values: "0.5+0x6"}
      - {series: 'martlet_server_learner_lag_seconds{job="m",instance="a",learner="e"}', values: "30+60x3 0 0 0"}
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples: []
