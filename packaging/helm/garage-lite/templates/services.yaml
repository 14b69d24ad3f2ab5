apiVersion: v1
kind: Service
metadata:
  name: {{ include "garage-lite.name" . }}
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "garage-lite.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    - {name: web, port: 3902, targetPort: web}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "garage-lite.name" . }}-nodes
  labels: {{- include "garage-lite.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node is ready only after it has found the others by these names.
  publishNotReadyAddresses: true
  selector: {{- include "garage-lite.selector" . | nindent 4 }}
  ports:
    - {name: rpc, port: 3901, targetPort: rpc}
    - {name: admin, port: 9001, targetPort: admin}
