{{- /* Without TLS, whoever reaches the peer port gets past root's password. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if and .Values.auth.rootPasswordSecret (not .Values.tls.enabled) (dig "enabled" true $policy) }}
{{- $name := printf "%s-peers" (include "martlet.name" .) }}
{{- $labels := include "martlet.memberLabels" . | fromJson }}
{{- /* Policies add up. If another one already decides who reaches the members, this one must admit nobody else. */}}
{{- $isGuarded := false }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items | default list }}
{{- $selects := and (ne .metadata.name $name) (has "Ingress" (.spec.policyTypes | default (list "Ingress"))) }}
{{- range $key, $value := dig "podSelector" "matchLabels" dict .spec }}
{{- if or (not (hasKey $labels $key)) (ne (get $labels $key) $value) }}{{ $selects = false }}{{ end }}
{{- end }}
{{- range dig "podSelector" "matchExpressions" list .spec }}
{{- $holds := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) .values)) }}
{{- if ne (not (not $holds)) (has .operator (list "In" "Exists")) }}{{ $selects = false }}{{ end }}
{{- end }}
{{- if $selects }}{{ $isGuarded = true }}{{ end }}
{{- end }}
{{- $clients := dig "clients" "auto" $policy }}
{{- if eq (toString $clients) "auto" }}{{ $clients = ternary list "all" $isGuarded }}{{ end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "martlet.members" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The release's own pods: the members, the backup and the hooks.
    - from:
        - podSelector:
            matchLabels: {{- include "martlet.labels" . | nindent 14 }}
    {{- if $clients }}
    # All ports but the peers'. Some network plugins read only the first port of a range.
    - ports:
        - {port: 1, endPort: 2378}
        - {port: 2379}
        - {port: 2381, endPort: 65535}
      {{- if kindIs "slice" $clients }}
      from: {{ toJson $clients }}
      {{- end }}
    {{- end }}
{{- end }}
