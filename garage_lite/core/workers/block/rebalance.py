"""One-shot walks over all blocks, which move each to its home directory or queue each for resync.

An operator starts them (`repair rebalance`, `repair blocks`). They run to completion in the
background and may be started again. They do not survive a restart.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.resync import Row, lost_rows, resync_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.blocking_io import BlockCopy, UnreadableFolder
from garage_lite.core.errors import BlockCorrupt, NodeError
from garage_lite.core.ids import BlockHash
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    DONE,
    StepResult,
    WorkerProgress,
    WorkerState,
)
from garage_lite.core.workers.runtime.variables import SCRUB_TRANQUILITY, LiveVariables

log = logging.getLogger(__name__)

QUEUE_BLOCKS: Final = 512
"""Number of blocks queued in one record. Each needs two rows of about 100 bytes."""


async def walk(store: BlockStore) -> AsyncIterator[BlockCopy]:
    """Yield every copy of a block on this node, including quarantined ones.

    Raises StorageFailed. The error for an unreadable subdirectory is raised only after all others
    have been walked.
    """
    failed: UnreadableFolder | None = None
    for directory in store.files.directories:
        found: tuple[int, list[BlockCopy]] | None = (-1, [])
        while found is not None:
            number, copies = found
            for copy in copies:
                yield copy
            try:
                found = await store.files.next_leaf(directory, number + 1)
            except UnreadableFolder as error:
                failed, found = error, (error.leaf, [])
    if failed is not None:
        raise failed


async def walk_packs(store: BlockStore) -> AsyncIterator[BlockCopy]:
    """Yield the packed blocks in the order in which they lie on the disk. Raises StorageFailed.

    This may miss a block that compaction moves meanwhile, which `walk` does not.
    """
    for pack in store.files.pack_sizes():
        offset = 0
        while copies := await store.files.next_records(pack, offset):
            for copy in copies:
                assert copy.location is not None
                offset = copy.location.end
                yield copy


class RebalanceWorker:
    """A worker that moves blocks to their home directories, one file per step."""

    name = "Block rebalance worker"

    def __init__(self, store: BlockStore, variables: LiveVariables) -> None:
        self._store = store
        self._variables = variables
        self._walk = self._copies()
        self._is_last_walk = False
        self._pace = Tranquilizer()
        self.moved = 0
        self.stayed = 0
        """Number of misplaced files that could not be moved."""

    async def _copies(self) -> AsyncIterator[BlockCopy]:
        """Yield the packed blocks in order, and then all blocks, to find those that are left."""
        async for copy in walk_packs(self._store):
            at = self._store.files.index.location(copy.name.block)
            if at == copy.location:  # neither moved nor quarantined
                yield copy
        self._is_last_walk = True
        async for copy in walk(self._store):
            yield copy

    async def work(self) -> StepResult:
        try:
            copy = await anext(self._walk, None)
        except NodeError:
            self.stayed += 1  # the walk ends here, so the remaining files are unchecked
            raise
        if copy is None:
            if not self.stayed:
                await self._store.files.finish_rebalance()
            log.info("rebalance finished: %d blocks moved, %d not moved", self.moved, self.stayed)
            return DONE
        if copy.name.corrupted or self._store.files.home(copy.name.block) is copy.directory:
            return BUSY
        clock = self._store.clock
        start = clock.monotonic_us()
        await self._move(copy)
        rest = self._pace.rest_us(clock.monotonic_us() - start, self._variables[SCRUB_TRANQUILITY])
        return StepResult(WorkerState.THROTTLED, rest)

    async def _move(self, copy: BlockCopy) -> None:
        is_last_try = self._is_last_walk
        try:
            moved = await self._store.files.move_home(copy)
        except NodeError as error:
            log.warning("rebalance: %s", error.message)
            moved = False
            is_last_try |= isinstance(error, BlockCorrupt)
        self.moved += moved
        self.stayed += is_last_try and not moved

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        lines = [f"{format_count(self.moved, 'block')} moved, {self.stayed} not moved"]
        return WorkerProgress(tranquility=self._variables[SCRUB_TRANQUILITY], freeform=lines)


class BlockRepairWorker:
    """A worker that queues every referenced block for resync, and then every block that has a file.

    A waiting entry is left unchanged, and a failed entry is retried now. Each step writes one
    record.
    """

    name = "Block repair worker"

    def __init__(
        self, store: BlockStore, done: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Create the worker. `done()` is called at the end if every referenced block is durably
        queued."""
        self._store = store
        self._done = done
        self._met_all_references = False
        self._is_incomplete = False
        self._blocks = self._all_blocks()
        self._rows: dict[BlockHash, list[Row]] = {}
        """Rows that are not yet written. They are kept so that a failed write can be retried."""
        self.queued = 0

    async def work(self) -> StepResult:
        now_us = self._store.clock.now_us()
        rows = self._rows
        async for block in self._blocks:
            entry = self._store.entry(block)
            if entry is None or entry.errors:
                rows[block] = resync_rows(
                    block, now_us, 0, entry.unreferenced_since_us if entry else 0
                )
                # For a packed block, the index shows that it was here.
                if self._store.files.has_single_files and self._store.has_vanished(block):
                    rows[block] += lost_rows(block)
            if len(rows) >= QUEUE_BLOCKS:
                break
        if not rows:
            if self._done is not None and self._met_all_references:
                await self._done()
            log.info("repair queued %d blocks to be checked", self.queued)
            return DONE
        await self._store.write([row for pair in rows.values() for row in pair])
        self.queued += len(rows)
        self._rows = {}
        return BUSY

    async def _all_blocks(self) -> AsyncIterator[BlockHash]:
        try:
            async for block in self._store.referenced():
                yield block
            self._met_all_references = True
            async for copy in walk(self._store):
                yield copy.name.block
        except NodeError:
            self._is_incomplete = True
            raise

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        progress = "incomplete" if self._is_incomplete else None
        return WorkerProgress(
            progress=progress, freeform=[f"{format_count(self.queued, 'block')} queued"]
        )
