# 1, or 3 for a cluster that keeps three copies and works while one node is down.
# It can't be changed after the installation.
replicaCount: 1

image:
  # The image's name on the release's page, or in your own registry. Until you replace OWNER/REPO,
  # the chart uses localhost/garage-lite, which is the name of an image that was loaded from a file.
  repository: ghcr.io/OWNER/REPO
  # By default, the chart's version followed by -nonroot.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets, such as: [regcred]
  pullSecrets: []

# A Secret with these keys:
#   GARAGE_RPC_SECRET    64 hexadecimal digits
#   GARAGE_ADMIN_TOKEN   a token for the whole Admin API
#   MINIO_ROOT_USER      the id of the first access key
#   MINIO_ROOT_PASSWORD  its secret, of at least 8 characters
# Without it, the chart generates one and keeps it. Tools that only render the chart, such as
# Argo CD, can't read the generated Secret, so they need this setting.
existingSecret: ""

# Each node's volume, for metadata and data. These can't be changed after the installation.
persistence:
  size: 100Gi
  storageClass: ""

# The Service has S3 on port 9000 and websites on port 3902.
service:
  type: ClusterIP
  annotations: {}

s3:
  region: us-east-1
  # For example .s3.example.org, for bucket names in the host name.
  rootDomain: ""
web:
  # For example .web.example.org, where blog.web.example.org shows the bucket blog.
  rootDomain: ""

# More top-level lines of garage.toml, such as: trusted_proxies = ["10.0.0.0/8"]
extraConfig: ""
# More variables, such as: [{name: MINIO_DEFAULT_BUCKETS, value: photos}]
extraEnv: []

# A node stays under 128 MiB. The limit leaves room for commands and the page cache.
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 512Mi}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

nodeSelector: {}
tolerations: []
# By default, the nodes prefer different machines, but share one if they must.
affinity: {}
