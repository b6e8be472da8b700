# The manual is docs/operating/chart.md. values.schema.json refuses settings that are not here.
# A parent chart's values apply where this chart's say nothing:
#   global.imageRegistry     goes before an image.repository that names no registry
#   global.imagePullSecrets  are added to image.pullSecrets
#   global.storageClass      or global.defaultStorageClass: the className of a new StatefulSet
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
# The members record in a ConfigMap that they have served, so that pods which have all lost their volumes found no empty
# cluster. It needs a Role, and their way to the API server. Without it, set joinOnly once the cluster runs.
recordService: true
# No pod founds a cluster, whatever has been recorded.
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

# To change it, see "Enlarge the volumes" in the manual.
storage:
  size: 8Gi
  # The cluster's default if empty; "-" for no class.
  className: ""

tls:
  # It cannot be changed after the installation. Renewed secrets need no restart.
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
  # Further names in the server certificate of that issuer, such as a former release's service.
  extraDnsNames: []

auth:
  # A secret whose key `password` is root's password, without a line end or spaces around it. It turns authentication
  # on in a new, an existing or a restored cluster, unless its members have seen it on before. If every pod has
  # joined the cluster, as after the first one lost its volume, a user root with another password also keeps it off.
  # Pods join, and the backup runs, with it. After a change of the password, change the secret and restart the pods.
  rootPasswordSecret: ""

# With a root password and without TLS, a NetworkPolicy admits only the release's own pods to the peer port.
networkPolicy:
  enabled: true
  # Who else may reach the other ports: "all", or a list as in a policy's `from`. With [] your own policies decide.
  # "auto" is [] if Helm sees another policy for the members, and "all" otherwise. A tool that only renders the chart,
  # such as Argo CD or `helm template`, cannot look, so there you must choose.
  clients: auto

backup:
  enabled: false
  # s3://BUCKET/PREFIX, or empty for the backup's own volume alone.
  location: ""
  # Flags of `martletctl backup run`, such as --keep=72h and, for a location, --encrypt-to=age1…
  flags: []
  # A secret with variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  environmentSecret: ""
  # For a bucket's role in place of keys: the name of an existing account, or annotations. With these the chart makes
  # the accounts RELEASE-backup and, for a restore that uses a bucket, RELEASE-restore.
  serviceAccount:
    name: ""
    annotations: {}
  # Further volumes and their mounts, as in a pod, such as for a bucket's CA. Such a restore has them, too.
  volumes: []
  volumeMounts: []
  storage:
    size: 32Gi
    className: ""
  resources: {}

# The data of a new release. It acts only at the installation, and needs one source:
#   claim                    a backup's PVC; with `snapshot: PATH`, a snapshot file in any PVC
#   bucket                   s3://BUCKET/PREFIX, reached with the backup's secret, account and volumes
#   snapshot: "-"            a snapshot that `kubectl attach` sends
# It may also have:
#   time, revision, history  as the flags of `martletutl backup restore`; without them, the newest state
#   identitySecret           a secret whose key `backup.key` opens encrypted files
#   bumpRevision             added to the revision; 0 for no bump. Without it the revision becomes 100000 for each
#                            second since 2025, which exceeds that of any earlier restore with fewer writes a second.
#                            A source that is already beyond that gets 1000000000 added.
#   flags                    further flags of the restore, such as --lease-ttl=5m
restore: {}

# Only for a release whose volumes are named data-NAME-rNUMBER-*: the highest key is that NUMBER, as in
# restores.1.done=true, and cannot be changed. It restores nothing, and the entries' settings have no effect.
restores: {}

# Lets Argo CD prune StatefulSets. If it tracks by the label app.kubernetes.io/instance, it then prunes their claims.
pruneStatefulSets: false

# A PodMonitor and the alerts as a PrometheusRule, for the Prometheus operator.
monitoring:
  enabled: false
  labels: {}

resources: {}
podAnnotations: {}
# Further labels, volumes and mounts of the members' pods, such as for the key of --auth-token=jwt.
podLabels: {}
volumes: []
volumeMounts: []
# For the pods of the hooks, which shrink and restore, and which a mesh's sidecar would keep from ending.
shrinkAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# If empty, members prefer different nodes. Select them by their own label, `martlet/member-of: RELEASE`.
# The nodeAffinity also places the backup and a restore's job. The backup only prefers these nodes under a tool that
# renders without the cluster, such as Argo CD, and if it already has a volume. A nodeSelector always applies.
affinity: {}
topologySpreadConstraints: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
