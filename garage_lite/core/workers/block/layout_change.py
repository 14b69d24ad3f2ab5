"""After a layout change, queues for resync the blocks of the partitions that this node gained or
lost.

The worker compares the partitions that the layout assigns to this node with those that it held at
its last walk. Each gained or lost partition is walked once and its blocks are queued for resync,
which fetches them or hands them off. The only persistent state is two bits per partition.

A gained partition is walked once the layout has settled, because only then have all references to
its blocks arrived. References that arrive earlier may be queued by the code that delivers them.
Blocks are written to this node before the layout settles, so a partition that is lost again by then
is walked for those blocks.

The packs are walked once before the lost partitions, so that their blocks are queued, and thus
read, in the order in which they lie on the disk. The walks by partition find any that are left.

The worker never runs far ahead of the resync workers, so that moving a large node does not create a
large queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.block.format import LEAVES
from garage_lite.core.block.resync import Row, resync_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import NodeError
from garage_lite.core.ids import PARTITIONS, BlockHash
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model.rowkeys import BLOCK_HASH, Table, after_prefix
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress
lazy from garage_lite.core.workers.block.rebalance import walk_packs

QUEUE_BLOCKS: Final = 512
"""Number of blocks queued in one record."""
QUEUE_LENGTH_MAX: Final = 20_000
"""Length of the resync queue at which this worker stops adding to it."""
WALKED_AT_ONCE: Final = 16
"""Number of empty partitions walked before yielding to the event loop. Most are empty at first."""
POLL_SECONDS: Final = 30.0
_ROW: Final = "blocks/partitions"
_FILES_ROW: Final = "blocks/partitions-with-files"
_LEAVES: Final = LEAVES // PARTITIONS


class BlockMoveWorker:
    """A worker whose step queues one record of blocks or skips a few empty partitions."""

    name = "Block move worker"

    def __init__(
        self, store: BlockStore, layout: ClusterLayout, state: SmallState, queue: ResyncQueue
    ) -> None:
        self._store = store
        self._layout = layout
        self._state = state
        self._queue = queue
        self._held = self._read(_ROW)
        """Bit p is set if this node owned partition p when it was last walked."""
        self._files_of = self._held | self._read(_FILES_ROW)
        """Bit p is set if blocks of partition p may have arrived since it was last walked as a lost
        partition."""
        self._saved = (self._held, self._files_of)
        self._partition: int | None = None
        self._next = 0
        """Next partition in round-robin order, so that one that cannot be walked does not block the
        others."""
        self._blocks: AsyncIterator[BlockHash] | None = None
        self._walks_files = False
        """Whether the partition being walked is a lost one."""
        self._in_order = 0
        """Bit p is set if partition p is lost and the packs have been walked for it."""
        self._packed: AsyncIterator[BlockHash] | None = None
        self._seen: Lookup | None = None
        self._wanted = 0
        """Like `_held`, but for the layout `_seen`. It is cached because every step needs it."""
        self._wake = asyncio.Event()
        self.queued = 0
        layout.on_change(self._wake.set)

    async def work(self) -> StepResult:
        before = self.queued
        for _ in range(WALKED_AT_ONCE):
            if not await self._advance():
                return IDLE
            if self.queued > before:
                break
        return BUSY

    async def _advance(self) -> bool:
        """Queue the next blocks of a partition. Return False if there is nothing to do now."""
        if self._queue.length >= QUEUE_LENGTH_MAX:
            return False
        if await self._queue_in_pack_order():
            return True
        if self._blocks is None:
            changed = self._changed()
            if not changed:
                await self._save()
                return False
            changed = changed >> self._next << self._next or changed
            self._partition = (changed & -changed).bit_length() - 1
            self._next = self._partition + 1
            self._walks_files = not self._wanted >> self._partition & 1
            self._blocks = self._walk(self._partition)
        before = self.queued
        try:
            more = await self._queue_some(self._blocks)
        except NodeError:
            self._end_partition()  # incomplete, so the walk will start over
            raise
        if not more:
            self._mark_walked(1 << self._end_partition())
            if self.queued > before:
                await self._save()
        return True

    async def _queue_in_pack_order(self) -> bool:
        """Queue the next packed blocks of lost partitions. Return False if none were left."""
        lost = self._changed() & ~self._wanted
        if lost & ~self._in_order:
            self._packed = (
                copy.name.block
                async for copy in walk_packs(self._store)
                if not self._store.owns(copy.name.block)
            )
        self._in_order = lost
        blocks, self._packed = self._packed, None  # an error ends the walk
        if blocks is not None and await self._queue_some(blocks):
            self._packed = blocks
        return blocks is not None

    async def wait(self) -> None:
        if await wait_for_event(self._wake, POLL_SECONDS):
            self._wake.clear()

    def progress(self) -> WorkerProgress:
        left = self._changed().bit_count()
        line = said(t"{format_count(self.queued, 'block')} queued since the start")
        return WorkerProgress(
            progress=said(t"{format_count(left, 'partition')} left") if left else None,
            freeform=(line,),
        )

    async def walk_others_partitions(self) -> None:
        """Look again for blocks in all partitions that this node does not own."""
        self._files_of = (1 << PARTITIONS) - 1
        await self._save()
        self._wake.set()

    def has_partitions_left(self) -> bool:
        """Return whether the blocks of some gained or lost partition are yet to be queued."""
        return bool(self._changed())

    def has_unchecked_partitions(self) -> bool:
        """Return whether blocks of a gained partition may be missing without being queued.

        The gains of a layout change in progress do not count, because their old replicas still do.
        """
        oldest = self._layout.history.active[0]
        if oldest.data is None or self._layout.node not in oldest.storage_nodes:
            return False
        here = oldest.storage_nodes.index(self._layout.node)
        return any(
            here in replicas and not self._held >> partition & 1
            for partition, replicas in enumerate(oldest.data.replicas)
        )

    def _changed(self) -> int:
        """Return a bitmask of the partitions to walk now."""
        lookup = self._layout.lookup
        if not lookup.ready:
            return 0
        if lookup is not self._seen:
            self._seen = lookup
            here = self._layout.node
            self._wanted = sum(1 << held for held in lookup.partitions_of(here, data=True))
            self._files_of |= self._wanted
        lost = self._files_of & ~self._wanted
        gained = self._wanted & ~self._held
        return lost | gained if len(lookup.versions) == 1 else lost

    def _mark_walked(self, bit: int) -> None:
        if self._walks_files:
            self._held &= ~bit
            self._files_of &= ~bit | self._wanted
        else:
            self._held |= bit

    def _end_partition(self) -> int:
        partition, self._partition, self._blocks = self._partition, None, None
        assert partition is not None
        return partition

    async def _queue_some(self, blocks: AsyncIterator[BlockHash]) -> bool:
        """Queue the next batch of blocks. Return False if it was the last."""
        first_us = self._store.clock.now_us() - QUEUE_BLOCKS
        rows: list[Row] = []
        count = 0
        async for block in blocks:
            if self._store.entry(block) is None:
                rows += resync_rows(block, first_us + count)  # the queue keeps this order
                count += 1
            if count == QUEUE_BLOCKS:
                break
        if rows:
            await self._store.write(rows)
            self._queue.queued(count)
            self._queue.notify()
            self.queued += count
        return count == QUEUE_BLOCKS

    async def _walk(self, partition: int) -> AsyncIterator[BlockHash]:
        """Yield the referenced but missing blocks of a gained partition, or the stored blocks of a
        lost one."""
        if self._walks_files:
            async for block in self._files(partition):
                yield block
            return
        last = b""
        start = bytes((Table.BLOCK_REF, partition))
        async for keys, _ in RowScan(self._store.tables.durable().scan, start, after_prefix(start)):
            for key in keys:
                if key[BLOCK_HASH] != last:
                    last = key[BLOCK_HASH]
                    if not self._store.files.has(BlockHash(last)):
                        yield BlockHash(last)
            await asyncio.sleep(0)

    async def _files(self, partition: int) -> AsyncIterator[BlockHash]:
        first = partition * _LEAVES
        for directory in self._store.files.directories:
            leaf = first
            while (found := await self._store.files.next_leaf(directory, leaf)) is not None:
                number, copies = found
                if number >= first + _LEAVES:
                    break
                for copy in copies:
                    yield copy.name.block
                leaf = number + 1

    def _read(self, row: str) -> int:
        return int.from_bytes(self._state.get(row) or b"", "big")

    async def _save(self) -> None:
        now = (self._held, self._files_of)
        if now != self._saved:
            for row, bits in zip((_ROW, _FILES_ROW), now, strict=True):
                await self._state.set(row, bits.to_bytes(PARTITIONS // 8, "big"))
            self._saved = now
