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

{{/* The command that stops all clusters of the release, also one that Helm's history has lost. The claims stay. */}}
{{- define "martlet.stopCommand" -}}
kubectl -n {{ .Release.Namespace }} delete statefulset --cascade=foreground
{{- print " -l app.kubernetes.io/name=martlet,app.kubernetes.io/instance=" .Release.Name }}
{{- end }}

{{/* Refuses values that would bring back a former cluster, or look like a restore and be none. */}}
{{- define "martlet.checkGeneration" -}}
{{- if .Values.restore }}{{ fail "the setting is restores.NUMBER, as in restores.1.claim" }}{{ end }}
{{- $generation := include "martlet.generation" . }}
{{- $before := include "martlet.before" . | fromJson }}
{{- $running := dig "generation" "0" $before }}
{{- if lt (atoi $generation) (atoi $running) }}
{{- fail (cat (printf "the release runs restore %s: keep restores.%s." $running $running)
    "To go back to an earlier cluster whose claims still exist, first run"
    (printf "`%s`, and then helm rollback with --no-hooks" (include "martlet.stopCommand" .))) }}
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
    "kubectl -n" $.Release.Namespace "delete statefulset --ignore-not-found" $set (print $set "-backup")) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $before }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $number := get $labels "app.kubernetes.io/component" | regexFind "^member-r[0-9]+$" | trimPrefix "member-r" }}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (gt (atoi $number) (atoi $generation)) }}
{{- $key := "app.kubernetes.io/component" }}
{{- $claims := printf "app.kubernetes.io/instance=%s,%s=member-r%s" $.Release.Name $key $number }}
{{- fail (cat "the claim" .metadata.name "is of restore" $number "and may have the newest data: keep it."
    (printf "Stop any pods that are left: `%s`." (include "martlet.stopCommand" $))
    "If the cluster that ran last is of this restore or a later one, set restores.NUMBER.done=true for that restore."
    "If it is an earlier one, because this restore failed or you went back, run"
    (printf "`kubectl -n %s label pvc -l %s %s-`" $.Release.Namespace $claims $key)) }}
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
