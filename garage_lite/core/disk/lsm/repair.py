"""Rebuilds a usable store from the readable content of a damaged metadata directory.

The repair only adds files and quarantines files. The readable rows of each damaged SSTable are
written to a replacement. If the WAL is damaged, its intact records become the newest SSTable. A new
manifest then replaces the old one, of which a copy is kept. The new manifest records what was lost,
so that the node knows at its next startup that it must recover rows from its peers, and scan all
its packs before it compacts any.

Damaged files are moved to a separate directory, which startup never touches. A crash at any point
leaves either the original state or the repaired one.
"""

from __future__ import annotations

import errno
import itertools
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.lsm.recovery import MANIFEST, write_manifest
from garage_lite.core.disk.lsm.sstable_files import (
    SSTABLE_PREFIX,
    SSTableFile,
    SSTableLimits,
    write_sstable,
)
from garage_lite.core.disk.lsm.wal_writer import DAMAGED_SUFFIX, numbered_path
from garage_lite.core.errors import StorageFailed
from garage_lite.core.lsm.manifest import FORMAT, LsmManifest, SSTableEntry
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES, Batch, Memtable
from garage_lite.core.lsm.merge import reblock
from garage_lite.core.lsm.sstable import BLOCK_BYTES, BLOCK_ROWS, SSTableBuilder
from garage_lite.core.ports import Files, OpenMode

QUARANTINE_DIRECTORY: Final = "damaged"
"""Subdirectory of the metadata directory that holds quarantined files."""
_NO_LINKS: Final = frozenset({errno.EXDEV, errno.EPERM, errno.EMLINK, errno.EOPNOTSUPP})
_UNBOUNDED: Final = SSTableLimits(1 << 40, 1 << 60)
"""No size limit is needed, because a replacement is no larger than its source."""
_RUN_ROWS: Final = 50_000
"""How many index rows are sorted in memory and written to one SSTable."""


def repair(
    found: ExaminedStore,
    rows: Sequence[tuple[bytes, bytes]] = (),
    index_rows: Iterable[tuple[bytes, bytes | None]] = (),
) -> list[str]:
    """Repair the damage that `examine` found, and write `rows` as the newest rows.

    `index_rows` are any number of further rows, in any order. They index pack files, so a store
    that gets any has the newest data format. The iterable may read `found` and raise OSError.

    Return descriptions of the actions taken, which are durable by then; the list is empty if
    nothing needed doing. Raises StorageFailed. The directory is then either unchanged, or repaired
    except for files that have not been quarantined.
    """
    try:
        numbers = itertools.count(found.next_number)
        flush_number = next(numbers)  # older than the index rows, also in a rebuilt manifest
        runs = _write_runs(found, numbers, iter(index_rows))
        flushed = bool(rows or runs or found.damaged_logs or found.possible_losses)
        if not (found.rewrite or found.gaps or flushed):
            return []
        return _repair(found, rows, runs, numbers, flush_number if flushed else None)
    except OSError as error:
        raise StorageFailed(f"{found.directory} could not be repaired: {error}") from error


def _write_runs(
    found: ExaminedStore, numbers: Iterator[int], rows: Iterator[tuple[bytes, bytes | None]]
) -> list[SSTableEntry]:
    """Write rows to SSTables of bounded size, and return their entries, newest first."""
    runs: list[SSTableEntry] = []
    while True:
        table = Memtable()
        table.update(dict(itertools.islice(rows, _RUN_ROWS)), 0)
        if not table:
            return runs
        runs[:0] = _write_memtable(found, next(numbers), table)


def _write_memtable(found: ExaminedStore, number: int, table: Memtable) -> list[SSTableEntry]:
    new = SSTableEntry(number, number, 0, 0, 0, b"", b"")
    made = _write_replacement(found, number, new, table.blocks(b"", None))
    return [] if made is None else [made]


