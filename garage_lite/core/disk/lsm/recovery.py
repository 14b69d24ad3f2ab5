"""Opens a metadata directory: reads the manifest, replays the WAL and removes garbage.

These functions block. They run in an executor before the store is constructed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX, SSTableFile
from garage_lite.core.disk.lsm.wal_writer import (
    DAMAGED_SUFFIX,
    LOG_PREFIX,
    SPARE_PREFIX,
    numbered_path,
    parse_file_number,
)
from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.lsm.compaction import with_drop
from garage_lite.core.lsm.manifest import LsmManifest, decode_manifest, encode_manifest
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES, Memtable
from garage_lite.core.lsm.wal import DROP, PAGE_BYTES, WalReader
from garage_lite.core.ports import Files, OpenMode

MANIFEST: Final = "manifest"
MANIFEST_NEW: Final = "manifest.new"
SNAPSHOTS: Final = "snapshots"


@dataclass
class Recovered:
    manifest: LsmManifest
    sequence: int
    """Sequence number of the newest record found."""
    next_number: int
    memtable: Memtable = field(default_factory=Memtable)
    opened: dict[int, SSTableFile] = field(default_factory=dict)
    closed: list[tuple[int, int]] = field(default_factory=list)
    ends: dict[int, int] = field(default_factory=dict)
    """The offset after the last record of each WAL file, by use."""
    spares: list[int] = field(default_factory=list)
    damaged: set[int] = field(default_factory=set)
    """Uses of the closed WAL files that could not be read completely."""
    quarantined: list[str] = field(default_factory=list)


def write_manifest(files: Files, directory: str, manifest: LsmManifest) -> None:
    """Replace the manifest and return once it is durable."""
    new = f"{directory}/{MANIFEST_NEW}"
    if files.exists(new):
        files.remove(new)
    file = files.open(new, OpenMode.CREATE)
    try:
        file.write_at(0, [encode_manifest(manifest)])
        file.sync()
    finally:
        file.close()
    files.rename(new, f"{directory}/{MANIFEST}")
    files.sync_directory(directory)


def read_whole(files: Files, path: str) -> bytes:
    file = files.open(path, OpenMode.READ)
    try:
        return file.read_at(0, file.size())
    finally:
        file.close()


def recover(files: Files, directory: str, new_id: bytes, log_file_bytes: int) -> Recovered:
    """Recover the store in a directory. An empty or missing one becomes a new store with id
    `new_id`.

    Raises DataDirError if it is not a Garage Lite metadata directory, and StorageFailed if it
    cannot be read.
    """
    try:
        manifest = _read_manifest(files, directory, new_id)
        found = Recovered(manifest, manifest.sequence, manifest.next_number)
        names = files.names(directory)
        for prefix in (LOG_PREFIX, SPARE_PREFIX, SSTABLE_PREFIX):
            numbers = [n for name in names if (n := parse_file_number(name, prefix)) is not None]
            found.next_number = max(found.next_number, *[n + 1 for n in numbers], 1)
        _find_spares(files, directory, names, found, log_file_bytes)
        found.quarantined += [name for name in names if name.endswith(DAMAGED_SUFFIX)]
        _replay(files, directory, names, found)
        _remove_garbage(files, directory, names, found)
        _trim_if_stuck(files, directory, found, log_file_bytes)
        for entry in found.manifest.sstables:
            found.opened[entry.number] = SSTableFile(files, directory, entry.number)
    except (PermissionError, NotADirectoryError, FileNotFoundError) as error:
        raise DataDirError(f"the metadata directory {directory} can't be used: {error}") from error
    except OSError as error:
        raise StorageFailed(f"the metadata in {directory} can't be read: {error}") from error
    return found


def _read_manifest(files: Files, directory: str, new_id: bytes) -> LsmManifest:
    path = f"{directory}/{MANIFEST}"
    if files.exists(path):
        return decode_manifest(read_whole(files, path))
    make_directory_durably(files, directory)
    unexpected = [n for n in files.names(directory) if n != MANIFEST_NEW]
    if unexpected:
        raise DataDirError(
            f"{directory} holds files but no metadata manifest (for example {unexpected[0]}): it "
            "is not a metadata directory, or its manifest was lost. Use an empty directory, or "
            "restore a snapshot"
        )
    manifest = LsmManifest(new_id)
    write_manifest(files, directory, manifest)
    return manifest


def _find_spares(
    files: Files, directory: str, names: list[str], found: Recovered, log_file_bytes: int
) -> None:
    for name in names:
        number = parse_file_number(name, SPARE_PREFIX)
        if number is None:
            continue
        if files.file_size(f"{directory}/{name}") == log_file_bytes:
            found.spares.append(number)
        else:
            files.remove(f"{directory}/{name}")


def _replay(files: Files, directory: str, names: list[str], found: Recovered) -> None:
    uses = [use for name in names if (use := parse_file_number(name, LOG_PREFIX)) is not None]
    damage = list(found.manifest.damage)
    for place, use in enumerate(uses):
        path = numbered_path(directory, LOG_PREFIX, use)
        content, holes = read_skipping_bad_pages(files, path)
        reader = WalReader(content, use, holes, found.manifest.sequence)
        last = 0
        for record in reader:
            last = record.sequence
            if last <= found.manifest.sequence:
                continue
            if last > found.sequence + 1 and not reader.damage:
                damage.append(f"{path}: records {found.sequence + 1} to {last - 1} are missing")
                found.damaged.update(uses[max(0, place - 1) : place + 1])
            found.sequence = max(found.sequence, last)
            _apply(found, record.kind, record.rows)
        if reader.damage and holes:
            # Unlike corruption, a read error may be transient, and the records may be readable
            # later.
            raise StorageFailed(f"{path} can't be read: {reader.damage}")
        if reader.damage:
            damage.append(f"{path}: {reader.damage}")
        if reader.damage or holes:  # never reuse a file that cannot be read
            found.damaged.add(use)
        if last:
            file = files.open(path, OpenMode.UPDATE)
            file.sync()
            file.close()
        found.ends[use] = reader.end
        found.closed.append((use, last or found.sequence))
    found.manifest = replace(found.manifest, damage=tuple(dict.fromkeys(damage)))


def _trim_if_stuck(files: Files, directory: str, found: Recovered, log_file_bytes: int) -> None:
    """Free the unwritten ends of the WAL files if there is no room to flush their rows.

    A file is not written to again after a restart. Without this, a few restarts would use up all of
    the WAL's reserved space.
    """
    room = files.free_bytes(directory) + (log_file_bytes if found.spares else 0)
    if room >= found.memtable.bytes + log_file_bytes // 16:
        return
    for use, end in found.ends.items():
        path, end = numbered_path(directory, LOG_PREFIX, use), end + -end % PAGE_BYTES
        if use not in found.damaged and end < files.file_size(path):
            file = files.open(path, OpenMode.UPDATE)
            try:
                file.truncate(end)
                file.sync()
            finally:
                file.close()


def _apply(found: Recovered, kind: int, rows: list[Any]) -> None:
    if kind == DROP:
        for start, end in rows:
            found.memtable.drop(start, end)
            sstables = with_drop(found.manifest.sstables, (start, end))
            found.manifest = replace(found.manifest, sstables=sstables)
        return
    size = sum([len(k) + len(v or b"") + ROW_OVERHEAD_BYTES for k, v in rows])
    found.memtable.update(dict(rows), size)


def _remove_garbage(files: Files, directory: str, names: list[str], found: Recovered) -> None:
    """Remove unfinished snapshots and the SSTables that the manifest does not list."""
    live = {entry.number for entry in found.manifest.sstables}
    for name in names:
        number = parse_file_number(name, SSTABLE_PREFIX)
        if (number is not None and number not in live) or name == MANIFEST_NEW:
            files.remove(f"{directory}/{name}")
    if SNAPSHOTS + "/" in names:
        for name in files.names(f"{directory}/{SNAPSHOTS}"):
            snapshot = f"{directory}/{SNAPSHOTS}/{name.rstrip('/')}"
            if name.endswith("/") and is_unfinished(files.names(snapshot)):
                remove_snapshot(files, snapshot)


def is_unfinished(names: Sequence[str]) -> bool:
    """Return whether the names are exclusively files of a snapshot that has no manifest yet."""
    return bool(names) and all(
        name == MANIFEST_NEW
        or parse_file_number(name, SSTABLE_PREFIX) is not None
        or parse_file_number(name, LOG_PREFIX) is not None
        for name in names
    )


def remove_snapshot(files: Files, path: str) -> None:
    """Remove a snapshot directory. The manifest is removed first, so that a partial snapshot never
    looks complete."""
    names = files.names(path)
    for name in sorted(names, key=lambda name: name != MANIFEST):
        files.remove(f"{path}/{name}")
    files.remove_directory(path)
