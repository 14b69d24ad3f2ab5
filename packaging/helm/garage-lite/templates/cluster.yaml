{{- if eq (include "garage-lite.nodes" .) "3" -}}
{{- $name := include "garage-lite.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "garage-lite.selector" . | nindent 6 }}
---
# This is not a hook, because `helm install --wait` runs those only after the nodes are ready.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable, so each change of the chart or its values creates another.
  name: {{ $name }}-layout-{{ list .Chart.Version .Values (.Files.Get "files/layout.sh") | toJson | sha256sum | trunc 8 }}
  labels:
    {{- include "garage-lite.labels" . | nindent 4 }}
    app.kubernetes.io/component: layout
spec:
  template:
    metadata:
      labels:
        {{- include "garage-lite.labels" . | nindent 8 }}
        app.kubernetes.io/component: layout
    spec:
      {{- include "garage-lite.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: layout
          {{- include "garage-lite.container" . | nindent 10 }}
          command: [/usr/bin/tini, --, /bin/bash, -c]
          args:
            - |
              {{- .Files.Get "files/layout.sh" | replace "$" "$$" | nindent 14 }}
          env:
            - {name: PODS, value: {{ $name }}-0 {{ $name }}-1 {{ $name }}-2}
            - {name: DOMAIN, value: {{ include "garage-lite.domain" . }}}
            - {name: CAPACITY, value: {{ include "garage-lite.capacity" . | quote }}}
            - name: GARAGE_ADMIN_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "garage-lite.secret" . | quote }}, key: GARAGE_ADMIN_TOKEN}}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
{{- end }}
