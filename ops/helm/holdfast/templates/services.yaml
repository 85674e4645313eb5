{{- $name := include "holdfast.name" . }}
{{- $selector := include "holdfast.selector" . }}
{{- if eq .Values.store "embedded" }}
{{- /* After kubectl scale, each further pod has a store of its own, which must get no calls. */}}
{{- $selector = set (fromYaml $selector) "statefulset.kubernetes.io/pod-name" (printf "%s-0" $name) | toJson }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "holdfast.metadata" (dict "root" . "annotations" (.Values.service).annotations) | nindent 2 }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  {{- with (.Values.service).loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ $selector }}
  ports: {{- include "holdfast.ports" . | nindent 4 }}
---
# Gives each replica a stable name, such as {{ $name }}-0.{{ $name }}-replicas.
apiVersion: v1
kind: Service
metadata: {{- include "holdfast.metadata" (dict "root" . "suffix" "-replicas") | nindent 2 }}
spec:
  clusterIP: None
  # Operators must reach a replica that is not ready, to find out why.
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports: {{- include "holdfast.ports" . | nindent 4 }}
