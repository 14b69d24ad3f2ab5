"""Answers MinIO's health checks on the S3 port.

Their paths are also those of objects in a bucket named `minio`. The bucket comes first: a request
is a health check only if it is unsigned, and if it would otherwise find nothing that it may read.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from garage_lite.core.errors import GarageLiteError, NoSuchBucket
from garage_lite.core.model.access.settings import has_public_objects
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.sigv4 import Verifier
from garage_lite.web.s3.body.stream import Stream
from garage_lite.web.s3.dispatch import dispatch_request
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.request import S3Request

_LIVE: Final = "/minio/health/live"
PATHS: Final = frozenset([_LIVE, "/minio/health/ready", "/minio/health/cluster"])
"""Request targets. A presigned URL has a query, so it is never one of them."""


def is_probe(request: S3Request) -> bool:
    """Return whether a request has the form of a health check."""
    return (
        request.target in PATHS
        and request.method in ("GET", "HEAD")
        and request.host_bucket is None
        and "authorization" not in request.headers
    )


async def dispatch(
    context: S3Context,
    verifier: Verifier,
    request: S3Request,
    stream: Stream,
    send_continue: Callable[[], None],
) -> HttpResponse:
    """Like `dispatch_request`, for a request whose target is in PATHS."""
    probe = is_probe(request)
    if not probe or _may_be_public(context):
        try:
            return await dispatch_request(context, verifier, request, stream, send_continue)
        except (S3Error, GarageLiteError) as error:
            if not probe or as_s3_error(error).status not in (403, 404):
                raise
    passed = request.target == _LIVE or context.is_ready()
    return HttpResponse(200 if passed else 503, [("Cache-Control", "no-store")])


def _may_be_public(context: S3Context) -> bool:
    """Return whether the bucket `minio` may have public objects.

    This asks no other node, so that a liveness check does not depend on a quorum.
    """
    try:
        bucket = context.catalog.resolve("minio")
    except NoSuchBucket:
        return False
    return bucket.policy.value is not None or has_public_objects(bucket)
