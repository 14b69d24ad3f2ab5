"""Serves an object as a web page, with its headers, precompressed variants and byte ranges."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import KEY_BYTES_MAX, STORED_KEY_BYTES_MAX
from garage_lite.core.model.objects import REDIRECT_LOCATION_HEADER, ObjectVersion
from garage_lite.core.store.objects.requests import etag_matches
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.media_types import GENERIC, UNKNOWN, is_compressible, media_type
from garage_lite.web.s3.protocol.delivery import delivery_of
from garage_lite.web.s3.protocol.headers import NAMES, validator_headers
from garage_lite.web.site.access import ReadCheck
from garage_lite.web.site.encodings import Variant, accepted
from garage_lite.web.site.source import PageSource
lazy from garage_lite.web.site.variants import VariantChecker

_NOT_SENT: Final = ("content-type", REDIRECT_LOCATION_HEADER)
_CHECKED_TYPES: Final = frozenset(
    ["text/javascript", "text/css", "text/vtt", "application/json", "application/wasm"]
)
"""The types that browsers insist on when a page loads such a file."""
_TYPE_OF_DESTINATION: Final = {
    **dict.fromkeys(("script", "worker", "sharedworker"), "text/javascript"),
    "style": "text/css",
}


@dataclass(frozen=True, slots=True)
class PageRequest:
    """The object to serve, and how to serve it."""

    key: bytes
    status: int
    with_content: bool
    accept_encoding: str | None
    destination: str | None
    """Sec-Fetch-Dest: what a browser will use the response for."""
    header: Callable[[str], str | None]
    """Looks up the request's conditional and range headers."""
    may_read: ReadCheck
    checker: Callable[[], VariantChecker]


async def has_readable_object(source: PageSource, key: bytes, may_read: ReadCheck) -> bool:
    version = await find(source, key)
    return version is not None and may_read(key, version)


async def find(source: PageSource, key: bytes) -> ObjectVersion | None:
    """Return the current version of a key, or None if there is none or it is a delete marker."""
    return await source.page(key) if 0 < len(key) <= STORED_KEY_BYTES_MAX else None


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
    headers = type_headers(stored, request.key, request.destination)
    key, version, with_range = request.key, page, request.with_content
    if "content-encoding" not in stored and is_compressible(headers[0][1]):
        headers.append(("Vary", "Accept-Encoding"))
        if (variant := await select_variant(source, page, request)) is not None:
            # The variant may be older than another page that a client has cached since.
            key, version = variant.key, variant.version._replace(mtime_ms=page.mtime_ms)
            headers.append(("Content-Encoding", variant.coding.name))
            # A date does not tell whether the client has the start of the page or of the variant.
            with_range = with_range and (request.header("if-range") or "").startswith('"')
    headers += validator_headers(version)
    headers += [
        (NAMES.get(name, name), value) for name, value in page.headers if name not in _NOT_SENT
    ]
    delivery = delivery_of(request.header, version, with_range=with_range)
    reply = delivery.response(headers)
    if delivery.status == 304:
        return reply
    if delivery.status == 200:
        reply.status = request.status
    if request.with_content:
        await source.attach(reply, key, version, delivery.start, delivery.end)
    else:
        reply.length = delivery.end - delivery.start
    return reply


async def select_variant(
    source: PageSource, page: ObjectVersion, request: PageRequest
) -> Variant | None:
    """Return the precompressed variant that the client prefers, of those that match the page."""
    if request.accept_encoding is None or _wants_part_of(page, request):
        return None
    room = KEY_BYTES_MAX - len(request.key)
    codings = [c for c in accepted(request.accept_encoding) if len(c.suffix) <= room]
    keys = [request.key + coding.suffix for coding in codings]
    variants = [
        Variant(key, version, coding)
        for key, version, coding in zip(keys, await source.variants(keys), codings, strict=True)
        if version and request.may_read(key, version) and not version.meta.needs_customer_key
    ]
    return await request.checker().choose(source, request.key, page, variants) if variants else None


def _wants_part_of(page: ObjectVersion, request: PageRequest) -> bool:
    """A range counts the bytes of the page, unless it resumes the download of something else."""
    if not request.with_content or request.header("range") is None:
        return False
    validator = request.header("if-range")
    return validator is None or etag_matches(validator, page)


def type_headers(
    stored: Mapping[str, str], key: bytes, destination: str | None
) -> list[tuple[str, str]]:
    """Return Content-Type, followed by the headers that go with a guessed type.

    Browsers refuse scripts and style sheets without a specific type. Those get one from their name,
    or from what the browser wants if the name says nothing. None of these types is a document that
    could run a script.
    """
    content_type = media_type(stored.get("content-type"), key)
    if content_type.partition(";")[0].strip().lower() not in GENERIC:
        return [("Content-Type", content_type)]
    named = media_type(None, key)
    if named == UNKNOWN:
        wanted = _TYPE_OF_DESTINATION.get(destination or "", content_type)
        return [("Content-Type", wanted), ("Vary", "Sec-Fetch-Dest")]
    if named.partition(";")[0] not in _CHECKED_TYPES:
        return [("Content-Type", content_type)]
    # A link to the file still downloads it. Pages that load it ignore this header.
    download = [] if "content-disposition" in stored else [("Content-Disposition", "attachment")]
    return [("Content-Type", named), *download]
