# Deprecated: move to Martlet's own chart. Up to 0.3.0 this file dropped a release's quota and other settings, deleted
# the Secret with root's password, and stopped the snapshots. If you have used it, read docs/operating/bitnami.md.
#
# These values put Martlet in place of etcd in Bitnami's `etcd` chart, 11 or later. The image has neither a shell nor
# Bitnami's scripts, so add and remove members with `martletctl member` before you change the number of replicas.
image:
  registry: registry.example.com
  repository: martlet/etcd
  tag: 3.7.1-martlet-0.5.0
global:
  security:
    allowInsecureImages: true
preUpgradeJob:
  enabled: false
# A list or probe in this file would replace the release's own. Helm merges annotations, and the chart expands them
# before the container. So this one adds what Martlet needs to the release's values, or fails before anything changes.
podAnnotations:
  martlet/values: |-
    deprecated
    {{- $v := .Values }}
    {{- $refusals := list }}
    {{- /* The chart takes each of these as YAML or as text, with templates in it. */}}
    {{- $given := dict }}
    {{- $probes := list "customStartupProbe" "customLivenessProbe" "customReadinessProbe" }}
    {{- range $name := concat $probes (list "extraEnvVars" "command" "args" "lifecycleHooks") }}
      {{- with get $v $name }}
        {{- $text := tpl (kindIs "string" . | ternary . (toYaml .)) $ }}
        {{- $parsed := print "value:" (nindent 2 $text) | fromYaml }}
        {{- with $parsed.Error }}{{ fail (print $name ": " .) }}{{ end }}
        {{- $_ := set $given $name $parsed.value }}
      {{- end }}
    {{- end }}

    {{- /* The probes use the port of the metrics, which needs no client certificate. */}}
    {{- $env := $given.extraEnvVars | default list }}
    {{- $names := list }}
    {{- $port := 0 }}
    {{- if ($v.metrics).useSeparateEndpoint }}{{ $port = int $v.containerPorts.metrics }}{{ end }}
    {{- range $env }}
      {{- $names = append $names .name }}
      {{- if hasPrefix "ETCD_CFG_" .name }}
        {{- $refusals = append $refusals (print "extraEnvVars: remove CFG_ from the name " .name) }}
      {{- else if eq .name "ETCD_LISTEN_METRICS_URLS" }}
        {{- $port = toString .value | regexFind `http://(0\.0\.0\.0|\[::\]):\d+` | splitList ":" | last | int }}
        {{- if not $port }}
          {{- $refusals = append $refusals (print "extraEnvVars: the probes need http://0.0.0.0:PORT in " .name) }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- if not $port }}
      {{- $port = 2381 }}
      {{- $env = append $env (dict "name" "ETCD_LISTEN_METRICS_URLS" "value" "http://0.0.0.0:2381") }}
    {{- end }}
    {{- range $kind, $path := dict "startup" "/livez" "liveness" "/livez" "readiness" "/readyz" }}
      {{- $name := print "custom" (title $kind) "Probe" }}
      {{- $times := get $v (print $kind "Probe") }}
      {{- if and (eq $kind "startup") (not $times.enabled) }}
        {{- $times = dict "enabled" true "periodSeconds" 5 "failureThreshold" 60 }}
      {{- end }}
      {{- if and $times.enabled (not (get $given $name)) }}
        {{- $_ := set $v $name (set (omit $times "enabled") "httpGet" (dict "path" $path "port" $port)) }}
      {{- end }}
    {{- end }}

    {{- if and (or $v.auth.rbac.create $v.auth.rbac.enabled) (not (has "ETCD_INITIAL_ROOT_PASSWORD_FILE" $names)) }}
      {{- if $v.usePasswordFiles }}
        {{- $file := print "/opt/bitnami/etcd/secrets/" (include "etcd.secretPasswordKey" .) }}
        {{- $env = append $env (dict "name" "ETCD_INITIAL_ROOT_PASSWORD_FILE" "value" $file) }}
      {{- else if .Release.IsInstall }}
        {{- $refusals = append $refusals "usePasswordFiles: without it a new cluster has no authentication" }}
      {{- end }}
    {{- end }}
    {{- $_ := set $v "extraEnvVars" $env }}
    {{- $_ := set $v "command" ($given.command | default (list "martlet")) }}

    {{- $commands := list (list "command" $v.command) }}
    {{- range $name := $probes }}
      {{- with (get $given $name | default dict).exec }}{{ $commands = append $commands (list $name .command) }}{{ end }}
    {{- end }}
    {{- range $given.lifecycleHooks }}
      {{- with .exec }}{{ $commands = append $commands (list "lifecycleHooks" .command) }}{{ end }}
    {{- end }}
    {{- range $name, $job := pick $v "disasterRecovery" "defrag" }}
      {{- if $job.enabled }}
        {{- $commands = append $commands (list $name (($job.cronjob).command | default (list "the job's script"))) }}
      {{- end }}
    {{- end }}
    {{- range $commands }}
      {{- $program := last . | toStrings | first }}
      {{- if not (regexMatch "^(/usr/local/bin/|/opt/martlet/)?(martlet|etcd)(ctl|utl)?$" $program) }}
        {{- $refusals = append $refusals (print (first .) ": the image lacks " $program) }}
      {{- end }}
    {{- end }}
    {{- if and $given.args (not $given.command) (not (hasPrefix "-" (first $given.args))) }}
      {{- $refusals = append $refusals "args: give only flags of the server" }}
    {{- end }}
    {{- if not (or (has "ETCD_CONFIG_FILE" $names) (contains "-config-file" (print $v.command $given.args))) }}
      {{- range $name, $file := pick $v "configuration" "existingConfigmap" }}
        {{- if $file }}{{ $refusals = append $refusals (print $name ": move its settings to extraEnvVars") }}{{ end }}
      {{- end }}
    {{- end }}
    {{- if ($v.startFromSnapshot).enabled }}
      {{- $refusals = append $refusals "startFromSnapshot: a pod without data would start empty" }}
    {{- end }}
    {{- if not $v.persistence.enabled }}
      {{- $refusals = append $refusals "persistence: without it a restarted pod cannot join again" }}
    {{- end }}
    {{- if semverCompare "<11.0.0-0" .Chart.Version }}
      {{- $refusals = append $refusals (print "version " .Chart.Version ": upgrade to 11 with Bitnami's image first") }}
    {{- end }}
    {{- with $refusals }}
      {{- fail (prepend . "Martlet cannot keep these settings; see docs/operating/bitnami.md" | join "\n- ") }}
    {{- end }}