def _repair(
    found: ExaminedStore,
    rows: Sequence[tuple[bytes, bytes]],
    runs: Sequence[SSTableEntry],
    numbers: Iterator[int],
    flush_number: int | None,
) -> list[str]:
    files, directory = found.files, found.directory
    done: list[str] = []
    sstables: list[SSTableEntry] = []
    for entry in found.manifest.sstables:
        if entry.number not in found.gaps:
            sstables.append(entry)
            continue
        made = _write_replacement(found, next(numbers), entry, found.rows_of(entry, b"", None))
        done.append(_describe_replacement(entry, made))
        sstables += [made] if made is not None else []
    sequence = found.manifest.sequence
    if flush_number is not None:
        size = sum([len(k) + len(v) + ROW_OVERHEAD_BYTES for k, v in rows])
        found.memtable.update(dict(rows), size)
        sstables = [*runs, *_write_memtable(found, flush_number, found.memtable), *sstables]
        sequence = found.sequence + bool(rows or runs)
        done.append(f"the {len(found.memtable)} rows of the log were written to a segment")
    files.sync_directory(directory)
    damage = [*found.manifest.damage, *found.damage, *found.lost.values(), *found.possible_losses]
    if found.rewrite and MANIFEST in files.names(directory):
        _copy_manifest(found, next(numbers))
    manifest = LsmManifest(
        found.manifest.store_id,
        sequence,
        next(numbers),
        tuple(dict.fromkeys(damage)),
        tuple(sstables),
        FORMAT if runs else found.manifest.format,
    )
    bad = [numbered_path("", SSTABLE_PREFIX, number)[1:] for number in found.gaps]
    bad = [name for name in (*bad, *found.damaged_logs) if files.exists(f"{directory}/{name}")]
    linked = [name for name in bad if _link_into_quarantine(files, directory, name)]
    write_manifest(files, directory, manifest)
    done.append("a new manifest was written")
    for name in bad:
        if name in linked:
            files.remove(f"{directory}/{name}")
        else:
            files.rename(f"{directory}/{name}", _quarantine_path(directory, name))
        done.append(f"{name} was moved to {directory}/{QUARANTINE_DIRECTORY}")
    if bad:
        files.sync_directory(f"{directory}/{QUARANTINE_DIRECTORY}")
        files.sync_directory(directory)
    return done


def _describe_replacement(entry: SSTableEntry, made: SSTableEntry | None) -> str:
    kept = 0 if made is None else made.rows
    return f"{kept} valid rows of segment {entry.number:016x} were written to a new segment"


def _write_replacement(
    found: ExaminedStore, number: int, model: SSTableEntry, batches: Iterator[Batch]
) -> SSTableEntry | None:
    """Write the rows to a durable SSTable that takes the position of `model`.

    Return its manifest entry, or None if there were no rows.
    """
    files, directory = found.files, found.directory
    builder = SSTableBuilder(number, found.suffix_bytes)
    blocks = reblock(batches, BLOCK_ROWS, BLOCK_BYTES)
    steps = write_sstable(files, directory, builder, number, blocks, _UNBOUNDED)
    for _ in steps:
        pass
    if not builder.rows:
        return None
    opened = SSTableFile(files, directory, number)
    opened.close()
    if opened.damage:
        raise OSError(errno.EIO, f"a newly written segment can't be read: {opened.damage}")
    return replace(
        model,
        number=number,
        rows=builder.rows,
        size=builder.size,
        first=builder.first,
        last=builder.last,
    )


def _copy_manifest(found: ExaminedStore, number: int) -> None:
    """Save a copy of the damaged manifest."""
    files, directory = found.files, found.directory
    data, _ = read_skipping_bad_pages(files, f"{directory}/{MANIFEST}")
    make_directory_durably(files, f"{directory}/{QUARANTINE_DIRECTORY}")
    file = files.open(_quarantine_path(directory, f"{MANIFEST}-{number:016x}"), OpenMode.CREATE)
    try:
        file.write_at(0, [data])
        file.sync()
    finally:
        file.close()
    files.sync_directory(f"{directory}/{QUARANTINE_DIRECTORY}")


def _quarantine_path(directory: str, name: str) -> str:
    return f"{directory}/{QUARANTINE_DIRECTORY}/{name}{DAMAGED_SUFFIX}"


def _link_into_quarantine(files: Files, directory: str, name: str) -> bool:
    """Hard-link a file into the quarantine directory, so that it has a name at every moment.

    Return False if the file system does not support hard links.
    """
    make_directory_durably(files, f"{directory}/{QUARANTINE_DIRECTORY}")
    target = _quarantine_path(directory, name)
    try:
        if files.exists(target):  # left by an interrupted repair
            files.remove(target)
        files.link(f"{directory}/{name}", target)
        files.sync_directory(f"{directory}/{QUARANTINE_DIRECTORY}")
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        return False
    return True
