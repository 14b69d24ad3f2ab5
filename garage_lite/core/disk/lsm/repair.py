"""Rebuilds a usable store from the readable content of a damaged metadata directory.

Whatever parity can restore is first repaired in place. Beyond that, the repair only adds files and
quarantines files. The readable rows of each damaged SSTable are written to a replacement. If the
WAL is damaged, its intact records become the newest SSTable. A new manifest then replaces the old
one, of which a copy is kept. The new manifest records what was lost, so that the node knows at its
next startup that it must recover rows from its peers, and scan all its packs before it compacts
any.

Damaged files are moved to a separate directory, which startup never touches. A crash at any point
leaves either the original state or the repaired one.
"""

from __future__ import annotations

import errno
import itertools
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.atomic import NO_LINK_ERRNOS, make_directory_durably
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.lsm.parity import finish
from garage_lite.core.disk.lsm.recovery import (
    MANIFEST,
    MANIFEST_COPY,
    QUARANTINE_DIRECTORY,
    write_manifest,
)
from garage_lite.core.disk.lsm.sstable_files import (
    SSTABLE_PREFIX,
    SSTableFile,
    SSTableLimits,
    write_sstable,
)
from garage_lite.core.disk.lsm.wal_writer import DAMAGED_SUFFIX, numbered_path, parse_file_number
from garage_lite.core.errors import StorageFailed
from garage_lite.core.lsm.manifest import LsmManifest, SSTableEntry
from garage_lite.core.lsm.memtable import Batch, Memtable
from garage_lite.core.lsm.merge import reblock
from garage_lite.core.lsm.sstable import BLOCK_BYTES, BLOCK_ROWS, SSTableBuilder
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said

_UNBOUNDED: Final = SSTableLimits(1 << 40, 1 << 60)
"""No size limit is needed, because a replacement is no larger than its source."""
_RUN_ROWS: Final = 50_000
"""How many new rows are sorted in memory and written to one SSTable."""


class NewRows:
    """Collects any number of rows, in any order, and writes them to SSTables of bounded size.

    They become the newest rows of the store, and a later one replaces an earlier one.
    """

    def __init__(self, found: ExaminedStore, numbers: Iterator[int]) -> None:
        self.format = found.manifest.format
        """The data format that the store needs with these rows."""
        self.replace_all_lost = False
        """Whether these rows make up for all that were lost, so that no loss is recorded."""
        self._found, self._numbers = found, numbers
        self._rows: dict[bytes, bytes | None] = {}
        self._runs: list[SSTableEntry] = []

    def add(self, rows: Iterable[tuple[bytes, bytes | None]]) -> None:
        """A value of None deletes its row. Raises OSError."""
        for key, value in rows:
            self._rows[key] = value
            if len(self._rows) >= _RUN_ROWS:
                self.flush()

    def flush(self) -> list[SSTableEntry]:
        """Write the waiting rows, and return all SSTables, newest first. Raises OSError."""
        if self._rows:
            table = Memtable()
            table.update(self._rows, 0)
            self._rows = {}
            self._runs[:0] = _write_memtable(self._found, next(self._numbers), table)
        return self._runs


Rebuild = Callable[[ExaminedStore, NewRows], None]
"""Reads the salvaged rows, and adds those that follow from them. It may raise OSError."""


def repair(found: ExaminedStore, rebuild: Rebuild | None = None) -> list[str]:
    """Repair the damage that `examine` found, and store the rows that `rebuild` adds.

    One new manifest commits both, so no node ever starts on salvaged rows without the rebuilt ones.

    Return descriptions of the actions taken, which are durable by then; the list is empty if
    nothing needed doing. Raises StorageFailed. The directory is then either unchanged, or repaired
    except for files that have not been quarantined.
    """
    try:
        restored = _repair_from_redundancy(found)
        try:
            manifest, done = _prepare(found, rebuild)
        except BaseException:
            _remove_new_sstables(found)
            raise
        return restored if manifest is None else restored + done + _commit(found, manifest)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise StorageFailed(
                said(
                    t"the disk of {found.directory} has no room for the repair. Free some space,"
                    t" or copy the directory to a larger disk, and repair again"
                )
            ) from error
        raise StorageFailed(
            said(t"{found.directory} could not be repaired: {error:message}")
        ) from error


def _repair_from_redundancy(found: ExaminedStore) -> list[str]:
    done = []
    for sstable in found.repairable:
        finish(sstable.repair())
        if sstable.damage:
            raise OSError(errno.EIO, sstable.damage)
        if sstable.is_suspect:
            raise OSError(errno.ENOSPC, sstable.path)
        parity = "is intact" if sstable.has_parity else "will be written once there is space"
        done.append(f"{sstable.path.rpartition('/')[2]} has all its rows, and its parity {parity}")
    if found.is_manifest_copy_damaged and found.stored_manifest is not None:
        write_manifest(found.files, found.directory, found.stored_manifest)
        done.append(f"{MANIFEST_COPY} was written again")
    return done


