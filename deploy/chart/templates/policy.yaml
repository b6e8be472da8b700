{{- /* Without TLS, whoever reaches the peer port gets past root's password. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if and .Values.auth.rootPasswordSecret (not .Values.tls.enabled) (ne (toString $policy.enabled) "false") }}
{{- $name := printf "%s-peers" (include "martlet.name" .) }}
{{- $labels := include "martlet.memberLabels" . | fromJson }}
{{- /* Policies add up. If another one already decides who reaches the members, this one must admit nobody else. */}}
{{- $clients := ternary "auto" $policy.clients (kindIs "invalid" $policy.clients) }}
{{- if eq (toString $clients) "auto" }}
{{- if include "martlet.isBlind" . }}
{{- fail (print "the chart is only rendered, so it cannot see the namespace's NetworkPolicies: "
    "set networkPolicy.clients to \"all\", to a list as in a policy's `from`, "
    "or, if your own policies admit the clients, to an empty list: --set-json 'networkPolicy.clients=[]'") }}
{{- end }}
{{- $clients = "all" }}
{{- /* Kubernetes gives each member such labels, with values of its own. */}}
{{- $added := list "statefulset.kubernetes.io/pod-name" "apps.kubernetes.io/pod-index" "controller-revision-hash" }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items | default list }}
{{- $selects := and (ne .metadata.name $name) (has "Ingress" (.spec.policyTypes | default (list "Ingress"))) }}
{{- $terms := dig "podSelector" "matchExpressions" list .spec }}
{{- range $key, $value := dig "podSelector" "matchLabels" dict .spec }}
{{- $terms = append $terms (dict "key" $key "operator" "In" "values" (list $value)) }}
{{- end }}
{{- range $terms }}
{{- $holds := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) .values)) }}
{{- if eq .key (first $added) }}
{{- $holds = or (not .values) (contains (printf `"%s-` (include "martlet.set" $)) (toJson .values)) }}
{{- else if has .key $added }}
{{- $holds = true }}
{{- end }}
{{- if ne $holds (has .operator (list "In" "Exists")) }}{{ $selects = false }}{{ end }}
{{- end }}
{{- if $selects }}{{ $clients = list }}{{ end }}
{{- end }}
{{- end }}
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
