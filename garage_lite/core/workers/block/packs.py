"""Maintains the pack files: indexes what the startup left, seals full packs, and compacts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.resync import resync_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import DamagedRow, NodeError
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

POLL_SECONDS: Final = 5.0
TRANQUILITY: Final = 2
"""Unless space is short, compaction rests twice as long as it works."""


class PackWorker:
    """Makes passes over the packs that have new garbage, one short step at a time."""

    name = "Pack worker"

    def __init__(self, store: BlockStore, blocks: PackedBlocks) -> None:
        self._store = store
        self._blocks = blocks
        self._pace = Tranquilizer()
        self._pass: AsyncIterator[None] | None = None
        blocks.compaction.is_held = lambda: store.leases.holds_all_blocks
        blocks.compaction.on_lost = self._queue_for_resync

    def _queue_for_resync(self, block: BlockHash) -> list[Change]:
        if self._store.entry(block) is not None:
            return []
        return [Update(*row) for row in resync_rows(block, self._store.clock.now_us())]

    async def work(self) -> StepResult:
        clock = self._store.clock
        begun_us = clock.monotonic_us()
        steps, self._pass = self._pass or self._steps(), None  # an error ends the pass
        try:
            await anext(steps)
        except StopAsyncIteration:
            return IDLE
        self._pass = steps
        if self._blocks.rescan.is_due or await self._blocks.space.is_short():
            return BUSY
        rest_us = self._pace.rest_us(clock.monotonic_us() - begun_us, TRANQUILITY)
        return StepResult(WorkerState.THROTTLED, rest_us)

    async def _steps(self) -> AsyncIterator[None]:
        """Make one pass. The error of one pack is raised after the others were tried."""
        blocks = self._blocks
        await blocks.rescan_if_damaged()
        async for _ in blocks.rescan.steps():
            yield
        await blocks.compaction.update_open_packs()
        failure: NodeError | None = None
        pack = b""
        while blocks.writes_packs and not blocks.compaction.is_held():
            found = None if blocks.needs_rescan else blocks.index.next_garbage(pack)
            if found is None:
                break
            pack, request = found
            try:
                async for _ in blocks.compaction.compact(pack, request):
                    yield
            except NodeError as error:
                blocks.index.is_damaged |= isinstance(error, DamagedRow)
                failure = error
            await blocks.compaction.update_open_packs()
            await asyncio.sleep(0)  # many packs in a row may be skipped without a step
        if failure is not None:
            raise failure

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        blocks = self._blocks
        lines = [f"{blocks.compaction.moved_bytes // MIB} MiB moved by compaction"]
        if blocks.rescan.waiting:
            lines.append(f"{format_count(len(blocks.rescan.waiting), 'pack file')} left to index")
        if blocks.rescan.unreadable:
            lines.append(
                f"{format_count(len(blocks.rescan.unreadable), 'pack file')} could not be read "
                "completely"
            )
        return WorkerProgress(freeform=lines)
