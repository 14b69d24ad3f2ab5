"""One-shot workers that move blocks between data directories, or queue each block for resync.

An operator starts them (`repair rebalance`, `repair blocks`). They run to completion in the
background and may be started again. They do not survive a restart, but the emptying of a directory
does.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.resync import ResyncEntry, Row, lost_rows, resync_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.blocking_io import BlockCopy, UnreadableFolder
from garage_lite.core.errors import Unavailable
from garage_lite.core.ids import BlockHash
from garage_lite.core.text.message import joined, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    DONE,
    StepResult,
    WorkerProgress,
    WorkerState,
)
from garage_lite.core.workers.runtime.variables import SCRUB_TRANQUILITY, LiveVariables
lazy from garage_lite.core.workers.block.emptying.balance import Rebalance
lazy from garage_lite.core.workers.block.emptying.service import EmptyingJobs

log = logging.getLogger(__name__)

QUEUE_BLOCKS: Final = 512
"""Number of blocks queued in one record. Each needs two rows of about 100 bytes."""
_POLL_US: Final = 200_000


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
    """A worker that empties the `read_only` directories and evens out the others."""

    name = "Block rebalance worker"

    def __init__(self, store: BlockStore, variables: LiveVariables, jobs: EmptyingJobs) -> None:
        self.run = Rebalance(store, jobs)
        self._clock = store.clock
        self._variables = variables
        self._steps = self.run.steps()
        self._pace = Tranquilizer()

    async def work(self) -> StepResult:
        run, start = self.run, self._clock.monotonic_us()
        try:
            step = await anext(self._steps, None)
        except Exception:
            run.failures.append("it broke off")
            raise
        if step is None:
            level, but = (logging.ERROR, ", but ") if run.failures else (logging.INFO, "")
            counts, failures = ", ".join(self._counts), "; ".join(run.failures)
            log.log(level, "rebalance finished: %s%s%s", counts, but, failures)
            return DONE
        if step.obstacle is not None:
            raise Unavailable(step.obstacle)
        if step.is_waiting:
            return StepResult(WorkerState.THROTTLED, _POLL_US)
        took_us = self._clock.monotonic_us() - start
        rest_us = self._pace.rest_us(took_us, self._variables[SCRUB_TRANQUILITY])
        return StepResult(WorkerState.THROTTLED, rest_us)

    @property
    def _counts(self) -> list[str]:
        run = self.run
        lines = [said(t"{format_count(run.moved, 'block')} moved, {run.stayed} not moved")]
        return lines + [said(t"read_only directories emptied: {run.emptied}")] * bool(run.emptied)

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            tranquility=self._variables[SCRUB_TRANQUILITY],
            freeform=self._counts,
            failure=joined(self.run.failures, "; ") or None,
        )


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
        self._failure: str | None = None
        self._blocks = self._all_blocks()
        self._rows: dict[BlockHash, list[Row]] = {}
        """Rows that are not yet written. They are kept so that a failed write can be retried."""
        self.queued = 0

    async def work(self) -> StepResult:
        now_us = self._store.clock.now_us()
        rows = self._rows
        async for block in self._blocks:
            entry = self._entry(block)
            if entry is None or entry.errors:
                rows[block] = resync_rows(
                    block, now_us, 0, entry.unreferenced_since_us if entry else 0
                )
                # For a packed block, the index shows that it was here.
                if not self._store.files.is_fully_indexed and self._store.has_vanished(block):
                    rows[block] += lost_rows(block)
            if len(rows) >= QUEUE_BLOCKS:
                break
        if not rows:
            if self._done is not None and self._met_all_references:
                await self._done()
            log.info("repair queued %d blocks to be checked", self.queued)
            if self._failure is not None:
                log.error("%s: incomplete: %s", self.name, self._failure)
            return DONE
        await self._store.write([row for pair in rows.values() for row in pair])
        self.queued += len(rows)
        self._rows = {}
        return BUSY

    def _entry(self, block: BlockHash) -> ResyncEntry | None:
        try:
            return self._store.entry(block)
        except Exception as error:
            self._failure = said(
                t"not all blocks were queued: {error:message}"
            )  # the walk goes on without it
            raise

    async def _all_blocks(self) -> AsyncIterator[BlockHash]:
        try:
            async for block in self._store.referenced():
                yield block
            self._met_all_references = True
            async for copy in walk(self._store):
                yield copy.name.block
        except Exception as error:
            self._failure = said(t"not all blocks were found: {error:message}")
            raise

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            progress="incomplete" if self._failure else None,
            freeform=[said(t"{format_count(self.queued, 'block')} queued")],
            failure=self._failure,
        )
