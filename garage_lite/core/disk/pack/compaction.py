"""Reclaims the space of deleted records.

Deleting a block punches a hole where its record covers whole pages, which is most of a large one.
Compaction handles the rest, one pack at a time:

1. If the pack takes more than 1.2 times its live records, the gaps between them are punched.
2. If it still does, or is mostly holes, its records are appended to the open pack, last one first,
   and it is cut shorter after each step. This needs free space for only one step, which the holes
   or the directory's reserve provide on a full disk.
3. A pack without live records is removed.

A record is moved by changing its location in the index after the copy is synced, unless the block
was deleted or replaced meanwhile.
"""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import Record, is_sparse, is_wasteful
from garage_lite.core.block.pack_index import garbage_row, location_row, record_row, state_row
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import wait_for_job
from garage_lite.core.disk.pack.appender import OpenPack
from garage_lite.core.disk.pack.index import (
    ROWS_MAX,
    request_compaction,
    seal,
    set_location,
    set_state,
)
from garage_lite.core.disk.pack.rescan import PackRescan
from garage_lite.core.disk.pack.writes import Packs, PackWrite
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.table.schema import Change, Removal

STEP_BYTES: Final = 2 * MIB
"""How much is moved at a time, apart from one record that may be larger."""


class _Read(NamedTuple):
    record: Record
    stored: StoredBlock | None
    """None if the pack ends before the record."""
    is_good: bool


async def move_records(
    packs: Packs, directory: BlockDirectory, records: Sequence[tuple[Record, StoredBlock]]
) -> None:
    """Append the content of live records to a directory's open pack, and point the index to it."""
    index = packs.index

    def changes(write: PackWrite) -> list[Change]:
        found: list[Change] = []
        for ((block, old), _), new in zip(records, write.appended, strict=True):
            is_listed = index.latest(record_row(old.pack, old.offset)) is not None
            if is_listed:
                found.append(Removal(record_row(old.pack, old.offset)))
            current = index.latest_location(block)
            # The block may have been deleted or replaced meanwhile. After damage to the metadata,
            # only one of the two tables may say that it was not.
            if is_listed if current is None else current[:2] == old[:2]:
                location = new.record.location._replace(quarantined=(current or old).quarantined)
                found.append(set_location(Record(block, location)))
        return found + write.state_rows()

    with PackWrite(packs) as write:
        await write.copy(directory, [(record.block, stored) for record, stored in records])
        await index.update(partial(changes, write))


