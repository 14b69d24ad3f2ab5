{{- $name := include "garage-lite.name" . -}}
{{- $nodes := include "garage-lite.nodes" . | int -}}
{{- $_ := include "garage-lite.capacity" . -}}{{/* This checks the size. */ -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
spec:
  replicas: {{ $nodes }}
  serviceName: {{ $name }}-nodes
  # In order, the second node would wait for the first, which is not ready without it.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "garage-lite.selector" . | nindent 6 }}
      # A selector is immutable, so Kubernetes also refuses another number of nodes.
      garage-lite/nodes: "{{ $nodes }}"
  template:
    metadata:
      labels:
        {{- include "garage-lite.selector" . | nindent 8 }}
        garage-lite/nodes: "{{ $nodes }}"
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
    spec:
      {{- include "garage-lite.pod" . | nindent 6 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "garage-lite.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: garage-lite
          {{- include "garage-lite.container" . | nindent 10 }}
          args: [server{{ if eq $nodes 1 }}, --single-node{{ end }}]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: GARAGE_CONFIG_FILE
              value: /etc/garage-lite/$(POD_NAME).toml
            {{- range list "GARAGE_RPC_SECRET" "GARAGE_ADMIN_TOKEN" "MINIO_ROOT_USER" "MINIO_ROOT_PASSWORD" }}
            - name: {{ . }}
              valueFrom: {secretKeyRef: {name: {{ include "garage-lite.secret" $ | quote }}, key: {{ . }}}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            - {name: rpc, containerPort: 3901}
            - {name: web, containerPort: 3902}
          # `live` asks no other node. The header keeps it so even if a bucket is named minio.
          {{- range $probe, $failures := dict "startupProbe" 360 "livenessProbe" 12 }}
          {{ $probe }}:
            httpGet:
              path: /minio/health/live
              port: s3
              httpHeaders: [{name: Authorization, value: Bearer probe}]
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: {{ $failures }}
          {{- end }}
          readinessProbe:
            httpGet: {path: /health, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/garage-lite, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ $name }}-config-{{ $nodes }}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
