{{/* Refuses the settings of a restore that would bring back something else than was asked for. */}}
{{- define "martlet.checkRestore" -}}
{{- range $key, $value := . }}
{{- if has (toJson $value) (list `""` "null") }}{{ fail (printf "the restore's %s is empty" $key) }}{{ end }}
{{- if and (has $key (list "revision" "bumpRevision"))
    (not (regexMatch `^"?(0|[1-9][0-9]{0,17})"?$` (toJson $value))) }}
{{- fail (printf "the restore's %s must be a whole number" $key) }}
{{- end }}
{{- end }}
{{- $sources := compact (list .claim .bucket (eq (toString .snapshot) "-")) }}
{{- if ne (len $sources) 1 }}{{ fail "a restore needs one of claim, bucket and snapshot=-" }}{{ end }}
{{- if and .bucket (not (hasPrefix "s3://" .bucket)) }}{{ fail "a bucket is s3://BUCKET/PREFIX" }}{{ end }}
{{- if and .snapshot (pick . "bucket" "time" "revision" "history") }}
{{- fail "a restore from a snapshot has no bucket, time, revision or history" }}
{{- end }}
{{- if and (hasKey . "time") (hasKey . "revision") }}{{ fail "give a restore a time or a revision, not both" }}{{ end }}
{{- end }}

{{/* A restore's source and target as one line, by which a repeated job recognises it. */}}
{{- define "martlet.restoreSource" -}}
{{- $parts := list }}
{{- range $key, $value := pick . "claim" "bucket" "snapshot" "time" "revision" "history" }}
{{- $parts = append $parts (print $key "=" (toJson $value | trimAll `"`)) }}
{{- end }}
{{- join "," $parts }}
{{- end }}

