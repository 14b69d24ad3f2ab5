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
from garage_lite.core.store.listing.pages import Mark
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.objects.request import (
    about_objects,
    asked_bucket,
    asked_key,
    key_from,
    send_all,
)
from garage_lite.web.console.objects.zip_stream import ENTRY_BYTES, ZipStream, safe_name
from garage_lite.web.console.state.context import Route, Visit
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.protocol.headers import parse_range

SANDBOX: Final = "default-src 'none'; sandbox"
_SHOWN: Final = frozenset(
    ["image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "image/bmp"]
)
_SHOWN_KINDS: Final = ("audio/", "video/")
_AS_TEXT: Final = "text/plain; charset=utf-8"
DIRECTORY_BYTES_MAX: Final = 4 * MIB
"""Maximum size of a zip archive's central directory, which stays in memory until the archive ends.
It allows about 30,000 files."""


def shown_type(content_type: str, *, as_text: bool) -> str | None:
    """Return the content type with which an object is displayed, or None if it must not be
    displayed."""
    if as_text:
        return _AS_TEXT
    kind = content_type.partition(";")[0].strip().lower()
    return kind if kind in _SHOWN or kind.startswith(_SHOWN_KINDS) else None


def disposition(name: str) -> str:
    """Return the Content-Disposition header of an attachment (RFC 6266)."""
    return f"attachment; filename*=UTF-8''{quote(name, safe='')}"


async def get(visit: Visit) -> web.StreamResponse:
    """Send the object, or the requested Range of it.

    `view` is "" for a download, and "media" or "text" for a preview.
    """
    bucket, key = await asked_bucket(visit), asked_key(visit)
    objects, request = visit.node.s3.objects, visit.request
    version = await objects.head(bucket.id, key)
    stored = dict(version.meta.headers).get("content-type")
    view = request.query.get("view")
    kind = media_type(stored, key)
    shown = shown_type(kind, as_text=view == "text") if view else None
    bounds = parse_range(request.headers.get("Range"), version.size)
    start, end = bounds or (0, version.size)
    content = await objects.read(bucket.id, version, start, end) if end > start else _nothing()
    response = visit.stream(200 if bounds is None else 206)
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
    return await send_all(visit, response, content)


async def _nothing() -> AsyncIterator[bytes]:
    nothing: tuple[bytes, ...] = ()
    for chunk in nothing:
        yield chunk


async def get_folder(visit: Visit) -> web.StreamResponse:
    """Send all objects below the folder `key` as a zip archive. Without `key`, send the whole
    bucket."""
    bucket, folder = await asked_bucket(visit), visit.request.query.get("key", "")
    prefix = key_from(folder) if folder else b""
    await _check_size(visit, bucket, prefix)
    aliases = [name for name, _ in bucket.aliases.items()]
    name = folder.rstrip("/").rpartition("/")[2] or (aliases or [bucket.id.hex()[:16]])[0]
    response = visit.stream()
    response.headers["Content-Security-Policy"] = SANDBOX
    response.headers["Content-Type"] = "application/zip"
    response.headers["Content-Disposition"] = disposition(f"{name}.zip")
    return await send_all(visit, response, _zipped(visit, bucket, prefix, name))


async def _keys(visit: Visit, bucket: Bucket, prefix: bytes) -> AsyncIterator[bytes]:
    """Yield the keys of all objects below a prefix, except folder markers."""
    mark: Mark | None = Mark(b"", False)
    while mark is not None:
        page = await visit.node.s3.listing.objects(
            bucket.id, prefix=prefix, after=mark.key, inclusive=mark.inclusive
        )
        for entry in page.entries:
            if not entry.key.endswith(b"/"):
                yield entry.key
        mark = page.next


async def _check_size(visit: Visit, bucket: Bucket, prefix: bytes) -> None:
    """Raise AdminError if the archive would have too many files, before any of it is sent."""
    size = 0
    async for key in _keys(visit, bucket, prefix):
        size += len(key) + ENTRY_BYTES
        if size > DIRECTORY_BYTES_MAX:
            raise AdminError("InvalidRequest", visit.t("files.too_many_for_zip"))


async def _zipped(visit: Visit, bucket: Bucket, prefix: bytes, name: str) -> AsyncIterator[bytes]:
    """Yield the zip archive.

    Objects that cannot be read (deleted in the meantime, or encrypted with SSE-C) are listed in a
    final file, so that the archive is not mistaken for a complete one.
    """
    archive, objects, missing = ZipStream(), visit.node.s3.objects, []
    async for key in _keys(visit, bucket, prefix):
        path = f"{name}/{key[len(prefix) :].decode('utf-8', 'replace')}"
        try:
            version = await objects.head(bucket.id, key)
            content = await _content(visit, bucket, version)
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
        told = "".join(missing).encode()
        yield archive.begin(f"{safe_name(name)}/{visit.t('files.missing_name')}.txt", len(told), 0)
        yield archive.add(told)
        yield archive.end()
    yield archive.finish()


async def _content(visit: Visit, bucket: Bucket, version: ObjectVersion) -> AsyncIterator[bytes]:
    if not version.size:
        return _nothing()
    return await visit.node.s3.objects.read(bucket.id, version, 0, version.size)


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/content", about_objects(get)),
    Route("GET", "/api/objects/{bucket}/zip", about_objects(get_folder)),
)
