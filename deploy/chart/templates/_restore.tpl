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

{{/* Refuses values that would bring back a former cluster, or look like a restore and be none. */}}
{{- define "martlet.checkGeneration" -}}
{{- if .Values.restore }}{{ fail "the setting is restores.NUMBER, as in restores.1.claim" }}{{ end }}
{{- $generation := include "martlet.generation" . }}
{{- $before := include "martlet.before" . | fromJson }}
{{- $running := dig "generation" "0" $before }}
{{- if lt (atoi $generation) (atoi $running) }}
{{- fail (printf "the release runs restore %s: keep restores.%s, or go back with helm rollback" $running $running) }}
{{- end }}
{{- /* Helm deletes only what its last successful revision has made. The rest would run on beside the new cluster. */}}
{{- if and (include "martlet.isSwitch" .) $before.statefulSet }}
{{- $set := $before.statefulSet }}
{{- range (lookup "v1" "Secret" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- if and (eq .type "helm.sh/release.v1") (eq (get $labels "name") $.Release.Name)
    (eq (get $labels "status") "deployed") }}
{{- if and (lt (atoi $labels.version) (atoi $before.since)) (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set) }}
{{- fail (cat "the upgrade to restore" $running "has failed. Stop its pods first, whose claims stay:"
    "kubectl delete statefulset --ignore-not-found" $set (print $set "-backup")) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $before }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $number := get $labels "app.kubernetes.io/component" | regexFind "^member-r[0-9]+$" | trimPrefix "member-r" }}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (gt (atoi $number) (atoi $generation)) }}
{{- fail (printf "the claim %s is of restore %s: if that has succeeded, set restores.%s.done=true; else delete it"
    .metadata.name $number $number) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $number, $restore := .Values.restores }}
{{- include "martlet.checkRestore" $restore }}
{{- $known := get (dig "restores" "{}" $before | fromJson) $number }}
{{- if and (le (atoi $number) (atoi $running)) (not $restore.done) (ne (toJson $restore) (toJson $known)) }}
{{- fail (printf "restore %s is over, and its settings cannot be changed: give a new restore the number %d"
    $number (add1 (atoi $running))) }}
{{- end }}
{{- end }}
{{- end }}
