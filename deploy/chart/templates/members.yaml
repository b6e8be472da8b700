{{- $name := include "martlet.name" . }}
{{- $scheme := include "martlet.scheme" . }}
{{- if not (has (int .Values.replicas) (untilStep 1 100 1)) }}{{ fail "replicas must be from 1 to 99" }}{{ end }}
{{- if not (regexMatch "^[0-9]+$" (dig "minReadySeconds" 30 .Values.AsMap | toString)) }}
{{- fail "minReadySeconds must be a whole number" }}
{{- end }}
{{- $set := include "martlet.set" . }}
{{- $recordsService := include "martlet.recordsService" . }}
{{- $generation := include "martlet.generation" . }}
{{- /* The storage is recorded for earlier charts. This one compares it with the StatefulSet's. */}}
{{- $fixed := dict "tls" .Values.tls.enabled "clusterDomain" .Values.clusterDomain "storage" .Values.storage }}
{{- $before := include "martlet.before" . | fromJson }}
{{- /* Over another chart's release, Helm would change the services, and fail at the StatefulSet or replace it. */}}
{{- range (and (not $before) (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items) | default list }}
{{- if and (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
    (or (eq .metadata.name $set) (not (contains "/charts/" $.Template.BasePath))) }}
{{- if ne (dig "labels" "app.kubernetes.io/name" "" .metadata) "martlet" }}
{{- fail (printf "the StatefulSet %s is another chart's: see docs/operating/bitnami.md" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $set }}
{{- if and (lt (int (dig "status" "readyReplicas" 0 $running)) (int (dig "spec" "replicas" 0 $running)))
    (not .Values.allowUnready) }}
{{- fail "a member is not ready, and an upgrade could take the quorum; mend it first, or set allowUnready" }}
{{- end }}
{{- if and (gt (int .Values.replicas) 1) (regexMatch `"--?force-new-cluster("|=[1tT])` (toJson .Values.flags)) }}
{{- fail `--force-new-cluster would make each pod a cluster of its own: see "Recover" in docs/operating/chart.md` }}
{{- end }}
{{- /* A secret that does not exist yet may still come, as from a parent chart. */}}
{{- with and .Release.IsInstall .Values.auth.rootPasswordSecret }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace . }}
{{- if and $secret (not (dig "data" "password" "" $secret)) }}
{{- fail (printf "the secret %s has no `password`: set it, or remove auth.rootPasswordSecret" .) }}
{{- end }}
{{- end }}
{{- range .Values.volumeMounts }}
{{- if regexMatch "^/var/lib/etcd($|/data($|/))" (toString .mountPath | clean) }}
{{- fail (printf "the mount at %s would hide the member's data" .mountPath) }}
{{- end }}
{{- end }}
{{- range .Values.volumes }}
{{- if eq (toString .name) "data" }}{{ fail "the volume `data` is the member's claim: choose another name" }}{{ end }}
{{- end }}
{{- define "martlet.place" }}
- --pod=$(POD)
- --replicas=$(REPLICAS)
- --domain={{ include "martlet.domain" . }}
- --peer-scheme={{ include "martlet.scheme" . }}
- --data-dir=/var/lib/etcd/data
{{- end }}
{{- define "martlet.environment" }}
{{ include "martlet.namespace" . }}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: REPLICAS
  valueFrom: {configMapKeyRef: {name: {{ include "martlet.name" . | quote }}, key: replicas}}
- name: JOIN_ONLY
  valueFrom: {configMapKeyRef: {name: {{ include "martlet.name" . | quote }}, key: joinOnly}}
- name: ETCDCTL_ENDPOINTS
  value: {{ include "martlet.scheme" . }}://$(POD).{{ include "martlet.domain" . }}:2379
{{- include "martlet.access" . }}
{{- end }}
# Outside the pods' template, so that a change restarts no member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
data:
  replicas: {{ int .Values.replicas | quote }}
  joinOnly: {{ or (ne $generation "0") (not (empty .Values.restore)) .Values.joinOnly | quote }}
  fixed: {{ toJson $fixed | quote }}
  slot: {{ include "martlet.slot" . | quote }}
  # The hooks learn from this that the release is installed.
  statefulSet: {{ quote $set }}
  generation: {{ quote $generation }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $set }}
  labels: {{- include "martlet.members" . | nindent 4 }}
  annotations: {{ include "martlet.setAnnotations" . }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No member is ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: {{ dig "minReadySeconds" 30 .Values.AsMap | int }}
  selector:
    matchLabels: {{- include "martlet.members" . | nindent 6 }}
  template:
    metadata:
      labels: {{ include "martlet.memberLabels" . }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "martlet.pod" . | nindent 6 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity: {{ include "martlet.affinity" . }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "martlet.members" . | nindent 20 }}
      {{- end }}
      initContainers:
        # A new pod is no leftover of a shrink, so with a removed member's data it joins anew at once.
        - name: prepare
          {{- include "martlet.container" . | nindent 10 }}
          command: [martletctl, kubernetes, prepare]
          args: {{- include "martlet.place" . | indent 12 }}
          env: {{- include "martlet.environment" . | indent 12 }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- include "martlet.toolsMount" . | indent 12 }}
      containers:
        - name: martlet
          {{- include "martlet.container" . | nindent 10 }}
          command: [martletctl, kubernetes, run]
          args: {{- include "martlet.place" . | indent 12 }}
            - --join-only=$(JOIN_ONLY)
            - --
            - martlet
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            # Without TLS: the kubelet's probes have no certificate.
            - --listen-metrics-urls=http://0.0.0.0:2381
            {{- if .Values.tls.enabled }}
            - --cert-file=/etc/martlet/server/tls.crt
            - --key-file=/etc/martlet/server/tls.key
            - --trusted-ca-file=/etc/martlet/server/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/martlet/peer/tls.crt
            - --peer-key-file=/etc/martlet/peer/tls.key
            - --peer-trusted-ca-file=/etc/martlet/peer/ca.crt
            - --peer-client-cert-auth
            - {{ print "--peer-cert-allowed-cn=" (include "martlet.peerName" .) | quote }}
            # Addresses of pods change, and their reverse lookups lag behind.
            - --peer-skip-client-san-verification
            {{- end }}
            {{- if .Values.auth.rootPasswordSecret }}
            - --initial-root-password-file=/etc/martlet/root/password
            {{- end }}
            {{- with .Values.autoCompactionMode }}
            - {{ print "--auto-compaction-mode=" . | quote }}
            {{- end }}
            {{- with .Values.autoCompactionRetention }}
            - {{ print "--auto-compaction-retention=" (toJson . | trimAll `"`) | quote }}
            {{- end }}
            {{- range .Values.flags }}
            - {{ quote . }}
            {{- end }}
          env: {{- include "martlet.environment" . | indent 12 }}
            {{- include "martlet.optional" (list "MARTLET_KEPT_REPLICAS" (print $name "-shrink") "replicas")
                | nindent 12 }}
            {{- include "martlet.optional" (list "MARTLET_RESTORED_RECORD" (print $name "-restored") "name")
                | nindent 12 }}
            {{- include "martlet.optional" (list "MARTLET_SERVED_RECORD" (print $name "-served") "name") | nindent 12 }}
            {{- if $recordsService }}
            - {name: MARTLET_SERVED_RECORD_NAME, value: {{ print $name "-served" | quote }}}
            - {name: MARTLET_ACCOUNT_DIR, value: /etc/martlet/account}
            {{- end }}
            - {name: MARTLET_RELEASE_DIR, value: /etc/martlet/release}
            {{- /* A server refuses a flag that it lacks, but not such a variable. It refuses to get both, too. */}}
            {{- if not (regexMatch `"--?quota-policy[="]` (toJson .Values.flags)) }}
            - {name: ETCD_QUOTA_POLICY, value: {{ .Values.quotaPolicy | default "reserve" | quote }}}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- if semverCompare ">= 1.30.0-0" .Capabilities.KubeVersion.Version }}
          # Until the nodes have taken the pod out of the service: a connection to an address that is gone hangs.
          lifecycle:
            preStop: {sleep: {seconds: 3}}
          {{- end }}
          # A new pod has a new address. Until it reaches all members that are alive, no other pod may be taken away.
          # It may wait long for its turn to join, and a restart after a day does no harm.
          startupProbe:
            httpGet: {path: "/readyz?include=peer_connections", port: metrics}
            # Longer than the pods of a cluster that this one replaces take to stop, if Helm deletes them.
            initialDelaySeconds: 5
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 8
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 10
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: release, mountPath: /etc/martlet/release, readOnly: true}
            {{- if $recordsService }}
            - {name: martlet-account, mountPath: /etc/martlet/account, readOnly: true}
            {{- end }}
            {{- include "martlet.toolsMount" . | indent 12 }}
            {{- if .Values.tls.enabled }}
            - {name: server, mountPath: /etc/martlet/server, readOnly: true}
            - {name: peer, mountPath: /etc/martlet/peer, readOnly: true}
            {{- end }}
            {{- if .Values.auth.rootPasswordSecret }}
            - {name: root, mountPath: /etc/martlet/root, readOnly: true}
            {{- end }}
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: release
          configMap: {name: {{ quote $name }}}
        {{- if $recordsService }}
        - name: martlet-account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, optional: true}
        {{- end }}
        {{- include "martlet.toolsVolume" . | indent 8 }}
        {{- if .Values.tls.enabled }}
        {{- range list "server" "peer" }}
        - name: {{ . }}
          secret: {secretName: {{ include "martlet.secret" (list $ .) | quote }}}
        {{- end }}
        {{- end }}
        {{- with .Values.auth.rootPasswordSecret }}
        - name: root
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "martlet.claim" (list . .Values.storage $set) | nindent 8 }}
{{- $hasBudget := gt (int .Values.replicas) 2 }}
{{- /* Without a selector the budget is for no pod. Helm 3 needs it in every revision to roll back a failed step. */}}
{{- $isKept := and (include "martlet.isHelm3" .) (not (include "martlet.isBlind" .)) }}
{{- with and $isKept (lookup "policy/v1" "PodDisruptionBudget" .Release.Namespace $name) }}
{{- $isKept = eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
{{- end }}
{{- if or $hasBudget $isKept }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  {{- if $hasBudget }}
  selector:
    matchLabels: {{- include "martlet.members" . | nindent 6 }}
  {{- end }}
{{- end }}
