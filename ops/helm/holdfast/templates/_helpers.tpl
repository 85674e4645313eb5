{{/*
`helm upgrade --reuse-values` keeps the defaults of the installed chart. The templates must therefore work when a value
that a later chart has added is absent, which is why they write (.Values.service).type.
*/}}

{{/* The name of all resources. It leaves room for the suffixes that Kubernetes adds to a StatefulSet's. */}}
{{- define "holdfast.name" -}}
{{- $app := .Values.nameOverride | default "holdfast" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $app) (contains $app .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* Selects the servers' pods. A StatefulSet's selector is immutable, so this label must stay. */}}
{{- define "holdfast.selector" -}}
{ app: {{ include "holdfast.name" . | quote }} }
{{- end -}}

{{/* Prints a value as a quoted string. Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- define "holdfast.string" -}}
{{- if kindIs "float64" . }}{{ toJson . | quote }}{{ else }}{{ toString . | quote }}{{ end -}}
{{- end -}}

{{/* Prints a map of labels or annotations, whose values must be strings. */}}
{{- define "holdfast.strings" -}}
{{- $lines := list -}}
{{- range $key, $value := . -}}
{{- $lines = append $lines (printf "%q: %s" $key (include "holdfast.string" $value)) -}}
{{- end -}}
{{- join "\n" $lines | fromYaml | toYaml -}}
{{- end -}}

{{/* Prints the standard labels and further ones. Takes (list $ labels). */}}
{{- define "holdfast.labels" -}}
{{- $root := first . -}}
{{- $labels := dict
  "app.kubernetes.io/name" ($root.Values.nameOverride | default "holdfast")
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
{{- range prepend (rest .) $root.Values.commonLabels -}}
{{- range $key, $value := . }}{{ $_ := set $labels $key $value }}{{ end -}}
{{- end -}}
{{- include "holdfast.strings" $labels -}}
{{- end -}}

{{/* Prints the metadata of a resource. Takes a dict with root, and optionally name, suffix, labels and annotations. */}}
{{- define "holdfast.metadata" -}}
name: {{ .name | default (print (include "holdfast.name" .root) (.suffix | default "")) | quote }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- include "holdfast.labels" (list .root .labels) | nindent 2 }}
{{- with .annotations }}
annotations: {{- include "holdfast.strings" . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "holdfast.image" -}}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) -}}
{{- with .Values.image.digest }}{{ $image = printf "%s@%s" $image . }}{{ end -}}
{{- $registry := `(([a-zA-Z0-9.-]+|\[[0-9a-fA-F:]+\])(:\d+)?/)?` -}}
{{- if not (regexMatch (print "^" $registry `[a-z0-9][a-z0-9._/-]*(:\w[\w.-]*)?(@sha\d+:[0-9a-f]{64,})?$`) $image) -}}
{{- fail (printf "invalid image %q: give its parts separately in image.repository, image.tag and image.digest" $image) -}}
{{- end -}}
{{- toYaml $image -}}
{{- end -}}

{{- define "holdfast.tlsSecret" -}}
{{- .Values.tlsSecretName | default .Values.secretName -}}
{{- end -}}

{{/* A name in the servers' certificate. */}}
{{- define "holdfast.serverName" -}}
{{- (.Values.monitoring).serverName | default (printf "%s.%s.svc" (include "holdfast.name" .) .Release.Namespace) -}}
{{- end -}}

{{/* The ports of both services. All use TLS: without appProtocol, Istio would take "grpc" for plain text. */}}
{{- define "holdfast.ports" -}}
- { name: grpc, port: 7420, appProtocol: tls }
- { name: https, port: 7422, appProtocol: https }
{{- end -}}

{{/* The fields that the servers' pods share with the pod of `helm test`. */}}
{{- define "holdfast.podFields" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $account := .Values.serviceAccount | default dict }}
{{- with $account.name | default (ternary (include "holdfast.name" .) "" (eq $account.create true)) }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- include "holdfast.strings" . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- $default := dict "runAsNonRoot" true "fsGroup" 1000 "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- $context := .Values.podSecurityContext | default $default }}
{{- if .Values.openshift }}{{ $context = omit $context "fsGroup" }}{{ end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- end -}}

{{/* The fields that the server's container shares with the container of `helm test`. */}}
{{- define "holdfast.containerFields" -}}
image: {{ include "holdfast.image" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}
