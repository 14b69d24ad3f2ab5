"""The K2V service of an HTTP listener: turns each request into a response or a JSON error.

The checks follow S3's order, which prevents information leaks: signature, operation, bucket,
permission, and then the rest. Access keys, buckets and permissions are shared with S3. Buckets are
always addressed path-style.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied, KeyExpired, Unavailable
from garage_lite.core.metrics import Labels, RequestMetrics
from garage_lite.core.model.cors import HeaderList, allowed, requested, response_headers
from garage_lite.web.http.middleware import SERVER, UNKNOWN
from garage_lite.web.http.request import NOBODY, HttpExchange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import K2vError, as_k2v_error, bad_request, error_json
from garage_lite.web.k2v.operations import K2vOperation, find_operation
from garage_lite.web.s3.auth.permissions import check_permission
from garage_lite.web.s3.auth.sigv4 import Verifier
from garage_lite.web.s3.auth.tried_key import tried_key
from garage_lite.web.s3.dispatch import body_of, verify_signature
from garage_lite.web.s3.handlers.cors import buckets_named
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import http_date
from garage_lite.web.s3.protocol.request import S3Request, check_key

SERVICE: Final = "k2v"


class K2vService:
    """The request handler of one K2V endpoint."""

    requester_kind: Final = "key"

    def __init__(self, context: K2vContext) -> None:
        self._context = context
        self._verifier = Verifier(
            context.region, context.catalog.key, SERVICE, strict_region=context.strict_region
        )
        self.counts = RequestMetrics("api_endpoint")

    async def handle(self, exchange: HttpExchange) -> HttpResponse:
        """Return the response to a request. Raises K2vError, S3Error and the core's errors."""
        request = exchange.request = S3Request(
            exchange.method, exchange.target, exchange.headers, None
        )
        request.address = exchange.address
        check_key(request.key)
        if request.method == "OPTIONS":
            return await self._preflight(request)
        try:
            operation = await self._authorize(request)
            reply = await self._call_handler(operation, request, exchange)
            reply.headers += _cors_headers(request)
            return reply
        finally:
            exchange.requester = request.key_id

    async def _call_handler(
        self, operation: K2vOperation, request: S3Request, exchange: HttpExchange
    ) -> HttpResponse:
        if request.method in ("GET", "DELETE"):
            return await operation.handler(self._context, request)
        request.body = body = body_of(
            request.verified, request.headers, exchange.payload, exchange.send_continue
        )
        try:
            return await operation.handler(self._context, request)
        finally:
            body.close()

    # --- authentication and authorization

    async def _authorize(self, request: S3Request) -> K2vOperation:
        """Authenticate and authorize a request, set `verified` and `bucket`, and return its
        operation.

        Before it reports that an access key or a bucket does not exist, the node checks whether it
        was just created on another node.
        """
        catalog = self._context.catalog
        if not catalog.is_fresh:
            await catalog.ensure_fresh()
        try:
            self._authenticate(request)
        except S3Error as error:
            if error.code != "InvalidAccessKeyId":
                raise
            self._check_layout()
            await catalog.fetch_latest()
            self._authenticate(request)
        self._check_layout()
        operation = find_operation(request)
        if request.bucket_name is None:
            raise bad_request("The request does not specify a bucket.")
        request.bucket = await catalog.find(request.bucket_name, request.access_key.id)
        check_permission(request, request.bucket, operation.permission)
        return operation

    def _authenticate(self, request: S3Request) -> None:
        now_us = self._context.clock.now_us()
        verified = verify_signature(self._verifier, request, now_us // 1_000_000)
        if verified is None:
            raise AccessDenied("Access Denied. Anonymous requests are not allowed.")
        request.verified = verified
        self._context.key_uses[verified.key.id] = now_us, request.address
        if request.access_key.expired(now_us // 1000):
            raise KeyExpired
        if verified.key.account:
            request.identity = self._context.catalog.identity(verified.key.id)

    def _check_layout(self) -> None:
        if not self._context.has_layout():
            raise Unavailable("No layout has been applied yet. Assign a role to this node first.")

    # --- CORS

    async def _preflight(self, request: S3Request) -> HttpResponse:
        """Respond to a CORS preflight request. Raises K2vError."""
        origin = request.header("origin")
        method = request.header("access-control-request-method")
        if not origin or not method:
            raise bad_request("A preflight request must specify an origin and a method.")
        names = requested(request.header("access-control-request-headers"))
        for bucket in await buckets_named(self._context.catalog, request.bucket_name or ""):
            headers = allowed(bucket.cors.value, origin, method, names)
            if headers is not None:
                return HttpResponse(200, headers)
        raise K2vError(403, "AccessDenied", "This CORS request is not allowed.")

    # --- the rest of the Service protocol

    def labels(self, exchange: HttpExchange) -> Labels:
        """Return the operation name, even if the request was rejected before routing."""
        if exchange.request is None:
            return (UNKNOWN,)
        if exchange.method == "OPTIONS":
            return ("Options",)
        try:
            return (find_operation(exchange.request).name,)
        except K2vError:
            return (UNKNOWN,)

    def common_headers(self, request_id: str) -> str:
        """Return the header lines of every response."""
        now_s = self._context.clock.now_us() // 1_000_000
        return f"x-amz-request-id: {request_id}\r\nServer: {SERVER}\r\nDate: {http_date(now_s)}\r\n"

    def error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        """Return the K2V error response for an exception."""
        if exchange.requester == NOBODY:
            exchange.requester = tried_key(exchange, self._context.catalog)
        k2v_error = as_k2v_error(error)
        path = exchange.target.partition("?")[0]
        body = error_json(k2v_error, path, self._context.region)
        headers = [("Content-Type", "application/json")]
        if exchange.request is not None and exchange.method != "OPTIONS":
            headers += _cors_headers(exchange.request)
        return HttpResponse(k2v_error.status, headers, body, error_code=k2v_error.code)


def _cors_headers(request: S3Request) -> HeaderList:
    bucket = getattr(request, "bucket", None)
    if bucket is None:
        return []
    return response_headers(bucket.cors.value, request.header("origin"), request.method)
