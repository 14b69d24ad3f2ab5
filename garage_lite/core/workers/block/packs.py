"""Maintains the pack files: indexes what the startup left, seals, compacts and merges."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.pack_index import garbage_row
from garage_lite.core.block.resync import lost_rows, resync_rows
from garage_lite.core.block.space import SHORT_SECONDS
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import DamagedRow, DiskFull, NodeError
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)
lazy from garage_lite.core.disk.pack.stale import remove_stale_packs

POLL_SECONDS: Final = 5.0
TRANQUILITY: Final = 2
"""Unless space is short, compaction rests twice as long as it works."""
FULL_US: Final = int(SHORT_SECONDS * 1_000_000)
"""How long the disk counts as full after a write was refused."""
RETRY_US_MIN: Final = 10_000_000
RETRY_US_MAX: Final = 3_600_000_000
FULL_RETRY_US_MAX: Final = 20_000_000


class _Retry(NamedTuple):
    at_us: int
    retries: int
    request: bytes | None
    """The pack's request at the failure. A deletion or a repair changes it, and ends the wait."""


class PackWorker:
    """Makes passes over the packs that have new garbage, one short step at a time."""

    name = "Pack worker"

    def __init__(self, store: BlockStore, blocks: PackedBlocks) -> None:
        self._store = store
        self._blocks = blocks
        self._pace = Tranquilizer()
        self._pass: AsyncIterator[None] | None = None
        self._is_survey_due = True
        self._available: set[BlockDirectory] = set()
        """The directories that the last pass could use. One that returns is surveyed."""
        self._refusals = self._full_until_us = 0
        self._retries: dict[bytes, _Retry] = {}
        """The packs whose last compaction failed."""
        blocks.compaction.is_needed = self._is_needed
        blocks.compaction.is_held = lambda: store.leases.holds_all_blocks
        blocks.compaction.on_lost = self._queue_for_resync

    def _is_needed(self, block: BlockHash) -> bool:
        state = self._store.local_state(block)
        return state.owner and state.live > 0 and not state.present

    def _queue_for_resync(self, block: BlockHash) -> list[Change]:
        rows = [] if self._store.is_marked_lost(block) else lost_rows(block)
        if self._store.entry(block) is None:
            self._blocks.counts.vanished += 1
            rows += resync_rows(block, self._store.clock.now_us())
        return [Update(*row) for row in rows]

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
        blocks, compaction = self._blocks, self._blocks.compaction
        await blocks.raise_format()
        await blocks.use_returned_disks()
        await blocks.rescan_if_damaged()
        async for _ in blocks.rescan.steps():
            yield
        await compaction.update_open_packs()
        self._note_refusals()
        failure: NodeError | None = None
        async for pack, steps in self._compactions():
            if self._must_wait(pack) or not compaction.is_available(pack):
                continue
            try:
                async for _ in steps:
                    yield
            except NodeError as error:
                if not compaction.is_available(pack):
                    continue  # Its request stays, and the disk's state reports the fault.
                blocks.index.is_damaged |= isinstance(error, DamagedRow)
                self._back_off(pack, error)
                failure = error
            else:
                self._retries.pop(pack, None)
            await compaction.update_open_packs()
            await asyncio.sleep(0)  # many packs in a row may be skipped without a step
        if blocks.packs.io.pins.is_cleanup_due and self._may_compact():
            async for _ in remove_stale_packs(blocks):
                yield
        if failure is not None:
            raise failure
        if self._may_compact():
            await compaction.restore_workspaces()

    def _may_compact(self) -> bool:
        blocks, compaction = self._blocks, self._blocks.compaction
        return not (compaction.is_held() or compaction.is_in_doubt() or blocks.needs_rescan)

    async def _compactions(self) -> AsyncIterator[tuple[bytes, AsyncIterator[None]]]:
        """Yield the packs of a pass, each with the steps of its compaction."""
        compaction, pack, failed = self._blocks.compaction, b"", dict(self._retries)
        while self._may_compact() and (found := self._blocks.index.next_garbage(pack)):
            pack = found[0]
            yield pack, compaction.compact(*found)
        available = set(compaction.available_directories)
        self._is_survey_due |= not available <= self._available
        self._available = available
        if self._is_survey_due and self._may_compact():
            async for packs in compaction.survey():
                for pack in packs:
                    if not self._may_compact():
                        return
                    yield pack, compaction.compact(pack)
            self._is_survey_due = not self._may_compact()
        for pack in failed:
            if self._may_compact() and self._retries.get(pack) is failed[pack]:
                yield pack, compaction.compact(pack)
        for pack in compaction.to_merge():
            if self._may_compact() and not compaction.is_full:
                yield pack, compaction.compact(pack, merge=True)

    def _note_refusals(self) -> None:
        """When writes begin to be refused, look again at the packs that were not worth the work."""
        compaction, refusals = self._blocks.compaction, self._blocks.space.refusals
        now_us = self._store.clock.monotonic_us()
        if refusals != self._refusals:
            self._refusals, self._full_until_us = refusals, now_us + FULL_US
            self._is_survey_due |= not compaction.is_full
        compaction.is_full = now_us < self._full_until_us or (
            compaction.is_full and self._is_survey_due
        )

    def _back_off(self, pack: bytes, error: NodeError) -> None:
        """Try a pack again in the next pass, and after further errors at growing intervals."""
        last = self._retries.get(pack)
        most_us = FULL_RETRY_US_MAX if isinstance(error, DiskFull) else RETRY_US_MAX
        retries = 0 if last is None else last.retries + 1
        wait_us = backoff(retries, RETRY_US_MIN, most_us) if retries else 0
        at_us = self._store.clock.monotonic_us() + wait_us
        self._retries[pack] = _Retry(at_us, retries, self._blocks.index.latest(garbage_row(pack)))

    def _must_wait(self, pack: bytes) -> bool:
        retry = self._retries.get(pack)
        if retry is None or self._store.clock.monotonic_us() >= retry.at_us:
            return False
        return retry.request == self._blocks.index.latest(garbage_row(pack))

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        blocks = self._blocks
        lines = [said(t"{blocks.compaction.moved_bytes // MIB} MiB moved by compaction")]
        if blocks.compaction.is_in_doubt():
            lines.append("compaction is paused while metadata may be lost")
        lines += [
            f"compaction is paused for {each.path}, whose disk is missing or not responding"
            for each in blocks.directories
            if not (each.is_emptied or blocks.context.is_available(each))
        ]
        lines += [
            each.format_error().message
            for each in blocks.directories
            if each.format_obstacle is not None and not (each.read_only or each.is_leaving)
        ]
        if blocks.rescan.waiting:
            lines.append(
                said(t"{format_count(len(blocks.rescan.waiting), 'pack file')} left to index")
            )
        if blocks.rescan.unreadable:
            lines.append(
                said(
                    t"{format_count(len(blocks.rescan.unreadable), 'pack file')} could not be read"
                    t" completely"
                )
            )
        return WorkerProgress(freeform=lines)
