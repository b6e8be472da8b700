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
