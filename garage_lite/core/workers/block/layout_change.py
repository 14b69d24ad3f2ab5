"""After a change of the layout: has every block looked at that came to this node or left it.

What this node holds by the layout is compared with what it held when it last walked its blocks,
partition by partition; each that came or went is walked once and its blocks queued for resync,
which fetches them or hands them over. Two bits a partition are all that a restart must not forget.
Partitions that came are walked when the layout has settled, for only then are all references to
their blocks here; references that arrive earlier may be queued by who brings them. Blocks are
written here before that, so one that goes again by then is walked for those. It never goes far
ahead of the resync workers, so that a big node's move does not become a big queue.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.block.format import LEAVES
from garage_lite.core.block.resync import Row, resync_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.block.directories import SmallState
from garage_lite.core.errors import NodeError
from garage_lite.core.ids import PARTITIONS, BlockHash
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, Progress, Step

log = logging.getLogger("garage_lite.core.workers.block_moves")

QUEUE_BLOCKS: Final = 512
"""Blocks queued in one record."""
QUEUE_LENGTH_MAX: Final = 20_000
"""While so many wait for the resync workers no more are queued here."""
WALKED_AT_ONCE: Final = 16
"""Partitions without any before others get a turn of the event loop: as most are at first."""
POLL_SECONDS: Final = 30.0
_ROW: Final = "blocks/partitions"
_FILES_ROW: Final = "blocks/partitions-with-files"
_LEAVES: Final = LEAVES // PARTITIONS
_BLOCK_OF_REF: Final = slice(2, 34)


class BlockMoveWorker:
    """One step is one record of queued blocks, or a few partitions without any."""

    name = "Block move worker"

    def __init__(
        self, store: BlockStore, layout: ClusterLayout, state: SmallState, queue: ResyncQueue
    ) -> None:
        self._store = store
        self._layout = layout
        self._state = state
        self._queue = queue
        self._held = self._read(_ROW)
        """Bit p: partition p was this node's when it was walked last."""
        self._files_of = self._held | self._read(_FILES_ROW)
        """Bit p: blocks of partition p may have come here since it was walked as one that went."""
        self._kept = (self._held, self._files_of)
        self._partition: int | None = None
        self._next = 0
        """Each has its turn, so that one that can't be walked holds up no other."""
        self._blocks: AsyncIterator[BlockHash] | None = None
        self._walks_files = False
        """Whether the partition that is being walked went."""
        self._seen: Lookup | None = None
        self._wanted = 0
        """As `_held`, by the layout `_seen`: asked for at every step, found out once."""
        self._wake = asyncio.Event()
        self.queued = 0
        layout.on_change(self._wake.set)

    async def work(self) -> Step:
        before = self.queued
        for _ in range(WALKED_AT_ONCE):
            if not await self._walk_on():
                return IDLE
            if self.queued > before:
                break
        return BUSY

    async def _walk_on(self) -> bool:
        """Queue the next blocks of a partition; False when there is nothing to do now."""
        if self._queue.left >= QUEUE_LENGTH_MAX:
            return False
        if self._blocks is None:
            changed = self._changed()
            if not changed:
                await self._keep()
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
            self._partition_walked()  # not to its end: the walk begins anew
            raise
        if not more:
            self._has_walked(1 << self._partition_walked())
            if self.queued > before:
                await self._keep()
        return True

    async def wait(self) -> None:
        try:
            async with asyncio.timeout(POLL_SECONDS):
                await self._wake.wait()
        except TimeoutError:
            return
        self._wake.clear()

    def progress(self) -> Progress:
        left = self._changed().bit_count()
        line = f"{self.queued} blocks queued since the start"
        return Progress(progress=f"{left} partitions left" if left else None, freeform=(line,))

    def _changed(self) -> int:
        """The partitions to walk now, a bit each."""
        lookup = self._layout.lookup
        if not lookup.ready:
            return 0
        if lookup is not self._seen:
            self._seen = lookup
            here = self._layout.node
            self._wanted = sum(1 << held for held in lookup.partitions_of(here, data=True))
            self._files_of |= self._wanted
        went = self._files_of & ~self._wanted
        came = self._wanted & ~self._held
        return went | came if len(lookup.versions) == 1 else went

    def _has_walked(self, bit: int) -> None:
        if self._walks_files:
            self._held &= ~bit
            self._files_of &= ~bit | self._wanted
        else:
            self._held |= bit

    def _partition_walked(self) -> int:
        partition, self._partition, self._blocks = self._partition, None, None
        assert partition is not None
        return partition

    async def _queue_some(self, blocks: AsyncIterator[BlockHash]) -> bool:
        """Queue the next blocks; False when these were the last."""
        now_us = self._store.tables.clock.now_us()
        rows: list[Row] = []
        count = 0
        async for block in blocks:
            if self._store.entry(block) is None:
                rows += resync_rows(block, now_us)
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
        """The blocks that are referred to here and absent, if the partition came; those that are
        here, if it went."""
        if self._walks_files:
            async for block in self._files(partition):
                yield block
            return
        last = b""
        start = bytes((Table.BLOCK_REF, partition))
        for keys, _ in self._store.tables.durable().scan(start, after_prefix(start)):
            for key in keys:
                if key[_BLOCK_OF_REF] != last:
                    last = key[_BLOCK_OF_REF]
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

    async def _keep(self) -> None:
        now = (self._held, self._files_of)
        if now != self._kept:
            for row, bits in zip((_ROW, _FILES_ROW), now, strict=True):
                await self._state.set(row, bits.to_bytes(PARTITIONS // 8, "big"))
            self._kept = now
