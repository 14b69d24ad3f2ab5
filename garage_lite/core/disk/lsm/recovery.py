"""Opens a metadata directory: reads the manifest, replays the WAL and removes garbage.

These functions block. They run in an executor before the store is constructed.

The manifest is stored twice. Both files are durable before anything that an earlier manifest needs
is removed, so after a crash between the two writes either one is right. In a stored directory
the second may be far older than the first, so it is used only if all of its files still exist.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from garage_lite.core.disk.fs.atomic import (
    NEW_SUFFIX,
    make_directory_durably,
    read_whole,
    write_and_rename,
)
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.fs.foreign import own_names, remove_if_unused
from garage_lite.core.disk.lsm.parity import NOT_DAMAGE_ERRNOS, PARITY_PREFIX
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX, SSTableFile
from garage_lite.core.disk.lsm.wal_writer import (
    DAMAGED_SUFFIX,
    LOG_PREFIX,
    NO_SPACE_ERRNOS,
    SEQUENCE_PREFIX,
    SPARE_PREFIX,
    numbered_path,
    numbers_in,
    parse_file_number,
    recorded_sequence,
)
from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.limits import MEMORY_BLOOM_FILTERS
from garage_lite.core.lsm.compaction import with_drop
from garage_lite.core.lsm.manifest import (
    LsmManifest,
    correct_bit_flip,
    decode_manifest,
    encode_manifest,
)
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES, Memtable
from garage_lite.core.lsm.wal import DROP, PAGE_BYTES, WalReader
from garage_lite.core.optional import unmap_file_pages
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said

_log: Final = logging.getLogger(__name__)

MANIFEST: Final = "manifest"
MANIFEST_COPY: Final = "manifest.copy"
MANIFEST_NEW: Final = "manifest.new"
SNAPSHOTS: Final = "snapshots"
DELETED_SUFFIX: Final = ".deleted"
"""Marks the folder of a removed snapshot, in which another program's files remain."""
QUARANTINE_DIRECTORY: Final = "damaged"
"""Subdirectory of the metadata directory that holds quarantined files."""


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
    written: LsmManifest | None = None
    """The manifest as it is on disk."""
    recorded: int = 0
    """The number in the name of the sequence file."""
    repaired: list[str] = field(default_factory=list)
    """Descriptions of damage that has cost nothing."""
    is_read_only: bool = False
    """Whether the file system refuses writes. Nothing has then been repaired or removed."""


def write_manifest(files: Files, directory: str, manifest: LsmManifest) -> None:
    """Replace both copies of the manifest and return once they are durable."""
    content = encode_manifest(manifest)
    is_first = not files.exists(f"{directory}/{MANIFEST}")
    write_and_rename(files, f"{directory}/{MANIFEST}", content)
    if is_first:  # After a power cut, a copy without a manifest would look like damage.
        files.sync_directory(directory)
    _replace_copy(files, directory, content)
    files.sync_directory(directory)


def _replace_copy(files: Files, directory: str, content: bytes) -> None:
    """Replace the second copy. A full disk does without one, so that deleting still works."""
    path = f"{directory}/{MANIFEST_COPY}"
    try:
        write_and_rename(files, path, content)
    except OSError as error:
        if error.errno not in NO_SPACE_ERRNOS:
            raise
        if files.exists(path + NEW_SUFFIX):
            files.remove(path + NEW_SUFFIX)
        if _read_if_possible(files, path) not in (None, content):
            files.remove(path)


def repair_manifest(files: Files, directory: str, manifest: LsmManifest) -> str:
    """Make both copies on disk equal `manifest`. Return a description of the damage, or ""."""
    content = encode_manifest(manifest)
    paths = [f"{directory}/{name}" for name in (MANIFEST, MANIFEST_COPY)]
    line = ""
    try:
        for path in filter(files.exists, paths):
            files.uncache(path)
        first, second = [_read_if_possible(files, path) for path in paths]
        if first != content or second not in (None, content):
            line = f"{paths[first == content]}: restored from redundancy"
        if first != content or second != content:
            write_manifest(files, directory, manifest)
    except OSError as error:
        _log.warning("%s could not be verified or repaired: %s", paths[0], error)
    return line


class LoadedManifest(NamedTuple):
    manifest: LsmManifest
    damaged: str
    """The name of the copy that is damaged, or ""."""
    is_in_both: bool


