"""Reclaims the space of deleted records, and merges small packs.

Deleting a block punches a hole where its record covers whole pages, which is most of a large one.
Compaction handles the rest, one pack at a time:

1. If the pack takes more than 1.2 times its live records, the gaps between them are punched. On a
   full disk, 3 % of unused pages are enough. On btrfs, holes count as taken.
2. If it still does, or is mostly holes, or is to be merged, its records are appended to the open
   pack, last one first, and it is cut shorter after each step. This needs free space for only one
   step (see `Workspace`).
3. A pack without live records is removed.

A record is moved by changing its location in the index after the copy is synced, unless the block
was deleted or replaced meanwhile. A record that the disk cannot read is reported for repair, and
step 2 fails there until its block is replaced or deleted.

The index may have lost rows without any sign of damage, so it never decides alone that a record is
garbage. The headers in each gap are read first, and a block that is still needed is moved.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

import zstandard
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import (
    FOLDER,
    HEADER_BYTES,
    SMALL_PACKS_MIN,
    PackRecord,
    has_spare_pages,
    is_small,
    is_sparse,
    is_wasteful,
)
from garage_lite.core.block.pack_index import garbage_row, location_row, record_row, state_row
from garage_lite.core.block.space import PAGE_BYTES, SHORT_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.monitor import DISK_ERRNOS
from garage_lite.core.disk.pack.appender import OpenPack
from garage_lite.core.disk.pack.index import (
    ROWS_MAX,
    request_compaction,
    seal,
    set_location,
    set_state,
)
from garage_lite.core.disk.pack.lookup import PackLookup
from garage_lite.core.disk.pack.rescan import PackRescan
from garage_lite.core.disk.pack.writes import Packs, PackWrite
from garage_lite.core.errors import NodeError, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.table.schema import Change, Removal
from garage_lite.core.text.message import said
lazy from garage_lite.core.disk.pack.scan import ScanResult, scan_pack, verify_record

log = logging.getLogger(__name__)


STEP_BYTES: Final = 2 * MIB
"""How much is moved at a time, apart from one record that may be larger."""
SEARCH_STEP_BYTES: Final = 16 * MIB
RESERVE_MIB: Final = 8
_SURVEY_STEP_PACKS: Final = 64


class _Read(NamedTuple):
    record: PackRecord
    stored: StoredBlock | None = None
    """None after an error, or if the pack ends before the record."""
    is_good: bool = False
    error: NodeError | None = None


class _PackFile(NamedTuple):
    size: int | None
    """The file's length, or None if there is no file."""
    occupied: int
    """The bytes that it takes on the disk."""
    directory: BlockDirectory


@dataclass(slots=True)
class _Live:
    """The totals of a pack's live records."""

    count: int = 0
    size: int = 0
    page_bytes: int = 0
    """The size of the pages that they touch."""
    _page_end: int = 0

    def add(self, records: Sequence[PackRecord]) -> None:
        """Count the next records in the order of their offsets."""
        self.count += len(records)
        for _, at in records:
            start = max(self._page_end, at.offset - at.offset % PAGE_BYTES)
            self._page_end = allocated_bytes(at.end)
            self.page_bytes += self._page_end - start
            self.size += at.end - at.offset


