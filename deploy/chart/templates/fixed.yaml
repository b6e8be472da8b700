{{- /*
Refuses a change of what is chosen at installation. Another name or generation has other volumes, and the members' peer
URLs have the scheme and the domain.
*/}}
{{- $name := include "martlet.name" . }}
{{- $slot := include "martlet.slot" . }}
{{- $fixed := dict "tls" .Values.tls.enabled "clusterDomain" .Values.clusterDomain | toJson }}
{{- $before := include "martlet.before" . | fromJson }}
{{- $wasFixed := omit (dig "fixed" $fixed $before | fromJson) "storage" | toJson }}
{{- if ne $wasFixed $fixed }}{{ fail (print "these settings cannot be changed: " $wasFixed) }}{{ end }}
{{- $generation := include "martlet.generation" . }}
{{- $advice := `To restore, install a new release: see "Restore" in docs/operating/chart.md` }}
{{- /* NAME-last outlives `helm uninstall`, as the volumes do. */}}
{{- $last := $before | default (dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-last"))) }}
{{- $was := dig "generation" "0" $last }}
{{- if and $last (ne $was $generation) }}
{{- $remedy := eq $was "0" | ternary "remove `restores`" (printf "keep restores.%s as the last entry" $was) }}
{{- fail (printf "the number in `restores` names the release's volumes, and cannot change from %s to %s: %s. %s"
    $was $generation $remedy $advice) }}
{{- end }}
{{- if not (or $last (eq $generation "0") (include "martlet.isBlind" .)
    (include "martlet.hasClaim" (list . 0)) (include "martlet.hasClaim" (list . 1))) }}
{{- fail (printf "`restores` only names existing volumes, and there is no claim data-%s-0: remove `restores`. %s"
    (include "martlet.set" .) $advice) }}
{{- end }}
{{- /* Charts up to 0.3.0 record no slot. A parent's other cluster may then be that of another alias. */}}
{{- $unrecorded := contains "/charts/" .Template.BasePath | ternary "" $slot }}
{{- range (and (not $before) (lookup "v1" "ConfigMap" .Release.Namespace "").items) | default list }}
{{- if and (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "martlet") (dig "data" "fixed" "" .) }}
{{- if eq .metadata.name $.Release.Name }}
{{- fail "the release's cluster has its name, and another has no data: remove nameOverride and fullnameOverride" }}
{{- else if and (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
    (eq (dig "data" "slot" $unrecorded .) $slot) }}
{{- fail (printf "the release's cluster is named %s, and another name has other volumes" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if include "martlet.isBlind" . }}
# A tool that only renders sees no earlier values. The API server refuses the change, and the sync ends in this wave.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-fixed-{{ $slot }}
  labels: {app.kubernetes.io/name: martlet, app.kubernetes.io/instance: {{ quote .Release.Name }}}
  annotations:
    argocd.argoproj.io/sync-wave: "-3"
immutable: true
data:
  name: {{ quote $name }}
  tls: {{ not (empty .Values.tls.enabled) | quote }}
  clusterDomain: {{ quote .Values.clusterDomain }}
---
# The number has its own ConfigMap, because an installed release's immutable one cannot gain a key.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-restores-{{ $slot }}
  labels: {app.kubernetes.io/name: martlet, app.kubernetes.io/instance: {{ quote .Release.Name }}}
  annotations:
    argocd.argoproj.io/sync-wave: "-3"
immutable: true
data:
  generation: {{ quote $generation }}
{{- end }}
