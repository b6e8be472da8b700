{{/* Refuses the settings of a restore that would bring back something else than was asked for. */}}
{{- define "martlet.checkRestore" -}}
{{- if not (kindIs "map" .) }}{{ fail "a restore has settings, as in restores.1.claim" }}{{ end }}
{{- $known := list "claim" "bucket" "snapshot" "time" "revision" "history"
    "identitySecret" "bumpRevision" "flags" "done" }}
{{- range $key, $value := . }}
{{- if not (has $key $known) }}
{{- fail (printf "a restore has no setting %s, but: %s" $key (join ", " $known)) }}
{{- end }}
{{- if has (toJson $value) (list `""` "null") }}{{ fail (printf "the restore's %s is empty" $key) }}{{ end }}
{{- if and (has $key (list "revision" "bumpRevision"))
    (not (regexMatch `^"?(0|[1-9][0-9]{0,17})"?$` (toJson $value))) }}
{{- fail (printf "the restore's %s must be a whole number" $key) }}
{{- end }}
{{- end }}
{{- $sources := compact (list .claim .bucket (eq (toString .snapshot) "-")) }}
{{- if and (not .done) (ne (len $sources) 1) }}{{ fail "a restore needs one of claim, bucket and snapshot=-" }}{{ end }}
{{- if and .bucket (not (hasPrefix "s3://" .bucket)) }}{{ fail "a bucket is s3://BUCKET/PREFIX" }}{{ end }}
{{- if and .snapshot (pick . "bucket" "time" "revision" "history") }}
{{- fail "a restore from a snapshot has no bucket, time, revision or history" }}
{{- end }}
{{- if and (hasKey . "time") (hasKey . "revision") }}{{ fail "give a restore a time or a revision, not both" }}{{ end }}
{{- end }}

{{/*
Catches slips in the values of a Helm command, before Helm records or changes anything. No pod relies on it: neither a
rollback nor a tool that only renders gets here.
*/}}
{{- define "martlet.checkRestores" -}}
{{- $generation := include "martlet.generation" . | atoi }}
{{- range .Values.restores }}{{ include "martlet.checkRestore" . }}{{ end }}
{{- $before := include "martlet.before" . | fromJson }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print (include "martlet.name" .) "-last") }}
{{- $last := $before | default (dig "data" dict $record) | dig "generation" "0" | atoi }}
{{- $name := include "martlet.name" . }}
{{- if and (not $before) (ne $name .Release.Name) }}
{{- $former := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $former) "martlet" }}
{{- fail "the release's cluster has its name, and another has no data: remove nameOverride and fullnameOverride" }}
{{- end }}
{{- end }}
{{- /* Chart 0.2.0 has left no record, only claims. */}}
{{- if not (or $before $record) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $number := get $labels "app.kubernetes.io/component" | trimPrefix "member-r" | atoi }}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $name) (gt $number $generation)
    (gt $number (int $.Values.leaveRestore)) }}
{{- fail (cat (printf "the claim %s is of restore %d." .metadata.name $number)
    (printf "If that cluster ran last, keep restores.%d." $number)
    (printf "If the restore failed, or you went back from it, set leaveRestore=%d" $number)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (dig (toString $generation) "done" false (.Values.restores | default dict)) (include "martlet.isSwitch" .)
    (not (include "martlet.hasClaim" (list . 0))) (not (include "martlet.hasClaim" (list . 1))) }}
{{- fail (printf "restore %d is not done: it has no claims" $generation) }}
{{- end }}
{{- if and (lt $generation $last) (ne (int .Values.leaveRestore) $last) }}
{{- fail (cat (printf "the cluster of restore %d has run last: keep restores.%d." $last $last)
    (printf "To go back to an earlier cluster, which lacks all writes since, set leaveRestore=%d" $last)) }}
{{- end }}
{{- range $number, $restore := .Values.restores }}
{{- $known := get (dig "restores" "{}" $before | fromJson) $number | default dict }}
{{- if and $before (le (atoi $number) $last) (not $restore.done) (not $known.done)
    (ne (toJson (omit $restore "done")) (toJson (omit $known "done"))) }}
{{- fail (printf "restore %s is over, and its settings cannot be changed: give a new restore the number %d"
    $number (add1 $last)) }}
{{- end }}
{{- end }}
{{- end }}
