"""Pieces that several operations answer with.

The URL of an object as answers give it.

An answer that takes longer than clients wait in silence: a small board reads 5 GB for minutes.

As S3 does with copies (API reference, CopyObject, "Response and special errors"), it begins as a
200 and goes on with blanks; the result or the error is the document that follows. The body ends
with the connection (RFC 9112, 6.3), which a proxy that speaks HTTP/1.0 understands too.

Only for what a client can't take for done without reading the body, as a part's ETag.

The bytes of an object put into an answer.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from typing import Final
from urllib.parse import quote_from_bytes, urlsplit

from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.web.http.request import Exchange
from garage_lite.web.http.response import Reply, head_of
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


def xml_reply(root: str, content: str, *headers: tuple[str, str], status: int = 200) -> Reply:
    """An answer whose body is XML."""
    return Reply(status, [("Content-Type", "application/xml"), *headers], document(root, content))


def owner_xml(key_id: str, name: str, element: str = "Owner") -> str:
    return (
        f"<{element}><ID>{escape(key_id)}</ID><DisplayName>{escape(name)}</DisplayName></{element}>"
    )


def checksum_xml(checksum: Checksum | None, parts: int, *, with_type: bool = True) -> str:
    """`<ChecksumCRC32>...</ChecksumCRC32><ChecksumType>...</ChecksumType>`, or nothing."""
    if checksum is None:
        return ""
    name = f"Checksum{checksum.algorithm}"
    kind = f"<ChecksumType>{checksum.type.name}</ChecksumType>" if with_type else ""
    return f"<{name}>{checksum_text(checksum, parts)}</{name}>{kind}"


def parse_body(body: bytes, root: str) -> Element:
    """The XML of a request. Raises MalformedXML."""
    try:
        return parse(body, root)
    except MalformedXml as error:
        raise malformed_xml() from error


def malformed_xml() -> S3Error:
    return S3Error(
        "MalformedXML",
        "The XML you provided was not well-formed or did not validate against our published schema",
    )


def word(truth: bool) -> str:
    return "true" if truth else "false"


_HOST: Final = re.compile(
    r"[\w.-]+(:\d+)?|\[[\da-f:.]+\](:\d+)?", re.ASCII | re.IGNORECASE
).fullmatch


def object_location(settings: S3Settings, request: S3Request) -> str:
    """`public_endpoint` counts first, as in Garage 2.5; then where the request came to, so that
    the client can follow it; else the path alone."""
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
    """Behind a proxy that doesn't say it, a host without a port is taken for one with TLS."""
    told = (request.header("x-forwarded-proto") or "").lower()
    if told in ("http", "https"):
        return told
    has_port = host.rpartition(":")[2].isdigit() and not host.endswith("]")
    return "http" if has_port and not settings.secure else "https"


SILENCE_SECONDS_MAX: Final = 15.0
"""Clients wait 30 or more. A quorum that is missing from the start is told by its own status."""


async def worked_out(reply: Reply, exchange: Exchange, common: str) -> Reply:
    """The reply with the body that its `work` gives; raises what that raises. `exchange.begun`
    then says whether the head has gone out. `common`: as of `head_of`."""
    assert reply.work is not None
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def sign_of_life() -> None:
        nonlocal timer
        transport = exchange.protocol.transport
        if transport is None or transport.is_closing():
            return
        if exchange.begun:
            transport.write(b" ")
        else:
            exchange.begun = DECLARATION.encode()  # no blank may come before it
            transport.write(head_of(reply, keep_alive=False, common=common) + exchange.begun)
        timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)

    timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)
    try:
        return replace(reply, body=await reply.work(), work=None)
    finally:
        timer.cancel()


_COLLECT_BYTES_MAX: Final = 65_536
"""Up to here an answer is read whole before it begins, and leaves in one write."""


async def fill(
    reply: Reply,
    objects: Objects,
    bucket: BucketId,
    version: ObjectVersion,
    start: int,
    end: int,
    secret: CustomerKey | None = None,
) -> None:
    """Let `reply` carry the bytes [start, end). Raises as `Objects.read`, for small answers also
    what its iterator raises."""
    if end <= start:
        return
    stream = await objects.read(bucket, version, start, end, secret)
    if end - start <= _COLLECT_BYTES_MAX:
        reply.body = b"".join([chunk async for chunk in stream])
    else:
        reply.stream, reply.length = stream, end - start
