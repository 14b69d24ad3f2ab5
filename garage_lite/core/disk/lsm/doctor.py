"""Offline check of a metadata directory: reports damage and gives access to all intact rows.

The check is read-only. Where the store would refuse to open or would report a row as unknown, it
reports the problem and continues with what is readable. As in a running node, the rows of the WAL
are held in memory, and SSTables are streamed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Any, Final

from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.lsm.parity import ParityState, RepairingReader, finish
from garage_lite.core.disk.lsm.recovery import (
    MANIFEST,
    MANIFEST_COPY,
    MANIFEST_NEW,
    load_manifest,
    missing_end,
)
from garage_lite.core.disk.lsm.sstable_files import (
    ABSENT,
    SSTABLE_PREFIX,
    ReadContext,
    SSTableFile,
    SSTableSet,
)
from garage_lite.core.disk.lsm.wal_writer import (
    DAMAGED_SUFFIX,
    LOG_PREFIX,
    SPARE_PREFIX,
    numbered_path,
    parse_file_number,
    recorded_sequence,
)
from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.limits import LOG_FILE_BYTES, MIB
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.lsm.compaction import with_drop
from garage_lite.core.lsm.doctor import LostRange, SSTableCheck, torn_at
from garage_lite.core.lsm.manifest import (
    LsmManifest,
    SSTableEntry,
)
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES, Batch, Memtable
from garage_lite.core.lsm.merge import live_rows, without_ranges
from garage_lite.core.lsm.wal import DROP, PAGE_BYTES, WalReader
from garage_lite.core.optional import unmap_file_pages
from garage_lite.core.ports import Buffer, Files
from garage_lite.core.text.message import said

REDUNDANCY_CHECK: Final = "redundancy"
"""The check that reports damage which parity or the manifest's copy repairs without any loss."""
CACHE_BYTES: Final = 8 * MIB


class Thoroughness(Enum):
    """How much of an SSTable is checked. Its rows are checked anyway if that shows a fault."""

    ROWS = auto()
    CHECKSUMS = auto()
    FOOTERS = auto()