class PackCompaction:
    """Seals and compacts packs. Methods raise StorageFailed, DiskFull and Unavailable."""

    def __init__(
        self,
        packs: Packs,
        rescan: PackRescan,
        quarantine: Callable[[BlockCopy], Awaitable[bool]],
    ) -> None:
        self.is_held: Callable[[], bool] = lambda: False
        """Returns whether another program may be copying the data directories. It could miss a
        block that moves, so no space is freed meanwhile."""
        self.on_lost: Callable[[BlockHash], list[Change]] = lambda _: []
        """Returns the rows to write when the record of a block turns out to be missing."""
        self.moved_bytes = 0
        self._packs = packs
        self._index = packs.index
        self._io = packs.io
        self._rescan = rescan
        self._quarantine = quarantine
        self._postponed: set[bytes] = set()
        """Wasteful packs in directories that can't be changed. They wait for the next start."""

    # --- open packs

    async def update_open_packs(self) -> None:
        """Seal the retired packs that no write uses any more, and report garbage in the others."""
        open_packs = self._packs.appender.open_packs
        for pack in list(open_packs.values()):
            now_us = self._index.clock.now_us()
            if pack.is_retired and pack.file is None and not pack.unresolved:
                await self._index.write(seal(pack.id, pack.size, now_us))
                del open_packs[pack.id]
            elif pack.has_garbage:
                pack.has_garbage = False
                await self._index.write([request_compaction(pack.id, now_us)])

    async def retire(self, packs: Sequence[OpenPack]) -> None:
        """Stop appending to these packs, and seal them as soon as possible."""
        appender = self._packs.appender

        def retire_all() -> None:
            for pack in packs:
                appender.retire(pack)

        if packs:
            await wait_for_job(appender.submit(retire_all, sync=True), "a pack was not closed")
            await self.update_open_packs()

    def state_rows(self, pack: bytes) -> list[Change]:
        """Return the rows that keep a rescan from finding records that were deleted in a pack."""
        found = self._packs.appender.open_packs.get(pack)
        return [] if found is None or found.is_retired else [set_state(pack, found.state())]

    # --- one pack

    async def compact(self, pack: bytes, request: bytes) -> AsyncIterator[None]:
        """Compact a pack if that is worthwhile, yielding after each short step.

        `request` is the value of its PACK_GARBAGE row, which is removed if it has not changed.
        """
        if self._rescan.protects(pack) or pack in self._postponed:
            return
        open_pack = self._packs.appender.open_packs.get(pack)
        live = 0
        for records in self._index.records(pack):
            live += sum(at.end - at.offset for _, at in records)
            yield
        size, allocated, directory = await self._packs.run(partial(self._measure, pack))
        is_due = is_wasteful(allocated, live) or is_sparse(size or 0, live)
        if open_pack is not None:
            if is_due or size is None:
                await self.retire([open_pack])
        elif size is None:
            async for _ in self._forget(pack):
                yield
        elif size > (state := self._index.state(pack)).indexed or not state.sealed:
            self._rescan.scan_again([pack])  # it was replaced by a longer copy
        elif is_due and not directory.writable:
            self._postponed.add(pack)
            return
        elif is_due:
            async for _ in self._reclaim(pack, live, directory):
                yield
            if self._must_stop(pack):
                return
        if open_pack is None:
            # Otherwise a power cut could undo the holes, and leave no request to punch them again.
            await self._packs.run(partial(self._io.sync, pack))
        row = garbage_row(pack)
        await self._index.update(
            lambda: [Removal(row)] if self._index.latest(row) == request else []
        )

    def _measure(self, pack: bytes) -> tuple[int | None, int, BlockDirectory]:
        size = self._io.size(pack)
        if size is None:
            self._packs.blocks.check_mounted()
        return size, self._io.allocated(pack), self._io.directory_of(pack)

    def _must_stop(self, pack: bytes) -> bool:
        return self.is_held() or self._rescan.protects(pack)

    async def _reclaim(
        self, pack: bytes, live: int, directory: BlockDirectory
    ) -> AsyncIterator[None]:
        # A write that was cancelled may still be about to add a location in this pack.
        await self._index.update(list)
        end = last = 0
        for records in self._index.records(pack):
            gaps = []
            for _, at in records:
                gaps.append((end, at.offset))
                last, end = at.offset, at.end
            if self._must_stop(pack):
                return
            await self._packs.run(partial(self._io.punch, pack, gaps))
            yield
        if end and not self._must_stop(pack):
            await self._packs.run(partial(self._io.truncate, pack, allocated_bytes(end)))
            allocated = await self._packs.run(partial(self._io.allocated, pack))
            if not (is_wasteful(allocated, live) or is_sparse(end, live)):
                return
        limit = last + 1 if end else 0
        while limit and not self._must_stop(pack):
            limit = await self._move_tail(pack, limit, directory)
            yield
        if not self._must_stop(pack):
            await self._packs.run(partial(self._io.remove, pack))
            await self._index.write([Removal(state_row(pack)), Removal(garbage_row(pack))])

    async def _move_tail(self, pack: bytes, limit: int, directory: BlockDirectory) -> int:
        """Move the last records that begin before `limit`, and return the next limit."""
        free = await self._packs.run(partial(self._io.files.free_bytes, directory.path))
        start = max(limit - max(min(STEP_BYTES, free // 4), PAGE_BYTES), 0)
        tail: deque[Record] = deque(maxlen=ROWS_MAX)
        for records in self._index.records(pack, start, limit):
            tail.extend(records)
        if not tail:
            return start
        read = await self._packs.run(partial(self._read, tail))
        await self._drop([each.record for each in read if each.stored is None])
        for each in read:
            if each.stored is not None and not each.is_good:
                await self._quarantine_or_fail(each.record)
        found = [(record, stored) for record, stored, _ in read if stored is not None]
        await move_records(self._packs, directory, found)
        self.moved_bytes += sum(stored.size for _, stored in found)
        limit = tail[0].location.offset
        if not self._must_stop(pack):
            await self._packs.run(partial(self._io.truncate, pack, limit))
        return limit

    async def _quarantine_or_fail(self, record: Record) -> None:
        """Make sure that bytes that were read wrongly do not replace a good record."""
        await self._quarantine(self._io.copy_of(record))
        current = self._index.location(record.block)
        if current is not None and current[:2] == record.location[:2] and not current.quarantined:
            raise StorageFailed(f"block {record.block.hex()} returns different data on each read")

    def _read(self, records: Sequence[Record]) -> list[_Read]:
        """Read records, even corrupt ones. Blocks."""
        blocks, found = self._packs.blocks, []
        for record in records:
            copy = self._io.copy_of(record)
            stored, is_good = None, False
            try:
                try:
                    stored, is_good = blocks.read_stored(copy), True
                except CorruptCopy:
                    content = blocks.read_unverified(copy, sync=False)
                    stored = StoredBlock(record.location.compressed, [content])
            except FileNotFoundError:
                blocks.check_mounted()
            found.append(_Read(record, stored, is_good))
        return found

    async def _forget(self, pack: bytes) -> AsyncIterator[None]:
        """Remove the rows of a pack that is in no data directory."""
        for records in self._index.records(pack):
            await self._drop(records)
            yield
        await self._index.write([Removal(state_row(pack)), Removal(garbage_row(pack))])

    async def _drop(self, records: Sequence[Record]) -> None:
        """Remove the rows of records that no longer exist."""

        def changes() -> list[Change]:
            found: list[Change] = []
            for block, at in records:
                found.append(Removal(record_row(at.pack, at.offset)))
                current = self._index.latest_location(block)
                if current is not None and current[:2] == at[:2]:
                    found += [Removal(location_row(block)), *self.on_lost(block)]
            return found

        if records:
            await self._index.update(changes)
