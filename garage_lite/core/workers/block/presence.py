"""Finds out whether this node lacks blocks that it should store, for the health reports.

A node cannot tell from its metadata alone that a data disk was emptied or that the metadata comes
from an old snapshot. After each start, `PresenceCheck` therefore looks for the file of every
referenced block, without reading it, and queues the missing ones for resync. `missing_blocks` then
derives the current numbers from the resync queue.

After a loss, the index itself may be wrong. The check is then thorough: it also reads the start of
each record, because a block that was deleted with newer metadata has left a hole in its pack.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from itertools import filterfalse, islice
from typing import Final, NamedTuple

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.refcount import references
from garage_lite.core.block.resync import (
    ARRIVAL_US,
    NOT_IN_BACKUPS,
    ResyncEntry,
    due_key,
    due_of,
    entry_key,
    lost_key,
    lost_rows,
    resync_rows,
)
from garage_lite.core.block.resync_counts import slice_range
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.context import UNREADABLE_MAX
from garage_lite.core.disk.monitor import RECHECK_SECONDS
from garage_lite.core.errors import DamagedRow
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.objects import is_thumbnail
from garage_lite.core.model.rowkeys import after_prefix, block_of, block_refs_prefix, pending_row
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    DONE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

log = logging.getLogger(__name__)

BATCH_BLOCKS: Final = 64
"""Each lookup may cause a disk seek, and a batch occupies one of the threads that read blocks."""
TRANQUILITY: Final = 4
MARKS_PER_BATCH: Final = 256
SAMPLE_BLOCKS: Final = 64
"""Maximum number of failed entries, and of due entries, that one report examines."""
ATTEMPTS_MIN: Final = 3
"""After this many failed attempts, a block is reported even if not every peer has answered."""
_SCAN_BATCHES_MAX: Final = 64
"""Bounds the scan for due entries, which may have to skip many deleted rows."""


def distrust_lost_blocks(store: BlockStore) -> None:
    """Count the blocks that an earlier run has marked as lost as unreadable, until they are read.

    A bad sector leaves the index and the size of its pack as they were.
    """
    try:
        store.files.context.unreadable.update(islice(store.marked_lost(), UNREADABLE_MAX // 2))
    except DamagedRow as error:
        log.warning("The lost blocks are found again by the next scrub: %s", error.message)


class PresenceCheck:
    """A worker that looks for the files of one batch of referenced blocks per step."""

    name = "Block presence check"

    def __init__(self, store: BlockStore, queue: ResyncQueue) -> None:
        self._store = store
        self._queue = queue
        self._pace = Tranquilizer()
        self._last: BlockHash | None = None
        """The last block of the last completed step. A step that fails is repeated."""
        self.checked = 0
        self.missing = 0
        self.is_done = False
        self.is_thorough = False
        self._must_restart = False
        self._skipped_from: tuple[BlockHash | None, int, int] | None = None
        """The position and the counts before the first batch that lacked a disk."""

    def restart(self) -> None:
        """Make a check that is not done yet start again from the first block."""
        self._must_restart = True

    async def work(self) -> StepResult:
        store = self._store
        if self._must_restart:
            self._must_restart, self._last, self.checked, self.missing = False, None, 0, 0
            self._skipped_from = None
        start_us = store.clock.monotonic_us()
        batch = await self._next_batch()
        if batch:
            for block in filter(store.files.context.unreadable.__contains__, batch):
                await store.is_readable(block)  # it may have been stored again
            # The blocks that a repair is about to restore need no second look.
            is_repairing = self._queue.repair.is_pending
            known = {block for block in batch if is_repairing and store.is_marked_lost(block)}
            unknown = [block for block in batch if block not in known]
            absent = [one for one in await self._absent(unknown) if is_needed(store, one)]
            now_us = store.clock.now_us()
            new = [block for block in absent if store.entry(block) is None]
            if new:
                await store.write(
                    [row for one in new for row in resync_rows(one, now_us) + lost_rows(one)]
                )
                store.files.counts.vanished += len(new)
                self._queue.queued(len(new))
                self._queue.notify()
            elif absent:
                # Another worker may just be queueing them, and reports count only durable entries.
                await store.replica.barrier()
            self._last = batch[-1]
            self.checked += len(batch)
            self.missing += len(absent) + len(known)
        if len(batch) < BATCH_BLOCKS and not self._must_restart:
            if self._skipped_from is not None:
                return self._return_to_skipped()
            self.is_done = True
            return DONE
        took_us = store.clock.monotonic_us() - start_us
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(took_us, TRANQUILITY))

    async def _absent(self, batch: list[BlockHash]) -> list[BlockHash]:
        """Leave the blocks of a disk that is unavailable for the end."""
        files = self._store.files
        unknown: list[BlockHash] | None = None if self._store.has_all_disks else []
        if self.is_thorough:
            await files.verify_if_hollow(batch)
        absent = await files.absent(batch, unknown)
        if unknown is not None and self._skipped_from is None:
            self._skipped_from = self._last, self.checked, self.missing
        return absent

    def _return_to_skipped(self) -> StepResult:
        if self._skipped_from is not None and self._store.has_all_disks:
            self._last, self.checked, self.missing = self._skipped_from
            self._skipped_from = None
            return BUSY
        return StepResult(WorkerState.THROTTLED, int(RECHECK_SECONDS * 1_000_000))

    async def _next_batch(self) -> list[BlockHash]:
        batch: list[BlockHash] = []
        async with aclosing(self._store.referenced(self._last)) as blocks:
            async for block in blocks:
                batch.append(block)
                if len(batch) == BATCH_BLOCKS:
                    break
        return batch

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            freeform=[f"{format_count(self.checked, 'block')} checked, {self.missing} missing"]
        )


class MissingBlocks(NamedTuple):
    """Blocks that this node should store and does not. Large numbers are estimates."""

    failed: int
    """Those that no peer has, or that several attempts to fetch did not bring."""
    waiting: int
    """Those that are about to be fetched, unless forwarded. At most SAMPLE_BLOCKS are counted."""


async def missing_blocks(queue: ResyncQueue) -> MissingBlocks:
    """Return the missing blocks among the queue's entries. Raises StorageFailed.

    An entry alone proves nothing: its block may have been stored again since, or the failed attempt
    may have been a handoff. A sample of the entries is therefore checked against the disk.
    """
    store = queue.store
    await queue.count()
    total = queue.persistent_errors
    failed = list(islice(_failed_blocks(queue), SAMPLE_BLOCKS))
    due = list(islice(_due_blocks(queue), SAMPLE_BLOCKS))
    if not (failed or due):
        return MissingBlocks(0, 0)
    missing = set()
    unknown: list[BlockHash] = []  # For these, what was last seen counts.
    for block in [*await store.files.absent([*failed, *due], unknown), *unknown]:
        if is_missing(store, block):
            missing.add(block)
        await asyncio.sleep(0)
    if failed:
        await queue.gate.check()  # It is not the peers' fault if this node can't store a block.
    refused = {block for block in missing.intersection(failed) if _is_given_up(queue, block)}
    estimate = -(-total * len(refused) // len(failed)) if failed else 0
    rows = store.tables.latest()
    refused |= {block for block in missing if rows.get(lost_key(block)) == NOT_IN_BACKUPS}
    return MissingBlocks(max(estimate, len(refused)), min(len(missing - refused), SAMPLE_BLOCKS))


def awaits_blocks(queue: ResyncQueue) -> bool:
    """Return whether a missing block is about to be fetched. Raises StorageFailed."""
    return any(is_missing(queue.store, one) for one in islice(_due_blocks(queue), SAMPLE_BLOCKS))


def _is_given_up(queue: ResyncQueue, block: BlockHash) -> bool:
    """Return whether the peers lack a block, or keep failing. One lost connection means neither."""
    entry = queue.store.entry(block)
    keeps_failing = entry is not None and entry.errors >= ATTEMPTS_MIN
    return block in queue.not_found or (keeps_failing and queue.gate.reason is None)


def _failed_blocks(queue: ResyncQueue) -> Iterator[BlockHash]:
    for number in queue.counts.failed_slices():
        for keys, values in queue.store.tables.durable().scan(*slice_range(number)):
            for key, value in zip(keys, values, strict=True):
                if ResyncEntry.decode(value).errors:
                    yield block_of(key)


def _due_blocks(queue: ResyncQueue) -> Iterator[BlockHash]:
    """Yield the blocks that have not failed yet and are due, or whose references just arrived."""
    store = queue.store
    end_us = store.clock.now_us() + ARRIVAL_US + 1
    start, end = (due_key(at_us, BlockHash(b"")) for at_us in (0, end_us))
    # Use the same view as for failed blocks, so that a block that is just failing is in one list.
    rows = store.tables.durable()
    for keys, _ in islice(rows.scan(start, end), _SCAN_BATCHES_MAX):
        blocks = (due_of(key)[1] for key in keys)
        for block in islice(filterfalse(queue.forwarded.__contains__, blocks), SAMPLE_BLOCKS):
            entry = rows.get(entry_key(block))
            if entry is not None and not ResyncEntry.decode(entry).errors:
                yield block


async def marked_batches(
    store: BlockStore, mark: bytes | None = None
) -> AsyncGenerator[list[BlockHash], None]:
    """Yield the blocks that are marked as lost, or only those whose mark has this value."""
    start, batch = lost_key(BlockHash(b"")), list[BlockHash]()
    for keys, values in store.tables.durable().scan(start, after_prefix(start)):
        for key, value in zip(keys, values, strict=True):
            if mark in (None, value):
                batch.append(block_of(key))
            if len(batch) == MARKS_PER_BATCH:
                yield batch
                batch = []
        await asyncio.sleep(0)
    if batch:
        yield batch


def is_lost(store: BlockStore, block: BlockHash) -> bool:
    """Like `is_missing`, but False for a block of thumbnails, which are not backed up or missed."""
    return is_needed(store, block, counts_thumbnails=False) and not store.files.has(block)


def is_missing(store: BlockStore, block: BlockHash) -> bool:
    return is_needed(store, block) and not store.files.has(block)


def is_needed(store: BlockStore, block: BlockHash, *, counts_thumbnails: bool = True) -> bool:
    """Return whether a block belongs here, and is not just part of an unfinished upload. A
    reference is written before its block, so a crash can leave one without a file."""
    if not store.owns(block):
        return False
    rows = store.tables.latest()
    for reference in references(rows.with_prefix(block_refs_prefix(block))):
        if not reference.deleted and (counts_thumbnails or not is_thumbnail(reference.data)):
            pending = rows.get(pending_row(reference.bucket, reference.data))
            if pending is None or Pending.decode(pending).state is PendingState.DONE:
                return True
    return False
