"""Copies a guest's backup into a folder, which the guest can carry home and restore from.

The guest may be writing meanwhile. The vault keeps replaced and removed files, so the copy takes
each file as it was when the copy began, and a backup is whole at every moment. The root comes last,
and an interrupted copy continues when it is repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from garage_lite.core.disk.fs.atomic import NEW_SUFFIX
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import OpenMode
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.text.message import coded
from garage_lite.services.backup.repository.backend import KEY_FILE, ROOT, ROOT_COPY
from garage_lite.services.backup.repository.pack import INDEXES, PACKS, name_in
from garage_lite.services.backup.repository.root import ROOT_BYTES_MAX
from garage_lite.services.friends.copies import STOPPED, Copy
from garage_lite.services.friends.hosting import GuestFiles, time_us

_FILES: Final = LocalFiles()
_LAST_FILES: Final = (KEY_FILE, ROOT_COPY, ROOT)
_OWN_NAMES: Final = (*_LAST_FILES, PACKS, INDEXES)


@dataclass(slots=True)
class Export(Copy):
    folder: Path
    device: int
    """The folder's file system. An unplugged disk leaves a path on another one."""
    before_us: int
    """The moment whose files are copied."""


async def _files_at(files: GuestFiles, before_us: int) -> AsyncIterator[VersionEntry]:
    """Yield the versions that were current at a time: the packs, and then the roots."""
    last: dict[str, VersionEntry] = {}
    decided = None
    async for entry in files.versions(b""):
        if entry.key == decided or time_us(entry) >= before_us:
            continue
        decided, name = entry.key, entry.key.decode(errors="replace")
        if not entry.is_marker and name_in(name):
            yield entry
        elif not entry.is_marker and name in _LAST_FILES:
            last[name] = entry
    for name in _LAST_FILES:
        if name in last:
            yield last[name]


def _has_pack(folder: Path, entry: VersionEntry) -> bool:
    path = folder / entry.key.decode()
    is_pack = name_in(entry.key.decode()) is not None
    return is_pack and path.is_file() and path.stat().st_size == entry.size


def _unwritable(folder: object, error: OSError) -> InvalidArgument:
    return InvalidArgument(
        coded(
            "friend.folder_unwritable",
            t"The node can't write to {str(folder)}: {error.strerror or str(error):message}",
            names="folder why",
        )
    )


def _occupied(folder: Path) -> InvalidArgument:
    return InvalidArgument(
        coded(
            "friend.folder_occupied",
            t"{str(folder)} holds other files. Choose a new or empty folder.",
            names="folder",
        )
    )


def _roots_in(folder: Path, directories: Sequence[str]) -> set[bytes]:
    """Return the roots and the key file that are there. Raises InvalidArgument, OSError."""
    if any(folder.is_relative_to(Path(each).resolve()) for each in directories):
        raise _occupied(folder)
    names = (
        [each.name + "/" * each.is_dir() for each in folder.iterdir()] if folder.exists() else []
    )
    for name in names:
        if not (name.rstrip("/").removesuffix(NEW_SUFFIX) in _OWN_NAMES or is_system_entry(name)):
            raise _occupied(folder)
    roots = [folder / name for name in _LAST_FILES if name in names]
    if any(each.stat().st_size > ROOT_BYTES_MAX for each in roots):
        raise _occupied(folder)
    return {each.read_bytes() for each in roots}


async def _was_stored(files: GuestFiles, root: bytes) -> bool:
    """Return whether the guest has written this file, so that replacing it loses nothing."""
    async for entry in files.versions(ROOT.encode()):
        if entry.size == len(root) and not entry.is_marker:
            pieces = files.content(await _version(files, entry), 0, entry.size)
            if b"".join([each async for each in pieces]) == root:
                return True
    return False


async def _version(files: GuestFiles, entry: VersionEntry) -> ObjectVersion:
    if (version := await files.find(entry.key.decode(), entry.version_id)) is None:
        raise InvalidArgument(STOPPED["export"])
    return version


