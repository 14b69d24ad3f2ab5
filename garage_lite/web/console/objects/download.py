"""Downloads and previews objects, and downloads a folder as a zip archive.

Objects are untrusted: any writer could have stored a page with scripts. Only content types that
cannot run code are displayed, and their Content-Security-Policy forbids scripts as well. All other
objects are sent as attachments.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final
from urllib.parse import quote

from aiohttp import web

from garage_lite.core.errors import CallerError
from garage_lite.core.limits import MIB
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.objects.request import (
    key_from,
    object_handler,
    requested_bucket,
    requested_key,
    send_all,
)
from garage_lite.web.console.objects.zip_stream import ENTRY_BYTES, ZipStream, safe_name
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.protocol.headers import parse_range

SANDBOX: Final = "default-src 'none'; sandbox"
_INLINE_TYPES: Final = frozenset(
    ["image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "image/bmp"]
)
_INLINE_TYPE_PREFIXES: Final = ("audio/", "video/")
_AS_TEXT: Final = "text/plain; charset=utf-8"
DIRECTORY_BYTES_MAX: Final = 4 * MIB
"""Maximum size of a zip archive's central directory, which stays in memory until the archive ends.
It allows about 30,000 files."""


def inline_type(content_type: str, *, as_text: bool) -> str | None:
    """Return the content type with which an object is displayed, or None if it must not be
    displayed."""
    if as_text:
        return _AS_TEXT
    kind = content_type.partition(";")[0].strip().lower()
    return kind if kind in _INLINE_TYPES or kind.startswith(_INLINE_TYPE_PREFIXES) else None


def disposition(name: str) -> str:
    """Return the Content-Disposition header of an attachment (RFC 6266)."""
    return f"attachment; filename*=UTF-8''{quote(name, safe='')}"


async def get(ctx: RequestContext) -> web.StreamResponse:
    """Send the object, or the requested Range of it.

    `view` is "" for a download, and "media" or "text" for a preview. `version` selects a version.
    """
    bucket, key = await requested_bucket(ctx), requested_key(ctx)
    objects, request = ctx.node.s3.objects, ctx.request
    version = await objects.head(bucket.id, key, request.query.get("version"))
    stored = dict(version.meta.headers).get("content-type")
    view = request.query.get("view")
    kind = media_type(stored, key)
    shown = inline_type(kind, as_text=view == "text") if view else None
    bounds = parse_range(request.headers.get("Range"), version.size)
    start, end = bounds or (0, version.size)
    content = await objects.read(bucket.id, version, start, end) if end > start else _empty_body()
    response = ctx.stream(200 if bounds is None else 206)
    response.headers["Content-Security-Policy"] = SANDBOX
    response.headers["Content-Type"] = shown or "application/octet-stream"
    response.headers["Accept-Ranges"] = "bytes"
    response.headers["Cache-Control"] = "no-store"
    if shown is None:
        name = key.decode("utf-8", "replace").rstrip("/").rpartition("/")[2]
        response.headers["Content-Disposition"] = disposition(name or "file")
    if bounds is not None:
        response.headers["Content-Range"] = f"bytes {start}-{end - 1}/{version.size}"
    response.content_length = end - start
    return await send_all(ctx, response, content)


async def _empty_body() -> AsyncIterator[bytes]:
    nothing: tuple[bytes, ...] = ()
    for chunk in nothing:
        yield chunk


async def get_folder(ctx: RequestContext) -> web.StreamResponse:
    """Send all objects below the folder `key` as a zip archive. Without `key`, send the whole
    bucket."""
    bucket, folder = await requested_bucket(ctx), ctx.request.query.get("key", "")
    prefix = key_from(folder) if folder else b""
    await _check_size(ctx, bucket, prefix)
    aliases = [name for name, _ in bucket.aliases.items()]
    name = folder.rstrip("/").rpartition("/")[2] or (aliases or [bucket.id.hex()[:16]])[0]
    response = ctx.stream()
    response.headers["Content-Security-Policy"] = SANDBOX
    response.headers["Content-Type"] = "application/zip"
    response.headers["Content-Disposition"] = disposition(f"{name}.zip")
    return await send_all(ctx, response, _zipped(ctx, bucket, prefix, name))


async def _keys(ctx: RequestContext, bucket: Bucket, prefix: bytes) -> AsyncIterator[bytes]:
    """Yield the keys of all objects below a prefix, except folder markers."""
    mark: ListMarker | None = ListMarker(b"", False)
    while mark is not None:
        page = await ctx.node.s3.listing.objects(
            bucket.id, prefix=prefix, after=mark.key, inclusive=mark.inclusive
        )
        for entry in page.entries:
            if not entry.key.endswith(b"/"):
                yield entry.key
        mark = page.next


async def _check_size(ctx: RequestContext, bucket: Bucket, prefix: bytes) -> None:
    """Raise AdminError if the archive would have too many files, before any of it is sent."""
    size = 0
    async for key in _keys(ctx, bucket, prefix):
        size += len(key) + ENTRY_BYTES
        if size > DIRECTORY_BYTES_MAX:
            raise AdminError("InvalidRequest", ctx.t("files.too_many_for_zip"))


async def _zipped(
    ctx: RequestContext, bucket: Bucket, prefix: bytes, name: str
) -> AsyncIterator[bytes]:
    """Yield the zip archive.

    Objects that cannot be read (deleted in the meantime, or encrypted with SSE-C) are listed in a
    final file, so that the archive is not mistaken for a complete one.
    """
    archive, objects, missing = ZipStream(), ctx.node.s3.objects, []
    async for key in _keys(ctx, bucket, prefix):
        path = f"{name}/{key[len(prefix) :].decode('utf-8', 'replace')}"
        try:
            version = await objects.head(bucket.id, key)
            content = await _content(ctx, bucket, version)
        except CallerError as error:
            missing.append(f"{path}: {error.message}\n")
            continue
        yield archive.begin(safe_name(path), version.size, version.mtime_ms)
        try:
            async for chunk in content:
                yield archive.add(chunk)
        finally:
            await content.aclose()  # type: ignore[attr-defined]
        yield archive.end()
    if missing:
        report = "".join(missing).encode()
        yield archive.begin(f"{safe_name(name)}/{ctx.t('files.missing_name')}.txt", len(report), 0)
        yield archive.add(report)
        yield archive.end()
    yield archive.finish()


async def _content(
    ctx: RequestContext, bucket: Bucket, version: ObjectVersion
) -> AsyncIterator[bytes]:
    if not version.size:
        return _empty_body()
    return await ctx.node.s3.objects.read(bucket.id, version, 0, version.size)


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/content", object_handler(get)),
    Route("GET", "/api/objects/{bucket}/zip", object_handler(get_folder)),
)
