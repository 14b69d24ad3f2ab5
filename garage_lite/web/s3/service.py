"""The S3 service of an HTTP listener: turns each request into a response or an XML error."""

from __future__ import annotations

from typing import Final

from garage_lite.core.metrics import Labels, RequestMetrics
from garage_lite.core.model.access.settings import ANONYMOUS_ID
from garage_lite.web.http.middleware import SERVER, UNKNOWN
from garage_lite.web.http.origin import Environment
from garage_lite.web.http.redaction import SHARE_PATH
from garage_lite.web.http.request import NOBODY, HttpExchange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3 import probes
from garage_lite.web.s3.auth.sigv4 import Verifier
from garage_lite.web.s3.dispatch import dispatch_request
from garage_lite.web.s3.handlers.cors import cors_response_headers
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error, error_headers, error_xml
from garage_lite.web.s3.protocol.headers import http_date
from garage_lite.web.s3.protocol.operations import find_operation
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import await_deferred_body
lazy from garage_lite.web.s3.auth.tried_key import tried_key
lazy from garage_lite.web.s3.links.service import explain, serve_link
lazy from garage_lite.web.s3.other_apis import respond

_SHARE_BUCKET: Final = SHARE_PATH.strip("/")
_CALL_TYPES: Final = ("application/x-www-form-urlencoded", "application/x-amz-json")
_OTHER_APIS: Final = frozenset([None, "minio"])
"""The bucket names that the paths of STS and of MinIO's admin API appear to have."""


class S3Service:
    """The request handler of one S3 endpoint."""

    requester_kind: Final = "key"

    def __init__(self, context: S3Context) -> None:
        self._context = context
        self._verifier = Verifier(
            context.settings.region,
            context.catalog.key,
            strict_region=context.settings.strict_region,
            signature_v2=context.settings.signature_v2,
        )
        self._environment = Environment(context.clock, context.settings.trusted_proxies)
        self.counts = RequestMetrics("api_endpoint")

    async def handle(self, exchange: HttpExchange) -> HttpResponse:
        """Return the response to a request. Raises S3Error and the core's errors."""
        settings = self._context.settings
        request = exchange.request = S3Request(
            exchange.method,
            exchange.target,
            exchange.headers,
            settings.root_domain,
            settings.more_root_domains,
        )
        request.request_id, request.address = exchange.request_id, exchange.address
        request.connection, request.environment = exchange.protocol, self._environment
        if request.bucket_name == _SHARE_BUCKET and request.host_bucket is None:
            return await serve_link(self._context, exchange)
        try:
            if request.bucket_name in _OTHER_APIS and (other := await self._other_api(request)):
                self._name_tried_key(exchange)
                return other
            dispatch = probes.dispatch if exchange.target in probes.PATHS else dispatch_request
            reply = await dispatch(
                self._context, self._verifier, request, exchange.payload, exchange.send_continue
            )
            reply.headers += cors_response_headers(self._context, request)
            if reply.deferred_body is not None:
                return await await_deferred_body(
                    reply, exchange, self.common_headers(exchange.request_id)
                )
            return reply
        finally:
            if (key_id := request.key_id) != NOBODY:
                exchange.requester = key_id

    def _name_tried_key(self, exchange: HttpExchange) -> None:
        if exchange.requester == NOBODY:
            exchange.requester = tried_key(exchange, self._context.catalog)

    async def _other_api(self, request: S3Request) -> HttpResponse | None:
        if request.bucket_name is None:
            has_call = request.headers.get("content-type", "").startswith(_CALL_TYPES)
            if "Action" not in request.query and not (request.method == "POST" and has_call):
                return None
        elif not request.key.startswith((b"admin/", b"kms/")):
            return None
        return await respond(self._context, self._verifier, request)

    def labels(self, exchange: HttpExchange) -> Labels:
        """Return the operation name, even if the request was rejected before routing."""
        operation = getattr(exchange.request, "operation", None)
        return (_operation_name(exchange.request) if operation is None else operation.name,)

    def common_headers(self, request_id: str) -> str:
        """Return the header lines of every response."""
        return (
            f"x-amz-request-id: {request_id}\r\nx-amz-id-2: {self._context.settings.host_id}\r\n"
            f"Server: {SERVER}\r\nDate: {http_date(self._context.clock.now_us() // 1_000_000)}\r\n"
        )

    def error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        """Return the S3 error response for an exception."""
        request = exchange.request
        if request and request.bucket_name == _SHARE_BUCKET and request.host_bucket is None:
            return explain(error, request)
        self._name_tried_key(exchange)
        s3_error = as_s3_error(error)
        if s3_error.status >= 500 and request and request.key_id != ANONYMOUS_ID:
            s3_error.message = self._context.with_node_names(s3_error.message)
        resource = exchange.target.partition("?")[0]
        s3_error.details = (*s3_error.details, *_resource_details(s3_error, exchange.request))
        settings = self._context.settings
        body = error_xml(s3_error, resource, exchange.request_id, settings.host_id)
        headers = [("Content-Type", "application/xml"), *error_headers(s3_error)]
        if any(name == "Region" for name, _ in s3_error.details):
            headers.append(("x-amz-bucket-region", settings.region))
        if exchange.method == "HEAD":
            # A HEAD response has no body for the error code, so MinIO's clients read this header.
            # Without it, `mc alias set` accepts a wrong secret.
            headers.append(("x-minio-error-code", s3_error.code))
            if s3_error.code == "NotImplemented":
                headers.append(("x-minio-error-desc", s3_error.message))
        if exchange.request is not None:
            headers += cors_response_headers(self._context, exchange.request)
        return HttpResponse(s3_error.status, headers, body, error_code=s3_error.code)


def _operation_name(request: S3Request | None) -> str:
    if request is None:
        return UNKNOWN
    if request.method == "OPTIONS":
        return "Options"
    if probes.is_probe(request):
        return "HealthCheck"
    try:
        return find_operation(request.method, request.scope, request.query, request.headers).name
    except S3Error:
        return UNKNOWN


def _resource_details(error: S3Error, request: S3Request | None) -> tuple[tuple[str, str], ...]:
    """Return the XML details that name the error's bucket or key, as AWS does."""
    if request is None or error.details:
        return ()
    if error.code in ("NoSuchKey", "NoSuchVersion"):
        return (("Key", request.key.decode()),)
    if error.code.startswith(("NoSuchBucket", "Bucket")):
        return (("BucketName", request.bucket_name or ""),)
    return ()
