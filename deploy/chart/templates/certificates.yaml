{{- if and .Values.tls.issuerRef (not .Values.tls.enabled) }}{{ fail "tls.issuerRef needs tls.enabled" }}{{ end }}
{{- if .Values.tls.issuerRef }}
{{- $name := include "martlet.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $domain := include "martlet.domain" . | replace "$(NAMESPACE)" .Release.Namespace }}
{{- range list "server" "peer" "tools" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{- include "martlet.labels" $ | nindent 4 }}
spec:
  secretName: {{ include "martlet.secret" (list $ .) | quote }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- if eq . "tools" }}
  commonName: root
  usages: [digital signature, client auth]
  {{- else if eq . "peer" }}
  commonName: {{ include "martlet.peerName" $ | quote }}
  usages: [digital signature, server auth, client auth]
  dnsNames: ["*.{{ $domain }}"]
  {{- else }}
  usages: [digital signature, server auth]
  dnsNames:
    - "*.{{ $domain }}"
    - {{ quote $name }}
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $service }}
    - {{ $service }}.{{ $.Values.clusterDomain }}
    {{- range $.Values.tls.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
