{{/* The setting that locates the store, which is also the default key in its secret. */}}
{{- define "holdfast.storeSetting" -}}
{{- if eq .Values.store "postgres" }}postgres-url
{{- else if (.Values.database).sentinel }}redis-sentinels
{{- else }}redis-nodes
{{- end }}
{{- end -}}

{{/* Prints the server's environment. Fails on a variable that is misspelt or set twice, and without permissions. */}}
{{- define "holdfast.environment" -}}
{{- $host := ternary "[::]" "0.0.0.0" (eq .Values.ipv6 true) }}
{{- $own := dict
  "HOLDFAST_STORE" .Values.store
  "HOLDFAST_LISTEN" (print $host ":7420")
  "HOLDFAST_METRICS_LISTEN" (print $host ":7421")
  "HOLDFAST_HTTP_LISTEN" (print $host ":7422")
  "HOLDFAST_TLS_CERT" "/tls/tls.crt"
  "HOLDFAST_TLS_KEY" "/tls/tls.key"
  "HOLDFAST_TOKENS" "/secrets/tokens"
  "HOLDFAST_DRAIN_TIMEOUT" (printf "%ds" (int .Values.drainSeconds)) }}
{{- with .Values.permissionsKey }}{{ $_ := set $own "HOLDFAST_PERMISSIONS" (print "/secrets/" .) }}{{ end }}

{{- $urlSecret := (.Values.database).urlSecret | default dict }}
{{- $caSecret := (.Values.database).caSecret | default dict }}
{{- if ne .Values.store "embedded" }}
{{- $isPostgres := eq .Values.store "postgres" }}
{{- $key := $urlSecret.key | default (include "holdfast.storeSetting" .) }}
{{- $url := print "HOLDFAST_" (include "holdfast.storeSetting" . | upper | replace "-" "_") }}
{{- $_ := set $own (print $url "_FILE") (print (ternary "/secrets/" "/database-url/" (empty $urlSecret.name)) $key) }}
{{- /* The plain variable would take precedence over the secret. */}}
{{- if $urlSecret.name }}{{ $_ := set $own $url "" }}{{ end }}
{{- if $caSecret.name }}
{{- $_ := set $own (ternary "PGSSLROOTCERT" "HOLDFAST_REDIS_CA" $isPostgres) "/database-ca/ca.crt" }}
{{- end }}
{{- else if or $urlSecret.name $caSecret.name }}
{{- fail "database is not allowed with the embedded store: remove it, or set store=postgres" }}
{{- end }}

{{- if (.Values.database).sentinel }}
{{- if ne .Values.store "redlock" }}{{ fail "database.sentinel needs store=redlock" }}{{ end }}
{{- $_ := set $own "HOLDFAST_REDIS_SENTINEL_GROUP_FILE" "/secrets/redis-sentinel-group" }}
{{- end }}

{{- if (.Values.database).losslessFailover }}
{{- if ne .Values.store "postgres" }}{{ fail "database.losslessFailover needs store=postgres" }}{{ end }}
{{- $_ := set $own "HOLDFAST_POSTGRES_LOSSLESS_FAILOVER" "true" }}
{{- end }}

{{- with (.Values.monitoring).metricGroups }}
{{- /* Kubernetes would expand $(NAME) in a pattern. It reads $$ as one dollar sign. */}}
{{- $_ := set $own "HOLDFAST_METRIC_GROUPS" (join "," . | replace "$" "$$") }}
{{- end }}

{{- $known := .Files.Get "known-variables.txt" | trim | splitList "\n" | rest | join "|" }}
{{- $names := keys (.Values.settings | default dict) }}
{{- range .Values.extraEnv }}{{ $names = append $names .name }}{{ end }}
{{- range $index, $name := $names }}
{{- if hasKey $own $name }}{{ fail (printf "variable %s is not allowed: the chart sets it" $name) }}{{ end }}
{{- if has $name (slice $names 0 $index) }}{{ fail (printf "variable %s is set twice in settings and extraEnv" $name) }}{{ end }}
{{- if and (regexMatch "(?i)^holdfast[-_.]" $name) (not (regexMatch $known $name)) }}
{{- fail (printf "unknown variable %s: the server would ignore it. holdfast-server --help lists the variables" $name) }}
{{- end }}
{{- end }}

{{- /* The server would refuse to start, but only after a pod has been replaced. */}}
{{- $given := merge (dict) $own (.Values.settings | default dict) }}
{{- range .Values.extraEnv }}{{ $_ := set $given .name (.valueFrom | default .value) }}{{ end }}
{{- $hasChoice := false }}
{{- range $name, $value := $given }}
{{- $isOn := and $value (not (has (toString $value) (list "none" "false" "0"))) }}
{{- if and $isOn (regexMatch "^HOLDFAST_(WITHOUT_)?PERMISSIONS(_FILE)?$" $name) }}{{ $hasChoice = true }}{{ end }}
{{- end }}
{{- if not $hasChoice }}
{{- fail "no permissions: every token, even that of Prometheus, could read all recorded results and free all locks. Set permissionsKey, or accept that risk with settings.HOLDFAST_WITHOUT_PERMISSIONS=true" }}
{{- end }}

{{- /* Only the default data directory is known to be on the claim. */}}
{{- if and (eq .Values.store "embedded") (not (regexMatch "HOLDFAST_(DATA_DIR|CREATE_STORE)" (join " " $names))) }}
{{- $_ := set $own "HOLDFAST_CREATE_STORE" "true" }}
{{- end }}

{{- range $name, $value := $own }}
{{- if $value }}
- { name: {{ $name }}, value: {{ quote $value }} }
{{- end }}
{{- end }}
{{- range $name, $value := .Values.settings }}
- { name: {{ quote $name }}, value: {{ include "holdfast.string" $value }} }
{{- end }}
{{- range .Values.extraEnv }}
{{- if .valueFrom }}
- {{ toJson . }}
{{- else }}
- { name: {{ quote .name }}, value: {{ include "holdfast.string" .value }} }
{{- end }}
{{- end }}
{{- end -}}
