{{- $name := include "martlet.name" . }}
{{- $set := include "martlet.set" . }}
{{- $replicas := int .Values.replicas }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $set }}
{{- $pods := int (dig "spec" "replicas" 0 $running) }}
{{- $isLarger := gt (max (include "martlet.before" . | fromJson | dig "replicas" 0 | int) $pods) $replicas }}
{{- if not (has .Values.shrinkHook (list "auto" "always" "never")) }}
{{- fail "shrinkHook must be auto, always or never" }}
{{- end }}
{{- $events := list "pre-rollback" "post-rollback" }}
{{- if ne .Values.shrinkHook "never" }}
{{- /* Volumes that outlive a release may belong to a larger cluster. */}}
{{- if or (include "martlet.isBlind" .) (include "martlet.hasClaim" (list . 0))
    (include "martlet.hasClaim" (list . $replicas)) }}
{{- $events = append $events "post-install" }}
{{- end }}
{{- /* It needs a quorum, so it must not hold up other upgrades. Afterwards it finds pods that joined meanwhile. */}}
{{- if include "martlet.isSwitch" . }}
{{- if include "martlet.hasClaim" (list . $replicas) }}{{ $events = append $events "post-upgrade" }}{{ end }}
{{- else if or $isLarger (eq .Values.shrinkHook "always") }}
{{- $events = concat $events (list "pre-upgrade" "post-upgrade") }}
{{- else if and $running (eq (int (dig "status" "readyReplicas" 0 $running)) $pods) (gt $pods 0) }}
{{- if include "martlet.hasClaim" (list . $replicas) }}{{ $events = append $events "pre-upgrade" }}{{ end }}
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
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ join "," $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 240
  # The command tries again by itself, so a failure is a refusal.
  backoffLimit: 1
  template:
    metadata:
      labels:
        {{- include "martlet.labels" . | nindent 8 }}
        app.kubernetes.io/component: shrink
      annotations: {{ toJson .Values.shrinkAnnotations }}
    spec:
      {{- include "martlet.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "martlet.container" . | nindent 10 }}
          command: [martletctl, kubernetes, shrink]
          args:
            - --pod={{ $set }}-0
            - --replicas={{ int .Values.replicas }}
            - --domain={{ include "martlet.domain" . }}
            - --peer-scheme={{ include "martlet.scheme" . }}
          env: {{- include "martlet.access" . | indent 12 }}
            - name: MARTLET_STATEFUL_SET
              valueFrom: {configMapKeyRef: {name: {{ quote $name }}, key: statefulSet, optional: true}}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {cpu: "1", memory: 256Mi}
          volumeMounts: {{- include "martlet.toolsMount" . | indent 12 }}
      volumes: {{- include "martlet.toolsVolume" . | indent 8 }}
