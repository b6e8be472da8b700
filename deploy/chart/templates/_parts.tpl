{{/* What all objects are named after. */}}
{{- define "martlet.name" -}}
{{- $name := .Release.Name }}
{{- with .Values.nameOverride }}{{ if not (contains . $name) }}{{ $name = print $name "-" . }}{{ end }}{{ end }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- if gt (len $name) 44 }}{{ fail (printf "the name %s may have 44 characters: set fullnameOverride" $name) }}{{ end }}
{{- $name }}
{{- end }}

{{/* A hash of this chart's path below its top parent. It tells a release's aliases apart, and no value changes it. */}}
{{- define "martlet.slot" -}}
{{ splitList "/" .Template.BasePath | rest | join "/" | sha256sum | trunc 6 }}
{{- end }}

{{/* The members' StatefulSet. Its name has at most 44 characters, too. */}}
{{- define "martlet.set" -}}
{{- $name := include "martlet.name" . }}{{ $suffix := include "martlet.suffix" . }}
{{- if and $suffix (gt (len $name) 40) }}{{ $name = print (trunc 34 $name) (sha256sum $name | trunc 6) }}{{ end }}
{{- print $name $suffix }}
{{- end }}

{{/* The data of the release's ConfigMap before this upgrade, as JSON; empty at an installation. */}}
{{- define "martlet.before" -}}
{{ dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (include "martlet.name" .)) | toJson }}
{{- end }}

{{/* Not empty under Helm 3, whose rollback fails at an object that exists and that the last revision lacks. */}}
{{- define "martlet.isHelm3" -}}
{{- if hasPrefix "v3." .Capabilities.HelmVersion.Version }}true{{ end }}
{{- end }}

{{/* Not empty if the chart is only rendered, so that `lookup` finds nothing, not even an empty list. */}}
{{- define "martlet.isBlind" -}}
{{- if not (lookup "v1" "ConfigMap" .Release.Namespace "") }}true{{ end }}
{{- end }}

{{/* Not empty if the claim exists, of a list of the root and a pod's ordinal. */}}
{{- define "martlet.hasClaim" -}}
{{- $root := index . 0 }}{{ $claim := printf "data-%s-%d" (include "martlet.set" $root) (index . 1) }}
{{- if lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace $claim }}true{{ end }}
{{- end }}

{{/*
The members' DNS domain, for a container that has `martlet.namespace`. With a constant namespace, a copy of the objects
in another one would act on the original cluster.
*/}}
{{- define "martlet.domain" -}}
{{ include "martlet.name" . }}-headless.$(NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "martlet.namespace" -}}
- name: NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- end }}

{{- define "martlet.scheme" -}}{{ ternary "https" "http" .Values.tls.enabled }}{{- end }}

{{- define "martlet.labels" -}}
app.kubernetes.io/name: martlet
app.kubernetes.io/instance: {{ include "martlet.name" . | quote }}
{{- end }}

{{- define "martlet.members" -}}
{{ include "martlet.labels" . }}
app.kubernetes.io/component: member{{ include "martlet.suffix" . }}
{{- end }}

{{/* The labels of the members' pods. No other pod has martlet/member-of. A StatefulSet's selector cannot gain it. */}}
{{- define "martlet.memberLabels" -}}
{{- $labels := set (include "martlet.members" . | fromYaml) "martlet/member-of" (include "martlet.name" .) }}
{{- range $key, $value := .Values.podLabels }}
{{- if hasKey $labels $key }}{{ fail (printf "podLabels cannot replace the chart's label %s" $key) }}{{ end }}
{{- $_ := set $labels $key $value }}
{{- end }}
{{- toJson $labels }}
{{- end }}