def _prepare(found: ExaminedStore, rebuild: Rebuild | None) -> tuple[LsmManifest | None, list[str]]:
    """Write all new SSTables. Return the manifest that lists them, or None if none is needed."""
    numbers = itertools.count(found.next_number)
    done: list[str] = []
    sstables: list[SSTableEntry] = []
    for entry in found.manifest.sstables:
        if entry.number not in found.gaps:
            sstables.append(entry)
            continue
        made = _write_replacement(found, next(numbers), entry, found.rows_of(entry, b"", None))
        done.append(_describe_replacement(entry, made))
        sstables += [made] if made is not None else []
    flush_number = next(numbers)  # older than the new rows, also in a rebuilt manifest
    new = NewRows(found, numbers)
    if rebuild is not None:
        with closing(found.with_sstables(sstables)) as salvaged:
            rebuild(salvaged, new)
    runs = new.flush()
    sequence = found.manifest.sequence
    if runs or found.damage or found.possible_losses:
        sstables = [*runs, *_write_memtable(found, flush_number, found.memtable), *sstables]
        sequence = found.sequence  # A higher one would hide that the WAL has lost its end.
        done.append(f"the {len(found.memtable)} rows of the log were written to a segment")
    elif not (found.rewrite or found.gaps):
        return None, []
    found.files.sync_directory(found.directory)
    if found.rewrite and MANIFEST in found.files.names(found.directory):
        _copy_manifest(found, next(numbers))
    losses = [] if new.replace_all_lost else found.losses
    manifest = replace(
        found.manifest,
        sequence=sequence,
        next_number=next(numbers),
        damage=tuple(dict.fromkeys([*found.manifest.damage, *losses])),
        sstables=tuple(sstables),
        format=new.format,
    )
    return manifest, done


def _remove_new_sstables(found: ExaminedStore) -> None:
    """Give back the space that a failed repair took. The next start removes what is left."""
    with suppress(OSError):
        for name in found.files.names(found.directory):
            if (parse_file_number(name, SSTABLE_PREFIX) or 0) >= found.next_number:
                found.files.remove(f"{found.directory}/{name}")


def _write_memtable(found: ExaminedStore, number: int, table: Memtable) -> list[SSTableEntry]:
    new = SSTableEntry(number, number, 0, 0, 0, b"", b"")
    made = _write_replacement(found, number, new, table.blocks(b"", None))
    return [] if made is None else [made]


def _commit(found: ExaminedStore, manifest: LsmManifest) -> list[str]:
    """Replace the manifest, and quarantine the damaged files."""
    files, directory = found.files, found.directory
    bad = [numbered_path("", SSTABLE_PREFIX, number)[1:] for number in found.gaps]
    bad = [name for name in (*bad, *found.damaged_logs) if files.exists(f"{directory}/{name}")]
    targets = {name: _quarantine_path(files, directory, name) for name in bad}
    linked = [name for name in bad if _link(files, directory, name, targets[name])]
    write_manifest(files, directory, manifest)
    done = ["a new manifest was written"]
    for name in bad:
        if name in linked:
            files.remove(f"{directory}/{name}")
        else:
            files.rename(f"{directory}/{name}", targets[name])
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
    path = _quarantine_path(files, directory, f"{MANIFEST}-{number:016x}")
    file = files.open(path, OpenMode.CREATE)
    try:
        file.write_at(0, [data])
        file.sync()
    finally:
        file.close()
    files.sync_directory(f"{directory}/{QUARANTINE_DIRECTORY}")


def _quarantine_path(files: Files, directory: str, name: str) -> str:
    """Return an unused path. A file number can recur after a snapshot was restored."""
    stem = f"{directory}/{QUARANTINE_DIRECTORY}/{name}"
    paths = (f"{stem}{f'-{n}' if n else ''}{DAMAGED_SUFFIX}" for n in itertools.count())
    return next(path for path in paths if not files.exists(path))


def _link(files: Files, directory: str, name: str, target: str) -> bool:
    """Hard-link a file into the quarantine directory, so that it has a name at every moment.

    Return False if the file system does not support hard links.
    """
    make_directory_durably(files, f"{directory}/{QUARANTINE_DIRECTORY}")
    try:
        files.link(f"{directory}/{name}", target)
        files.sync_directory(f"{directory}/{QUARANTINE_DIRECTORY}")
    except OSError as error:
        if error.errno not in NO_LINK_ERRNOS:
            raise
        return False
    return True
