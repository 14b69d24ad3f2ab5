{{- $name := include "garage-lite.name" . -}}
{{- $nodes := include "garage-lite.nodes" . | int -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-config-{{ $nodes }}
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
data:
  {{- range until $nodes }}
  {{ $name }}-{{ . }}.toml: |
    metadata_dir = "/data/meta"
    data_dir = "/data/data"
    replication_factor = {{ $nodes }}
    rpc_bind_addr = "[::]:3901"
    {{- if gt $nodes 1 }}
    rpc_public_addr = "{{ $name }}-{{ . }}.{{ include "garage-lite.domain" $ }}:3901"
    {{- end }}
    {{- $.Values.extraConfig | default "" | nindent 4 }}

    [s3_api]
    api_bind_addr = "[::]:9000"
    s3_region = {{ quote $.Values.s3.region }}
    {{- with $.Values.s3.rootDomain }}
    root_domain = {{ quote . }}
    {{- end }}

    [s3_web]
    bind_addr = "[::]:3902"
    {{- with $.Values.web.rootDomain }}
    root_domain = {{ quote . }}
    {{- end }}

    [admin]
    api_bind_addr = "[::]:9001"
  {{- end }}