def load_manifest(files: Files, directory: str, names: Sequence[str]) -> LoadedManifest | None:
    """Return the current manifest from either copy, or None if neither can be trusted.

    Nothing is written. Raises OSError, or DataDirError if the format is not supported.
    """
    content = _read_if_possible(files, f"{directory}/{MANIFEST}")
    copied = _read_if_possible(files, f"{directory}/{MANIFEST_COPY}")
    first = _decoded(content)
    if first is not None and copied == content:
        return LoadedManifest(first, "", is_in_both=True)
    try:
        second = _decoded(copied)
    except DataDirError:
        if first is None:
            raise
        return LoadedManifest(first, "", is_in_both=False)  # left by a newer version
    if second is not None and (first is None or _supersedes(second, first)):
        is_needed = first is None or not _is_current(files, directory, names, first)
        if is_needed and _is_current(files, directory, names, second):
            return LoadedManifest(second, MANIFEST, is_in_both=False)
    if first is not None:
        is_damaged = copied is not None and second is None
        return LoadedManifest(first, MANIFEST_COPY if is_damaged else "", is_in_both=False)
    corrected = _decoded(correct_bit_flip(content or b""))
    return None if corrected is None else LoadedManifest(corrected, MANIFEST, is_in_both=False)


def _read_if_possible(files: Files, path: str) -> bytes | None:
    """Return a file's content, None if it does not exist, or no bytes if the disk fails."""
    try:
        return read_whole(files, path)
    except OSError as error:
        if error.errno in NOT_DAMAGE_ERRNOS:
            raise
        return b""


def _decoded(content: bytes | None) -> LsmManifest | None:
    try:
        return decode_manifest(content or b"")
    except StorageFailed, ValueError, TypeError, LookupError:
        return None


def _supersedes(one: LsmManifest, other: LsmManifest) -> bool:
    return one.store_id == other.store_id and one.next_number > other.next_number


def _is_current(files: Files, directory: str, names: Sequence[str], manifest: LsmManifest) -> bool:
    """Return whether a manifest's SSTables exist and the WAL continues where they end."""
    present = set(numbers_in(names, SSTABLE_PREFIX))
    listed = {entry.number for entry in manifest.sstables}
    if not listed <= present:
        return False
    for use in numbers_in(names, LOG_PREFIX):
        content, _ = read_skipping_bad_pages(files, numbered_path(directory, LOG_PREFIX, use))
        for record in WalReader(content, use, release=unmap_file_pages):
            if record.sequence > manifest.sequence:
                return record.sequence == manifest.sequence + 1
    # Without newer records, a finished SSTable that is not listed may be a later flush. If it has
    # parity, it is from this release, whose sequence file would reveal that.
    for number in present - listed - set(numbers_in(names, PARITY_PREFIX)):
        with closing(SSTableFile(files, directory, number)) as unlisted:
            if unlisted.footer is not None and number >= manifest.next_number:
                return False
    return recorded_sequence(names) <= manifest.sequence


def is_read_only(files: Files, directory: str) -> bool:
    """Return whether there is a store whose file system refuses writes. This changes nothing."""
    try:
        files.open(f"{directory}/{MANIFEST}", OpenMode.UPDATE).close()
    except OSError as error:  # `recover` reports the others
        return error.errno == errno.EROFS
    return False


def recover(
    files: Files,
    directory: str,
    new_id: bytes,
    log_file_bytes: int,
    may_be_read_only: bool = False,
    *,
    only_reads: bool = False,
) -> Recovered:
    """Recover the store in a directory. An empty or missing one becomes a new store with id
    `new_id`. With `only_reads`, no file is changed.

    Raises DataDirError if it is not a Garage Lite metadata directory, and StorageFailed if it
    cannot be read.
    """
    try:
        only_reads = only_reads or (may_be_read_only and is_read_only(files, directory))
        found = _read_manifest(files, directory, new_id, only_reads=only_reads)
        names = own_names(files, directory)
        for prefix in (LOG_PREFIX, SPARE_PREFIX, SSTABLE_PREFIX):
            found.next_number = max(
                found.next_number, *[n + 1 for n in numbers_in(names, prefix)], 1
            )
        _find_spares(files, directory, names, found, log_file_bytes)
        found.quarantined += [name for name in names if name.endswith(DAMAGED_SUFFIX)]
        _replay(files, directory, names, found)
        room = MEMORY_BLOOM_FILTERS
        for entry in found.manifest.sstables:
            opened = SSTableFile(files, directory, entry.number, entry.size, room)
            found.opened[entry.number] = opened
            room -= opened.filter_bytes
        if not only_reads:
            _remove_garbage(files, directory, names, found)
            _trim_if_stuck(files, directory, found, log_file_bytes)
    except (PermissionError, NotADirectoryError, FileNotFoundError) as error:
        raise DataDirError(
            said(t"the metadata directory {directory} can't be used: {error:message}")
        ) from error
    except OSError as error:
        raise StorageFailed(
            said(t"the metadata in {directory} can't be read: {error:message}")
        ) from error
    return found


