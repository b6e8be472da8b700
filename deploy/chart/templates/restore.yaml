{{- include "martlet.checkGeneration" . }}
{{- $generation := include "martlet.generation" . }}
{{- $before := include "martlet.before" . | fromJson }}
{{- if ne $generation (dig "generation" "0" $before) }}
{{- $restore := get .Values.restores $generation }}
{{- $set := include "martlet.set" . }}
{{- $job := print (include "martlet.name" .) "-restore" }}
{{- $isBlind := include "martlet.isBlind" . }}
{{- $hasFirst := include "martlet.hasClaim" (list . 0) }}
{{- /* A restore that fails leaves only the first claim. The others come with the StatefulSet. */}}
{{- $hasRun := false }}
{{- range untilStep 1 (max 3 .Values.replicas | int) 1 }}
{{- if include "martlet.hasClaim" (list $ .) }}{{ $hasRun = true }}{{ end }}
{{- end }}
{{- if $restore.done }}
{{- if not (or $isBlind $hasRun (and $hasFirst (eq (int .Values.replicas) 1))) }}
{{- fail (cat "restore" $generation "is not done: its cluster has never run with several members."
    "If it ran with one, set replicas=1; else give a new restore the number" (add1 (atoi $generation))) }}
{{- end }}
{{- else if $hasRun }}
{{- fail (cat (printf "restore %s has claims: give a new restore the number %d," $generation (add1 (atoi $generation)))
    (printf "or set restores.%s.done=true to use them." $generation)
    "If you went back from that restore, they lack all writes since") }}
{{- else }}
{{- if and $restore.claim (not $isBlind)
    (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $restore.claim)) }}
{{- fail (printf "there is no claim %s to restore from" $restore.claim) }}
{{- end }}
{{- if and (gt (atoi $generation) 20) (not (hasKey $restore "bumpRevision")) }}
{{- fail "a restore with a number above 20 needs bumpRevision" }}
{{- end }}
{{- /* More than all earlier bumps together, since the source may be older than any of them. */}}
{{- $bump := 1000000000 }}
{{- range untilStep 1 (min 20 (atoi $generation) | int) 1 }}{{ $bump = mul $bump 2 }}{{ end }}
{{- $bump = dig "bumpRevision" $bump $restore | int64 }}
{{- $peer := printf "%s://%s-0.%s:2380" (include "martlet.scheme" .) $set (include "martlet.domain" .) }}
{{- /* A hook that exists is deleted before it is created, so this is rendered only if it is known to be missing. */}}
{{- if not (or $hasFirst $isBlind) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $set }}-0
  labels: {{- include "martlet.members" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
spec: {{- include "martlet.claim" .Values.storage | nindent 2 }}
{{- end }}
---
# Fills the first pod's volume, which must be empty. It is a hook, so that the release changes only if it succeeds, and
# no member's pod can restore anything.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    # Even a pod that has ended keeps its claims from being deleted.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "martlet.labels" . | nindent 8 }}
        app.kubernetes.io/component: restore
      annotations: {{ toJson .Values.shrinkAnnotations }}
    spec:
      {{- include "martlet.pod" . | nindent 6 }}
      restartPolicy: Never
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
      affinity: {{ toJson $affinity }}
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
          {{- if and $restore.bucket .Values.backup.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ quote .Values.backup.environmentSecret }}}
          {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- if $restore.claim }}
            - {name: source, mountPath: /source, readOnly: true}
            {{- end }}
            {{- if $restore.identitySecret }}
            - {name: identity, mountPath: /etc/martlet/identity, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $set }}-0}
        {{- with $restore.claim }}
        - name: source
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with $restore.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}}
        {{- end }}
{{- end }}
{{- end }}
