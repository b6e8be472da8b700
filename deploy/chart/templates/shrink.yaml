{{- $name := include "martlet.name" . }}
{{- $set := include "martlet.set" . }}
{{- $replicas := int .Values.replicas }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $set }}
{{- $pods := int (dig "spec" "replicas" 0 $running) }}
{{- $isLarger := gt (max (include "martlet.before" . | fromJson | dig "replicas" 0 | int) $pods) $replicas }}
{{- /* The jobs may run at any time. Helm only spares those for which it sees neither more pods nor their volumes. */}}
{{- $isUnknown := or (include "martlet.isBlind" .) (include "martlet.hasClaim" (list . $replicas)) }}
{{- $mayHaveMore := or $isLarger (eq .Values.shrinkHook "always") $isUnknown }}
{{- $jobs := list (list "rollback" "rollback" "pre-rollback,post-rollback") }}
{{- if ne .Values.shrinkHook "never" }}
{{- if $mayHaveMore }}
{{- $jobs = append $jobs (list "shrink" "before-upgrade" "pre-upgrade") }}
{{- end }}
{{- /* Afterwards it finds pods that joined meanwhile, and the members of a larger cluster whose volumes these are. */}}
{{- if or $mayHaveMore (and .Release.IsInstall (or $isUnknown (include "martlet.hasClaim" (list . 0)))) }}
{{- $jobs = append $jobs (list "shrunk" "after-upgrade" "post-install,post-upgrade") }}
{{- end }}
{{- end }}
# The size to come, written before the job runs: a pod beyond it does not join again when its member is removed.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-shrink
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
data:
  replicas: {{ quote $replicas }}
{{- /* A first sync runs its job before it makes any secrets, and the job then needs none. */}}
{{- $root := dict "Values" .Values "Release" .Release "areSecretsOptional" true }}
{{- range $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ index . 0 }}
  labels: {{- include "martlet.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ index . 2 }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  # The command tries again by itself, so a failure is a refusal.
  backoffLimit: 1
  template:
    metadata:
      labels:
        {{- include "martlet.labels" $ | nindent 8 }}
        app.kubernetes.io/component: shrink
      annotations: {{ toJson $.Values.shrinkAnnotations }}
    spec:
      {{- include "martlet.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "martlet.container" $ | nindent 10 }}
          command: [martletctl, kubernetes, shrink]
          args:
            - --pod={{ $set }}-0
            - --replicas={{ $replicas }}
            - --domain={{ include "martlet.domain" $ }}
            - --peer-scheme={{ include "martlet.scheme" $ }}
          env: {{- include "martlet.access" $root | indent 12 }}
            {{- include "martlet.namespace" $ | nindent 12 }}
            - {name: MARTLET_SHRINK_OCCASION, value: {{ index . 1 }}}
            {{- include "martlet.optional" (list "MARTLET_STATEFUL_SET" $name "statefulSet") | nindent 12 }}
            {{- include "martlet.optional" (list "MARTLET_RUNNING_REPLICAS" $name "replicas") | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {cpu: "1", memory: 256Mi}
          volumeMounts: {{- include "martlet.toolsMount" $ | indent 12 }}
      volumes: {{- include "martlet.toolsVolume" $root | indent 8 }}
{{- end }}
