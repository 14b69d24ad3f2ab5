"""The workers that notice losses, and do what follows from them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.resync import deletion_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.sync.losses import FollowUp, LossTracker, reportable
from garage_lite.core.errors import DiskFull, NodeError
from garage_lite.core.health.conditions import OBJECTS_SHOWN_MAX
from garage_lite.core.health.losses import METADATA_KINDS, OBJECTS_MAX, Loss, LossKind
from garage_lite.core.model.rowkeys import bucket_of, object_name_of_prefix
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.lost_blocks import LostBlocks
from garage_lite.core.workers.block.references import (
    object_name,
    restore_references,
    unreadable_objects,
    unreferenced_blocks,
)
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress, WorkerState

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 5.0
BUSY_POLL_SECONDS: Final = 1.0
STEP_US: Final = 5_000
STEP_ITEMS: Final = 256
TRANQUILITY: Final = 2
RECOUNT_US: Final = 30_000_000
RECOUNT_FACTOR: Final = 100
"""Deletions add to the kept blocks. The next count waits this many times as long as one takes."""


class LossWorker:
    """Keeps the record of losses up to date, and runs the walks that follow a loss of rows."""

    name = "Loss worker"

    def __init__(
        self,
        tracker: LossTracker,
        lost_blocks: LostBlocks,
        store: BlockStore,
        is_recovering: Callable[[], bool],
        is_checking: Callable[[], bool],
        check_blocks: Callable[[bool], Awaitable[None]],
        check_returned_disks: Callable[[], None],
    ) -> None:
        """`check_blocks` makes sure that a thorough presence check runs, also after a restart. With
        True, one that is under way begins again. `is_checking` says if one runs."""
        self.tracker = tracker
        self._lost_blocks = lost_blocks
        self._store = store
        self._is_recovering = is_recovering
        self._is_checking = is_checking
        self._check_blocks = check_blocks
        self._check_returned_disks = check_returned_disks
        self._pace = Tranquilizer()
        self._walk: AsyncIterator[None] | None = None
        self._round = tracker.round
        self._recount_us = 0
        self._checked_round: int | None = None
        """The round in which this worker last asked for a presence check."""

    async def refresh(self) -> list[Loss]:
        """Bring the record up to date as far as that is possible now, and return what to report."""
        try:
            await self._update()
        except NodeError as error:
            log.debug("losses are updated later: %s", error.message)
        return reportable(self.tracker.record.open)

    async def accept(self, kinds: Collection[LossKind]) -> list[Loss]:
        """Accept the losses of these kinds, and return them."""
        if LossKind.MISSING_BLOCKS in kinds and self.tracker.record.get(LossKind.MISSING_BLOCKS):
            try:
                await self._lost_blocks.accept()
            except NodeError as error:
                log.warning("The blocks are reported again after a restart: %s", error.message)
        return await self.tracker.accept(kinds)

    async def _update(self) -> None:
        self._check_returned_disks()
        await self._forget_readable()
        await self.tracker.update()
        await self._lost_blocks.update(is_checking=self._is_checking())
        if not self._is_checking() and (count := await self._lost_blocks.restored_count()):
            self.tracker.note_recovery(said(t"missing blocks: {count}"))

    async def work(self) -> StepResult:
        clock = self._store.clock
        if self._walk is None or self._round != self.tracker.round:
            await self.refresh()
            self._walk, self._round = self._follow_up(), self.tracker.round
        begun_us = clock.monotonic_us()
        walk, self._walk = self._walk, None  # after an error, it starts again
        for _ in range(STEP_ITEMS):
            try:
                await anext(walk)
            except StopAsyncIteration:
                return IDLE
            if clock.monotonic_us() - begun_us >= STEP_US:
                break
        self._walk = walk
        rest_us = self._pace.rest_us(clock.monotonic_us() - begun_us, TRANQUILITY)
        return StepResult(WorkerState.THROTTLED, rest_us)

    async def _follow_up(self) -> AsyncIterator[None]:
        tracker, begun = self.tracker, self.tracker.round
        if self._is_recovering():
            return
        if FollowUp.RESTORE_REFERENCES in tracker.due:
            async for _ in self._restore_references():
                yield
            if tracker.round == begun:
                tracker.due.discard(FollowUp.RESTORE_REFERENCES)
        if FollowUp.FIND_UNREADABLE in tracker.due:
            async for _ in self._find_unreadable():
                yield
            if tracker.round == begun:
                tracker.due.discard(FollowUp.FIND_UNREADABLE)
        if FollowUp.CHECK_BLOCKS in tracker.due:
            await self._check_blocks(self._checked_round != begun)
            self._checked_round = begun
            if tracker.round == begun:
                tracker.due.discard(FollowUp.CHECK_BLOCKS)
                await tracker.update()
        if FollowUp.RELEASE_BLOCKS in tracker.due and not self._store.files.is_indexing:
            if not tracker.is_in_doubt:
                async for _ in self._release_blocks():
                    yield
            elif tracker.kept is None or self._store.clock.monotonic_us() >= self._recount_us:
                async for _ in self._count_blocks():
                    yield
        try:
            await tracker.forget_settled_damage()
        except DiskFull:
            log.debug("the accepted damage is cleared once the disk has room")

    async def _restore_references(self) -> AsyncIterator[None]:
        restored = 0
        async for some in restore_references(self._store):
            restored += some
            yield
        if restored:
            log.warning("%s restored.", format_count(restored, "lost block reference"))

    async def _find_unreadable(self) -> AsyncIterator[None]:
        prefixes: list[bytes] = []
        count = 0
        async for prefix in unreadable_objects(self._store.tables):
            count += prefix is not None
            if prefix is not None and len(prefixes) < OBJECTS_MAX:
                prefixes.append(prefix)
            yield
        self.tracker.unreadable = count, prefixes[:OBJECTS_SHOWN_MAX]
        record = self.tracker.record
        kind = next((loss.kind for loss in record.open if loss.kind in METADATA_KINDS), None)
        if kind is not None and prefixes:
            await record.record(Loss(kind, 0, (), self._names(prefixes), count))
        self.tracker.changed.set()

    async def _forget_readable(self) -> None:
        """Drop the unreadable objects that have been replaced or deleted."""
        count, before = known = self.tracker.unreadable
        left = [one async for one in unreadable_objects(self._store.tables, before) if one]
        if left != before and known is self.tracker.unreadable:
            self.tracker.unreadable = count - len(before) + len(left), left
            self.tracker.changed.set()
            if count > len(before):
                self.tracker.due.add(FollowUp.FIND_UNREADABLE)

    def unreadable(self) -> tuple[int, tuple[str, ...]]:
        """Return the number of listed objects whose rows are lost, and the first names."""
        count, prefixes = self.tracker.unreadable
        return count, self._names(prefixes)

    def _names(self, prefixes: Iterable[bytes]) -> tuple[str, ...]:
        rows = self._store.tables.durable()
        return tuple(
            object_name(rows, bucket_of(one), object_name_of_prefix(one)) for one in prefixes
        )

    async def _count_blocks(self) -> AsyncIterator[None]:
        count = size = 0
        begun_us = self._store.clock.monotonic_us()
        async for blocks in unreferenced_blocks(self._store):
            count += len(blocks)
            size += sum(self._store.files.stored_size(block) or 0 for block in blocks)
            yield
        self.tracker.kept = count, size
        now_us = self._store.clock.monotonic_us()
        self._recount_us = now_us + max(RECOUNT_US, RECOUNT_FACTOR * (now_us - begun_us))

    async def _release_blocks(self) -> AsyncIterator[None]:
        """Queue the blocks that nothing refers to for deletion after the usual delay."""
        store, count = self._store, 0
        async for blocks in unreferenced_blocks(store):
            if self.tracker.is_in_doubt:
                return
            if blocks:
                now_us = store.clock.now_us()
                await store.write([row for one in blocks for row in deletion_rows(one, now_us)])
                count += len(blocks)
            yield
        self.tracker.due.discard(FollowUp.RELEASE_BLOCKS)
        self.tracker.kept = None
        if count:
            log.info("%s without a reference will be deleted.", format_count(count, "block"))

    async def wait(self) -> None:
        is_busy = self.tracker.due or self.tracker.record.open or self._is_checking()
        await asyncio.sleep(BUSY_POLL_SECONDS if is_busy else POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress(queue_length=len(self.tracker.due))
