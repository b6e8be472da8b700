{{- if and (dig "serviceAccount" "name" "" .Values.backup) (dig "serviceAccount" "annotations" "" .Values.backup) }}
{{- fail "backup.serviceAccount takes the name of an existing account, or the annotations of a new one, not both" }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- /* The default of --local-dir is on the read-only root, unless a mount or a variable moves it. */}}
{{- $flags := toJson .Values.backup.flags }}
{{- if and (contains "-encrypt-to" $flags) (not (or .Values.backup.location (contains "-local-dir" $flags)
    .Values.backup.volumeMounts .Values.backup.environmentSecret)) }}
{{- fail "--encrypt-to needs a backup.location, since the backup's own volume has the files in clear" }}
{{- end }}
{{- /* A restored cluster's backup has a new volume, and so expires no file of the former one, even in a bucket. */}}
{{- $name := include "martlet.set" . }}
{{- $endpoints := list }}
{{- range until (int .Values.replicas) }}
{{- $endpoints = append $endpoints (printf "%s-%d.%s:2379" $name . (include "martlet.domain" $)) }}
{{- end }}
{{- $account := .Values.backup.serviceAccount | default dict }}
{{- if and $account.annotations (not $account.name) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "martlet.account" (list . "backup") | quote }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations: {{ toJson $account.annotations }}
---
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-backup
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations: {{ include "martlet.setAnnotations" . }}
spec:
  replicas: 1
  serviceName: {{ $name }}-backup
  # Otherwise a pod that fails would keep a corrected one from replacing it.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "martlet.labels" . | nindent 6 }}
      app.kubernetes.io/component: backup
  template:
    metadata:
      labels:
        {{- include "martlet.labels" . | nindent 8 }}
        app.kubernetes.io/component: backup
    spec:
      {{- include "martlet.pod" . | nindent 6 }}
      {{- with include "martlet.backupNodes" . }}
      affinity: {nodeAffinity: {{ . }}}
      {{- end }}
      {{- with include "martlet.account" (list . "backup") }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "martlet.container" . | nindent 10 }}
          command: [martletctl, backup, run]
          args:
            {{- with .Values.backup.location }}
            - {{ quote . }}
            - --local-dir=/backup/files
            {{- else }}
            - /backup/files
            {{- end }}
            - --listen-metrics-url=http://0.0.0.0:2382
            {{- range .Values.backup.flags }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "martlet.namespace" . | nindent 12 }}
            {{- if .Values.backup.location }}
            # In a copy of the namespace this differs from NAMESPACE, and the backup does not start.
            - {name: MARTLET_RELEASE_NAMESPACE, value: {{ quote .Release.Namespace }}}
            {{- end }}
            - {name: ETCDCTL_ENDPOINTS, value: {{ join "," $endpoints | quote }}}
            - {name: TMPDIR, value: /backup}
            {{- include "martlet.access" . | indent 12 }}
          {{- with .Values.backup.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: metrics, containerPort: 2382}
          # Ready once the bucket has taken a snapshot, so that `helm --wait` fails for a wrong key or bucket.
          readinessProbe:
            httpGet: {path: "/metrics?ready", port: metrics}
            periodSeconds: 2
            timeoutSeconds: 10
          {{- if semverCompare ">= 1.30.0-0" .Capabilities.KubeVersion.Version }}
          # When the release is removed, the members take writes during their own preStop, and while they shut down.
          lifecycle:
            preStop: {sleep: {seconds: 10}}
          {{- end }}
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            - {name: backup, mountPath: /backup}
            {{- include "martlet.toolsMount" . | indent 12 }}
            {{- range .Values.backup.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes: {{- include "martlet.toolsVolume" . | indent 8 }}
        {{- range .Values.backup.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: backup}
      spec: {{- include "martlet.claim" (list . .Values.backup.storage (print $name "-backup")) | nindent 8 }}
{{- end }}
