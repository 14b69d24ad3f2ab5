"""Reads a folder or a selection of objects into one streamed zip archive."""

from __future__ import annotations

import json
import zlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from datetime import tzinfo
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied, CallerError, InvalidArgument, NoSuchKey
from garage_lite.core.limits import MIB
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.store.files.service import Files
from garage_lite.web.s3.archive.zip_names import ZipNames
from garage_lite.web.s3.archive.zip_stream import ENTRY_BYTES, ZipStream

DIRECTORY_BYTES_MAX: Final = 4 * MIB
"""Maximum estimated size of an archive's compressed central directory, which stays in memory until
the archive ends. It allows about 150,000 files with short names."""
MISSING_LINES_MAX: Final = 1000


class Selection(NamedTuple):
    folder: bytes
    names: Sequence[bytes]
    """Files and folders, relative to `folder`. The empty name is the folder itself."""
    title: str
    """The name of the archive and of its top folder."""
    directory_bytes_max: int = DIRECTORY_BYTES_MAX
    only: Callable[[bytes], object] | None = None
    """If set, it chooses among the keys in the named folders."""
    zone: tzinfo | None = None


async def _keys(files: Files, selection: Selection) -> AsyncIterator[bytes]:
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
        async for below in files.walk(key):
            if selection.only is None or selection.only(below):
                yield below


async def fits(files: Files, selection: Selection) -> bool:
    """Return whether the archive's central directory is within the selection's limit."""
    names, size = zlib.compressobj(1), 0
    async for key in _keys(files, selection):
        size += len(names.compress(key)) + ENTRY_BYTES
        if size > selection.directory_bytes_max:
            return False
    return True


async def zipped(files: Files, selection: Selection, report_name: str) -> AsyncGenerator[bytes]:
    """Yield the zip archive.

    Objects that cannot be read (deleted in the meantime, or encrypted with SSE-C) are listed in a
    final file next to the top folder, so that the archive is not mistaken for a complete one.
    """
    archive, names = ZipStream(selection.zone), ZipNames()
    lines: list[str] = []
    missing = 0
    async for key in _keys(files, selection):
        path = key[len(selection.folder) :]
        try:
            file = await files.stat(key)
            version, content = file.version, await files.read(file)
        except CallerError as error:
            if files.rights.hides_unreadable and isinstance(error, AccessDenied | NoSuchKey):
                continue
            missing += 1
            if missing <= MISSING_LINES_MAX:
                shown = json.dumps(path.decode(errors="replace"), ensure_ascii=False)
                lines.append(f"{shown}: {error.message}\n")
            continue
        async with aclosing(content):
            date_ms = file_date_ms(version.headers, version.mtime_ms, signed=True)
            name = names.name_of(selection.title.encode() + b"/" + path, version.size)
            yield archive.begin(name, version.size, date_ms)
            async for chunk in content:
                yield archive.add(chunk)
        yield archive.end()
        if max(archive.directory_bytes, names.memory_bytes) > 2 * selection.directory_bytes_max:
            raise InvalidArgument("the folder grew too large for one archive during the download")
    if missing:
        rest = f"(+{missing - len(lines)})\n" if missing > len(lines) else ""
        report = ("".join(lines) + rest).encode()
        name = names.name_of(report_name.encode(), len(report))
        yield archive.begin(name, len(report), files.store.clock.now_ms())
        yield archive.add(report)
        yield archive.end()
    for chunk in archive.finish():
        yield chunk
