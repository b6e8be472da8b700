{{- /*
What must outlive a rollback and `helm uninstall`, as the claims do. These are hooks, which neither deletes. They come
after the jobs, so a step that a job has stopped leaves no record.
- NAME-last shows that a release has had this name, and has the generation of its volumes.
- NAME-restored has the restore's source. With it no pod founds an empty cluster, and no job makes that restore again.
*/}}
{{- $generation := include "martlet.generation" . }}
{{- $records := dict "last" "pre-install,pre-upgrade,pre-rollback" }}
{{- if and .Values.restore (not (include "martlet.before" . | fromJson)) }}
{{- $_ := set $records "restored" "pre-install,pre-upgrade" }}
{{- end }}
{{- range $record, $events := $records }}
{{- $name := print (include "martlet.name" $) "-" $record }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: {{- include "martlet.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "1"
    # Between the restore's job and the pods.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/sync-wave: "-1"
    argocd.argoproj.io/sync-options: Delete=false
data:
  name: {{ quote $name }}
  generation: {{ quote $generation }}
  {{- with and (eq $record "restored") $.Values.restore }}
  source: {{ include "martlet.restoreSource" . | quote }}
  {{- end }}
{{- end }}
