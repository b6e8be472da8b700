# The manual is docs/operating/kubernetes.md.
image:
  # Where you have pushed the archive of `make image`.
  repository: ""
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Change it with `helm upgrade`, which removes members before their pods. `kubectl scale` does not.
replicas: 3
# When the hook that removes them runs: "auto" if Helm sees a larger cluster or volumes that may be of one, "always" or
# "never". Tools that only render the chart, such as Argo CD, see none: set "always" there once the cluster runs.
shrinkHook: auto
# Set it once the cluster runs. Without it, pods that have all lost their volumes found an empty cluster.
joinOnly: false
# An upgrade is refused while a member is not ready, because it would restart a ready one.
allowUnready: false
# In an upgrade, the time between a pod's getting ready and the restart of the next: as long as DNS caches an address.
# Kubernetes before 1.34 does not wait for it.
minReadySeconds: 30
clusterDomain: cluster.local
# Further flags of the server, such as --auto-compaction-retention=24h. --wal-dir and --config-file are refused.
flags: []

# It can be changed here only with a restore; otherwise enlarge the claims themselves.
storage:
  size: 8Gi
  # The cluster's default if empty.
  className: ""

tls:
  # It cannot be changed after the installation.
  enabled: false
  # Secrets with tls.crt, tls.key and ca.crt; RELEASE-server, RELEASE-peer and RELEASE-tools if empty.
  # The first two must be valid for *.RELEASE-headless.NAMESPACE.svc.CLUSTERDOMAIN, the first also for the service.
  serverSecret: ""
  peerSecret: ""
  # The client certificate with which pods join and back up. With authentication its common name must be root, unless
  # auth.rootPasswordSecret is set.
  toolsSecret: ""
  # The common name of the peer certificate; RELEASE-peer if empty. Other certificates are refused at the peer port.
  peerCommonName: ""
  # An issuer of cert-manager that makes these secrets, such as {name: db-ca}. It must provide ca.crt. Give the cluster
  # one of its own: whoever may use it can get the certificate of root or of a member.
  issuerRef: {}

auth:
  # A secret whose key `password` is root's password, without a line end. A new cluster starts with authentication.
  # Pods join, and the backup runs, with it. After a change of the password, change the secret and restart the pods.
  rootPasswordSecret: ""

backup:
  enabled: false
  # s3://BUCKET/PREFIX, or empty for the backup's own volume alone.
  location: ""
  # Flags of `martletctl backup run`, such as --encrypt-to=age1… and --keep=72h.
  flags: []
  # A secret with variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  environmentSecret: ""
  storage:
    size: 32Gi
    className: ""
  resources: {}

# Restores, by number. A higher number founds a new cluster on new volumes: the StatefulSet RELEASE-rNUMBER. Keep the
# last entry in later upgrades. `--set restores.1.claim=backup-db-backup-0` is short for:
#   1:
#     # One source: a backup's claim, or `bucket: s3://BUCKET/PREFIX` with backup.environmentSecret, or `snapshot: "-"`
#     # for a snapshot that `kubectl attach` sends. With `snapshot: PATH` the source is that file of the claim.
#     claim: backup-db-backup-0
# An entry may also have:
#     time, revision, history   as the flags of `martletutl backup restore`; without them, the newest state
#     identitySecret            a secret whose key `backup.key` opens encrypted files
#     bumpRevision              1000000000 for restore 1, doubled for each further number; 0 for no bump
#     flags                     further flags of the restore, such as --lease-ttl=5m
#     done                      true: restores nothing, and uses the volumes that this restore has made
restores: {}

# A PodMonitor and the alerts as a PrometheusRule, for the Prometheus operator.
monitoring:
  enabled: false
  labels: {}

resources: {}
podAnnotations: {}
# For the pods of the hooks, which shrink and restore, and which a mesh's sidecar would keep from ending.
shrinkAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# If empty, members prefer different nodes.
affinity: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
