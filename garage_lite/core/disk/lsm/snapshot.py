"""Snapshots of the store: hard-linked SSTables and parity, copied WAL files and its own manifest.

SSTables are copied if they cannot be linked, because the target is on another file system or on one
without hard links. WAL files are always copied, because recycling would overwrite a linked file.
The manifest is written last. A directory without one is an unfinished snapshot, which the next
startup removes. A snapshot is itself a metadata directory and can be opened as one. These functions
block.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

from garage_lite.core.disk.fs.atomic import NO_LINK_ERRNOS, copy_file, make_directory_durably
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.lsm.parity import PARITY_PREFIX, finish, write_file
from garage_lite.core.disk.lsm.recovery import (
    DELETED_SUFFIX,
    discard_snapshot,
    has_manifest,
    is_unfinished,
    remove_snapshot,
    snapshot_folders,
    write_manifest,
)
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX, SSTableFile
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, SEQUENCE_PREFIX, numbered_path
from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.manifest import LsmManifest, SSTableEntry
from garage_lite.core.lsm.wal import WalReader
from garage_lite.core.optional import unmap_file_pages
from garage_lite.core.ports import Files, OpenMode

DATED_NAMES: Final = "????-??-??T*Z"
"""Name pattern of the snapshots that the node names."""
_COPY_BYTES: Final = MIB


class DamagedLog(StorageFailed):
    """The WAL on disk lacks a record that the open store has in memory."""


@dataclass(frozen=True, slots=True)
class WalPart:
    use: int
    length: int | None
    """Number of leading bytes to copy, or None for the whole file."""


def take_snapshot(
    files: Files,
    source: str,
    target: str,
    manifest: LsmManifest,
    log: Sequence[WalPart],
    sequence: int = 0,
) -> None:
    """Create a durable store in `target` from the files of `source` that `manifest` and `log` list.

    Raises DataDirError if `target` already exists and is not empty. Raises DamagedLog if the WAL
    lacks a record up to `sequence`. After that or an OSError, the partial snapshot is removed.
    """
    if files.exists(target) and own_names(files, target):
        raise DataDirError(f"{target} already exists")
    make_directory_durably(files, target)
    try:
        for entry in manifest.sstables:
            _add_sstable(files, source, target, entry)
        _add_log(files, source, target, log, range(manifest.sequence + 1, sequence + 1))
        if sequence:
            files.open(numbered_path(target, SEQUENCE_PREFIX, sequence), OpenMode.CREATE).close()
        files.sync_directory(target)
        write_manifest(files, target, manifest)
    except OSError, DamagedLog:
        remove_snapshot(files, target)
        raise


def prune_snapshots(
    files: Files, parent: str, keep: int, like: str, *, keep_oldest: bool, newest: str = ""
) -> None:
    """Remove the snapshots whose names match the pattern `like`, except the last `keep` in name
    order, and with `keep_oldest` also the first `keep`. A name after `newest` was given by a clock
    that was ahead, and must not displace that snapshot.

    Unfinished snapshots and the folders of deleted ones are removed too. Everything else is left in
    place, since the directory may be shared. Raises OSError.
    """
    finished = []
    for path, found in snapshot_folders(files, parent):
        name = path.rpartition("/")[2]
        is_remainder = not found and fnmatchcase(name.removesuffix(DELETED_SUFFIX), DATED_NAMES)
        if is_remainder or is_unfinished(found):
            discard_snapshot(files, path)
        elif has_manifest(found) and fnmatchcase(name, like):
            finished.append(path)
    if ahead := [path for path in finished if newest and path.rpartition("/")[2] > newest]:
        finished = ([] if keep_oldest else ahead) + [path for path in finished if path not in ahead]
    for path in finished[keep if keep_oldest else 0 : max(0, len(finished) - keep)]:
        discard_snapshot(files, path)


def _add_log(files: Files, source: str, target: str, log: Sequence[WalPart], needed: range) -> None:
    following = needed.start
    for part in log:
        path, copy = [numbered_path(each, LOG_PREFIX, part.use) for each in (source, target)]
        if files.exists(path):
            copy_file(files, path, copy, part.length)
            content, _ = read_skipping_bad_pages(files, copy)
            for record in WalReader(content, part.use, release=unmap_file_pages):
                following += record.sequence == following
    if following < needed.stop:
        raise DamagedLog(f"{source}: record {following} of the log was damaged")


def _add_sstable(files: Files, source: str, target: str, entry: SSTableEntry) -> None:
    path = numbered_path(target, SSTABLE_PREFIX, entry.number)
    if not _link(files, numbered_path(source, SSTABLE_PREFIX, entry.number), path):
        with closing(SSTableFile(files, source, entry.number, entry.size)) as sstable:
            pieces = range(0, entry.size, _COPY_BYTES)
            reader = sstable.repairing_reader() or sstable.source()
            finish(write_file(files, path, (reader.read_at(at, _COPY_BYTES) for at in pieces)))
    parity, path = [numbered_path(each, PARITY_PREFIX, entry.number) for each in (source, target)]
    if files.exists(parity) and not _link(files, parity, path):
        copy_file(files, parity, path)


def _link(files: Files, source: str, target: str) -> bool:
    """Make a hard link. Return False if that is not possible between these directories."""
    try:
        files.link(source, target)
    except OSError as error:
        if error.errno not in NO_LINK_ERRNOS:
            raise
        return False
    return True
