"""Brings the index up to date with the packs on disk.

At startup, every pack that the index does not know as sealed is scanned from the offset up to which
it was indexed. After a crash that is the few records that were being written. With an older
snapshot it is what was written or moved since, and with lost or damaged metadata it is everything.

Every block that is found is indexed, since only the references can say whether it is needed. The
scrub later deletes those that are not.

The same is done when a missing disk returns. Until then, no pack counts as missing.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import AsyncIterator, Callable, Container, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.block.pack_format import FOLDER, PackRecord
from garage_lite.core.block.pack_index import PackState
from garage_lite.core.block.space import allocated_bytes
from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.index import (
    ROWS_MAX,
    PackIndex,
    request_compaction,
    seal,
    set_location,
    set_state,
)
from garage_lite.core.errors import DamagedRow, DiskUnavailable, StorageFailed
from garage_lite.core.limits import MIB
from garage_lite.core.ports import File, OpenMode
from garage_lite.core.table.schema import Change
lazy from garage_lite.core.disk.pack.scan import ScanResult, scan_pack

log = logging.getLogger(__name__)


STEP_BYTES: Final = 16 * MIB


class _Step(NamedTuple):
    records: list[PackRecord]
    """The records that were found. Corrupt ones are marked as quarantined."""
    end: int
    is_last: bool
    is_unreadable: bool


class PackRescan:
    """The packs that are waiting to be scanned. Methods raise StorageFailed and DiskFull."""

    def __init__(self, io: PackIo, index: PackIndex, context: BlockContext) -> None:
        self.waiting: dict[bytes, int] = {}
        """The offset at which to begin, by pack. No space of these packs may be freed."""
        self.unreadable: set[bytes] = set()
        """Packs that were not scanned completely. They are left alone until the next start."""
        self.moving: set[bytes] = set()
        """Packs that are being moved to another directory, and must stay as they are."""
        self._io = io
        self._index = index
        self._context = context
        self._missing: list[bytes] = []
        self._resetting: list[bytes] = []
        self._compared: dict[BlockDirectory, int] = {}
        """The `openings` of each directory at the last comparison that included it."""

    @property
    def returned(self) -> list[BlockDirectory]:
        """The directories that have become available, and whose packs `compare` has not seen."""
        return [
            each
            for each in self._io.directories
            if each.openings != self._compared.get(each) and self._context.is_available(each)
        ]

    def protects(self, pack: bytes) -> bool:
        """Return whether a pack may have needed records that are not in the index, or is moving."""
        return (
            pack in self.waiting
            or pack in self.unreadable
            or pack in self.moving
            or bool(self.returned)
        )

    @property
    def is_due(self) -> bool:
        return bool(self.waiting or self._missing or self.returned)

    async def compare(self, open_packs: Container[bytes] = ()) -> None:
        """Find the packs to scan, and those that are missing, apart from `open_packs`."""
        seen = {each: each.openings for each in self._io.directories}
        listed = await self._list()
        packs = set().union(*listed.values())
        found = {pack: 0 for pack in sorted(packs) if pack not in open_packs}
        missing = []
        try:
            for pack, state in self._index.states():
                if pack not in found:
                    missing += [] if pack in open_packs else [pack]
                elif state.sealed:
                    del found[pack]
                else:
                    found[pack] = state.indexed
        except DamagedRow:
            self._index.is_damaged = True
        self.waiting = found | self.waiting
        self.unreadable.difference_update(found)
        self._compared |= {each: seen[each] for each in listed}
        is_complete = all(each in listed for each in self._io.used_directories)
        self._missing = missing if is_complete else []

    async def all_packs(self) -> set[bytes]:
        """Return the packs in the directories that are available."""
        return set().union(*(await self._list()).values())

    async def _list(self) -> dict[BlockDirectory, list[bytes]]:
        listed = {}
        for each in self._io.used_directories:
            with suppress(DiskUnavailable):
                packs = await self._context.read(partial(self._io.packs_in, each), each)
                if each.is_available:
                    listed[each] = packs
        return listed

    def scan_again(self, packs: Sequence[bytes]) -> None:
        """Scan whole packs, which must not be open, because the index may have lost rows."""
        self.waiting.update(dict.fromkeys(packs, 0))
        self._resetting += packs

    async def steps(self) -> AsyncIterator[int]:
        """Scan the waiting packs, and yield the number of bytes after each short step."""
        while self._resetting:  # so that the scan continues after a restart
            packs = self._resetting[-ROWS_MAX:]
            await self._index.write([set_state(pack, PackState()) for pack in packs])
            del self._resetting[-ROWS_MAX:]
        while self.waiting:
            pack = next(iter(self.waiting))
            try:
                async for scanned in self._scan(pack):
                    yield scanned
            except StorageFailed:
                if self._context.is_available(directory := self._io.directory_of(pack)):
                    raise
                self._compared.pop(directory, None)  # The pack is found again when it returns.
            del self.waiting[pack]
        while self._missing:
            now_us = self._index.clock.now_us()
            packs = self._missing[-ROWS_MAX:]
            await self._index.write([request_compaction(pack, now_us) for pack in packs])
            del self._missing[-ROWS_MAX:]

    async def _run[T](self, pack: bytes, job: Callable[[bytes, int], T], offset: int) -> T:
        return await self._context.read(partial(job, pack, offset), self._io.directory_of(pack))

    async def _scan(self, pack: bytes) -> AsyncIterator[int]:
        offset = good_end = self.waiting[pack]
        doubtful: list[PackRecord] = []
        """Corrupt records after the last good one. They are a torn tail unless one follows."""
        is_last = False
        while not is_last:
            step = await self._run(pack, self._read_step, offset)
            found: list[PackRecord] = []
            for record in step.records:
                doubtful.append(record)
                if not record.location.quarantined or len(doubtful) >= ROWS_MAX:
                    found, doubtful, good_end = found + doubtful, [], record.location.end
            if step.is_unreadable and pack not in self.unreadable:
                self.unreadable.add(pack)
                log.error("Part of %s can't be read. Check its disk.", self._io.path_of(pack))
            await self._index.update(partial(self._changes, pack, found, good_end))
            yield step.end - offset
            offset, is_last = step.end, step.is_last
        if pack not in self.unreadable:
            await self._seal(pack, good_end)

    def _changes(self, pack: bytes, found: Sequence[PackRecord], end: int) -> list[Change]:
        """A verified record replaces any other location, which may be that of a deleted copy."""
        changes: list[Change] = []
        good = {record.block for record in found if not record.location.quarantined}
        for record in found:
            block, at = record
            if not at.quarantined or not (block in good or self._index.latest_location(block)):
                changes.append(set_location(record))
        if pack not in self.unreadable:
            changes.append(set_state(pack, PackState(end)))
        return changes

    async def _seal(self, pack: bytes, good_end: int) -> None:
        """Cut off a torn tail. A record that was indexed before is damaged instead, and stays.

        A pack that ends before such a record is sealed at the record's end, which shows the loss.
        """
        try:
            for records in self._index.records(pack, good_end):
                good_end = max([good_end, *(record.location.end for record in records)])
        except DamagedRow:
            self.unreadable.add(pack)
            return
        size = await self._run(pack, self._cut_tail, allocated_bytes(good_end))
        await self._index.write(seal(pack, max(size, good_end), self._index.clock.now_us()))

    def _cut_tail(self, pack: bytes, end: int) -> int:
        size = self._io.size(pack) or 0
        if not size:
            self._io.directory_of(pack).check_mounted()
        if size <= end or not self._io.directory_of(pack).writable:
            return size
        try:
            self._io.truncate(pack, end)
        except OSError as error:
            log.warning("%s keeps its incomplete end: %s", self._io.path_of(pack), error)
            return size
        return end

    def _read_step(self, pack: bytes, offset: int) -> _Step:
        records: list[PackRecord] = []
        end, is_unreadable = offset, False
        directory, files = self._io.directory_of(pack), self._io.files
        try:
            with closing(files.open(self._io.path_of(pack), OpenMode.READ)) as file:
                if not directory.read_only:
                    self._sync(file, directory)
                    # After a failed sync, the cache has pages that no sync will write.
                    files.uncache(self._io.path_of(pack), offset)
                for result, end, record in scan_pack(file, pack, offset):
                    is_unreadable |= result is ScanResult.UNREADABLE
                    if record is not None:
                        at = record.location._replace(quarantined=result is ScanResult.CORRUPT)
                        records.append(PackRecord(record.block, at))
                    if end - offset >= STEP_BYTES or len(records) >= ROWS_MAX:
                        return _Step(records, end, False, is_unreadable)
        except FileNotFoundError:
            directory.check_mounted()  # otherwise compaction removes its rows
        except OSError:
            directory.check_mounted()
            is_unreadable = True
        return _Step(records, end, True, is_unreadable)

    def _sync(self, file: File, directory: BlockDirectory) -> None:
        """After a kill, a pack may be only in the page cache."""
        try:
            file.sync()
            self._io.files.sync_directory(f"{directory.path}/{FOLDER}")
            self._io.files.sync_directory(directory.path)
        except OSError as error:
            if error.errno != errno.EROFS:
                raise
