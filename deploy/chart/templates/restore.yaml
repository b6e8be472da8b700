{{- /*
`restore` fills the first volume before a release's pods exist. The StatefulSet and its claims have the same names with
and without it, so no later change of the values can change which data serve.
*/}}
{{- define "martlet.restoreVariables" }}
{{- $name := include "martlet.name" . }}
- {name: MARTLET_RESTORE_SOURCE, value: {{ include "martlet.restoreSource" .Values.restore | quote }}}
{{ include "martlet.optional" (list "MARTLET_STATEFUL_SET" $name "statefulSet") }}
{{ include "martlet.optional" (list "MARTLET_EARLIER_RELEASE" (print $name "-last") "name") }}
{{ include "martlet.optional" (list "MARTLET_RESTORED_SOURCE" (print $name "-restored") "source") }}
{{- if not (or (hasKey .Values.restore "bumpRevision") (contains "-bump-revision" (toJson .Values.restore.flags))) }}
- {name: MARTLET_BUMP_BY_CLOCK, value: "true"}
{{- end }}
{{- with and .Values.backup.enabled .Values.backup.location }}
- {name: MARTLET_BACKUP_LOCATION, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- if .Values.restore }}
{{- $restore := .Values.restore }}
{{- $name := include "martlet.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $location := and .Values.backup.enabled .Values.backup.location }}
{{- $onlyNew := "a restore acts only at installation: install a release with another name, or remove `restore`" }}
{{- include "martlet.checkRestore" $restore }}
{{- if .Values.restores }}{{ fail "`restore` is for a new release, which needs no `restores`" }}{{ end }}
{{- if and $location $restore.bucket (eq (trimAll "/" $location) (trimAll "/" $restore.bucket)) }}
{{- fail "the new release needs a backup.location of its own, not that of restore.bucket" }}
{{- end }}
{{- if include "martlet.before" . | fromJson }}
{{- $record := lookup "v1" "ConfigMap" $namespace (print $name "-restored") }}
{{- if ne (dig "data" "source" "" $record) (include "martlet.restoreSource" $restore) }}{{ fail $onlyNew }}{{ end }}
{{- else }}
{{- /* With another name in the same release, a rollback would return to the former cluster. */}}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- if and (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
    (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "martlet") }}
{{- fail $onlyNew }}
{{- end }}
{{- end }}
{{- if and (include "martlet.hasClaim" (list . 1)) (not (include "martlet.hasClaim" (list . 0))) }}
{{- fail $onlyNew }}
{{- end }}
{{- if and $restore.claim (not (include "martlet.isBlind" .))
    (not (lookup "v1" "PersistentVolumeClaim" $namespace $restore.claim)) }}
{{- fail (printf "there is no claim %s to restore from" $restore.claim) }}
{{- end }}
{{- /* The job refuses this, too, but never starts if the two old volumes are on different nodes. */}}
{{- if and (eq (toString $restore.claim) (printf "backup-%s-backup-0" $name))
    (lookup "v1" "ConfigMap" $namespace (print $name "-last")) }}
{{- fail "a cluster has run under this release's name: install a release with another name" }}
{{- end }}
{{- include "martlet.restoreJob" (dict "root" . "restore" $restore
    "bump" (dig "bumpRevision" 1000000000 $restore | int64) "usesBucket" (or $restore.bucket $location)
    "variables" (include "martlet.restoreVariables" .)) }}
{{- end }}
{{- end }}
