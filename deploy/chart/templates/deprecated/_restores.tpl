{{/* `restores`: a restore within a release. A rollback changes this value, and with it the data that serve. */}}

{{/*
The cluster that the release runs: 0, or the number of its last restore. Each has its own StatefulSets, volumes, peer
URLs and label, and the services select one label. So pods of two clusters are never behind a service together.
With --reuse-values a release of an older chart lacks the newer defaults, here and elsewhere.
*/}}
{{- define "martlet.generation" -}}
{{- $last := 0 }}
{{- range $number, $_ := .Values.restores }}
{{- if not (regexMatch "^[1-9][0-9]?$" (toString $number)) }}
{{- fail "a restore has a number from 1 to 99, as in restores.1.claim" }}
{{- end }}
{{- $last = max $last (atoi (toString $number)) }}
{{- end }}
{{- $last }}
{{- end }}

{{- define "martlet.suffix" -}}
{{- $generation := include "martlet.generation" . }}{{ if ne $generation "0" }}-r{{ $generation }}{{ end }}
{{- end }}

{{/* Not empty if this upgrade replaces the release's cluster by another. */}}
{{- define "martlet.isSwitch" -}}
{{- $before := include "martlet.before" . | fromJson }}
{{- if and $before (ne (dig "generation" "0" $before) (include "martlet.generation" .)) }}true{{ end }}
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

{{- define "martlet.restoresNotes" -}}
{{- $generation := include "martlet.generation" . }}
{{- if ne $generation "0" }}
WARNING: `restores` is deprecated. A rollback, also by --atomic, can bring back the data from before a restore.
Remove the earlier revisions now: see "Restores within a release" in docs/operating/chart.md.
{{- end }}
{{- if eq $generation "0" }}
{{- else if eq $generation (include "martlet.before" . | fromJson | dig "generation" "0") }}
Nothing was restored: restore {{ $generation }} is over. A new restore needs the number {{ add1 (atoi $generation) }}.
{{- else }}
They have the data of restore {{ $generation }}. The claims of earlier clusters stay until you delete them.
{{- $claim := dig $generation "claim" "" .Values.restores }}
{{- $newest := printf "backup-%s-backup-0" (include "martlet.before" . | fromJson | dig "statefulSet" "" ) }}
{{- if and (regexMatch "^backup-.+-backup-0$" $claim) (ne $newest "backup--backup-0") (ne $claim $newest) }}
WARNING: {{ $claim }} is not the backup of the cluster that was replaced. That one is {{ $newest }}.
{{- end }}
{{- end }}
{{- end }}