def _read_manifest(files: Files, directory: str, new_id: bytes, *, only_reads: bool) -> Recovered:
    """Load or create the manifest, and bring its two copies into agreement."""
    if not files.exists(f"{directory}/{MANIFEST}"):
        make_directory_durably(files, directory)
    names = own_names(files, directory)
    loaded = load_manifest(files, directory, names)
    if loaded is None:
        loaded = LoadedManifest(LsmManifest(new_id), "", is_in_both=False)
        _refuse_unless_empty(directory, names)
    manifest = loaded.manifest
    found = Recovered(manifest, manifest.sequence, manifest.next_number, written=manifest)
    if only_reads:
        return replace(found, is_read_only=True)
    if loaded.damaged:
        found.repaired.append(f"{directory}/{loaded.damaged}: restored from redundancy")
    if MANIFEST in names and loaded.damaged != MANIFEST:
        if not loaded.is_in_both:
            files.sync_directory(directory)  # The copy must not outlive a manifest that is older.
            _replace_copy(files, directory, encode_manifest(manifest))
            files.sync_directory(directory)
        return found
    try:
        write_manifest(files, directory, manifest)
    except OSError as error:
        if not loaded.damaged or error.errno not in NO_SPACE_ERRNOS:
            raise
        _log.warning("%s/%s can't be rewritten yet: %s", directory, MANIFEST, error)
    return found


def _refuse_unless_empty(directory: str, names: Sequence[str]) -> None:
    if MANIFEST in names:
        raise StorageFailed("the metadata manifest is damaged")
    if numbers_in(names, SSTABLE_PREFIX) or numbers_in(names, LOG_PREFIX):
        raise StorageFailed(f"the metadata manifest in {directory} is missing")
    unexpected = [name for name in names if name not in (MANIFEST_NEW, MANIFEST_COPY + NEW_SUFFIX)]
    if unexpected:
        raise DataDirError(
            said(
                t"{directory} holds files but no metadata manifest (for example {unexpected[0]}):"
                t" it is not a metadata directory, or its manifest was lost. Use an empty"
                t" directory, or restore a snapshot"
            )
        )


def _find_spares(
    files: Files, directory: str, names: list[str], found: Recovered, log_file_bytes: int
) -> None:
    for name in names:
        number = parse_file_number(name, SPARE_PREFIX)
        if number is None:
            continue
        if files.file_size(f"{directory}/{name}") == log_file_bytes:
            found.spares.append(number)
        elif not found.is_read_only:
            files.remove(f"{directory}/{name}")


def _replay(files: Files, directory: str, names: list[str], found: Recovered) -> None:
    uses = numbers_in(names, LOG_PREFIX)
    damage = list(found.manifest.damage)
    for place, use in enumerate(uses):
        path = numbered_path(directory, LOG_PREFIX, use)
        content, holes = read_skipping_bad_pages(files, path)
        reader = WalReader(content, use, holes, found.manifest.sequence, unmap_file_pages)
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
            raise StorageFailed(said(t"{path} can't be read: {reader.damage:message}"))
        if reader.damage:
            damage.append(f"{path}: {reader.damage}")
        if reader.damage or holes:  # never reuse a file that cannot be read
            found.damaged.add(use)
        if last and not found.is_read_only:
            file = files.open(path, OpenMode.UPDATE)
            file.sync()
            file.close()
        found.ends[use] = reader.end
        found.closed.append((use, last or found.sequence))
    found.recorded = recorded_sequence(names)
    if found.recorded > found.sequence:
        damage.append(": ".join(missing_end(directory, uses, found.sequence, found.recorded)))
        found.damaged.update(uses[-1:])
        found.sequence = found.recorded  # so that no number is used twice
    found.manifest = replace(found.manifest, damage=tuple(dict.fromkeys(damage)))


def _trim_if_stuck(files: Files, directory: str, found: Recovered, log_file_bytes: int) -> None:
    """Free the unwritten ends of the WAL files if there is no room to flush their rows.

    A file is not written to again after a restart. Without this, a few restarts would use up all of
    the WAL's reserved space.
    """
    # The first write may take a spare file before the flush can release it.
    room = files.free_bytes(directory) + (log_file_bytes if len(found.spares) > 1 else 0)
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


