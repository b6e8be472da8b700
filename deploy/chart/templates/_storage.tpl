{{/* The bytes of a quantity. The API server rewrites quantities, such as 1024Mi to 1Gi. */}}
{{- define "martlet.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- $bytes := toString . | trimSuffix $unit | float64 }}
{{- if eq $unit "m" }}{{ $bytes = divf $bytes 1000 }}{{ end }}
{{- range until (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trunc 1 $unit) | int) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- ceil $bytes | int64 }}
{{- end }}

{{/*
A claim's spec, of a list of the root, the storage settings and the StatefulSet's name. Kubernetes refuses another spec
for an existing StatefulSet, but only after Helm has run the hooks and changed other objects.
*/}}
{{- define "martlet.claim" -}}
{{- $root := index . 0 }}{{ $storage := index . 1 }}{{ $set := index . 2 }}
{{- $global := ($root.Values.global).storageClass | default ($root.Values.global).defaultStorageClass }}
{{- $class := $storage.className | default $global | default "" }}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $root.Release.Namespace $set) }}
{{- $size := .spec.resources.requests.storage }}
{{- $liveClass := hasKey .spec "storageClassName" | ternary (.spec.storageClassName | default "-") "" }}
{{- /* A global class is for new StatefulSets. Charts up to 0.3.0 ignored it, and their releases must still upgrade. */}}
{{- if and $global (not $storage.className) }}{{ $class = $liveClass }}{{ end }}
{{- if or (ne $class $liveClass) (ne (include "martlet.bytes" $size) (include "martlet.bytes" $storage.size)) }}
{{- fail (cat (printf "the storage of the StatefulSet %s, %s of class %q, cannot be changed" $set $size $liveClass)
    `while it exists: see "Enlarge the volumes" in docs/operating/chart.md`) }}
{{- end }}
{{- end -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote $storage.size }}}}
{{- with $class }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}
