"""Waits until the blocks that could not be copied are replaced, or are known to be lost.

The resync workers and the repair from backups do the replacing. This module only marks the blocks
as lost, and watches them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from garage_lite.core.block.pack_format import PackRecord
from garage_lite.core.block.resync import Row, lost_rows, resync_rows
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.text.message import coded
from garage_lite.core.workers.block.emptying.record import LOST_FILES_MAX, EmptyingRecord
from garage_lite.core.workers.block.presence import (
    MARKS_PER_BATCH,
    is_lost,
    is_needed,
    marked_batches,
)
from garage_lite.core.workers.block.resync import LISTED_MAX, ResyncQueue

POLL_SECONDS: Final = 0.5
REST_FACTOR: Final = 10
"""A lost disk leaves millions of marks, so each look is followed by a rest this much longer."""


@dataclass(frozen=True, slots=True)
class Healers:
    """What can replace a block."""

    queue: ResyncQueue
    are_peers_up: Callable[[], bool]
    has_peers: Callable[[], bool]
    names_of: Callable[[frozenset[BlockHash]], Awaitable[Sequence[str] | None]]
    """Returns the objects that need some blocks."""


async def heal(
    healers: Healers, record: EmptyingRecord, report: Callable[[str | None], None]
) -> None:
    """Return once no missing block can still be replaced, with the outcome in `record`.

    `report` is told what is in the way, or None. Raises NodeError.
    """
    queue, store, repair = healers.queue, healers.queue.store, healers.queue.repair
    restored, were_up = repair.restored, healers.are_peers_up()
    missing = await _queue_now(queue, store.referenced() if record.needs_search else _marked(queue))
    if record.needs_search:
        record.unreadable_blocks = max(record.unreadable_blocks, missing)
    while True:
        are_up, begun_us = healers.are_peers_up(), store.clock.monotonic_us()
        if are_up and not were_up:
            await _queue_now(queue, _marked(queue))  # the next attempt may be an hour away
        were_up, is_repairing = are_up, repair.is_pending and (are_up or bool(repair))
        if not is_repairing:
            restored = repair.restored
            missing, undecided, sample = await _survey(healers)
        left = max(missing - (repair.restored - restored), 0)
        record.healed_blocks = max(record.unreadable_blocks - left, 0)
        if is_repairing:
            report(repair.obstacle)
        elif missing and not (are_up and healers.are_peers_up()):
            report(
                coded(
                    "disk.job.peer_down",
                    t"{missing} unreadable blocks may be on a node that is not connected.",
                    names="n",
                )
            )
        elif undecided or (missing and repair.is_pending):
            report(None)
        else:
            break
        took_s = (store.clock.monotonic_us() - begun_us) / 1e6
        await asyncio.sleep(max(POLL_SECONDS, REST_FACTOR * took_s))
    await _note_losses(healers, record, missing, sample)


async def _note_losses(
    healers: Healers, record: EmptyingRecord, missing: int, sample: frozenset[BlockHash]
) -> None:
    record.healed_blocks = max(record.unreadable_blocks - missing, 0)
    names = (await healers.names_of(sample) or ()) if sample else ()
    record.lost_blocks, record.lost_file_count = missing, len(names)
    record.lost_files = list(names[:LOST_FILES_MAX])


async def look_again(healers: Healers, records: Sequence[EmptyingRecord]) -> None:
    """Find out which lost blocks a disk has brought back, and correct the outcomes of jobs."""
    queue, store = healers.queue, healers.queue.store
    while store.files.is_indexing:  # noqa: ASYNC110
        await asyncio.sleep(POLL_SECONDS)
    async for block in _marked(queue):
        if block in store.files.context.unreadable:
            await store.is_readable(block)
    queue.retry_soon()
    missing, _, sample = await _survey(healers)
    for record in records:
        if missing < record.lost_blocks:
            await _note_losses(healers, record, missing, sample)


async def _marked(queue: ResyncQueue) -> AsyncIterator[BlockHash]:
    async for blocks in marked_batches(queue.store):
        for block in blocks:
            yield block


async def _survey(healers: Healers) -> tuple[int, int, frozenset[BlockHash]]:
    """Return the number of missing blocks, how many of them a peer or a disk that is away may
    still have, and up to LISTED_MAX of them."""
    queue, missing, undecided = healers.queue, 0, 0
    is_alone = not healers.has_peers() and queue.store.has_all_disks
    sample: set[BlockHash] = set()
    async for block in _marked(queue):
        if is_lost(queue.store, block):
            entry = None if is_alone else queue.store.entry(block)
            is_denied = block in queue.not_found or len(queue.not_found) >= LISTED_MAX
            missing += 1
            undecided += entry is not None and not (entry.errors and is_denied)
            if len(sample) < LISTED_MAX:
                sample.add(block)
    return missing, undecided, frozenset(sample)


async def _queue_now(queue: ResyncQueue, blocks: AsyncIterator[BlockHash]) -> int:
    """Mark those of the blocks that are missing, and have them fetched now. Return their number."""
    count = 0
    batch: list[BlockHash] = []
    async for block in blocks:
        batch.append(block)
        if len(batch) == MARKS_PER_BATCH:
            count += await _queue_batch(queue, batch)
            batch = []
    return count + await _queue_batch(queue, batch)


async def _queue_batch(queue: ResyncQueue, blocks: Sequence[BlockHash]) -> int:
    store, files = queue.store, queue.store.files
    rows: list[Row] = []
    count = 0
    for block in await files.absent(blocks):
        if (at := files.index.location(block)) is not None and at.quarantined:
            try:  # A later attempt may have copied it after all.
                await files.check(files.packs.io.copy_of(PackRecord(block, at)))
            except StorageFailed:
                if block not in files.context.unreadable:
                    raise
            if files.has(block):
                continue
        if is_needed(store, block):
            rows += resync_rows(block, store.clock.now_us()) + lost_rows(block)
            count += 1
    if rows:
        await store.write(rows)
        queue.queued(count)
        queue.notify()
    return count
