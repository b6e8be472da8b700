{{- $name := print .Release.Name (contains "etcd" .Release.Name | ternary "" "-etcd") }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- $scheme := ternary "https" "http" .Values.auth.peer.secureTransport }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $rbac := .Values.auth.rbac }}
{{- $key := and $rbac.existingSecret $rbac.existingSecretPasswordKey | default "etcd-root-password" }}
{{- $snapshots := .Values.disasterRecovery.pvc.existingClaim | default .Values.startFromSnapshot.existingClaim }}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $members = append $members (printf "%s-%d=%s://%s-%d.%s:2380" $name . $scheme $name . $domain) }}
{{- end }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}}
data: { {{- $key }}: {{ b64enc $rbac.rootPassword }}}
{{- end }}
{{- if and .Values.disasterRecovery.enabled (not $snapshots) }}
{{- $snapshots = print $name "-snapshotter" }}
---
# As in charts before 10.7.1, nothing keeps Helm from deleting it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{ $snapshots }}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
{{- end }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}}
spec: {selector: {app: etcd}, ports: [{name: client, port: 2379}, {name: peer, port: 2380}]}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}-headless}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}, ports: [{port: 2380}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      nodeSelector: {{ toJson .Values.nodeSelector }}
      securityContext:
        {runAsNonRoot: true, runAsUser: 1001, runAsGroup: 1001, fsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcd
          image: registry.example.com/etcd:1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $members | quote }}}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $scheme }}://0.0.0.0:2380"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $scheme }}://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_DISASTER_RECOVERY, value: {{ ternary "yes" "no" .Values.disasterRecovery.enabled | quote }}}
            {{- if .Values.startFromSnapshot.enabled }}
            - {name: ETCD_INIT_SNAPSHOT_FILENAME, value: {{ quote .Values.startFromSnapshot.snapshotFilename }}}
            {{- end }}
            {{- if $rbac.create }}
            - {name: ETCD_ROOT_PASSWORD_FILE, value: /opt/bitnami/etcd/secrets/{{ $key }}}
            {{- end }}
            {{- range ternary (list "" "PEER_") list (eq $scheme "https") }}
            - {name: ETCD_{{ . }}CERT_FILE, value: /opt/bitnami/etcd/certs/client/tls.crt}
            - {name: ETCD_{{ . }}KEY_FILE, value: /opt/bitnami/etcd/certs/client/tls.key}
            - {name: ETCD_{{ . }}TRUSTED_CA_FILE, value: /opt/bitnami/etcd/certs/client/ca.crt}
            {{- end }}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          {{- if .Values.removeMemberOnContainerTermination }}
          lifecycle: {preStop: {exec: {command: [bash, /usr/local/bin/entrypoint, stop]}}}
          {{- end }}
          readinessProbe: {httpGet: {path: /health, port: 2381}, periodSeconds: 2, timeoutSeconds: 10}
          volumeMounts:
            - {name: data, mountPath: /bitnami/etcd}
            - {name: certificates, mountPath: /opt/bitnami/etcd/certs/client}
            - {name: password, mountPath: /opt/bitnami/etcd/secrets}
            - {name: snapshots, mountPath: /snapshots}
      volumes:
        - {name: certificates, secret: {secretName: etcd-server, optional: true}}
        - {name: password, secret: {secretName: {{ $rbac.existingSecret | default $name }}, optional: true}}
        - name: snapshots
          {{- with $snapshots }}
          persistentVolumeClaim: {claimName: {{ . }}}
          {{- else }}
          emptyDir: {}
          {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
{{- if .Values.preUpgradeJob.enabled }}
---
apiVersion: batch/v1
kind: Job
metadata: {name: {{ $name }}-pre-upgrade, annotations: {helm.sh/hook: pre-upgrade}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: list
          image: registry.example.com/etcd:1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          command: [etcdctl, --endpoints, "{{ $name }}-0.{{ $domain }}:2379", --command-timeout, 20s, member, list]
{{- end }}
