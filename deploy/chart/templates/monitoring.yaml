{{- if .Values.monitoring.enabled }}
{{- $groups := (.Files.Get "alerts/alerts.yml" | fromYaml).groups }}
{{- if .Values.backup.enabled }}
{{- $groups = concat $groups (.Files.Get "alerts/backup-alerts.yml" | fromYaml).groups }}
{{- end }}
{{- /* A pod that is no member, or a cluster that is down as a whole, is missed by no member. */}}
{{- $set := include "martlet.set" . }}
{{- $pods := printf `etcd_server_has_leader{namespace="%s", pod=~"%s-[0-9]+"}` .Release.Namespace $set }}
{{- $rule := dict "alert" "MartletPodMissing" "for" "5m" "labels" (dict "severity" "critical") }}
{{- $_ := set $rule "expr" (printf "(count(%s) or vector(0)) < %d" $pods (int .Values.replicas)) }}
{{- $hint := printf "Look at the pods of the StatefulSet %s/%s, and at their logs." .Release.Namespace $set }}
{{- $_ = set $rule "annotations" (dict "summary" "Fewer members run than the release has." "description" $hint) }}
{{- $groups = append $groups (dict "name" "martlet-pods" "rules" (list $rule)) }}
{{- $labels := merge (include "martlet.labels" . | fromYaml) .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "martlet.name" . | quote }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "martlet.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "martlet.name" . | quote }}
  labels: {{ toJson $labels }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
