{{- /*
Under Helm 3 the StatefulSets of former clusters stay in the release, without pods. If a restore's job fails, the
rollback of --atomic would otherwise fail at them, Helm would take the failed revision for a good one, and the next
rollback would go there.
*/}}
{{- if include "martlet.isHelm3" . }}
{{- $set := include "martlet.set" . }}
{{- $labels := include "martlet.labels" . | fromYaml }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $found := pick (.metadata.labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- if and (eq (toJson $found) (toJson $labels)) (not (has .metadata.name (list $set (print $set "-backup"))))
    (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
    (not .metadata.deletionTimestamp) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .metadata.name }}
  labels: {{ toJson .metadata.labels }}
spec: {{ toJson (set .spec "replicas" 0) }}
{{- end }}
{{- end }}
{{- end }}
