"""Copies what a data directory holds to the others: its packs, its unindexed copies, and last of
all its bad areas. The directory is only read, and a copy is used only once it has been read back.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlocks
from garage_lite.core.block.pack_format import PackRecord, pack_path
from garage_lite.core.block.resync import lost_rows, resync_rows
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.monitor import DISK_ERRNOS
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.index import set_location
from garage_lite.core.disk.pack.move import PackCopy, PackMover
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import DiskFull, NodeError, NotReadBack, Unavailable
from garage_lite.core.health.disks import TAKES_WRITES, DiskState
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.text.message import coded
from garage_lite.core.workers.block.emptying.record import EmptyingRecord, Phase
from garage_lite.core.workers.block_files.emptying import FileCopy

log = logging.getLogger(__name__)

SEAL_POLL_SECONDS: Final = 0.1
COPIES_MAX: Final = 3
"""How often something is copied before a disk that can't read it back counts as faulty."""


def pack_sizes(blocks: PackedBlocks, directory: BlockDirectory) -> dict[bytes, int]:
    """Return the space that each pack file of a directory takes, even a stale one. Blocks."""
    files, sizes = blocks.packs.io.files, {}
    for pack in list_packs(files, directory.path):
        path = pack_path(directory.path, pack)
        try:
            sizes[pack] = min(files.allocated_bytes(path), allocated_bytes(files.file_size(path)))
        except FileNotFoundError:
            continue
        except OSError as error:
            if error.errno not in DISK_ERRNOS:
                raise
            sizes[pack] = 0
    directory.check_mounted()
    return sizes


def takes_data(directory: BlockDirectory) -> bool:
    return directory.writable and directory.disk.state in TAKES_WRITES


def room_of(directory: BlockDirectory) -> int:
    """Return the bytes that a directory could take when its disk was last examined."""
    return max(directory.disk.space.free - directory.reserve_bytes, 0)


async def seal_open_packs(blocks: PackedBlocks, directory: BlockDirectory) -> None:
    """Seal the packs that are open in a directory now, once the writes to them are indexed."""
    open_packs = blocks.packs.appender.open_packs
    await blocks.packs.wait_for_appends(directory)  # they may open another pack
    packs = [pack for pack in list(open_packs.values()) if pack.directory is directory]
    await blocks.compaction.retire(packs)
    while any(pack.id in open_packs for pack in packs):
        await asyncio.sleep(SEAL_POLL_SECONDS)
        await blocks.compaction.update_open_packs()


async def quarantine(store: BlockStore, records: Sequence[PackRecord]) -> int:
    """Quarantine records, and queue the blocks that are needed. Return the number of those."""
    index, needed = store.files.index, []

    def changes() -> list[Change]:
        found: list[Change] = []
        for block, at in records:
            current = index.latest_location(block)
            if current is not None and current[:2] == at[:2]:
                found.append(set_location(PackRecord(block, at._replace(quarantined=True))))
                if (state := store.local_state(block)).owner and state.live:
                    needed.append(block)
                    rows = resync_rows(block, store.clock.now_us()) + lost_rows(block)
                    found += [Update(*row) for row in rows]
        return found

    await index.update(changes)
    return len(needed)


async def _until_read_back(copy: Callable[[], Awaitable[None]]) -> None:
    for _ in range(COPIES_MAX - 1):
        with suppress(NotReadBack):  # The disk has been marked as failing.
            return await copy()
    await copy()


