{{- /*
Lets the members write the ConfigMap NAME-served, and no other. With it no pod founds an empty cluster. Only a member
knows that it has served: Helm does not wait for that unless it is told to.
*/}}
{{- define "martlet.recordsService" }}{{ if dig "recordService" true .Values.AsMap }}true{{ end }}{{ end }}
{{- if include "martlet.recordsService" . }}
{{- $name := print (include "martlet.name" .) "-served" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ quote $name }}], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  # The members keep the namespace's account, which may have their pull secrets.
  - {kind: ServiceAccount, name: default, namespace: {{ quote .Release.Namespace }}}
{{- end }}