@dataclass
class ExaminedStore:
    """The content of an examined metadata directory. The caller must `close` it."""

    files: Files
    directory: str
    suffix_bytes: Mapping[int, int]
    manifest: LsmManifest
    """The manifest after WAL replay, including the WAL's range drops."""
    rewrite: bool = False
    """Whether the manifest on disk is unusable and must be replaced by this one."""
    sequence: int = 0
    memtable: Memtable = field(default_factory=Memtable)
    damaged_logs: list[str] = field(default_factory=list)
    """Names of the WAL files that cannot be read completely."""
    damage: list[str] = field(default_factory=list)
    """Descriptions of the damage to the WAL."""
    gaps: dict[int, list[LostRange]] = field(default_factory=dict)
    """Unreadable key ranges, by the number of each damaged SSTable."""
    possible_losses: list[str] = field(default_factory=list)
    """Descriptions of other possible losses."""
    warnings: list[str] = field(default_factory=list)
    """Descriptions of what may be harmless, but may also mean that the last writes are lost."""
    lost: dict[int, str] = field(default_factory=dict)
    """Descriptions of the lost rows, by the number of each SSTable that lost any."""
    next_number: int = 1
    stored_manifest: LsmManifest | None = None
    """The manifest before WAL replay, or None if it is lost."""
    is_manifest_copy_damaged: bool = False
    repairable: list[SSTableFile] = field(default_factory=list)
    """The SSTables whose damage, or whose parity's, can be repaired without loss."""
    _opened: dict[int, SSTableFile] = field(default_factory=dict)
    _access: ReadContext = field(
        default_factory=lambda: ReadContext(ByteCache(CACHE_BYTES), ByteCache(CACHE_BYTES))
    )
    _view: SSTableSet | None = None

    @property
    def losses(self) -> list[str]:
        """Descriptions of the lost and possibly lost rows that the manifest does not record yet."""
        return [*self.damage, *self.lost.values(), *self.possible_losses]

    def lost_ranges(self) -> list[tuple[bytes, bytes]]:
        """Return the first and last key of each range in which an SSTable may have lost rows."""
        ranges = [
            (max(gap.after or entry.first, entry.low), gap.before or entry.last)
            for entry in self.manifest.sstables
            for gap in self.gaps.get(entry.number, ())
        ]
        return sorted((first, last) for first, last in ranges if first <= last)

    def with_sstables(self, sstables: Sequence[SSTableEntry]) -> ExaminedStore:
        """Return the store as it reads with these intact SSTables. The caller must `close` it."""
        other = replace(self, manifest=replace(self.manifest, sstables=tuple(sstables)), gaps={})
        other.open_sstables()
        return other

    def get(self, key: bytes) -> bytes | None:
        """Return the value of a row, or None. Raises DamagedRow if damage makes the value
        unknown."""
        value = self.memtable.rows.get(key, ABSENT)
        if value is ABSENT and self._view is not None:
            value = self._view.get(key, self._access)
        return None if value is ABSENT else value

    def with_prefix(self, prefix: bytes) -> list[tuple[bytes, bytes]]:
        """Return the rows whose key, without its table's suffix, equals `prefix`, in ascending
        order.

        Raises DamagedRow if damage makes the result unknown.
        """
        rows: dict[bytes, bytes | None] = {}
        if self._view is not None:
            self._view.with_prefix(prefix, self._access, rows)
        rows.update({key: self.memtable.rows[key] for key in self.memtable.with_prefix(prefix)})
        length = len(prefix) + self.suffix_bytes.get(prefix[0], 0)
        return [(k, v) for k, v in sorted(rows.items()) if v is not None and len(k) == length]

    def scan(self, start: bytes, end: bytes | None) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Iterate over the readable rows with start <= key < end, ascending, in batches.

        If the newest value of a row is unreadable, an older value may be returned.
        """
        sstables = [
            self.rows_of(entry, start, end)
            for entry in self.manifest.sstables
            if entry.last >= start and (end is None or entry.first < end)
        ]
        return live_rows([self.memtable.blocks(start, end), *sstables])

    def rows_of(self, entry: SSTableEntry, start: bytes, end: bytes | None) -> Iterator[Batch]:
        """Iterate over the rows of an SSTable that are still valid and readable."""
        start = max(start, entry.low)
        if entry.number not in self.gaps:
            batches = self._opened[entry.number].blocks(start, end, self._access)
        else:
            batches = _within(self._salvaged(entry.number), start, end)
        return without_ranges(batches, entry.drops) if entry.drops else batches

    def _salvaged(self, number: int) -> Iterator[Batch]:
        try:
            content = self.content_of(number)
        except OSError:
            return
        yield from SSTableCheck(content, number, self.suffix_bytes).rows()

    def sstable(self, number: int) -> SSTableFile:
        return self._opened[number]

    def content_of(self, number: int, *, is_intact: bool = False) -> Buffer:
        """Return an SSTable with whatever pages its parity restores. Raises OSError."""
        sstable = None if is_intact else self._opened.get(number)
        reader = None if sstable is None else sstable.repairing_reader()
        if reader is None:
            path = numbered_path(self.directory, SSTABLE_PREFIX, number)
            return read_skipping_bad_pages(self.files, path)[0]
        content = bytearray(reader.size())
        for offset in range(0, len(content), MIB):
            content[offset : offset + MIB] = reader.read_at(offset, MIB)
        return content

    def open_sstables(self) -> None:
        """Open the SSTables, so that `get` and `scan` can read their rows."""
        entries = self.manifest.sstables
        self._opened = {
            e.number: SSTableFile(self.files, self.directory, e.number, e.size) for e in entries
        }
        self._view = SSTableSet(entries, self._opened, self.suffix_bytes)

    def close(self) -> None:
        for opened in self._opened.values():
            opened.close()


def _within(batches: Iterator[Batch], start: bytes, end: bytes | None) -> Iterator[Batch]:
    for keys, values in batches:
        pairs = [
            (key, value)
            for key, value in zip(keys, values, strict=True)
            if key >= start and (end is None or key < end)
        ]
        if pairs:
            yield [key for key, _ in pairs], [value for _, value in pairs]


def examine(
    files: Files,
    directory: str,
    suffix_bytes: Mapping[int, int],
    new_id: bytes,
    findings: Findings,
    cache_bytes: int = CACHE_BYTES,
    check: Thoroughness = Thoroughness.ROWS,
) -> ExaminedStore:
    """Check every file of a metadata directory.

    `new_id` becomes the store id if the manifest is lost. Raises DataDirError if this is not a
    metadata directory or a newer version wrote it, and StorageFailed if it cannot be listed.
    """
    try:
        names = own_names(files, directory)
    except OSError as error:
        raise StorageFailed(
            said(t"the metadata in {directory} can't be read: {error:message}")
        ) from error
    access = ReadContext(ByteCache(cache_bytes), ByteCache(cache_bytes))
    found = ExaminedStore(files, directory, suffix_bytes, LsmManifest(new_id), _access=access)
    try:
        _examine(found, names, findings, check)
    except OSError as error:
        found.close()
        raise StorageFailed(
            said(t"the metadata in {directory} can't be read: {error:message}")
        ) from error
    return found


def _examine(
    found: ExaminedStore, names: list[str], findings: Findings, check: Thoroughness
) -> None:
    _load_manifest(found, names, findings)
    manifest, directory = found.manifest, found.directory
    found.sequence = manifest.sequence
    if found.rewrite and found.stored_manifest is None:
        found.possible_losses = [
            f"{directory}/{MANIFEST} was lost; the order of the segments was guessed"
        ]
    found.next_number = _next_number(names, manifest)
    for line in manifest.damage:
        findings.note("manifest", f"{directory}/{MANIFEST}", f"previously recorded: {line}")
    _replay(found, names, findings)
    found.open_sstables()
    for entry in found.manifest.sstables:
        sstable = found.sstable(entry.number)
        is_trusted = check is Thoroughness.FOOTERS and not (sstable.damage or sstable.is_suspect)
        state = ParityState.GOOD if is_trusted else finish(sstable.check())
        if isinstance(state, RepairingReader):
            _report_repairable(found, sstable, sstable.path, findings)
            continue
        if state is ParityState.DAMAGED:
            _report_repairable(found, sstable, sstable.parity_path, findings)
        footer = sstable.footer if check is not Thoroughness.ROWS and state is not None else None
        known = entry.rows, entry.first, entry.last
        if footer is None or (footer.rows, footer.first, footer.last) != known:
            _check_sstable(found, entry, findings, is_intact=state is not None)
    _report_leftovers(found, names, findings)


def _report_repairable(
    found: ExaminedStore, sstable: SSTableFile, path: str, findings: Findings
) -> None:
    findings.damage(REDUNDANCY_CHECK, path, "damage that is repairable without loss")
    found.repairable.append(sstable)


def _next_number(names: list[str], manifest: LsmManifest) -> int:
    numbers = [
        number
        for name in names
        for prefix in (LOG_PREFIX, SPARE_PREFIX, SSTABLE_PREFIX)
        if (number := parse_file_number(name.removesuffix(DAMAGED_SUFFIX), prefix)) is not None
    ]
    return max([manifest.next_number, *[number + 1 for number in numbers]])


def _load_manifest(found: ExaminedStore, names: list[str], findings: Findings) -> None:
    files, directory = found.files, found.directory
    loaded = load_manifest(files, directory, names)
    if loaded is not None:
        found.manifest = found.stored_manifest = loaded.manifest
        found.rewrite = loaded.damaged == MANIFEST
        found.is_manifest_copy_damaged = loaded.damaged == MANIFEST_COPY
        if loaded.damaged:
            state = "damage" if loaded.damaged in names else "a missing file"
            text = f"{state} that is repairable without loss"
            findings.damage(REDUNDANCY_CHECK, f"{directory}/{loaded.damaged}", text)
    elif MANIFEST in names or any(
        parse_file_number(name, SSTABLE_PREFIX) or parse_file_number(name, LOG_PREFIX)
        for name in names
    ):
        text = "it is damaged" if MANIFEST in names else "it is missing"
        findings.damage("manifest", f"{directory}/{MANIFEST}", text)
        found.manifest = _rebuild_manifest(files, directory, names, found.manifest.store_id)
        found.rewrite = True
    elif any(not name.startswith(MANIFEST) for name in names):
        raise DataDirError(
            said(t"{directory} holds files but no metadata: it is not a metadata directory")
        )


def _rebuild_manifest(files: Files, directory: str, names: list[str], new_id: bytes) -> LsmManifest:
    """Rebuild a manifest from all SSTables. One without a readable footer may hold any key.

    SSTables do not record their age. Compaction merges older SSTables into larger ones, so larger
    ones are assumed to be older. Among those of similar size, a lower number is assumed to be
    older. Every WAL record is at least as new as any SSTable.

    The data format is unknown too. The newest is assumed, so that no older version opens data that
    it cannot read.
    """
    entries = []
    for name in names:
        number = parse_file_number(name, SSTABLE_PREFIX)
        opened = None if number is None else SSTableFile(files, directory, number)
        if opened is None or number is None:
            continue
        footer = opened.footer
        size = opened.source().size() if footer else files.file_size(f"{directory}/{name}")
        opened.close()
        tier = max(0, (size // MIB).bit_length() // 2)
        known = (0, b"", b"\xff") if footer is None else (footer.rows, footer.first, footer.last)
        entries.append(SSTableEntry(number, number, tier, known[0], size, *known[1:]))
    entries.sort(key=lambda entry: (entry.tier, -entry.number))
    return LsmManifest(new_id, sstables=tuple(entries))


def _replay(found: ExaminedStore, names: list[str], findings: Findings) -> None:
    """Replay the readable part of the WAL, as the store does when it opens."""
    uses = [use for name in names if (use := parse_file_number(name, LOG_PREFIX)) is not None]
    if names and not uses:
        _warn(found, findings, found.directory, "it has no log file")
    before = ""
    short: list[str] = []
    for use in uses:
        path = numbered_path(found.directory, LOG_PREFIX, use)
        name = path.rpartition("/")[2]
        damage = _replay_one(found, path, use, names, findings, short)
        for line in damage:
            findings.damage("log", path, line)
            found.damage.append(f"{path}: {line}")
            found.damaged_logs += [each for each in (before, name) if each]
        before = name
    recorded = recorded_sequence(names)
    if recorded and recorded == found.sequence:
        # No record is missing. Only a snapshot, which has no spare, may be behind its node.
        has_spare = any(name.startswith(SPARE_PREFIX) for name in names)
        short = [path for path in short if not has_spare and path.endswith(f"/{before}")]
    for path in short:
        _warn(found, findings, path, "it is truncated or comes from a snapshot")
    if recorded > found.sequence and (found.sequence or not found.possible_losses):
        path, line = missing_end(found.directory, uses, found.sequence, recorded)
        findings.damage("log", path, line)
        found.damage.append(f"{path}: {line}")
        found.damaged_logs += filter(None, [before])
    found.sequence = max(found.sequence, recorded)
    found.damaged_logs = list(dict.fromkeys(found.damaged_logs))


def _replay_one(
    found: ExaminedStore,
    path: str,
    use: int,
    names: list[str],
    findings: Findings,
    short: list[str],
) -> list[str]:
    """Return the file's damage. Its path is added to `short` if it is intact but not full size."""
    damage: list[str] = []
    try:
        content, holes = read_skipping_bad_pages(found.files, path)
    except OSError as error:
        return [f"it can't be opened ({error})"]
    reader = WalReader(content, use, holes, found.manifest.sequence, unmap_file_pages)
    for record in reader:
        if record.sequence <= found.manifest.sequence:
            continue
        if found.possible_losses and not found.sequence:
            found.sequence = record.sequence - 1  # the WAL's first sequence number is unknown too
        if record.sequence > found.sequence + 1 and not reader.damage:
            missing = f"{found.sequence + 1} to {record.sequence - 1}"
            damage.append(f"records {missing} are missing")
        found.sequence = max(found.sequence, record.sequence)
        if not _apply(found, record.kind, record.rows):
            damage.append(f"record {record.sequence} contains malformed rows")
    if reader.damage:
        return [*damage, reader.damage]
    # A WAL file has its full size before its first record is written. A snapshot's copy and a file
    # that a full disk has shortened end with a whole record and a whole page.
    size, is_torn = len(content), torn_at(content, reader.end, use)
    ends_in_page = size % PAGE_BYTES and (reader.end or is_torn)
    is_short = size < _full_log_bytes(found, names)
    has_spare = any(name.startswith(SPARE_PREFIX) for name in names)
    if ends_in_page or (is_torn and is_short):
        damage.append(f"it is truncated at byte {size}, so the last writes may be lost")
    elif is_torn:
        text = f"the record at byte {reader.end} is damaged or was never finished (a power cut)"
        _warn(found, findings, path, text)
    elif is_short or (not has_spare and size < LOG_FILE_BYTES):
        short.append(path)
    return damage


