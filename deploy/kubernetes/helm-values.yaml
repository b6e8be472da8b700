# Values that put Martlet in place of etcd in bitnami's `etcd` chart, 11 or later:
#   helm upgrade etcd … --reuse-values -f helm-values.yaml
# Up to version 10 a pod removes its member when it stops: upgrade the chart first, with Bitnami's image.
# The chart passes all settings as variables, which Martlet reads. The image has none of bitnami's scripts, so that
# - the probes use HTTP, at a metrics port that has no TLS;
# - members are added and removed with `martletctl member` before the number of replicas is changed;
# - authentication is enabled with `martletctl auth enable`: the chart's root password would have no effect.
# For a new cluster, take Martlet's own chart in deploy/chart.
image:
  registry: registry.example.com
  repository: martlet/etcd
  tag: 3.7.1-martlet-0.3.0
global:
  security:
    allowInsecureImages: true
command: [martlet]
auth:
  rbac:
    create: false
preUpgradeJob:
  enabled: false
extraEnvVars:
  - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
customStartupProbe:
  httpGet: {path: /livez, port: 2381}
  periodSeconds: 5
  failureThreshold: 60
customLivenessProbe:
  httpGet: {path: /livez, port: 2381}
  timeoutSeconds: 10
  failureThreshold: 8
customReadinessProbe:
  httpGet: {path: /readyz, port: 2381}
  periodSeconds: 5
