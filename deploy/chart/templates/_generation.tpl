{{/*
The highest number in `restores`, or 0. It is part of the names of the release's StatefulSets, volumes and peer URLs, so
fixed.yaml refuses a change. The entries' settings have no effect.
*/}}
{{- define "martlet.generation" -}}
{{- $last := 0 }}
{{- range $number, $_ := .Values.restores }}
{{- if not (regexMatch "^[1-9][0-9]?$" (toString $number)) }}
{{- fail "an entry of `restores` has a number from 1 to 99, as in restores.1.done=true" }}
{{- end }}
{{- $last = max $last (atoi (toString $number)) }}
{{- end }}
{{- $last }}
{{- end }}

{{/* What the generation adds to the members' names and label, such as -r1. It is empty for generation 0. */}}
{{- define "martlet.suffix" -}}
{{- $generation := include "martlet.generation" . }}{{ if ne $generation "0" }}-r{{ $generation }}{{ end }}
{{- end }}
