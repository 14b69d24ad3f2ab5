"""Serves share links, whose path is `/_s/TOKEN`. No bucket can have the name `_s`.

The links are on the S3 endpoint because that is the address that owners make public. An object is
always sent as an attachment, so that an uploaded page never runs.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.access.settings import Block, blocks, permits
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.core.store.share_links import find_link
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import preferred, translate
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import http_date, requested_range
from garage_lite.web.s3.protocol.operations import Scope, find_operation
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import attach_content
from garage_lite.web.s3.protocol.signature import ANONYMOUS

_TOKEN: Final = re.compile(rb"[a-z2-7]*")
"""What follows a token, such as the full stop of a sentence, is ignored."""
_HEADERS: Final = (
    ("Cache-Control", "no-store"),  # a cache would keep a revoked link working
    ("Content-Security-Policy", "default-src 'none'; sandbox"),
    ("X-Content-Type-Options", "nosniff"),
    ("X-Robots-Tag", "noindex"),
)


async def serve_link(context: S3Context, request: S3Request) -> HttpResponse:
    """Return the object of a link, or a short explanation. Raises S3Error and Unavailable."""
    if request.method not in ("GET", "HEAD"):
        raise S3Error("MethodNotAllowed", "A share link can only be downloaded.")
    request.operation = find_operation(request.method, Scope.OBJECT, {}, {})
    request.verified = ANONYMOUS
    await context.catalog.ensure_fresh()
    token = _TOKEN.findall(request.key.lower())[0].decode()
    link = find_link(context.catalog, token, context.clock.now_ms())
    if link is None:
        return _refusal(request, 404, "NoSuchKey", "links.invalid")
    bucket = context.catalog.bucket_by_id(link.bucket_id)
    if blocks(bucket, Block.POLICY):
        return _refusal(request, 403, "AccessDenied", "links.blocked")
    try:
        version = await context.objects.head(bucket.id, link.key.encode())
    except NoSuchKey:
        version = None
    if version is None or version.etag_text != link.etag:
        return _refusal(request, 404, "NoSuchKey", "links.file_gone")
    facts = RequestFacts(request, (bucket, link.key.encode(), None)).load(version)
    if not permits(bucket, GET_OBJECT, ANONYMOUS.key.id, link.key, facts.get, granted=True):
        return _refusal(request, 403, "AccessDenied", "links.denied")
    check_key(version.meta.encryption, None)
    name = quote(link.key.rstrip("/").rpartition("/")[2] or "file", safe="")
    headers = [
        *_HEADERS,
        ("Content-Type", "application/octet-stream"),
        ("Content-Disposition", f"attachment; filename*=UTF-8''{name}"),
        ("Accept-Ranges", "bytes"),
        ("ETag", f'"{version.etag_text}"'),
        ("Last-Modified", http_date(version.mtime_ms // 1000)),
    ]
    if encoding := dict(version.meta.headers).get("content-encoding"):
        headers.append(("Content-Encoding", encoding))
    bounds = requested_range(request.header, version)
    start, end = bounds or (0, version.size)
    if bounds is not None:
        headers.append(("Content-Range", f"bytes {start}-{end - 1}/{version.size}"))
    reply = HttpResponse(200 if bounds is None else 206, headers)
    if request.method == "HEAD":
        reply.length = end - start
    else:
        await attach_content(
            reply, context.objects, bucket.id, link.key.encode(), version, start, end
        )
    return reply


def _refusal(request: S3Request, status: int, code: str, text_key: str) -> HttpResponse:
    text = translate(preferred(request.header("accept-language") or ""), text_key)
    headers = [*_HEADERS, ("Content-Type", "text/plain; charset=utf-8")]
    return HttpResponse(status, headers, f"{text}\n".encode(), error_code=code)
