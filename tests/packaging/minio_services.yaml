# The forms in which projects' compose files start MinIO. Each service combines the forms of the
# projects in its name, with our own values. Commands are as the engine gets them.
#
# volume: the mount point. root_owned: as a directory of the host that the engine has made.
# checks: health checks, for `sh -c` unless they are lists. ignored: what the one warning names.

Loki, Tempo, Budibase, OpenCTI:
  entrypoint: [sh, -euc, "mkdir -p /data/one && \\\nmkdir -p /data/two && \\\n/opt/bin/minio server /data\n"]
  root_owned: true
  old_variables: true
  environment: {MINIO_PROMETHEUS_AUTH_TYPE: public, MINIO_UPDATE: "off", MINIO_BROWSER: "off"}
  checks:
    - [curl, -f, "http://localhost:9000/minio/health/live"]
    - curl -f localhost:9000/minio/v2/metrics/cluster | grep garage_build_info
  buckets: [one, two]
  ignored: MINIO_BROWSER, MINIO_UPDATE

Langfuse, PostHog, Mimir, Ente:
  entrypoint: [sh]
  command: -c 'mkdir -p /data/one /data/data && silo server --quiet --address ":19000" --console-address ":19001" /data'
  port: 19000
  checks: ["curl -f http://localhost:19001/minio/health/live || exit 1"]
  buckets: [data, one]
  ignored: --quiet

Laravel Sail, Milvus, Supabase, RAGFlow:
  command: minio server --console-address ":8900" /data/minio
  volume: /data/minio
  checks: [[mc, ready, local]]

Plane, Coolify, PyIceberg:
  command: server /export --console-address ":9090"
  volume: /export
  environment: {MINIO_DOMAIN: minio, MINIO_SERVER_URL: "", MINIO_BROWSER_REDIRECT_URL: "https://example.org"}
  checks:
    - mc mb local/one && mc mb -p local/one && mc policy set public local/one
    - "curl -f -X PUT -d text -H 'Host: one.minio:9000' localhost:9000/a && curl -f localhost:9000/one/a"
    - mc anonymous set none local/one && ! curl -f localhost:9000/one/a
    - mc admin info local 2>&1 | grep "not supported"
  buckets: [one]

RisingWave:
  entrypoint: [/bin/sh, -c, "set -e\nmkdir -p /data/one\n/usr/bin/docker-entrypoint.sh \"$0\" \"$@\""]
  command: server --address 0.0.0.0:9301 --console-address 0.0.0.0:9400 /data
  port: 9301
  checks:
    - timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9301'
    - wget -q --spider http://127.0.0.1:9301/minio/health/ready
  buckets: [one]

LobeChat:
  entrypoint:
    - /bin/sh
    - -c
    - |
      minio server /etc/minio/data --address :9000 &
      until curl -s http://localhost:9000/minio/health/live; do sleep 1; done
      mc alias set own http://localhost:9000 $MINIO_ROOT_USER $MINIO_ROOT_PASSWORD
      mc mb own/one
      wait $!
  volume: /etc/minio/data
  writable_tmp: true
  environment: {MINIO_API_CORS_ALLOW_ORIGIN: "*"}
  checks: ["! mc alias set other http://localhost:9000 $MINIO_ROOT_USER wrong-secret"]
  buckets: [one]

Bitnami's image:
  volume: /bitnami/minio/data
  environment: {MINIO_DEFAULT_BUCKETS: "one,two:public", MINIO_API_PORT_NUMBER: "9001"}
  port: 9001
  checks: ["curl -f localhost:9001/two && ! curl -f localhost:9001/one"]
  buckets: [one, two]