def _full_log_bytes(found: ExaminedStore, names: list[str]) -> int:
    """Return the size of the largest WAL file or spare."""
    sizes = [0]
    for name in names:
        if name.startswith((LOG_PREFIX, SPARE_PREFIX)):
            with suppress(OSError):  # `_replay_one` reports a WAL file that cannot be opened.
                sizes.append(found.files.file_size(f"{found.directory}/{name}"))
    return max(sizes)


def _warn(found: ExaminedStore, findings: Findings, path: str, text: str) -> None:
    findings.note("log", path, text)
    found.warnings.append(f"{path}: {text}")


def _apply(found: ExaminedStore, kind: int, rows: list[Any]) -> bool:
    try:
        if kind == DROP:
            for start, end in rows:
                found.memtable.drop(start, end)
                sstables = with_drop(found.manifest.sstables, (start, end))
                found.manifest = replace(found.manifest, sstables=sstables)
        else:
            size = sum([len(k) + len(v or b"") + ROW_OVERHEAD_BYTES for k, v in rows])
            found.memtable.update(dict(rows), size)
    except TypeError, ValueError:
        return False
    return True


def _check_sstable(
    found: ExaminedStore, entry: SSTableEntry, findings: Findings, *, is_intact: bool
) -> None:
    """Check the rows of an SSTable. `is_intact` says whether all its checksums are right."""
    path = numbered_path(found.directory, SSTABLE_PREFIX, entry.number)
    if not found.files.exists(path):
        findings.damage("segment", path, f"it is missing, with {entry.rows} rows")
        found.gaps[entry.number] = [LostRange(None, None)]
        found.lost[entry.number] = f"{path}: its {entry.rows} rows are lost"
        return
    try:
        content = found.content_of(entry.number, is_intact=is_intact)
    except OSError as error:
        findings.damage("segment", path, f"it can't be read ({error})")
        found.gaps[entry.number] = [LostRange(None, None)]
        found.lost[entry.number] = f"{path}: its {entry.rows} rows are lost"
        return
    check = SSTableCheck(content, entry.number, found.suffix_bytes)
    for _ in check.rows():
        pass
    problems = list(check.problems)
    footer = check.footer
    known = (entry.rows, entry.first, entry.last)
    if footer is not None and (footer.rows, footer.first, footer.last) != known:
        problems.append("it is not the segment that the manifest lists")
    if not problems:
        return
    if check.rows_found == entry.rows and entry.rows:
        check.gaps.clear()
    elif check.last != entry.last and all(gap.before is not None for gap in check.gaps):
        # The file ends between two blocks, so none of its bytes are invalid.
        check.gaps.append(LostRange(check.last, None))
    elif not check.gaps:
        check.gaps.append(LostRange(None, None))
    lost = max(0, entry.rows - check.rows_found)
    summary = f"{lost} of its {entry.rows} rows are lost" if lost else "all its rows can be read"
    if not entry.rows:  # Both its footer and the manifest are lost.
        summary = f"{check.rows_found} of its rows can be read"
    findings.damage("segment", path, f"{'; '.join(problems[:4])}: {summary}")
    found.gaps[entry.number] = check.gaps
    if lost:
        found.lost[entry.number] = f"{path}: {summary}"
    elif check.gaps or (footer is not None and (footer.first, footer.last) != known[1:]):
        found.lost[entry.number] = f"{path}: its rows differ from those in the manifest"


def _report_leftovers(found: ExaminedStore, names: list[str], findings: Findings) -> None:
    live = {entry.number for entry in found.manifest.sstables}
    for name in names:
        number = parse_file_number(name, SSTABLE_PREFIX)
        where = f"{found.directory}/{name}"
        if name == MANIFEST_NEW or (number is not None and number not in live):
            findings.note(
                "leftover", where, "it is not in the manifest and will be removed at the next start"
            )
        elif name.endswith(DAMAGED_SUFFIX):
            findings.note("leftover", where, "quarantined earlier because it was damaged")
