"""Finds out whether this node lacks blocks that it should store, for the health reports.

After each start, and when a disk returns, `PresenceCheck` compares the length of each pack with the
index, and visits only the records that a short or missing pack lacks. It queues the missing blocks
for resync, and `missing_blocks` then derives the current numbers from the resync queue.

After a restore, a loss or a change of the data directories, the index may not list every needed
block. The check then walks all references and looks for each block, without reading it. The walk
continues after a restart. A node that has unindexed copies walks after each start.

After a loss, the index itself may be wrong. The walk is then thorough: it also reads the start of
each record, because a block that was deleted with newer metadata has left a hole in its pack.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import aclosing
from functools import partial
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
from garage_lite.core.block.walk import WALK_STATE, BlockWalk
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.block.context import UNREADABLE_MAX
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.disk.monitor import RECHECK_SECONDS
from garage_lite.core.errors import DamagedRow, DiskUnavailable, NodeError
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.objects import is_thumbnail
from garage_lite.core.model.rowkeys import after_prefix, block_of, block_refs_prefix, pending_row
from garage_lite.core.text.message import said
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
CHECKPOINT_US: Final = 10_000_000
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
    """A worker that looks for one batch of blocks per step. It walks all referenced blocks, unless
    `begin_as_stored` decides otherwise."""

    name = "Block presence check"

    def __init__(self, store: BlockStore, queue: ResyncQueue) -> None:
        self._store = store
        self._queue = queue
        self._state = NodeState(store.replica, store.clock)
        self._pace = Tranquilizer()
        self._last: BlockHash | None = None
        """The last block of the walk's last completed step. A step that fails is repeated."""
        self.checked = 0
        self.missing = 0
        self.is_done = False
        self.is_thorough = False
        self._walks = True
        self._must_restart = False
        self._skipped_from: tuple[BlockHash | None, int, int] | None = None
        """The position and the counts before the first batch that lacked a disk."""
        self._suspects: AsyncIterator[Sequence[BlockHash]] | None = None
        """The comparison of the packs, while it is under way."""
        self._has_skipped_packs = False
        self._is_fully_indexed = store.files.is_fully_indexed
        self._checkpoint_us = 0
        self._first_openings = self._count_openings()

    def _count_openings(self) -> int:
        return sum(each.openings for each in self._store.files.directories)

    @property
    def is_outdated(self) -> bool:
        """Whether it has ended, and a disk has returned since it began."""
        return self.is_done and self._count_openings() != self._first_openings

    def begin_as_stored(self) -> None:
        """Compare the packs, and walk only as far as that is due. Call it before the first step."""
        try:
            stored = self._state.get(WALK_STATE)
            # Data of format 1 has an empty index, and its block files may all have vanished.
            has_index = self._is_fully_indexed and any(self._store.files.index.states())
        except NodeError as error:
            log.warning("All blocks are checked: %s", error.message)
            return
        after, self.is_thorough = BlockWalk.decode(stored)
        self._last, self._walks = BlockHash(after) or None, stored is not None or not has_index
        if after or not self._walks:
            self._suspects = self._find_suspects()

    def restart(self) -> None:
        """Make a check that is not done yet walk all blocks, from the first."""
        self._must_restart = True

    async def work(self) -> StepResult:
        clock = self._store.clock
        if self._must_restart:
            self._must_restart, self._last, self.checked, self.missing = False, None, 0, 0
            self._skipped_from = self._suspects = None
            self._walks, self._has_skipped_packs, self._checkpoint_us = True, False, 0
        start_us = clock.monotonic_us()
        if self._suspects is not None:
            await self._check_suspects(self._suspects)
        elif not (self._walks and await self._walk_on()) and not self._must_restart:
            return await self._end()
        if start_us >= self._checkpoint_us:
            self._checkpoint_us = start_us + CHECKPOINT_US
            await self.save()
        took_us = clock.monotonic_us() - start_us
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(took_us, TRANQUILITY))

    async def save(self) -> None:
        """Store where the next run continues a walk that has not ended."""
        if self._must_restart:
            await self._store_walk(BlockWalk(b"", self.is_thorough))
        elif self._walks and not self.is_done:
            last = self._last if self._skipped_from is None else self._skipped_from[0]
            await self._store_walk(BlockWalk(last or b"", self.is_thorough))

    async def _store_walk(self, walk: BlockWalk | None) -> None:
        try:
            await self._state.set(WALK_STATE, None if walk is None else walk.encode())
        except NodeError as error:  # The check goes on with a full or read-only disk.
            log.debug("the position of the presence check is not stored: %s", error.message)

    async def _end(self) -> StepResult:
        """End the check, or return to what was left out once every disk is available."""
        if self._skipped_from is None and not self._has_skipped_packs:
            if self._walks:
                await self._store_walk(None if self._is_fully_indexed else BlockWalk())
            self.is_done = not self._must_restart
            return DONE if self.is_done else BUSY
        if not self._store.has_all_disks:
            return StepResult(WorkerState.THROTTLED, int(RECHECK_SECONDS * 1_000_000))
        if self._skipped_from is not None:
            self._last, self.checked, self.missing = self._skipped_from
        if self._has_skipped_packs:
            self._suspects = self._find_suspects()
        self._skipped_from, self._has_skipped_packs = None, False
        return BUSY

    async def _check(self, batch: Sequence[BlockHash]) -> bool:
        """Queue the missing blocks of a batch. Return False if a disk was left out."""
        store, files = self._store, self._store.files
        for block in filter(files.context.unreadable.__contains__, batch):
            await store.is_readable(block)  # it may have been stored again
        # The blocks that a repair is about to restore need no second look.
        is_repairing = self._queue.repair.is_pending
        known = {block for block in batch if is_repairing and store.is_marked_lost(block)}
        sought = [block for block in batch if block not in known]
        unknown: list[BlockHash] | None = None if store.has_all_disks else []
        if self.is_thorough:
            await files.verify_if_hollow(sought)
        absent = [one for one in await files.absent(sought, unknown) if is_needed(store, one)]
        now_us = store.clock.now_us()
        if new := [block for block in absent if store.entry(block) is None]:
            await store.write(
                [row for one in new for row in resync_rows(one, now_us) + lost_rows(one)]
            )
            files.counts.vanished += len(new)
            self._queue.queued(len(new))
            self._queue.notify()
        elif absent:
            # Another worker may just be queueing them, and reports count only durable entries.
            await store.replica.barrier()
        self.checked += len(batch)
        self.missing += len(absent) + len(known)
        return unknown is None

    # --- comparing the packs

    async def _check_suspects(self, suspects: AsyncIterator[Sequence[BlockHash]]) -> None:
        self._suspects = self._find_suspects()  # After an error, it begins again.
        try:
            batch = await anext(suspects, None)
        except DamagedRow as error:
            log.warning("All blocks are checked: %s", error.message)
            return self.restart()
        if batch and not await self._check(batch):
            self._has_skipped_packs = True
        self._suspects = None if batch is None else suspects
        if batch is None and self._walks and self._last is not None:
            self.checked = self.missing = 0  # The walk may meet the same blocks.

    async def _find_suspects(self) -> AsyncIterator[Sequence[BlockHash]]:
        """Yield the blocks that were lost earlier, and those of short or missing packs."""
        files = self._store.files
        context, io = files.context, files.packs.io
        lost = set(context.unreadable)
        for batch in _batches(sorted(lost)):
            yield batch
        for pack, state in list(files.index.states()):
            try:
                size = await context.look(partial(io.size, pack), io.directory_of(pack)) or 0
            except DiskUnavailable:
                size = None
            if size is None or not context.is_available(io.directory_of(pack)):
                self._has_skipped_packs = True
            elif size < state.indexed or not state.sealed:
                for records in files.index.records_beyond(pack, size):
                    blocks = [record.block for record in records if record.block not in lost]
                    for batch in _batches(blocks) or [[]]:
                        yield batch
            yield []

    # --- walking

    async def _walk_on(self) -> bool:
        """Check the next referenced blocks, and return whether more may follow."""
        before = self._last, self.checked, self.missing
        if batch := await self._next_batch():
            if not await self._check(batch):  # An unavailable disk is left for the end.
                self._skipped_from = self._skipped_from or before
            self._last = batch[-1]
        return len(batch) == BATCH_BLOCKS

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
        share = int.from_bytes((self._last or b"")[:2]) / 65_536
        return WorkerProgress(
            progress=f"{share:.2%}" if self._walks and not self.is_done else None,
            freeform=[
                said(t"{format_count(self.checked, 'block')} checked, {self.missing} missing")
            ],
        )


def _batches(blocks: Sequence[BlockHash]) -> list[Sequence[BlockHash]]:
    return [blocks[at : at + BATCH_BLOCKS] for at in range(0, len(blocks), BATCH_BLOCKS)]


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


async def unfetched_blocks(queue: ResyncQueue) -> int:
    """Estimate how many missing blocks have failed to arrive at least once, although this node
    could have stored them. Raises StorageFailed."""
    failed = list(islice(_failed_blocks(queue), SAMPLE_BLOCKS))
    if not failed or queue.gate.reason is not None:
        return 0
    missing = 0
    for block in failed:
        missing += is_missing(queue.store, block)
        await asyncio.sleep(0)
    return math.ceil(queue.persistent_errors * missing / len(failed))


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
) -> AsyncGenerator[list[BlockHash]]:
    """Yield the blocks that are marked as lost, or only those whose mark has this value."""
    start, batch = lost_key(BlockHash(b"")), list[BlockHash]()
    async for keys, values in RowScan(store.tables.durable().scan, start, after_prefix(start)):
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