class DirectoryCopy:
    """Call `run` until it returns, and then `close`. It continues where it was after an error."""

    def __init__(
        self,
        store: BlockStore,
        source: BlockDirectory,
        record: EmptyingRecord,
        save: Callable[[], Awaitable[None]],
        on_progress: Callable[[], None],
    ) -> None:
        self.phase = Phase.COPYING
        self.target: BlockDirectory | None = None
        """The directory that is being filled."""
        self._store, self._blocks, self._source = store, store.files, source
        self._record, self._save, self._on_progress = record, save, on_progress
        self._mover = PackMover(store.files)
        self._sizes: dict[bytes, int] = {}
        self._failures: Counter[bytes] = Counter()
        """How often the copy of a pack broke off. A bad area can make a USB disk drop off."""
        self._unindexed = FileCopy(store, source, self._mover, self._request_search, self._keep)

    def close(self) -> None:
        self._mover.close()

    @property
    def partial_bytes(self) -> int:
        """The progress within the packs that are not committed yet."""
        copies = self._mover.copies.values()
        return sum(min(copy.reached, self._sizes.get(copy.pack, 0)) for copy in copies)

    async def run(self) -> None:
        """Return once nothing that is in use is left in the directory. Raises NodeError."""
        unindexed = self._unindexed
        while (packs := await self._packs_left()) or not unindexed.is_done:
            self.phase = Phase.COPYING
            for pack in packs:
                if pack not in self._mover.copies and not self._failures[pack]:
                    await _until_read_back(partial(self._move, pack, retry=False))
            if unindexed.is_first_pass_due:
                await unindexed.make_pass()
            for pack in sorted(packs, key=self._failures.__getitem__):
                if not self._blocks.packs.io.is_stale(pack, self._source):
                    await _until_read_back(partial(self._move, pack, retry=True))
            while not unindexed.is_done:
                self.phase = Phase.RETRYING
                await unindexed.make_pass()
        self._source.is_copied = True

    # --- packs

    async def _packs_left(self) -> list[bytes]:
        blocks, source, io = self._blocks, self._source, self._blocks.packs.io
        if blocks.is_indexing:
            raise Unavailable(coded("disk.job.indexing", "The node is still indexing its data."))
        await seal_open_packs(blocks, source)
        self._sizes = await self._mover.on_source(source, partial(pack_sizes, blocks, source))
        await self._add_unlisted_packs()
        unindexed_bytes, left = await self._unindexed.measure()
        packs = sorted(pack for pack in self._sizes if not io.is_stale(pack, source))
        for pack in self._mover.copies.keys() - self._sizes.keys():
            self._mover.discard(self._mover.copies[pack])
        total = self._record.total_bytes = sum(self._sizes.values()) + unindexed_bytes
        self._record.done_bytes = total - left - sum(self._sizes[pack] for pack in packs)
        return packs

    async def _move(self, pack: bytes, *, retry: bool) -> None:
        """Copy a pack. Without `retry`, a copy with bad areas is kept for later."""
        mover = self._mover
        copy, self.phase = mover.copies.get(pack), Phase.COPYING
        target = copy.target if copy else await self._choose_target(self._sizes[pack])
        try:
            copy = copy or await mover.copy(pack, self._source, target)
            self._on_progress()
            if retry or not copy.bad:
                self.phase = Phase.RETRYING if copy.bad else Phase.COPYING
                await mover.retry(copy)
                await self._commit(copy)
        except NodeError:
            self._failures[pack] += 1
            raise

    async def _commit(self, copy: PackCopy) -> None:
        record, count = self._record, 0
        for records in self._mover.damaged(copy):
            if not record.needs_healing:
                record.needs_healing = True
                await self._save()
            count += await quarantine(self._store, records)
        await self._mover.commit(copy)
        record.done_bytes += self._sizes[copy.pack]
        if count:
            log.warning("%d blocks of the pack %s can't be read.", count, copy.pack.hex())
            record.unreadable_blocks += count
            await self._save()

    async def _add_unlisted_packs(self) -> None:
        """A damaged file system may leave a pack out of a listing without an error."""
        blocks, source, io = self._blocks, self._source, self._blocks.packs.io
        for pack in sorted(blocks.pack_sizes().keys() - self._sizes.keys()):
            if io.known_directory(pack) is source and any(blocks.index.records(pack)):
                if (size := await self._mover.on_source(source, partial(io.size, pack))) is None:
                    self._record.needs_healing = self._record.needs_search = True
                else:
                    self._sizes[pack] = size

    async def _choose_target(self, size: int) -> BlockDirectory:
        """Return the preferred directory until it is full, and else fill one after the other."""
        others = [
            each for each in self._blocks.directories if not (each.read_only or each.is_leaving)
        ]
        preferred = next((each for each in others if each.disk.id == self._record.target), None)
        for each in filter(None, (preferred, self.target)):
            await each.disk.examine()
            if each in others and takes_data(each) and room_of(each) > size:
                self.target = each
                return each
            if each is preferred and each.disk.state not in {*TAKES_WRITES, DiskState.FULL}:
                raise Unavailable(
                    coded(
                        "disk.job.target_failed",
                        t"The new disk, {each.path}, can't be written to.",
                        names="path",
                    )
                )
        await asyncio.gather(*(each.disk.examine() for each in others))
        usable = [each for each in others if takes_data(each) and room_of(each) > size]
        if not usable:
            text = "No other data disk has room and can be written to. Free some space or add one."
            raise DiskFull(coded("disk.job.no_target", text))
        self.target = max(usable, key=lambda d: (d.disk.state is DiskState.WORKING, room_of(d)))
        return self.target

    # --- unindexed copies

    async def _request_search(self) -> None:
        """No index says which of them could not be copied, so the job has to look for that."""
        if not self._record.needs_search:
            self._record.needs_healing = self._record.needs_search = True
            await self._save()

    async def _keep(self, batch: StoredBlocks) -> None:
        """Store blocks in the packs of another directory."""
        blocks, record, size = self._blocks, self._record, sum(each.size for _, each in batch)

        async def write_once() -> None:
            target = await self._choose_target(size + len(batch) * PAGE_BYTES)
            with blocks.begin_write() as write:
                await write.copy(target, batch)
                await blocks.index.write(write.rows())

        await _until_read_back(write_once)
        record.done_bytes = min(record.done_bytes + size, record.total_bytes)
        self._on_progress()