{{/*
The members' affinity. A required anti-affinity also keeps the pods that it selects off the members' nodes. With a
member on each node, the hooks and the backup would stay Pending, and --atomic could not end an outage. So they are
exempted, except for the backup in a term that names it.
*/}}
{{- define "martlet.affinity" -}}
{{- $affinity := deepCopy .Values.affinity }}
{{- range ($affinity.podAntiAffinity).requiredDuringSchedulingIgnoredDuringExecution }}
{{- if kindIs "map" .labelSelector }}
{{- $exempt := list "shrink" "restore" }}
{{- if not (contains `"backup"` (toJson .labelSelector)) }}{{ $exempt = append $exempt "backup" }}{{ end }}
{{- $others := dict "key" "app.kubernetes.io/component" "operator" "NotIn" "values" $exempt }}
{{- $_ := set .labelSelector "matchExpressions" (append (.labelSelector.matchExpressions | default list) $others) }}
{{- end }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/*
The backup's node affinity as JSON, or empty. It is the members', because a restore mounts the backup's volume beside a
new member's. It is only a preference where it could leave the backup Pending: its volume may already be on another
node, or the members' anti-affinity names the backup.
*/}}
{{- define "martlet.backupNodes" -}}
{{- with (.Values.affinity).nodeAffinity }}
{{- $set := print (include "martlet.set" $) "-backup" }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "backup-%s-0" $set) }}
{{- $isUnbound := not (or (include "martlet.isBlind" $) (dig "spec" "volumeName" "" $claim)) }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace $set }}
{{- $isInForce := eq (dig "spec" "template" "spec" "affinity" "nodeAffinity" dict $running | toJson) (toJson .) }}
{{- $isRepelled := contains `"backup"` (toJson $.Values.affinity.podAntiAffinity) }}
{{- if and (or $isUnbound $isInForce) (not $isRepelled) }}{{ toJson . }}{{ else }}
{{- $terms := .preferredDuringSchedulingIgnoredDuringExecution | default list }}
{{- range (.requiredDuringSchedulingIgnoredDuringExecution).nodeSelectorTerms }}
{{- $terms = append $terms (dict "weight" 100 "preference" .) }}
{{- end }}
{{- dict "preferredDuringSchedulingIgnoredDuringExecution" $terms | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Where Argo CD tracks by label, it takes a claim for an object of its own as soon as the claim's StatefulSet is gone, and
prunes it. The claims' template cannot say otherwise, because it cannot be changed in an existing StatefulSet.
*/}}
{{- define "martlet.setAnnotations" -}}
{{- if .Values.pruneStatefulSets }}{}{{ else -}}
{argocd.argoproj.io/sync-options: Prune=false, argocd.argoproj.io/compare-options: IgnoreExtraneous}
{{- end }}
{{- end }}

{{/* A variable from a ConfigMap that may be missing, of a list of the variable, the ConfigMap and the key. */}}
{{- define "martlet.optional" -}}
- name: {{ index . 0 }}
  valueFrom: {configMapKeyRef: {name: {{ index . 1 | quote }}, key: {{ index . 2 }}, optional: true}}
{{- end }}

{{/* The service account of a list of the root and backup or restore; empty for the namespace's default. */}}
{{- define "martlet.account" -}}
{{- $root := index . 0 }}{{ $account := $root.Values.backup.serviceAccount | default dict }}
{{- if $account.name }}{{ $account.name }}
{{- else if $account.annotations }}{{ include "martlet.name" $root }}-{{ index . 1 }}
{{- end }}
{{- end }}

{{/* The secret of a list of the root and one of server, peer and tools. */}}
{{- define "martlet.secret" -}}
{{- $root := index . 0 }}{{ $role := index . 1 -}}
{{ index $root.Values.tls (print $role "Secret") | default (print (include "martlet.name" $root) "-" $role) }}
{{- end }}

{{- define "martlet.peerName" -}}
{{ .Values.tls.peerCommonName | default (print (include "martlet.name" .) "-peer") }}
{{- end }}

{{- define "martlet.pod" -}}
automountServiceAccountToken: false
# Services would add variables that begin with ETCD_.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- $secrets := list }}
{{- range concat (.Values.image.pullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
imagePullSecrets: {{ uniq $secrets | toJson }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "martlet.container" -}}
{{- $repository := required "set image.repository" .Values.image.repository }}
{{- /* As for a container runtime, the first component is a registry if it has a dot or a port, or is localhost. */}}
{{- if and (.Values.global).imageRegistry (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $repository)) }}
{{- $repository = print (trimSuffix "/" .Values.global.imageRegistry) "/" $repository }}
{{- end -}}
image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll `"` }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* How martletctl gets in, also in `kubectl exec`. */}}
{{- define "martlet.access" -}}
{{- if .Values.tls.enabled }}
- {name: ETCDCTL_CACERT, value: /etc/martlet/tools/ca.crt}
- {name: ETCDCTL_CERT, value: /etc/martlet/tools/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/martlet/tools/tls.key}
{{- end }}
{{- with .Values.auth.rootPasswordSecret }}
- {name: ETCDCTL_USER, value: root}
- name: ETCDCTL_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password{{ if $.areSecretsOptional }}, optional: true{{ end }}}}
{{- end }}
{{- end }}

{{- define "martlet.toolsMount" -}}
{{- if .Values.tls.enabled }}
- {name: tools, mountPath: /etc/martlet/tools, readOnly: true}
{{- end }}
{{- end }}

{{- define "martlet.toolsVolume" -}}
{{- if .Values.tls.enabled }}
- name: tools
  secret:
    secretName: {{ include "martlet.secret" (list . "tools") | quote }}
    {{- if .areSecretsOptional }}
    optional: true
    {{- end }}
{{- end }}
{{- end }}
