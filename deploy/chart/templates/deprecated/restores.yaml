{{- define "martlet.restoresVariables" }}
{{- $name := include "martlet.name" . }}
{{- $generation := include "martlet.generation" . }}
- {name: MARTLET_RESTORE_NUMBER, value: {{ quote $generation }}}
- {name: MARTLET_RESTORE_ENTRY, value: {{ include "martlet.restoreSource" (get .Values.restores $generation) | quote }}}
{{ include "martlet.optional" (list "MARTLET_RUNNING_RESTORE" $name "generation") }}
{{ include "martlet.optional" (list "MARTLET_LAST_RESTORE" (print $name "-last") "generation") }}
{{ include "martlet.optional" (list "MARTLET_FINISHED_RESTORE" (print $name "-restored") "generation") }}
{{- end }}
{{- include "martlet.checkRestores" . }}
{{- $generation := include "martlet.generation" . }}
{{- $restore := dig $generation dict (.Values.restores | default dict) }}
{{- /* Helm spares the job if it sees that the release runs this restore. A tool that only renders cannot. */}}
{{- if and $restore (not $restore.done)
    (ne $generation (include "martlet.before" . | fromJson | dig "generation" "0")) }}
{{- $set := include "martlet.set" . }}
{{- $isBlind := include "martlet.isBlind" . }}
{{- $hasFirst := include "martlet.hasClaim" (list . 0) }}
{{- $source := $restore.claim }}
{{- if and $source (not $isBlind) (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $source)) }}
{{- if not $hasFirst }}{{ fail (printf "there is no claim %s to restore from" $source) }}{{ end }}
{{- /* A restore that has been made needs its source no more. */}}
{{- $source = "" }}
{{- end }}
{{- if and (gt (atoi $generation) 20) (not (hasKey $restore "bumpRevision")) }}
{{- fail "a restore with a number above 20 needs bumpRevision" }}
{{- end }}
{{- /* More than all earlier bumps together, since the source may be older than any of them. */}}
{{- $bump := 1000000000 }}
{{- range untilStep 1 (min 20 (atoi $generation) | int) 1 }}{{ $bump = mul $bump 2 }}{{ end }}
{{- $bump = dig "bumpRevision" $bump $restore | int64 }}
{{- /* Without a large bump, the job knows this restore's cluster in a backup only by its ID. */}}
{{- include "martlet.restoreJob" (dict "root" . "restore" $restore "source" $source "bump" $bump
    "token" (ternary $set "$(UID)" (lt $bump 1000000000)) "usesBucket" $restore.bucket
    "variables" (include "martlet.restoresVariables" .)) }}
{{- end }}