{{/*
The first member's claim, and the job that fills it. It takes a dict: the root, the restore's settings, the revision
bump, whether it uses a bucket, and further variables as YAML.
*/}}
{{- define "martlet.restoreJob" }}
{{- $restore := .restore }}{{ $source := .restore.claim }}{{ $bump := .bump }}
{{- $usesBucket := .usesBucket }}{{ $variables := .variables }}
{{- with .root }}
{{- $set := include "martlet.set" . }}
{{- $job := print (include "martlet.name" .) "-restore" }}
{{- $isBlind := include "martlet.isBlind" . }}
{{- $hasFirst := include "martlet.hasClaim" (list . 0) }}
{{- $peer := printf "%s://%s-0.%s:2380" (include "martlet.scheme" .) $set (include "martlet.domain" .) }}
{{- if not $hasFirst }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $set }}-0
  labels: {{- include "martlet.members" . | nindent 4 }}
  annotations:
    {{- /* A hook that exists is deleted before it is created, so this is one only if it is known to be missing. */}}
    {{- if $isBlind }}
    # In the job's wave, because a claim may wait for its first pod.
    argocd.argoproj.io/sync-wave: "-2"
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    helm.sh/resource-policy: keep
    {{- else }}
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    {{- end }}
spec: {{- include "martlet.claim" (list . .Values.storage $set) | nindent 2 }}
{{- end }}
{{- $account := .Values.backup.serviceAccount | default dict }}
{{- if and $usesBucket $account.annotations }}
---
# At an installation the backup's own account does not exist yet.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $job }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations: {{ toJson (merge (dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-weight" "-1")
    $account.annotations) }}
{{- end }}
---
# Fills the first pod's volume, unless that has been done. It is a hook, so that the release changes only if it
# succeeds, and no member's pod can restore anything.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ quote $job }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    # Even a pod that has ended keeps its claims from being deleted.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
    # Argo CD creates no claim before its PreSync hooks.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/sync-wave: "-2"
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "martlet.labels" . | nindent 8 }}
        app.kubernetes.io/component: restore
        # See the affinity.
        statefulset.kubernetes.io/pod-name: {{ quote $job }}
      annotations: {{ toJson .Values.shrinkAnnotations }}
    spec:
      {{- include "martlet.pod" . | nindent 6 }}
      restartPolicy: Never
      {{- with and $usesBucket (include "martlet.account" (list . "restore")) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- $affinity := pick (.Values.affinity | default dict) "nodeAffinity" }}
      {{- /* A claim that is in use can be mounted only on the same node. */}}
      {{- range (and $restore.claim (lookup "v1" "Pod" .Release.Namespace "").items) | default list }}
      {{- $pod := . }}
      {{- range .spec.volumes }}
      {{- if and (eq (dig "persistentVolumeClaim" "claimName" "" .) $restore.claim) (eq $pod.status.phase "Running") }}
      {{- $node := dict "key" "metadata.name" "operator" "In" "values" (list $pod.spec.nodeName) }}
      {{- $terms := dict "nodeSelectorTerms" (list (dict "matchFields" (list $node))) }}
      {{- $affinity = dict "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" $terms) }}
      {{- end }}
      {{- end }}
      {{- end }}
      affinity:
        {{- with $affinity.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        # The pods that may have its claims, for tools that only render. Where none of them runs, a pod that matches
        # its own term goes to any node.
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchExpressions:
                  - key: statefulset.kubernetes.io/pod-name
                    operator: In
                    values:
                      - {{ quote $job }}
                      - {{ $set }}-0
                      {{- if regexMatch "^backup-[a-z0-9][-a-z0-9]{0,50}-backup-0$" (toString $source) }}
                      - {{ trimPrefix "backup-" $source | quote }}
                      {{- end }}
      containers:
        - name: restore
          {{- include "martlet.container" . | nindent 10 }}
          command: [martletutl, {{ ternary "snapshot" "backup" (hasKey $restore "snapshot") }}, restore]
          args:
            - --data-dir=/var/lib/etcd/data
            - --name={{ $set }}-0
            - --initial-cluster={{ $set }}-0={{ $peer }}
            - --initial-advertise-peer-urls={{ $peer }}
            - --initial-cluster-token=$(UID)
            - --bump-revision={{ $bump }}
            {{- if $bump }}
            - --mark-compacted
            {{- end }}
            {{- if hasKey $restore "revision" }}
            - --revision={{ int64 $restore.revision }}
            {{- end }}
            {{- range $key, $value := pick $restore "time" "history" }}
            - {{ printf "--%s=%v" $key $value | quote }}
            {{- end }}
            {{- if $restore.identitySecret }}
            - --identity=/etc/martlet/identity/backup.key
            {{- end }}
            {{- range $restore.flags }}
            - {{ quote . }}
            {{- end }}
            {{- if $restore.claim }}
            - {{ printf "/source/%v" ($restore.snapshot | default "files") | quote }}
            {{- else }}
            - {{ $restore.bucket | default "-" | quote }}
            {{- end }}
          {{- if eq (toString $restore.snapshot) "-" }}
          stdin: true
          stdinOnce: true
          {{- end }}
          env:
            {{- include "martlet.namespace" . | nindent 12 }}
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            {{- $variables | trim | nindent 12 }}
          {{- if and $usesBucket .Values.backup.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ quote .Values.backup.environmentSecret }}}
          {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- range and $usesBucket .Values.backup.volumeMounts | default list }}
            - {{ toJson . }}
            {{- end }}
            {{- if $source }}
            - {name: source, mountPath: /source, readOnly: true}
            {{- end }}
            {{- if $restore.identitySecret }}
            - {name: identity, mountPath: /etc/martlet/identity, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $set }}-0}
        {{- range and $usesBucket .Values.backup.volumes | default list }}
        - {{ toJson . }}
        {{- end }}
        {{- with $source }}
        - name: source
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with $restore.identitySecret }}
        # The key may be gone once the restore has been made.
        - name: identity
          secret: {secretName: {{ quote . }}, optional: true}
        {{- end }}
{{- end }}
{{- end }}
