"""The admin port: the JSON Admin API, which the command line also calls, plus metrics, the status
page and the manual.

    service        HTTP server and request routing
    request_log    the log lines of this port and the console's
    operations     runs an operation as its declaration says
    fan_out        runs an operation on several nodes
    garage_clients accepts the extra fields that Garage's clients send
    legacy_paths   paths of API versions 0 and 1
    openapi        loads the OpenAPI document
    domain_check   /check, for on-demand TLS certificates
    metrics        the series of /metrics
    prometheus     Prometheus text format
    status_page    read-only HTML status page
    manual         serves the manual
    markdown       Markdown to HTML, for the manual
    api/           the types of requests and responses
    protocol/      declarations, context, request parsing, errors and authorization
    handlers/      operations on the cluster, nodes, buckets, keys and tokens
    static/        the OpenAPI document, generated from api/
"""
