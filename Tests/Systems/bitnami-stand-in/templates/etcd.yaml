{{- $scheme := ternary "https" "http" .Values.auth.peer.secureTransport }}
{{- $domain := printf "etcd-headless.%s.svc.cluster.local" .Release.Namespace }}
{{- $members := list }}
{{- range until 3 }}{{ $members = append $members (printf "etcd-%d=%s://etcd-%d.%s:2380" . $scheme . $domain) }}{{ end }}
apiVersion: v1
kind: Secret
metadata: {name: etcd}
data: {etcd-root-password: {{ b64enc .Values.auth.rbac.rootPassword }}}
---
apiVersion: v1
kind: Service
metadata: {name: etcd-headless}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}, ports: [{port: 2380}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  replicas: 3
  serviceName: etcd-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      securityContext:
        {runAsNonRoot: true, runAsUser: 1001, runAsGroup: 1001, fsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcd
          image: registry.example.com/etcd:1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          command:
            - etcd
            - --data-dir=/bitnami/etcd/data
            - --initial-cluster={{ join "," $members }}
            - --initial-advertise-peer-urls={{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2380
            - --advertise-client-urls={{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            {{- range ternary (list "" "peer-") list (eq $scheme "https") }}
            - --{{ . }}cert-file=/opt/bitnami/etcd/certs/client/tls.crt
            - --{{ . }}key-file=/opt/bitnami/etcd/certs/client/tls.key
            - --{{ . }}trusted-ca-file=/opt/bitnami/etcd/certs/client/ca.crt
            {{- end }}
          env:
            - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- toYaml .Values.extraEnvVars | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/etcd}
            - {name: certificates, mountPath: /opt/bitnami/etcd/certs/client}
      volumes: [{name: certificates, secret: {secretName: etcd-server}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
