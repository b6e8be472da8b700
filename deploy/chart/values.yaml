# The manual is docs/operating/chart.md. values.schema.json refuses settings that are not here.
image:
  # Where you have pushed the archive of `make image`.
  repository: ""
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Objects are named like the release. As a subchart that clashes with the parent's: with nameOverride they are named
# RELEASE-OVERRIDE, with fullnameOverride as that says. Choose at the installation: another name has other volumes.
nameOverride: ""
fullnameOverride: ""

# Change it with `helm upgrade`, which removes members before their pods. `kubectl scale` does not.
replicas: 3
# When the hook that removes them runs: "always", "never", or "auto": unless Helm sees that there is none to remove.
shrinkHook: auto
# Set it once the cluster runs. Without it, pods that have all lost their volumes found an empty cluster.
joinOnly: false
# An upgrade is refused while a member is not ready, because it would restart a ready one.
allowUnready: false
# In an upgrade, the time between a pod's getting ready and the restart of the next: as long as DNS caches an address.
# Kubernetes before 1.34 does not wait for it.
minReadySeconds: 30
clusterDomain: cluster.local
# "reserve" removes history where the store would otherwise be full; "alarm" refuses writes then, as etcd does.
quotaPolicy: reserve
# Older history is removed, such as after 24h. With the mode "revision" it is a number of revisions.
autoCompactionRetention: ""
autoCompactionMode: ""
# Further flags of the server, such as --quota-backend-bytes=4294967296. --wal-dir and --config-file are refused.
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
  # For a bucket's role in place of keys: the name of an existing account, or annotations. With these the chart makes
  # the accounts RELEASE-backup and, for a restore from a bucket, RELEASE-restore.
  serviceAccount:
    name: ""
    annotations: {}
  # Further volumes and their mounts, as in a pod, such as for a bucket's CA. A restore from a bucket has them, too.
  volumes: []
  volumeMounts: []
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
#     done                      true: runs no job, and uses the volumes that this restore has made
restores: {}
# Lets a Helm command go back from the restore with this number to an earlier cluster. A rollback needs none.
leaveRestore: 0
# Lets Argo CD prune StatefulSets. If it tracks by the label app.kubernetes.io/instance, it then prunes their claims.
pruneStatefulSets: false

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
