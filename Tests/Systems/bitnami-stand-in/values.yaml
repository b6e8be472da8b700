# The names and meanings are those of Bitnami's chart.
fullnameOverride: ""
replicaCount: 1
nodeSelector: {}
extraEnvVars: []
auth:
  rbac: {create: true, rootPassword: "", existingSecret: "", existingSecretPasswordKey: ""}
  peer: {secureTransport: false}
disasterRecovery: {enabled: false, pvc: {existingClaim: ""}}
startFromSnapshot: {enabled: false, existingClaim: "", snapshotFilename: ""}
# The hook of charts before 11, and the job of later ones.
removeMemberOnContainerTermination: false
preUpgradeJob: {enabled: true}