def missing_end(directory: str, uses: Sequence[int], found: int, recorded: int) -> tuple[str, str]:
    """Return the path and the description for a WAL that ends with record `found`, although it
    once reached `recorded`."""
    path = numbered_path(directory, LOG_PREFIX, uses[-1]) if uses else f"{directory}/{LOG_PREFIX}*"
    return path, f"records {found + 1} to {recorded} are missing from the end of the log"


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
    """Remove unfinished files and snapshots, and the SSTables that the manifest does not list.

    After any damage, the manifest may be incomplete or outdated, so those SSTables are quarantined.
    """
    live = {entry.number for entry in found.manifest.sstables}
    is_doubtful = bool(
        found.manifest.damage or found.repaired or any(s.damage for s in found.opened.values())
    )
    for name in names:
        number = parse_file_number(name, SSTABLE_PREFIX) or parse_file_number(name, PARITY_PREFIX)
        is_unlisted = number is not None and number not in live
        is_outdated = parse_file_number(name, SEQUENCE_PREFIX) not in (None, found.recorded)
        if is_unlisted and is_doubtful:
            _quarantine(files, directory, name)
        elif is_unlisted or is_outdated or (name.endswith(NEW_SUFFIX) and _is_store_file(name)):
            files.remove(f"{directory}/{name}")
    if SNAPSHOTS + "/" in names:
        for snapshot, content in snapshot_folders(files, f"{directory}/{SNAPSHOTS}"):
            if is_unfinished(content):
                discard_snapshot(files, snapshot)


def _quarantine(files: Files, directory: str, name: str) -> None:
    target = f"{directory}/{QUARANTINE_DIRECTORY}/{name}"
    while files.exists(target + DAMAGED_SUFFIX):
        target += "+"
    try:
        make_directory_durably(files, f"{directory}/{QUARANTINE_DIRECTORY}")
        files.rename(f"{directory}/{name}", target + DAMAGED_SUFFIX)
    except OSError as error:
        if error.errno not in NO_SPACE_ERRNOS:
            raise
        _log.warning("%s/%s can't be quarantined: %s", directory, name, error)


def _is_store_file(name: str) -> bool:
    name = name.removesuffix(NEW_SUFFIX)
    prefixes = (SSTABLE_PREFIX, PARITY_PREFIX, LOG_PREFIX, SEQUENCE_PREFIX)
    return name in (MANIFEST, MANIFEST_COPY) or any(numbers_in([name], p) for p in prefixes)


def set_position(files: Files, directory: str, store_id: bytes, sequence: int) -> None:
    """Give a closed store, all of whose rows are in SSTables, another id and sequence number.

    A crash can leave the store unusable. Raises OSError or StorageFailed.
    """
    names = own_names(files, directory)
    manifest = decode_manifest(read_whole(files, f"{directory}/{MANIFEST}") or b"")
    used = [*numbers_in(names, LOG_PREFIX), *numbers_in(names, SPARE_PREFIX)]
    for name in names:
        if name.startswith((LOG_PREFIX, SEQUENCE_PREFIX)):
            files.remove(f"{directory}/{name}")
    next_number = max([manifest.next_number, *(number + 1 for number in used)])
    moved = replace(manifest, store_id=store_id, sequence=sequence, next_number=next_number)
    write_manifest(files, directory, moved)


def snapshot_folders(files: Files, parent: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the path and the entries of each folder in `parent` that may be a snapshot.

    The directory may be shared, so a folder that this user may not read is somebody else's.
    """
    for name in own_names(files, parent):
        if name.endswith("/"):
            path = f"{parent}/{name[:-1]}"
            try:
                names = own_names(files, path)
            except PermissionError, FileNotFoundError:
                continue
            yield path, names


def has_manifest(names: Sequence[str]) -> bool:
    return MANIFEST in names or MANIFEST_COPY in names


def has_store_files(names: Sequence[str]) -> bool:
    """Return whether a folder has files of a store. Other software has a `manifest` too."""
    return any(_is_store_file(name) for name in names if name != MANIFEST)


def is_unfinished(names: Sequence[str]) -> bool:
    """Return whether the names are exclusively files of a snapshot that has no manifest yet."""
    return bool(names) and not has_manifest(names) and all(map(_is_store_file, names))


def remove_snapshot(files: Files, path: str) -> None:
    """Remove a snapshot directory. The manifest is removed first, so that a partial snapshot never
    looks complete."""
    names = [name for name in own_names(files, path) if not name.endswith("/")]
    for name in sorted(names, key=lambda name: name not in (MANIFEST, MANIFEST_COPY)):
        files.remove(f"{path}/{name}")
    remove_if_unused(files, path)


def discard_snapshot(files: Files, path: str) -> None:
    """Remove a snapshot that an operator could choose by its name. If only another program's files
    keep its folder from being removed, rename it: restored, it would be an empty store."""
    remove_snapshot(files, path)
    if path.endswith(DELETED_SUFFIX) or not files.exists(path) or own_names(files, path):
        return
    try:
        files.rename(path, path + DELETED_SUFFIX)
    except OSError as error:
        _log.warning("%s is no longer a snapshot, but can't be removed or renamed: %s", path, error)
    else:
        _log.info(
            "The snapshot %s was deleted. Its folder stays as %s, because the node may not remove"
            " another program's files in it. You can delete that folder",
            path,
            path.rpartition("/")[2] + DELETED_SUFFIX,
        )
