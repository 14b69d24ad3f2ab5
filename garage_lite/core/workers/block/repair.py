"""The `repair block-rc` and `repair clear-resync-queue` commands.

A block's reference count is computed from its references whenever it is needed, so there is no
stored counter to repair. Instead, `block-rc` compares each block's count with its presence on disk.
A block that is referenced but missing, or present but unreferenced, is queued for resync unless it
is already queued.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from typing import Final

from garage_lite.core.block.resync import Row, lost_rows, resync_rows
from garage_lite.core.block.walk import WALK_STATE, BlockWalk
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import BLOCK_HASH, Table
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.rebalance import walk
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.repair import yield_to_loop
from garage_lite.core.workers.runtime.runner import BUSY, DONE, StepResult, WorkerProgress

log = logging.getLogger(__name__)

BATCH_BLOCKS: Final = 256
"""Number of blocks counted in one step, at about 50 microseconds each."""
BATCH_ROWS: Final = 512
_REFS: Final = bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,))
_QUEUE: Final = bytes((Table.RESYNC_DUE,)), bytes((Table.RESYNC + 1,))


class BlockCountRepair:
    """A worker that checks one batch of blocks per step."""

    name = "Block refcount repair worker"

    def __init__(self, store: BlockStore, queue: ResyncQueue) -> None:
        self._store = store
        self._queue = queue
        self._blocks = self._all_blocks()
        self._is_incomplete = False
        self.counted = 0
        self.queued = 0

    async def work(self) -> StepResult:
        try:
            return await self._step()
        except Exception:
            self._is_incomplete = True  # the rest of the batch or of the walk stays unchecked
            raise

    async def _step(self) -> StepResult:
        now_us = self._store.clock.now_us()
        rows: list[Row] = []
        examined = queued = 0
        async for block in self._blocks:
            examined += 1
            if await self._is_wrong(block):
                rows += resync_rows(block, now_us)
                queued += 1
                if self._store.has_vanished(block):
                    rows += lost_rows(block)
            if examined == BATCH_BLOCKS:
                break
        if rows:
            await self._store.write(rows)
            self._queue.notify()
        self.counted += examined
        self.queued += queued
        if examined:
            return BUSY
        outcome = "incomplete" if self._is_incomplete else "finished"
        log.info("%s: %s, done %d, fixed %d", self.name, outcome, self.counted, self.queued)
        return DONE

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            progress=f"{'incomplete: ' * self._is_incomplete}{self.counted} ({self.queued})",
            freeform=("no counters to repair: blocks are counted from their references",),
            failure="Not every block was checked." if self._is_incomplete else None,
        )

    async def _is_wrong(self, block: BlockHash) -> bool:
        async with self._store.locks.hold(block):
            facts = self._store.local_state(block)
            if self._store.entry(block) is not None:
                return False
        needed = facts.owner and facts.live > 0
        return needed != facts.present

    async def _all_blocks(self) -> AsyncIterator[BlockHash]:
        """Yield the referenced blocks, and then the blocks that have a file."""
        last = b""
        async for keys, _ in RowScan(self._store.tables.durable().scan, *_REFS):
            for key in keys:
                if key[BLOCK_HASH] != last:
                    last = key[BLOCK_HASH]
                    yield BlockHash(last)
            await yield_to_loop()
        async for copy in walk(self._store):
            yield copy.name.block


class ClearResyncQueue:
    """A worker that empties the resync queue. `repair blocks` queues the necessary blocks again."""

    name = "Resync queue clearing worker"

    def __init__(self, store: BlockStore, on_cleared: Callable[[], object]) -> None:
        """The queue is the only record of missing blocks, so `on_cleared` must look for them."""
        self._store = store
        self._on_cleared = on_cleared
        self.cleared = 0

    async def work(self) -> StepResult:
        some: list[bytes] = []
        for keys, _ in self._store.tables.durable().scan(*_QUEUE):
            some += keys
            if len(some) >= BATCH_ROWS:
                break
        if not some:
            log.info("the resync queue was cleared: %d rows", self.cleared)
            self._on_cleared()
            return DONE
        walk = state_row(WALK_STATE), BlockWalk().encode()  # in case the node stops before the end
        await self._store.write([walk, *((key, b"") for key in some[:BATCH_ROWS])])
        self.cleared += min(len(some), BATCH_ROWS)
        return BUSY

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{format_count(self.cleared, 'row')} cleared"),))