async def move_records(
    packs: Packs, directory: BlockDirectory, records: Sequence[tuple[PackRecord, StoredBlock]]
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
                found.append(set_location(PackRecord(block, location)))
        return found + write.state_rows()

    with PackWrite(packs) as write:
        await write.copy(directory, [(record.block, stored) for record, stored in records])
        await index.update(partial(changes, write))


class PackCompaction:
    """Seals and compacts packs. Methods raise StorageFailed, DiskFull and Unavailable.

    Nothing is freed until the node's workers have replaced the three checks below.
    """

    def __init__(
        self,
        packs: Packs,
        lookup: PackLookup,
        rescan: PackRescan,
        quarantine: Callable[[BlockCopy], Awaitable[bool]],
    ) -> None:
        self.is_held: Callable[[], bool] = lambda: True
        """Returns whether another program may be copying the data directories. It could miss a
        block that moves, so no space is freed meanwhile."""
        self.is_in_doubt: Callable[[], bool] = lambda: True
        """Returns whether the metadata may have lost rows. No record is dropped meanwhile."""
        self.is_needed: Callable[[BlockHash], bool] = lambda _: True
        """Returns whether this node should have a block, and has no copy of it."""
        self.on_lost: Callable[[BlockHash], list[Change]] = lambda _: []
        """Returns the rows to write when the record of a block turns out to be missing."""
        self.is_full = False
        """Whether writes are being refused, so that even a little space is worth a rewrite."""
        self.small: dict[bytes, BlockDirectory] = {}
        """The small sealed packs that `compact` has seen."""
        self.moved_bytes = 0
        self._packs = packs
        self._index = packs.index
        self._io = packs.io
        self._rescan = rescan
        self._lookup = lookup
        self._quarantine = quarantine
        self._workspaces = {each: Workspace(packs.io.files, each) for each in packs.io.directories}

    def is_available(self, pack: bytes) -> bool:
        """Return whether a pack's disk is neither missing nor hung."""
        return self._packs.context.is_available(self._io.directory_of(pack))

    async def _run[T](self, pack: bytes, job: Callable[[], T]) -> T:
        return await self._packs.run(job, self._io.directory_of(pack))

    # --- open packs

    async def update_open_packs(self) -> None:
        """Seal the retired packs that no write uses any more, and report garbage in the others."""
        open_packs = self._packs.appender.open_packs
        for pack in list(open_packs.values()):
            now_us = self._index.clock.now_us()
            if pack.is_retired and pack.file is None and not pack.unresolved:
                await self._index.write(seal(pack.id, pack.size, now_us))
                open_packs.pop(pack.id, None)
            elif pack.has_garbage:
                pack.has_garbage = False
                await self._index.write([request_compaction(pack.id, now_us)])

    async def retire(self, packs: Sequence[OpenPack]) -> None:
        """Stop appending to these packs, and seal them as soon as possible."""
        appender = self._packs.appender
        try:
            for pack in sorted(packs, key=lambda pack: not pack.directory.is_available):
                await self._packs.context.jobs_of(pack.directory).wait(
                    appender.submit(pack.directory, partial(appender.retire, pack), sync=True),
                    "a pack was not closed",
                )
        finally:
            if packs:
                await self.update_open_packs()

    def state_rows(self, pack: bytes) -> list[Change]:
        """Return the rows that keep a rescan from finding records that were deleted in a pack."""
        found = self._packs.appender.open_packs.get(pack)
        return [] if found is None or found.is_retired else [set_state(pack, found.state())]

    # --- all packs

    async def survey(self) -> AsyncIterator[list[bytes]]:
        """Yield the packs that may need compaction without a request, in lists that may be empty.

        These are the small ones, those whose holes may have freed nothing, and all on a full disk.
        """

        def select(packs: Sequence[bytes]) -> list[bytes]:
            return [
                pack
                for pack in packs
                if self.is_full
                or is_small(self._io.size(pack) or 0, 0, self._packs.appender.pack_bytes)
                or is_wasteful(self._io.occupied(pack), self._io.allocated(pack))
            ]

        io, open_packs = self._io, self._packs.appender.open_packs
        for directory in self.available_directories:
            found = await self._packs.run(partial(io.packs_in, directory), directory)
            packs = sorted(
                pack
                for pack in found
                if io.directory_of(pack) is directory and (self.is_full or pack not in open_packs)
            )
            for at in range(0, len(packs), _SURVEY_STEP_PACKS):
                job = partial(select, packs[at : at + _SURVEY_STEP_PACKS])
                yield await self._packs.run(job, directory)

    @property
    def available_directories(self) -> list[BlockDirectory]:
        return list(filter(self._packs.context.is_available, self._io.used_directories))

    def to_merge(self) -> list[bytes]:
        """Return the small packs of the directories that have too many of them."""
        counts = Counter(self.small.values())
        return [pack for pack, place in self.small.items() if counts[place] >= SMALL_PACKS_MIN]

    def forget_directories(self, directories: Sequence[BlockDirectory]) -> None:
        """Start afresh with directories that have been opened again."""
        self._workspaces |= {each: Workspace(self._io.files, each) for each in directories}

    async def restore_workspaces(self) -> None:
        for directory in self.available_directories:
            workspace = self._workspaces[directory]
            if workspace.lacks_reserve and directory.has_current_format:
                await self._packs.run(workspace.restore, directory)

    def note_move(self, pack: bytes) -> None:
        """Forget what is known about a pack that is in another directory now."""
        self.small.pop(pack, None)

    # --- one pack

    async def compact(
        self, pack: bytes, request: bytes | None = None, *, merge: bool = False
    ) -> AsyncIterator[None]:
        """Compact a pack if that is worthwhile or `merge` is set, yielding after each short step.

        `request` is the value of its PACK_GARBAGE row, which is removed if it has not changed. It
        stays for as long as the pack's directory can't be changed.
        """
        if self._rescan.protects(pack) or not self._may_change(pack):
            return
        open_pack = self._packs.appender.open_packs.get(pack)
        live = _Live()
        for records in self._index.records(pack):
            live.add(records)
            yield
        file = await self._find_file(pack, has_live_records=live.count > 0)
        is_due = merge or self._is_due(file.size or 0, file.occupied, live)
        self.small.pop(pack, None)

        if open_pack is not None:
            # Only a sealed pack is compacted. Sealing it requests another compaction.
            if is_due or file.size is None:
                await self.retire([open_pack])
        elif file.size is None:
            async for _ in self._forget(pack):
                yield
        elif not self._is_fully_indexed(pack, file.size):
            # A longer copy has replaced it, whose further records must not be taken for garbage.
            self._rescan.scan_again([pack])
        elif is_due:
            async for _ in self._reclaim(pack, file.size, live, file.directory, merge):
                yield
            if self._must_stop(pack):
                return  # The request stays, because the work may be incomplete.
        elif is_small(file.size, live.count, self._packs.appender.pack_bytes):
            self.small[pack] = file.directory

        if request is None and not is_due:
            return
        if open_pack is None:
            # Otherwise a power cut could undo the holes, and leave no request to punch them again.
            await self._run(pack, partial(self._io.sync, pack))
        await self._packs.run(self._workspaces[file.directory].publish, file.directory)
        if request is not None:
            await self._remove_request(pack, request)

    async def _find_file(self, pack: bytes, *, has_live_records: bool) -> _PackFile:
        """Measure a pack's file, and search all directories before it is reported as missing.

        If a pack with live records has vanished after a move, its old file is used again.
        """
        while True:
            file = await self._run(pack, partial(self._measure, pack))
            if file.size is not None:
                return file
            is_found = await self._lookup.find(pack) is not None
            if not is_found and has_live_records:
                is_found = await self._lookup.use_stale(pack)
            if not is_found:
                return file

    def _measure(self, pack: bytes) -> _PackFile:
        return _PackFile(self._io.size(pack), self._io.occupied(pack), self._io.directory_of(pack))

    def _is_fully_indexed(self, pack: bytes, size: int) -> bool:
        """Return whether a pack is sealed, and the index covers all `size` bytes of its file."""
        state = self._index.state(pack)
        return state.sealed and size <= state.indexed

    async def _remove_request(self, pack: bytes, request: bytes) -> None:
        """Remove a request for compaction, unless a newer one has replaced it."""
        row = garbage_row(pack)
        await self._index.update(
            lambda: [Removal(row)] if self._index.latest(row) == request else []
        )

    def _is_due(self, size: int, occupied: int, live: _Live) -> bool:
        """Return whether a pack has enough garbage or holes to be worth compacting."""
        if self.is_full and has_spare_pages(occupied, live.page_bytes):
            return True
        return is_wasteful(occupied, live.size) or is_sparse(size, live.size)

    def _may_change(self, pack: bytes) -> bool:
        """Return False if the pack is, or may be, in a directory that can't be changed."""
        return self._io.directory_of(pack).writable

    def _must_stop(self, pack: bytes) -> bool:
        is_paused = self.is_held() or self.is_in_doubt() or self._rescan.protects(pack)
        return is_paused or not self._may_change(pack)

    async def _reclaim(
        self, pack: bytes, size: int, live: _Live, directory: BlockDirectory, merge: bool
    ) -> AsyncIterator[None]:
        # A write that was cancelled may still be about to add a location in this pack.
        await self._index.update(list)
        end = last = 0
        for records in self._index.records(pack):
            gaps = []
            for _, at in records:
                gaps.append((end, at.offset))
                last, end = at.offset, at.end
            async for _ in self._move_needed(pack, gaps, directory):
                yield
            if self._must_stop(pack):
                return
            await self._run(pack, partial(self._io.punch, pack, gaps))
            yield
        async for _ in self._move_needed(pack, [(end, size)], directory):
            yield
        if end and not self._must_stop(pack):
            await self._run(pack, partial(self._io.truncate, pack, allocated_bytes(end)))
            occupied = await self._run(pack, partial(self._io.occupied, pack))
            if not (merge or self._is_due(end, occupied, live)):
                if is_small(end, live.count, self._packs.appender.pack_bytes):
                    self.small[pack] = directory
                return
        limit = last + 1 if end else 0
        while limit and not self._must_stop(pack):
            limit = await self._move_tail(pack, limit, directory)
            yield
        if not self._must_stop(pack):
            await self._run(pack, partial(self._io.remove, pack))
            await self._index.write([Removal(state_row(pack)), Removal(garbage_row(pack))])

    # --- records that the index does not list

    async def _move_needed(
        self, pack: bytes, gaps: Sequence[tuple[int, int]], directory: BlockDirectory
    ) -> AsyncIterator[None]:
        """Move the records in some gaps that are the only copy of a block that is in use."""
        left = deque(gap for gap in gaps if gap[1] - gap[0] > HEADER_BYTES)
        while left and not self._must_stop(pack):
            for record in await self._run(pack, partial(self._find_records, pack, left)):
                block, at = record
                current = self._index.location(block)
                if current is not None and current[:2] == at[:2]:
                    await self._move([PackRecord(block, current)], directory)
                elif current is None and self.is_needed(block):
                    await self._adopt(record, directory)
            if left:
                yield

    def _find_records(self, pack: bytes, gaps: deque[tuple[int, int]]) -> list[PackRecord]:
        """Return the next records in `gaps`, and remove what was searched from them. Blocks."""
        found: list[PackRecord] = []
        searched = 0
        with closing(self._io.files.open(self._io.path_of(pack), OpenMode.READ)) as file:
            while gaps:
                offset, end = gaps.popleft()
                for stretch in scan_pack(file, pack, offset, verify=False):
                    if stretch.record is not None:
                        found.append(stretch.record)
                    else:
                        searched += stretch.end - offset
                    offset = stretch.end
                    if offset >= end:
                        break
                    if len(found) >= ROWS_MAX or searched >= SEARCH_STEP_BYTES:
                        gaps.appendleft((offset, end))
                        return found
        return found

    async def _adopt(self, record: PackRecord, directory: BlockDirectory) -> None:
        """Store the block of an unindexed record again. Raises StorageFailed if it is damaged."""

        def verify() -> ScanResult:
            path = self._io.path_of(record.location.pack)
            with closing(self._io.files.open(path, OpenMode.READ)) as file:
                return verify_record(file, record, zstandard.ZstdDecompressor()).result

        if await self._run(record.location.pack, verify) is ScanResult.NOTHING:
            return  # its hole was punched before the block came into use again
        (read,) = await self._run(record.location.pack, partial(self._read, [record]))
        if read.stored is None or not read.is_good:
            raise StorageFailed(f"block {record.block.hex()} is damaged; its pack is kept")
        log.warning("Block %s was missing from the index; it is kept.", record.block.hex())
        with PackWrite(self._packs) as write:
            await write.copy(directory, [(record.block, read.stored)])
            await self._index.write(write.rows())

    # --- moving

    async def _move_tail(self, pack: bytes, limit: int, directory: BlockDirectory) -> int:
        """Move the last records that begin before `limit`, and return the next limit."""
        free = await self._packs.run(
            partial(self._workspaces[directory].make_room, STEP_BYTES), directory
        )
        start = max(limit - max(min(STEP_BYTES, free // 4), PAGE_BYTES), 0)
        tail: deque[PackRecord] = deque(maxlen=ROWS_MAX)
        for records in self._index.records(pack, start, limit):
            tail.extend(records)
        if not tail:
            return start
        await self._move(tail, directory)
        limit = tail[0].location.offset
        if not self._must_stop(pack):
            # btrfs would need a new page to cut inside one.
            end = allocated_bytes(limit) if directory.keeps_partial_extents else limit
            await self._run(pack, partial(self._io.truncate, pack, end))
        return limit

    async def _move(self, records: Sequence[PackRecord], directory: BlockDirectory) -> None:
        """Move records, even corrupt ones, but none if the disk cannot read one of them."""
        read = await self._run(records[0].location.pack, partial(self._read, records))
        for each in read:
            if each.error is not None:
                await self._packs.context.note_unreadable(each.record.block, each.error)
            elif each.stored is not None and not each.is_good:
                await self._quarantine_or_fail(each.record)
        for each in read:
            if each.error is not None:
                raise StorageFailed(said(t"{each.error.message:message}; its pack is kept"))
        await self._drop([each.record for each in read if each.stored is None])
        found = [(each.record, each.stored) for each in read if each.stored is not None]
        await move_records(self._packs, directory, found)
        self.moved_bytes += sum(stored.size for _, stored in found)

    async def _quarantine_or_fail(self, record: PackRecord) -> None:
        """Make sure that bytes that were read wrongly do not replace a good record."""
        await self._quarantine(self._io.copy_of(record))
        current = self._index.location(record.block)
        if current is not None and current[:2] == record.location[:2] and not current.quarantined:
            raise StorageFailed(f"block {record.block.hex()} returns different data on each read")

    def _read(self, records: Sequence[PackRecord]) -> list[_Read]:
        """Read records, even corrupt ones. Blocks."""
        blocks, found = self._packs.context.io, []
        for record in records:
            copy = self._io.copy_of(record)
            try:
                try:
                    found.append(_Read(record, blocks.read_stored(copy), is_good=True))
                except CorruptCopy:
                    content = blocks.read_unverified(copy)
                    found.append(_Read(record, StoredBlock(record.location.compressed, [content])))
            except FileNotFoundError:
                copy.directory.check_mounted()
                found.append(_Read(record))
            except OSError as error:
                if error.errno not in DISK_ERRNOS:
                    raise
                failure = storage_error(error, f"block {record.block.hex()} can't be read")
                failure.__cause__ = error.with_traceback(None)
                found.append(_Read(record, error=failure))
        return found

    async def _forget(self, pack: bytes) -> AsyncIterator[None]:
        """Remove the rows of a pack that is in no data directory."""
        for records in self._index.records(pack):
            await self._drop(records)
            yield
        await self._index.write([Removal(state_row(pack)), Removal(garbage_row(pack))])

    async def _drop(self, records: Sequence[PackRecord]) -> None:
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


class Workspace:
    """The free space of one data directory into which compaction copies records.

    On most file systems, the holes of deleted records provide it even if another program has filled
    the disk. On btrfs they may free nothing, so the node keeps a file `packs/reserve` there. It is
    removed when compaction finds no other room, and written again afterwards. Its content has no
    meaning. The methods block, and raise OSError.
    """

    def __init__(self, files: Files, directory: BlockDirectory) -> None:
        self.lacks_reserve = directory.keeps_partial_extents
        """Whether `restore` may have something to do."""
        self._files = files
        self._directory = directory
        self._path = f"{directory.path}/{FOLDER}/reserve"

    def publish(self) -> None:
        """Have space that was just freed counted at once, if writers may be waiting for it."""
        directory = self._directory
        if directory.keeps_partial_extents and not directory.has_room(SHORT_BYTES):
            self._files.sync_file_system(directory.path)

    def make_room(self, wanted: int) -> int:
        """Give up the reserve if fewer than `wanted` bytes are free. Return the free bytes."""
        files, path = self._files, self._directory.path
        if self._directory.keeps_partial_extents and files.free_bytes(path) < wanted:
            self.publish()
            if files.free_bytes(path) < wanted and files.exists(self._path):
                self.lacks_reserve = True
                files.remove(self._path)
                self.publish()
        return files.free_bytes(path)

    def restore(self) -> None:
        """Write the reserve if it is missing or incomplete, and there is room for it."""
        files, directory, size = self._files, self._directory, 0
        with suppress(FileNotFoundError):
            size = files.file_size(self._path)
        if size < RESERVE_MIB * MIB:
            if not (directory.writable and directory.mounted()):
                return
            if not directory.has_room(RESERVE_MIB * MIB - size):
                return
            files.make_directory(f"{directory.path}/{FOLDER}")
            mode = OpenMode.UPDATE if files.exists(self._path) else OpenMode.CREATE
            with closing(files.open(self._path, mode)) as file:
                for number in range(size // MIB, RESERVE_MIB):
                    # btrfs may compress, so zeros would reserve nothing.
                    file.write_at(number * MIB, [blake3(bytes([number])).digest(MIB)])
                file.sync()
        self.lacks_reserve = False
