"""Shared parts of S3 responses: XML bodies, object URLs, slow responses and object content.

Some responses take longer than clients wait without data: a small board needs minutes to read 5 GB.
As S3 does for copies (API reference, CopyObject, "Response and special errors"), such a response
starts as a 200 and continues with whitespace, followed by the result or error document. The body
ends when the connection closes (RFC 9112, 6.3), which also works through an HTTP/1.0 proxy. Use
this only where the client must read the body to complete the operation, as for a part's ETag.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from typing import Final
from urllib.parse import quote_from_bytes, urlsplit

from garage_lite.core.errors import ContentGone
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import Checksum, ObjectVersion, VersionKind
from garage_lite.core.store.objects.reader import ByteStream
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.http.response import HttpResponse, encode_head
from garage_lite.web.s3.protocol.context import S3Settings
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import checksum_text
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.xml import (
    DECLARATION,
    Element,
    MalformedXml,
    document,
    escape,
    parse,
)


def xml_response(root: str, content: str, *headers: tuple[str, str]) -> HttpResponse:
    """Return a response with an XML body."""
    return HttpResponse(
        200, [("Content-Type", "application/xml"), *headers], document(root, content)
    )


def owner_xml(key_id: str, name: str, element: str = "Owner") -> str:
    return (
        f"<{element}><ID>{escape(key_id)}</ID><DisplayName>{escape(name)}</DisplayName></{element}>"
    )


def checksum_xml(checksum: Checksum | None, parts: int, *, with_type: bool = True) -> str:
    """Return `<ChecksumCRC32>...</ChecksumCRC32><ChecksumType>...</ChecksumType>`, or ""."""
    if checksum is None:
        return ""
    name = f"Checksum{checksum.algorithm}"
    kind = f"<ChecksumType>{checksum.type.name}</ChecksumType>" if with_type else ""
    return f"<{name}>{checksum_text(checksum, parts)}</{name}>{kind}"


def parse_body(body: bytes, *roots: str) -> Element:
    """Parse the XML body of a request. Raises MalformedXML."""
    try:
        return parse(body, *roots)
    except MalformedXml as error:
        raise malformed_xml() from error


def malformed_xml() -> S3Error:
    return S3Error(
        "MalformedXML",
        "The XML you provided was not well-formed or did not validate against our published schema",
    )


def xml_bool(truth: bool) -> str:
    return "true" if truth else "false"


_HOST: Final = re.compile(
    r"[\w.-]+(:\d+)?|\[[\da-f:.]+\](:\d+)?", re.ASCII | re.IGNORECASE
).fullmatch


def object_location(settings: S3Settings, request: S3Request) -> str:
    """Return the URL of the request's object.

    Use `public_endpoint` if it is set, as Garage 2.5 does. Otherwise use the request's host, so
    that the client can follow the URL. Without a valid host, return only the path.
    """
    assert request.bucket_name is not None
    bucket, path = request.bucket_name, quote_from_bytes(request.key, safe="/-_.~")
    if settings.public_endpoint:
        url = urlsplit(settings.public_endpoint)
        path_style = settings.public_endpoint_path_style
        if path_style or (path_style is None and not settings.root_domain):
            return f"{url.scheme}://{url.netloc}/{bucket}/{path}"
        return f"{url.scheme}://{bucket}.{url.netloc}/{path}"
    host = request.header("host") or ""
    if not _HOST(host):
        return f"/{bucket}/{path}"
    base = f"{_scheme(settings, request, host)}://{host}"
    return f"{base}/{path}" if request.host_bucket else f"{base}/{bucket}/{path}"


def _scheme(settings: S3Settings, request: S3Request, host: str) -> str:
    """Return the client's URL scheme. Without X-Forwarded-Proto, a host without a port implies
    TLS."""
    forwarded = (request.header("x-forwarded-proto") or "").lower()
    if forwarded in ("http", "https"):
        return forwarded
    has_port = host.rpartition(":")[2].isdigit() and not host.endswith("]")
    return "http" if has_port and not settings.secure else "https"


SILENCE_SECONDS_MAX: Final = 15.0
"""Interval between keep-alive bytes. Clients wait 30 seconds or more. A quorum that is unavailable
from the start is still reported with its proper status."""


async def await_deferred_body(
    reply: HttpResponse, exchange: HttpExchange, common: str
) -> HttpResponse:
    """Await `deferred_body` while sending keep-alive whitespace, and return the complete response.

    Errors of `deferred_body` propagate. Afterwards, `exchange.sent_prefix` shows whether the
    headers have been sent. `common` is passed to `encode_head`.
    """
    assert reply.deferred_body is not None
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def sign_of_life() -> None:
        nonlocal timer
        transport = exchange.protocol.transport
        if transport is None or transport.is_closing():
            return
        if exchange.sent_prefix:
            transport.write(b" ")
        else:
            exchange.sent_prefix = DECLARATION.encode()  # whitespace must not precede it
            transport.write(
                encode_head(reply, keep_alive=False, common=common) + exchange.sent_prefix
            )
        timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)

    timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)
    try:
        return replace(reply, body=await reply.deferred_body(), deferred_body=None)
    finally:
        timer.cancel()


_COLLECT_BYTES_MAX: Final = 65_536
"""Content up to this size is read completely before the response starts, and sent in one write."""


async def attach_content(
    reply: HttpResponse,
    objects: Objects,
    bucket: BucketId,
    key: bytes,
    version: ObjectVersion,
    start: int,
    end: int,
    secret: CustomerKey | None = None,
) -> None:
    """Set the response body to the bytes [start, end) of the object.

    Raises the errors of `Objects.read`, and for small content also those of its iterator.
    """
    if end <= start:
        return
    try:
        if version.kind is VersionKind.INLINE:
            reply.body = (await objects.read_inline(bucket, version, secret))[start:end]
            return
        stream = await objects.read(bucket, version, start, end, secret)
    except ContentGone:
        await objects.check_not_lost(bucket, key, version)
        raise
    await attach_stream(reply, stream, end - start)


async def attach_stream(reply: HttpResponse, stream: ByteStream, length: int) -> None:
    if length <= _COLLECT_BYTES_MAX:
        reply.body = b"".join([chunk async for chunk in stream])
    else:
        reply.stream, reply.length = stream, length
