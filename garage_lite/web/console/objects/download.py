"""Downloads and previews objects.

Objects are untrusted: any writer could have stored a page with scripts. Only content types that
cannot run code are displayed, and their Content-Security-Policy forbids scripts as well. All other
objects are sent as attachments.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aiohttp import web

from garage_lite.core.store.files.reading import File
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.web.admin.service import has_left
from garage_lite.web.console.objects.request import (
    object_handler,
    requested_files,
    requested_key,
    send_all,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.protocol.delivery import attachment, delivery_of, file_headers

SANDBOX: Final = "default-src 'none'; sandbox"
_INLINE_TYPES: Final = frozenset(
    f"image/{name}" for name in ("png", "jpeg", "gif", "webp", "avif", "bmp", "heic", "heif")
)
_INLINE_TYPE_PREFIXES: Final = ("audio/", "video/")
_AS_TEXT: Final = "text/plain; charset=utf-8"
_PDF_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
"""Not every browser starts its PDF viewer in a sandbox, and WebKit sizes its viewer with an inline
style. The fixed content type and `nosniff` ensure that the content only reaches that viewer."""


def inline_type(content_type: str, *, as_text: bool) -> str | None:
    """Return the content type with which an object is displayed, or None if it must not be
    displayed."""
    if as_text:
        return _AS_TEXT
    kind = content_type.partition(";")[0].strip().lower()
    return kind if kind in _INLINE_TYPES or kind.startswith(_INLINE_TYPE_PREFIXES) else None


async def get(ctx: RequestContext) -> web.StreamResponse:
    """Send the object, or the requested Range of it.

    `view` is "" for a download, and "media", "text" or "pdf" for a preview. `version` selects a
    version. If `content` names the content that is sent, the browser may keep it. The view
    "screen" is a JPEG of a photo, or like "media" if none can be made.
    """
    files, request = await requested_files(ctx), ctx.request
    file = await files.stat(requested_key(ctx), request.query.get("version") or None)
    check_key(file.version.meta.encryption, None)
    is_screen = request.query.get("view") == "screen" and request.method == "GET"
    converter = ctx.node.s3.converter() if is_screen else None
    if converter and (made := await converter.screen(files, file, lambda: has_left(request))):
        response = ctx.stream(200)
        response.headers.update(_safety(file, request.query) | {"Content-Type": "image/jpeg"})
        response.content_length = made[1]
        return await send_all(ctx, response, made[0])
    delivery = delivery_of(request.headers.get, file.version)
    reply = delivery.response(_headers(file, request.query))
    response = ctx.stream(reply.status)
    response.headers.update(reply.headers)
    if reply.status == 304:
        return response
    response.content_length = delivery.end - delivery.start
    if request.method == "HEAD":
        return response
    return await send_all(ctx, response, await files.read(file, delivery.start, delivery.end))


def _safety(file: File, query: Mapping[str, str]) -> dict[str, str]:
    is_named = query.get("content") == file.version.id.hex()
    caching = "private, max-age=31536000, immutable" if is_named else "no-store"
    return {"Content-Security-Policy": SANDBOX, "Cache-Control": caching}


def _headers(file: File, query: Mapping[str, str]) -> list[tuple[str, str]]:
    view = query.get("view", "")
    kind = media_type(dict(file.version.meta.headers).get("content-type"), file.key)
    shown = inline_type(kind, as_text=view == "text") if view else None
    headers = _safety(file, {} if view == "screen" else query)  # The JPEG may be possible later.
    name = file.key.decode("utf-8", "replace").rstrip("/").rpartition("/")[2] or "file"
    if view == "pdf":
        shown, headers = "application/pdf", headers | {"Content-Security-Policy": _PDF_POLICY}
        headers["Content-Disposition"] = attachment(name).replace("attachment", "inline", 1)
    if shown is None:
        headers["Content-Disposition"] = attachment(name)
    headers["Content-Type"] = shown or "application/octet-stream"
    return [*headers.items(), *file_headers(file.version)]


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/content", object_handler(get), AccessLevel.MEMBER),
)
