{{- include "martlet.checkRestores" . }}
{{- $name := include "martlet.name" . }}
{{- $generation := include "martlet.generation" . }}
{{- $restore := dig $generation dict (.Values.restores | default dict) }}
{{- /* Helm spares the job if it sees that the release runs this restore. A tool that only renders cannot. */}}
{{- if and $restore (not $restore.done)
    (ne $generation (include "martlet.before" . | fromJson | dig "generation" "0")) }}
{{- $set := include "martlet.set" . }}
{{- $job := print $name "-restore" }}
{{- $isBlind := include "martlet.isBlind" . }}
{{- $hasFirst := include "martlet.hasClaim" (list . 0) }}
{{- $source := $restore.claim }}
{{- if and $source (not $isBlind) (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $source)) }}
{{- if not $hasFirst }}{{ fail (printf "there is no claim %s to restore from" $source) }}{{ end }}
{{- /* A restore that has been made needs its source no more. */}}
{{- $source = "" }}
{{- end }}
{{- if and (gt (atoi $generation) 20) (not (hasKey $restore "bumpRevision")) }}
{{- fail "a restore with a number above 20 needs bumpRevision" }}
{{- end }}
{{- /* More than all earlier bumps together, since the source may be older than any of them. */}}
{{- $bump := 1000000000 }}
{{- range untilStep 1 (min 20 (atoi $generation) | int) 1 }}{{ $bump = mul $bump 2 }}{{ end }}
{{- $bump = dig "bumpRevision" $bump $restore | int64 }}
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
spec: {{- include "martlet.claim" .Values.storage | nindent 2 }}
{{- end }}
{{- $account := .Values.backup.serviceAccount | default dict }}
{{- if and $restore.bucket $account.annotations }}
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
      {{- with and $restore.bucket (include "martlet.account" (list . "restore")) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- $affinity := pick (.Values.affinity | default dict) "nodeAffinity" }}
      {{- /* A claim that is in use can be mounted only on the same node. */}}
      {{- range (and $restore.claim (lookup "v1" "Pod" $.Release.Namespace "").items) | default list }}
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
            {{- /* Without a large bump, the job knows this restore's cluster in a backup only by its ID. */}}
            - --initial-cluster-token={{ ternary $set "$(UID)" (lt $bump 1000000000) }}
            {{- if $bump }}
            - --bump-revision={{ $bump }}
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
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - {name: MARTLET_RESTORE_NUMBER, value: {{ quote $generation }}}
            {{- $entry := list }}
            {{- range $key, $value := pick $restore "claim" "bucket" "snapshot" "time" "revision" "history" }}
            {{- $entry = append $entry (print $key "=" (toJson $value | trimAll `"`)) }}
            {{- end }}
            - {name: MARTLET_RESTORE_ENTRY, value: {{ join "," $entry | quote }}}
            {{- include "martlet.optional" (list "MARTLET_RUNNING_RESTORE" $name "generation") | nindent 12 }}
            {{- include "martlet.optional" (list "MARTLET_LAST_RESTORE" (print $name "-last") "generation")
                | nindent 12 }}
            {{- include "martlet.optional" (list "MARTLET_FINISHED_RESTORE" (print $name "-restored") "generation")
                | nindent 12 }}
          {{- if and $restore.bucket .Values.backup.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ quote .Values.backup.environmentSecret }}}
          {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- range and $restore.bucket .Values.backup.volumeMounts | default list }}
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
        {{- range and $restore.bucket .Values.backup.volumes | default list }}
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
