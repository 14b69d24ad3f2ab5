"""Snapshots of the store: hard-linked SSTables, copied WAL files and a separate manifest.

SSTables are copied if they cannot be linked, because the target is on another file system or on one
without hard links. WAL files are always copied, because recycling would overwrite a linked file.
The manifest is written last. A directory without one is an unfinished snapshot, which the next
startup removes. A snapshot is itself a metadata directory and can be opened as one. These functions
block.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.lsm.recovery import (
    MANIFEST,
    is_unfinished,
    remove_snapshot,
    write_manifest,
)
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, numbered_path
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.manifest import LsmManifest
from garage_lite.core.ports import Files, OpenMode

_COPY_BYTES: Final = MIB
_NO_LINKS: Final = frozenset({errno.EXDEV, errno.EPERM, errno.EMLINK, errno.EOPNOTSUPP})


@dataclass(frozen=True, slots=True)
class WalPart:
    use: int
    length: int | None
    """Number of leading bytes to copy, or None for the whole file."""


def take_snapshot(
    files: Files, source: str, target: str, manifest: LsmManifest, log: Sequence[WalPart]
) -> None:
    """Create a durable store in `target` from the files of `source` that `manifest` and `log` list.

    Raises DataDirError if `target` already exists and is not empty. Raises OSError after removing
    the partial snapshot.
    """
    if files.exists(target) and files.names(target):
        raise DataDirError(f"{target} already exists")
    make_directory_durably(files, target)
    try:
        for entry in manifest.sstables:
            _link(
                files,
                numbered_path(source, SSTABLE_PREFIX, entry.number),
                numbered_path(target, SSTABLE_PREFIX, entry.number),
            )
        for part in log:
            path = numbered_path(source, LOG_PREFIX, part.use)
            _copy(files, path, numbered_path(target, LOG_PREFIX, part.use), part.length)
        files.sync_directory(target)
        write_manifest(files, target, manifest)
    except OSError:
        remove_snapshot(files, target)
        raise


def prune_snapshots(files: Files, parent: str, keep: int, like: str) -> None:
    """Remove the snapshots whose names match the pattern `like`, except the last `keep` in name
    order.

    Unfinished snapshots are removed too. Everything else is left in place, since the directory may
    be shared. Raises OSError.
    """
    finished = []
    for name in files.names(parent):
        path = f"{parent}/{name.removesuffix('/')}"
        if not name.endswith("/"):
            continue
        found = files.names(path)
        if is_unfinished(found):
            remove_snapshot(files, path)
        elif MANIFEST in found and fnmatchcase(name, f"{like}/"):
            finished.append(path)
    for path in finished[: max(0, len(finished) - keep)]:
        remove_snapshot(files, path)


def _link(files: Files, source: str, target: str) -> None:
    try:
        files.link(source, target)
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        _copy(files, source, target, None)


def _copy(files: Files, source: str, target: str, length: int | None) -> None:
    reader = files.open(source, OpenMode.READ)
    try:
        writer = files.open(target, OpenMode.CREATE)
        try:
            end = reader.size() if length is None else length
            for offset in range(0, end, _COPY_BYTES):
                piece = reader.read_at(offset, min(_COPY_BYTES, end - offset))
                writer.write_at(offset, [piece])
            writer.sync()
        finally:
            writer.close()
    finally:
        reader.close()
