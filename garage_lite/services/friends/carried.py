"""Imports an encrypted backup folder that a guest has carried over on a disk.

The guest can read back whatever is imported, so only regular files with the names of a backup are
read, and no link is followed. The root comes last, and an interrupted import continues when it is
repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from garage_lite.core.errors import InvalidArgument, QuotaExceeded
from garage_lite.core.limits import MIB
from garage_lite.core.text.message import coded
from garage_lite.services.backup.repository.backend import KEY_FILE
from garage_lite.services.backup.repository.pack import INDEXES, PACKS, name_in
from garage_lite.services.backup.repository.root import (
    KEY_FILE_BYTES_MAX,
    ROOT,
    ROOT_BYTES_MAX,
    ROOT_COPY,
    parse_root,
)
from garage_lite.services.friends.copies import Copy
from garage_lite.services.friends.hosting import GuestFiles
from garage_lite.services.friends.protocol import FILE_BYTES_MAX


@dataclass(slots=True)
class Import(Copy):
    folder: Path
    root: bytes


def _is_plain_file(path: Path) -> bool:
    return path.is_file() and path.resolve() == path and path.stat().st_size <= FILE_BYTES_MAX


def _packs_in(folder: Path, directory: str) -> list[tuple[str, int]]:
    path = folder / directory
    names = sorted(f"{directory}/{each.name}" for each in path.iterdir()) if path.is_dir() else []
    return [
        (name, (folder / name).stat().st_size)
        for name in names
        if name_in(name) and _is_plain_file(folder / name)
    ]


async def _packs(folder: Path) -> AsyncIterator[tuple[str, int]]:
    for directory in (*(f"{PACKS}/{number:02x}" for number in range(256)), INDEXES):
        for each in await asyncio.to_thread(_packs_in, folder, directory):
            yield each


def _root_in(folder: Path) -> bytes:
    for path in (folder / ROOT, folder / ROOT_COPY):
        if _is_plain_file(path) and path.stat().st_size <= ROOT_BYTES_MAX:
            sealed = parse_root(content := path.read_bytes())
            if sealed is not None and sealed.wrapped is not None:
                return content
    raise InvalidArgument(
        coded("friend.no_folder", t"{str(folder)} holds no encrypted backup.", names="folder")
    )


def _key_file_in(folder: Path) -> bytes | None:
    path = folder / KEY_FILE
    is_usable = _is_plain_file(path) and path.stat().st_size <= KEY_FILE_BYTES_MAX
    return content if is_usable and parse_root(content := path.read_bytes()) else None


def _unreadable(folder: object, error: OSError) -> InvalidArgument:
    return InvalidArgument(
        coded(
            "friend.folder_unreadable",
            t"The node can't read {str(error.filename or folder)}:"
            t" {error.strerror or str(error):message}",
            names="folder why",
        )
    )


async def _check_empty(files: GuestFiles) -> None:
    if await files.find(ROOT) or await files.find(ROOT_COPY):
        raise InvalidArgument(
            coded(
                "friend.has_backup",
                "This friend already has a backup here, and an import would replace it.",
            )
        )


async def _has(files: GuestFiles, name: str, size: int) -> bool:
    """An earlier attempt may have read the file from a disk on which it was cut short."""
    return (found := await files.find(name)) is not None and found.size == size


async def prepare(files: GuestFiles, text: str) -> Import:
    """Check that a folder can be imported. Raises InvalidArgument."""
    if not text.startswith("/") or "\0" in text:
        raise InvalidArgument(coded("friend.relative", "Give the folder's absolute path."))
    await _check_empty(files)
    total = missing = 0
    try:
        folder = await asyncio.to_thread(Path(text).resolve, True)
        root = await asyncio.to_thread(_root_in, folder)
        async for name, size in _packs(folder):
            total += size
            missing += 0 if await _has(files, name, size) else size
    except OSError as error:
        raise _unreadable(text, error) from error
    space, used, _ = await files.status()
    if space is not None and used + missing + 2 * len(root) + KEY_FILE_BYTES_MAX > space:
        raise _too_large()
    return Import(folder, root, total_bytes=total)


def _too_large() -> InvalidArgument:
    return InvalidArgument(
        coded("friend.too_large", "The backup is larger than the space that this friend has left.")
    )


async def _content(path: Path) -> AsyncIterator[bytes]:
    file = await asyncio.to_thread(path.open, "rb")
    try:
        while piece := await asyncio.to_thread(file.read, MIB):
            yield piece
    finally:
        await asyncio.to_thread(file.close)  # It waits for a read that was canceled.


async def _whole(content: bytes) -> AsyncIterator[bytes]:
    yield content


async def run(files: GuestFiles, job: Import) -> None:
    """Copy the files, and count them in `job`. Raises GarageLiteError."""
    try:
        async for name, size in _packs(job.folder):
            if not await _has(files, name, size):
                await files.put(name, size, _content(job.folder / name))
            job.done_bytes += size
        # A disk that was unplugged looks empty.
        if await asyncio.to_thread(_root_in, job.folder) != job.root or (
            job.done_bytes != job.total_bytes
        ):
            raise InvalidArgument(coded("friend.changed", "The folder changed during the import."))
        key_file = await asyncio.to_thread(_key_file_in, job.folder)
        await _check_empty(files)
        job.can_cancel = False  # With a root, the import could not be repeated.
        for name in (ROOT_COPY, ROOT):
            await files.put(name, len(job.root), _whole(job.root))
        if key_file:
            await files.put(KEY_FILE, len(key_file), _whole(key_file))
    except QuotaExceeded as error:
        raise _too_large() from error
    except OSError as error:
        raise _unreadable(job.folder, error) from error
