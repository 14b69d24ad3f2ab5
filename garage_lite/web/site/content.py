"""Serves an object as a web page, with its headers, precompressed variants and byte ranges."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.objects import REDIRECT_LOCATION_HEADER, ObjectVersion
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.media_types import is_compressible, media_type
from garage_lite.web.s3.protocol.delivery import delivery_of
from garage_lite.web.s3.protocol.headers import NAMES, validator_headers
from garage_lite.web.site.access import ReadCheck
from garage_lite.web.site.encodings import Coding, accepted
from garage_lite.web.site.source import PageSource


@dataclass(frozen=True, slots=True)
class PageRequest:
    """The object to serve, and how to serve it."""

    key: bytes
    status: int
    with_content: bool
    accept_encoding: str | None
    header: Callable[[str], str | None]
    """Looks up the request's conditional and range headers."""
    may_read: ReadCheck


async def has_readable_object(source: PageSource, key: bytes, may_read: ReadCheck) -> bool:
    version = await find(source, key)
    return version is not None and may_read(key, version)


async def find(source: PageSource, key: bytes) -> ObjectVersion | None:
    """Return the current version of a key, or None if there is none or it is a delete marker."""
    return await source.page(key) if 0 < len(key) <= KEY_BYTES_MAX else None


async def serve_page(source: PageSource, request: PageRequest) -> HttpResponse | None:
    """Return the response that serves the object, or None if it does not exist.

    Raises AccessDenied, NotAllowedHere for an object encrypted with SSE-C, S3Error for a failed
    condition or an unsatisfiable range, and Unavailable.
    """
    page = await find(source, request.key)
    if not request.may_read(request.key, page):
        raise AccessDenied
    if page is None:
        return None
    check_key(page.meta.encryption, None)
    stored = dict(page.meta.headers)
    if REDIRECT_LOCATION_HEADER in stored and request.status == 200:
        return HttpResponse(301, [("Location", stored[REDIRECT_LOCATION_HEADER])])
    content_type = media_type(stored.get("content-type"), request.key)
    version, coding, varies = page, None, False
    if "content-encoding" not in stored and is_compressible(content_type):
        varies = True
        version, coding = await select_variant(source, page, request)
    headers = page_headers(page, version, content_type, coding, varies=varies)
    delivery = delivery_of(request.header, version, with_range=request.with_content)
    reply = delivery.response(headers)
    if delivery.status == 304:
        return reply
    if delivery.status == 200:
        reply.status = request.status
    if request.with_content:
        await source.attach(reply, request.key, version, delivery.start, delivery.end)
    else:
        reply.length = delivery.end - delivery.start
    return reply


async def select_variant(
    source: PageSource, page: ObjectVersion, request: PageRequest
) -> tuple[ObjectVersion, Coding | None]:
    """Return the stored precompressed variant that the client prefers, or else the page itself."""
    if request.accept_encoding is None:
        return page, None
    room = KEY_BYTES_MAX - len(request.key)
    codings = [c for c in accepted(request.accept_encoding) if len(c.suffix) <= room]
    found = await source.variants([request.key + coding.suffix for coding in codings])
    for version, coding in zip(found, codings, strict=True):
        if version is None:
            continue
        is_readable = request.may_read(request.key + coding.suffix, version)
        if is_readable and not version.meta.needs_customer_key:
            return version, coding
    return page, None


def page_headers(
    page: ObjectVersion,
    version: ObjectVersion,
    content_type: str,
    coding: Coding | None,
    *,
    varies: bool,
) -> list[tuple[str, str]]:
    """Return the response headers. `version` is the page itself or its precompressed variant."""
    headers = [("Content-Type", content_type), *validator_headers(version)]
    for name, value in page.meta.headers:
        if name not in ("content-type", REDIRECT_LOCATION_HEADER):
            headers.append((NAMES.get(name, name), value))
    if coding is not None:
        headers.append(("Content-Encoding", coding.name))
    if varies:
        headers.append(("Vary", "Accept-Encoding"))
    return headers
