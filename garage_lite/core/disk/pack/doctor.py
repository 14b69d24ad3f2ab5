"""Offline check of the packs and their index against each other, and the rows that repair it.

No pack is ever changed. The module knows nothing of objects.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Final

import zstandard

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.pack_format import (
    FOLDER,
    HEADER_BYTES,
    Location,
    PackRecord,
    encode_header,
    whole_pages,
)
from garage_lite.core.block.pack_index import (
    PackState,
    Row,
    decode_location,
    decode_record,
    encode_location,
    location_row,
    location_rows,
    record_row,
    state_row,
)
from garage_lite.core.disk.block.doctor import CORRUPT_MAX
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.pack.scan import ScanResult, verify_record
from garage_lite.core.disk.pack.stopped import StoppedPacks
from garage_lite.core.errors import StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row, rest_of
from garage_lite.core.ports import File, OpenMode
from garage_lite.core.table.sound_data import Balance

INDEX_CHECK: Final = "pack index"
HEADER_CHECK: Final = "pack header"
_PROBE_BYTES: Final = 64
_PROGRESS_RECORDS: Final = 100


class PackCheck:
    """An offline checker for the packs of some data directories. Call `walk` first."""

    def __init__(
        self,
        store: ExaminedStore,
        directories: Sequence[DataDirectory],
        needed: Callable[[BlockHash], bool],
        findings: Findings,
    ) -> None:
        """`needed(block)` says whether a block is referenced."""
        self.counted = 0
        """The number of records, indexed or not, that are not known to be deleted."""
        self.verified_bytes = 0
        self.reindexed = 0
        self._store, self._files = store, store.files
        self._needed, self._findings = needed, findings
        paths = [each.path.rstrip("/") or "/" for each in directories]
        self._read_only = {p for p, each in zip(paths, directories, strict=True) if each.read_only}
        self._packs = StoppedPacks(store.files, paths, store.get)
        self._lost_rows = bool(store.manifest.damage or store.losses)
        self._lacks_needed = False
        """Whether a needed block is in a part of a pack that the index claims to cover."""
        self._lacks_reference = False
        """Whether such a block has lost its reference too, so that references prove nothing."""
        self._decompressor = zstandard.ZstdDecompressor()
        self._listed = Balance()
        self._sizes: dict[bytes, int] = {}
        self.bad: dict[BlockHash, ScanResult] = {}
        """The blocks whose indexed record is unusable, although its pack is long enough."""

    @property
    def files(self) -> int:
        return len(self._packs.paths)

    # --- checking

    @property
    def unusable(self) -> int:
        return len(self.bad)

    def walk(self, verify: bool, progress: Callable[[int], None]) -> None:
        """Check every record, and with `verify` also its content."""
        for directory, error in self._packs.unlisted.items():
            self._findings.damage("data directory", directory, f"it can't be read: {error}")
        for pack, records in itertools.groupby(self._indexed(), lambda each: each.location.pack):
            with ExitStack() as stack:
                file = self._open(pack, stack)
                if file is None:
                    continue
                for record in records:
                    self._check(file, record, verify)
                    self.counted += 1
                    if self.counted % _PROGRESS_RECORDS == 0:
                        progress(self.counted)
        for pack in self._packs.paths:
            self._check_end(pack)

    def _indexed(self) -> Iterator[PackRecord]:
        """Yield the location of every block, in the order of the packs if the index is intact."""
        for count, records in ((1, self._records()), (-1, self._locations())):
            for block, at in () if self._store.gaps else records:
                self._listed.add(block, at, count)
        for block, at in self._records():
            current = at if self._is_listed(block) else self._packs.location(block)
            if current is not None and current[:2] == at[:2]:
                yield PackRecord(block, current)
        for record in self._unprotected():
            text = f"the list of its records lacks block {record.block.hex()}"
            self._report_index(record.location.pack, text, is_damage=not self._lost_rows)
            yield record

    def _unprotected(self) -> Iterator[PackRecord]:
        """Yield the locations without a PACK_RECORD row. Compaction would destroy those records."""
        for block, at in self._locations():
            if not self._is_listed(block) and self._packs.row(record_row(*at[:2])) is None:
                yield PackRecord(block, at)

    def _is_listed(self, block: BlockHash) -> bool:
        """Return True if the two tables are known to agree on a block, which saves a lookup."""
        return not self._store.gaps and self._listed.is_even(block)

    def _records(self) -> Iterator[PackRecord]:
        for key, value in self._rows(Table.PACK_RECORD):
            try:
                yield decode_record(key, value)
            except StorageFailed:
                continue  # The check of the rows reports it.

    def _locations(self) -> Iterator[PackRecord]:
        for key, value in self._rows(Table.BLOCK_LOCATION):
            try:
                yield PackRecord(BlockHash(rest_of(key)), decode_location(value))
            except StorageFailed:
                continue  # The check of the rows reports it.

    def _rows(self, table: Table) -> Iterator[tuple[bytes, bytes]]:
        start = local_row(table, b"")
        for keys, values in self._store.scan(start, after_prefix(start)):
            yield from zip(keys, values, strict=True)

    def _path(self, pack: bytes) -> str:
        return self._packs.paths.get(pack, f"{FOLDER}/{pack.hex()}.pack")

    def _report_index(self, pack: bytes, text: str, *, is_damage: bool = False) -> None:
        report = self._findings.damage if is_damage else self._findings.note
        report(INDEX_CHECK, self._path(pack), text)

    def _open(self, pack: bytes, stack: ExitStack) -> File | None:
        """A missing pack is no damage by itself: since a snapshot, its blocks may have moved."""
        if pack not in self._packs.paths:
            self._report_index(pack, "the index lists this pack, but no data directory has it")
            return None
        try:
            file = stack.enter_context(closing(self._files.open(self._path(pack), OpenMode.READ)))
            self._sizes[pack] = file.size()
        except OSError as error:
            self._findings.damage("block file", self._path(pack), f"it can't be read: {error}")
            return None
        return file

    def _check(self, file: File, record: PackRecord, verify: bool) -> None:
        block, at = record
        path, name = self._path(at.pack), f"block {block.hex()} at byte {at.offset}"
        if at.end > self._sizes[at.pack]:
            self._report_index(at.pack, f"the pack is too short for {name}")
            return
        if at.quarantined:
            self._findings.note(
                "block file", path, f"{name} was quarantined earlier because it was corrupt"
            )
            return
        has_header, may_be_hole = _probe(file, record)
        result = ScanResult.GOOD
        if verify or may_be_hole or not has_header:
            result = verify_record(file, record, self._decompressor).result
            self.verified_bytes += at.length
        if result is ScanResult.GOOD:
            if not has_header:
                text = f"the header of {name} is damaged; the block is intact"
                self._findings.note(HEADER_CHECK, path, f"{text}, and a scrub will rewrite it")
            return
        if result is ScanResult.NOTHING:
            self._report_index(at.pack, f"{name} was deleted or overwritten with zeros")
        else:
            problem = "does not match its hash" if result is ScanResult.CORRUPT else "can't be read"
            self._findings.damage("block file", path, f"{name} {problem}")
        if len(self.bad) < CORRUPT_MAX:
            self.bad[block] = result

    def _check_end(self, pack: bytes) -> None:
        """Report the part of a pack that the index does not cover."""
        unindexed, is_unreadable = 0, False
        for result, _, record in self._packs.headers(pack, self._packs.state(pack).indexed):
            is_unreadable |= result is ScanResult.UNREADABLE
            if record is not None:
                current = self._packs.location(record.block)
                unindexed += current is None or current[:2] != record.location[:2]
        self.counted += unindexed
        if is_unreadable:
            text = "a part that is not indexed can't be read, or a newer version wrote it"
            self._findings.damage("block file", self._path(pack), text)
        if unindexed:
            text = f"{unindexed} records are not indexed yet (a power cut, or older metadata)"
            self._report_index(pack, text)

    def has(self, block: BlockHash) -> bool:
        """Return whether the index names a record of the block that was not found unusable."""
        at = self._packs.location(block)
        return at is not None and self._exists(at) and not (at.quarantined or block in self.bad)

    def _exists(self, at: Location) -> bool:
        return at.end <= self._sizes.get(at.pack, 0)

    def is_indexed(self, block: BlockHash) -> bool:
        """Return whether the index says that the block was stored, whether it is there or not."""
        return self._packs.location(block) is not None

    def find(self, block: BlockHash, *, may_lag: bool = False) -> bool:
        """Search the packs for a needed block that `has` denies, and return whether it is there.

        A replica that `may_lag` can have a record that it has deleted, or has never committed.
        """
        record = next(filter(self._packs.is_good, self._packs.search(block)), None)
        if record is None:
            return False
        at, state = record.location, self._packs.state(record.location.pack)
        if not self._lost_rows and (state.sealed or at.offset < state.indexed):
            self._lacks_needed = True  # and the node would not scan this part when it starts
            self._lacks_reference |= not self._needed(block)
            text = f"it has block {block.hex()} at byte {at.offset}, but the index does not say so"
            may_lag &= not self.is_indexed(block)
            self._findings.incomplete(INDEX_CHECK, self._path(at.pack), text, may_lag=may_lag)
        return True

    def is_corrupt(self, block: BlockHash) -> bool:
        """Return whether the block's indexed record is corrupt, unreadable or quarantined."""
        at = self._packs.location(block)
        if at is None or not self._exists(at):
            return False
        return at.quarantined or self.bad.get(block, ScanResult.NOTHING) is not ScanResult.NOTHING

    # --- repairing

    def repair_rows(self) -> Iterator[Row]:
        """Yield the rows that make the index agree with the packs. Later ones replace earlier ones.

        A location that still works is kept, since its record may have lost its header. Raises
        OSError.
        """
        for block, at in self._unprotected():
            yield from self._set_location(block, at)
        for block, result in self.bad.items():
            old = self._packs.location(block)
            assert old is not None
            is_gone = result is ScanResult.NOTHING
            yield from self._set_location(
                block, None if is_gone else old._replace(quarantined=True)
            )
        for pack in self._packs.paths:
            yield from self._reindex(pack)

    def describe_repair(self) -> list[str]:
        """Describe what `repair_rows` has yielded."""
        gone = sum(result is ScanResult.NOTHING for result in self.bad.values())
        counts = (
            (len(self.bad) - gone, "corrupt records in pack files were quarantined"),
            (gone, "records that no longer exist were removed from the pack index"),
            (self.reindexed, "blocks were indexed from the pack files"),
        )
        return [f"{count} {text}" for count, text in counts if count]

    def _set_location(self, block: BlockHash, at: Location | None) -> list[Row]:
        key, value = location_row(block), None if at is None else encode_location(at)
        return [(key, value), *location_rows(key, value, self._packs.row)]

    def _reindex(self, pack: bytes) -> Iterator[Row]:
        """Index the good records of a pack. The node scans it again from the first doubtful one."""
        state = self._packs.state(pack)
        start = covered = 0 if self._lost_rows else state.indexed
        is_doubtful = False
        before = self.reindexed
        for result, end, record in self._packs.headers(pack, 0 if self._lacks_needed else start):
            is_doubtful |= result is ScanResult.UNREADABLE
            if record is None or (end <= start and not self._is_wanted(record.block)):
                continue
            if not self._has_good_location(record):
                if not self._packs.is_good(record):
                    is_doubtful |= end > start
                elif self._is_first_good(record):
                    self.reindexed += 1
                    yield from self._set_location(*record)
            if not is_doubtful:
                covered = max(covered, end)
        is_moved = covered != state.indexed and (self._lost_rows or self.reindexed > before)
        if is_moved or self.reindexed > before:
            self._sync(pack)
        if is_moved:
            yield state_row(pack), PackState(covered).encode()

    def _is_wanted(self, block: BlockHash) -> bool:
        return self._lacks_reference or self._needed(block)

    def _has_good_location(self, record: PackRecord) -> bool:
        block, at = record
        current = self._packs.location(block)
        if current is None or current.quarantined or block in self.bad:
            return False
        return current == at or self._packs.is_good(PackRecord(block, current))

    def _is_first_good(self, record: PackRecord) -> bool:
        """Choose one of several copies, without remembering which blocks were indexed."""
        for other in self._packs.search(record.block):
            if other == record:
                break
            if self._packs.is_good(other):
                return False
        return True

    def _sync(self, pack: bytes) -> None:
        """After a kill, a pack may be only in the page cache."""
        folder = self._path(pack).rpartition("/")[0]
        directory = folder.rpartition("/")[0]
        if directory not in self._read_only:
            with closing(self._files.open(self._path(pack), OpenMode.READ)) as file:
                file.sync()
            self._files.sync_directory(folder)
            self._files.sync_directory(directory)


def _probe(file: File, record: PackRecord) -> tuple[bool, bool]:
    """Return whether a record has its header, and whether deleting it may have left a hole."""
    at = record.location
    page, length = whole_pages(at.start, at.end)
    try:
        has_header = file.read_at(at.offset, HEADER_BYTES) == encode_header(record)
        return has_header, bool(length) and not any(file.read_at(page, _PROBE_BYTES))
    except OSError:
        return False, True
