{{- if not .Values.existingSecret -}}
{{- $name := include "garage-lite.name" . -}}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
  annotations:
    # The volumes outlast `helm uninstall`, so their secrets must too.
    helm.sh/resource-policy: keep
# A tool that renders new secrets each time gets an error instead of replacing these.
immutable: true
data:
  {{- if $installed }}
  {{- toYaml $installed.data | nindent 2 }}
  {{- else }}
  GARAGE_RPC_SECRET: {{ randAlphaNum 64 | sha256sum | b64enc }}
  GARAGE_ADMIN_TOKEN: {{ randAlphaNum 43 | b64enc }}
  MINIO_ROOT_USER: {{ randAlphaNum 64 | sha256sum | trunc 24 | printf "GK%s" | b64enc }}
  MINIO_ROOT_PASSWORD: {{ randAlphaNum 64 | sha256sum | b64enc }}
  {{- end }}
{{- end }}
