{{/* Kubernetes appends up to 16 characters to this name, within a limit of 63. */}}
{{- define "garage-lite.name" -}}
{{- $name := ternary .Release.Name (printf "%s-garage-lite" .Release.Name) (contains "garage-lite" .Release.Name) -}}
{{- /* The name of a Service can't start with a digit. */ -}}
{{- $name = regexReplaceAll "^([0-9])" $name "s3-${1}" -}}
{{- if gt (len $name) 47 -}}
{{- $name = printf "%s-%s" (trunc 38 $name) (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- $name | replace "." "-" -}}
{{- end -}}

{{- define "garage-lite.secret" -}}
{{- .Values.existingSecret | default (include "garage-lite.name" .) -}}
{{- end -}}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "garage-lite.domain" -}}
{{- include "garage-lite.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "garage-lite.labels" -}}
app.kubernetes.io/name: garage-lite
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "garage-lite.selector" -}}
{{ include "garage-lite.labels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The number of nodes, checked against that of an installed release. */}}
{{- define "garage-lite.nodes" -}}
{{- $count := toString .Values.replicaCount -}}
{{- if not (has $count (list "1" "3")) -}}
{{- fail (printf "replicaCount must be 1 or 3, not %s" $count) -}}
{{- end -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "garage-lite.name" .) -}}
{{- $before := dig "spec" "selector" "matchLabels" "garage-lite/nodes" $count $installed -}}
{{- if ne $before $count -}}
{{- fail (printf "replicaCount can't change from %s to %s. Install another release, and copy the buckets with `garage-lite import`" $before $count) -}}
{{- end -}}
{{- $count -}}
{{- end -}}

{{/* The size of a volume in bytes. */}}
{{- define "garage-lite.capacity" -}}
{{- $size := toString .Values.persistence.size -}}
{{- if not (regexMatch `^[0-9]+(\.[0-9]+)?[MGTP]i?$` $size) -}}
{{- fail (printf "persistence.size must be a size such as 100Gi, not %s" $size) -}}
{{- end -}}
{{- $units := dict "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- mulf (regexFind "^[0-9.]+" $size) (get $units (regexFind "[MGTP]i?$" $size)) | int64 -}}
{{- end -}}

{{/* The settings that the pods of the nodes and of the Job share. */}}
{{- define "garage-lite.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets:
  {{- range .Values.image.pullSecrets }}
  - {{ kindIs "string" . | ternary (dict "name" .) . | toJson }}
  {{- else }} []
  {{- end }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end -}}

{{- define "garage-lite.container" -}}
{{- if kindIs "float64" .Values.image.tag -}}
{{- fail "image.tag must be in quotes, because YAML reads it as a number" -}}
{{- end -}}
{{- $repository := .Values.image.repository | replace "ghcr.io/OWNER/REPO" "localhost/garage-lite" -}}
image: "{{ $repository }}:{{ .Values.image.tag | default (printf "%s-nonroot" .Chart.AppVersion) }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end -}}