async def prepare(files: GuestFiles, text: str, now_us: int, directories: Sequence[str]) -> Export:
    """Check that the backup can be copied into a folder that is not in one of the node's
    `directories`, and create that. Raises GarageLiteError."""
    if not text.startswith("/") or "\0" in text:
        raise InvalidArgument(coded("friend.relative", "Give the folder's absolute path."))
    if (root := await files.find(ROOT) or await files.find(ROOT_COPY)) is None:
        raise InvalidArgument(coded("friend.no_backup", "This friend has no backup here."))
    before_us = max(now_us, root.timestamp.clock) + 1
    total = missing = 0
    try:
        folder = await asyncio.to_thread(Path(text).resolve)
        for found in await asyncio.to_thread(_roots_in, folder, directories):
            if not await _was_stored(files, found):
                raise _occupied(folder)
        async for entry in _files_at(files, before_us):
            total += entry.size
            missing += 0 if await asyncio.to_thread(_has_pack, folder, entry) else entry.size
        device = await asyncio.to_thread(_create, folder, missing)
    except OSError as error:
        raise _unwritable(text, error) from error
    return Export(folder, device, before_us, total_bytes=total)


def _create(folder: Path, size: int) -> int:
    """The parent must exist, because its disk may not be mounted otherwise."""
    if _FILES.free_bytes(str(folder if folder.exists() else folder.parent)) < size:
        raise InvalidArgument(
            coded("friend.disk_small", "The disk has too little free space for this backup.")
        )
    _make_directory(folder)
    return folder.stat().st_dev


def _make_directory(path: Path) -> None:
    if not path.is_dir():
        path.mkdir()
        _share(path, 0o755)
        _FILES.sync_directory(str(path.parent))


def _share(path: Path, mode: int) -> None:
    """The files are encrypted, and another user on another machine must read them."""
    with contextlib.suppress(PermissionError):  # FAT and exFAT have no modes.
        path.chmod(mode)


async def _to_the_end(call: Callable[..., object], *arguments: object) -> None:
    """Like `to_thread`, but a cancellation waits, so that the file is not closed during a call."""
    running = asyncio.get_running_loop().run_in_executor(None, call, *arguments)
    try:
        await asyncio.shield(running)
    finally:
        await asyncio.wait([running])


async def _copy(job: Export, name: str, pieces: AsyncIterator[bytes]) -> None:
    path = job.folder / name
    temporary = path.with_name(path.name + NEW_SUFFIX)

    def begin() -> None:
        if job.folder.stat().st_dev != job.device:
            raise InvalidArgument(STOPPED["export"])
        for directory in reversed(Path(name).parents[:-1]):
            _make_directory(job.folder / directory)
        if path.parent.resolve() != path.parent:
            raise _occupied(job.folder)
        temporary.unlink(missing_ok=True)

    def finish() -> None:
        _share(temporary, 0o644)
        temporary.replace(path)
        _FILES.sync_directory(str(path.parent))

    await asyncio.to_thread(begin)
    file, offset = await asyncio.to_thread(_FILES.open, str(temporary), OpenMode.CREATE), 0
    try:
        async for piece in pieces:
            await _to_the_end(file.write_at, offset, [piece])
            offset += len(piece)
        await _to_the_end(file.sync)
    finally:
        await asyncio.to_thread(file.close)
    await asyncio.to_thread(finish)


async def run(files: GuestFiles, job: Export) -> None:
    """Copy the files, and count them in `job`. Raises GarageLiteError."""
    try:
        async for entry in _files_at(files, job.before_us):
            if not await asyncio.to_thread(_has_pack, job.folder, entry):
                pieces = files.content(await _version(files, entry), 0, entry.size)
                await _copy(job, entry.key.decode(), pieces)
            job.done_bytes += entry.size
        if job.done_bytes < job.total_bytes:
            raise InvalidArgument(STOPPED["export"])
    except OSError as error:
        raise _unwritable(job.folder, error) from error
