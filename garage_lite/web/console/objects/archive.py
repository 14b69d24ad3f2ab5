"""Downloads a folder or a selection as one streamed zip archive."""

from __future__ import annotations

import json
import zlib
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from aiohttp import web

from garage_lite.core.errors import CallerError
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import MIB
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.objects.download import SANDBOX, disposition
from garage_lite.web.console.objects.request import (
    folder_from,
    key_from,
    object_handler,
    requested_bucket,
    send_all,
)
from garage_lite.web.console.objects.zip_names import ZipNames
from garage_lite.web.console.objects.zip_stream import ENTRY_BYTES, ZipStream
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.s3.protocol.context import S3Context

DIRECTORY_BYTES_MAX: Final = 4 * MIB
"""Maximum estimated size of an archive's compressed central directory, which stays in memory until
the archive ends. It allows about 150,000 files with short names."""
MISSING_LINES_MAX: Final = 1000


class Selection(NamedTuple):
    bucket: BucketId
    folder: bytes
    names: Sequence[bytes]
    """Files and folders, relative to `folder`. The empty name is the folder itself."""
    title: str
    """The name of the archive and of its top folder."""


async def _keys(s3: S3Context, selection: Selection) -> AsyncIterator[bytes]:
    """Yield each selected key once, in key order."""
    listed = None
    for name in sorted(set(selection.names)):
        key = selection.folder + name
        if listed is not None and key.startswith(listed):
            continue
        if name and not name.endswith(b"/"):
            yield key
            continue
        listed = key
        mark: ListMarker | None = ListMarker(b"", False)
        while mark is not None:
            page = await s3.listing.objects(
                selection.bucket, prefix=key, after=mark.key, inclusive=mark.inclusive
            )
            for entry in page.entries:
                yield entry.key
            mark = page.next


async def fits(s3: S3Context, selection: Selection) -> bool:
    """Return whether the archive's central directory fits into DIRECTORY_BYTES_MAX."""
    names, size = zlib.compressobj(1), 0
    async for key in _keys(s3, selection):
        size += len(names.compress(key)) + ENTRY_BYTES
        if size > DIRECTORY_BYTES_MAX:
            return False
    return True


async def zipped(s3: S3Context, selection: Selection, report_name: str) -> AsyncIterator[bytes]:
    """Yield the zip archive.

    Objects that cannot be read (deleted in the meantime, or encrypted with SSE-C) are listed in a
    final file next to the top folder, so that the archive is not mistaken for a complete one.
    """
    archive, names = ZipStream(), ZipNames(selection.title)
    lines: list[str] = []
    missing = 0
    async for key in _keys(s3, selection):
        path = key[len(selection.folder) :].decode("utf-8", "replace")
        try:
            version = await s3.objects.head(selection.bucket, key)
            content = await s3.objects.read(selection.bucket, version, 0, version.size)
        except CallerError as error:
            missing += 1
            if missing <= MISSING_LINES_MAX:
                lines.append(f"{json.dumps(path, ensure_ascii=False)}: {error.message}\n")
            continue
        async with aclosing(content):
            date_ms = file_date_ms(version.meta.headers, version.mtime_ms)
            yield archive.begin(names.name_of(path, version.size), version.size, date_ms)
            async for chunk in content:
                yield archive.add(chunk)
        yield archive.end()
        if archive.directory_bytes > 2 * DIRECTORY_BYTES_MAX:
            raise bad_request("the folder grew too large for one archive during the download")
    if missing:
        rest = f"(+{missing - len(lines)})\n" if missing > len(lines) else ""
        report = ("".join(lines) + rest).encode()
        yield archive.begin(report_name, len(report), s3.clock.now_ms())
        yield archive.add(report)
        yield archive.end()
    for chunk in archive.finish():
        yield chunk


async def _selection(ctx: RequestContext, names: object) -> Selection:
    """Return the `names` in the folder `key`, or all of it for None. Raises AdminError if the
    archive would have too many files."""
    bucket, folder = await requested_bucket(ctx), ctx.request.query.get("key", "")
    if names is not None and not (isinstance(names, list) and names):
        raise bad_request("`names` must be a list of files and folders")
    aliases = [name for name, _ in bucket.aliases.items()]
    selection = Selection(
        bucket.id,
        folder_from(folder),
        [key_from(name) for name in names] if isinstance(names, list) else [b""],
        folder.rstrip("/").rpartition("/")[2] or (aliases or [bucket.id.hex()[:16]])[0],
    )
    if not await fits(ctx.node.s3, selection):
        raise AdminError("InvalidRequest", ctx.t("files.too_many_for_zip"))
    return selection


async def _send(ctx: RequestContext, selection: Selection) -> web.StreamResponse:
    response = ctx.stream()
    response.headers["Content-Security-Policy"] = SANDBOX
    response.headers["Content-Type"] = "application/zip"
    response.headers["Content-Disposition"] = disposition(f"{selection.title}.zip")
    report_name = f"{ctx.t('files.missing_name')}.txt"
    return await send_all(ctx, response, zipped(ctx.node.s3, selection, report_name))


async def get_folder(ctx: RequestContext) -> web.StreamResponse:
    """Send all objects below the folder `key`. Without `key`, send the whole bucket."""
    return await _send(ctx, await _selection(ctx, None))


async def get_selection(ctx: RequestContext) -> web.StreamResponse:
    """Send the files and folders in the form field `names`, a JSON list relative to the folder
    `key`. This is a form because a selection does not fit into a URL."""
    try:
        names = json.loads((await ctx.form()).get("names", ""))
    except (ValueError, RecursionError) as error:
        raise bad_request("`names` must be a list in JSON") from error
    return await _send(ctx, await _selection(ctx, names))


async def check_archive(ctx: RequestContext) -> web.StreamResponse:
    """Fail as the download of the JSON `names` would. A page cannot see why a download failed."""
    await _selection(ctx, (await ctx.json()).get("names"))
    return as_json(None)


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/zip", object_handler(get_folder)),
    Route("POST", "/api/objects/{bucket}/zip", object_handler(get_selection), form=True),
    Route("POST", "/api/objects/{bucket}/zip/check", object_handler(check_archive)),
)
