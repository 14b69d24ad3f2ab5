"""Deletes unreferenced blocks before the end of their deletion delay, if space is short.

The delay covers two things, and this worker checks each of them instead:

    a read of a deleted object     Its references are removed only after its leases have ended
                                   (core/workers/table/cascade.py and early_cascade.py).
    a reference that has not       A read quorum of the block's owners must report that they have
    arrived here yet               no reference, and no owner may report one.

An upload that deduplicates against a block needs no delay. It holds the block's lock or a lease on
it, so either the block is kept here, or the upload finds it missing and stores it again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from garage_lite.core.block.resync import (
    DELETE_DELAY_US,
    ResyncEntry,
    due_key,
    due_of,
    is_index_row_valid,
    may_delete_early,
    requeued_rows,
    waits_for_deletion,
)
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row
from garage_lite.core.tasks import map_bounded
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.resync import ResyncEntryChanged
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

Unreferenced = Callable[[Sequence[BlockHash]], Awaitable[list[BlockHash]]]
"""Function that returns those of some blocks to which their owners know no reference."""

BATCH_BLOCKS: Final = 256
POLL_SECONDS: Final = 4.0
REST_SECONDS_MAX: Final = 30.0
_START: Final = due_key(0, BlockHash(b""))
RELEASED_BATCH_BLOCKS: Final = 128
PASS_SHARE: Final = 50
"""While a backup advances, the passes may take 1/PASS_SHARE of the time."""
_END: Final = after_prefix(local_row(Table.RESYNC_DUE, b""))


class _Candidate(NamedTuple):
    """The rows of the resync queue that make a block wait for its deletion."""

    due_us: int
    """The time in its index row, which may be earlier than that of its entry."""
    entry: ResyncEntry


class ReclaimWorker:
    """Passes over the resync queue while space is short, one batch of blocks per step."""

    name = "Space reclaim worker"

    def __init__(self, store: BlockStore, unreferenced: Unreferenced) -> None:
        self._store = store
        self._unreferenced = unreferenced
        self._released = ReleasedBlocks(store)
        self._scan_from = _START
        self._wasted_us = 0
        """Time that this pass has spent on batches of which nothing could be deleted."""
        self._deleted_count = 0
        self._is_any_left = False
        """Whether this pass has left the file of an unreferenced block for a later one."""

    async def work(self) -> StepResult:
        has_more = await self._released.step()
        result = await self._reclaim()
        return BUSY if has_more else result

    async def _reclaim(self) -> StepResult:
        """Delete what may be deleted of the next batch of queued blocks, or end the pass."""
        clock = self._store.clock
        space = self._store.files.space
        begun_us = clock.monotonic_us()
        now_us = clock.now_us()
        start = self._scan_from
        self._scan_from = _START  # An error ends the pass too.
        keys = await self._next_index_keys(start, now_us)
        if not keys:
            space.report_deleted_blocks(any_left=self._is_any_left)
            self._is_any_left = False
            return IDLE

        candidates = await self._candidates(keys)
        count_before = self._deleted_count
        await self._delete_unreferenced(candidates, now_us)
        has_deleted = self._deleted_count > count_before

        if not self._is_any_left:
            self._is_any_left = await self._has_deleted_file(candidates)
        if self._is_any_left or has_deleted:
            space.report_deleted_blocks(any_left=True)
        if not has_deleted:
            self._wasted_us += clock.monotonic_us() - begun_us
        self._scan_from = keys[-1] + b"\0"
        return BUSY

    async def _next_index_keys(self, start: bytes, now_us: int) -> list[bytes]:
        """Return the next keys of the queue that are due within the delay, if space is short."""
        store = self._store
        counts = store.replica.resync_counts
        is_queue_empty = counts.is_exact and not counts.length
        if is_queue_empty or not await store.files.space.is_short():
            return []
        end = due_key(now_us + DELETE_DELAY_US + 1, BlockHash(b""))
        batches = store.tables.latest().scan(start, end)
        return next((keys for keys, _ in batches if keys), [])[:BATCH_BLOCKS]

    async def _candidates(self, index_keys: Iterable[bytes]) -> dict[BlockHash, _Candidate]:
        """Return the blocks that are queued as unreferenced, except those that a backup holds."""
        candidates = {}
        for due_us, block in map(due_of, index_keys):
            entry = self._store.entry(block)
            if entry is None or not is_index_row_valid(due_us, entry):
                continue
            if not entry.unreferenced_since_us:
                continue  # It is queued for a fetch or a check.
            if not await self._store.leases.is_held_by_backup(block):
                candidates[block] = _Candidate(due_us, entry)
        return candidates

    async def _delete_unreferenced(
        self, candidates: Mapping[BlockHash, _Candidate], now_us: int
    ) -> None:
        """Delete the candidates to which their owners know no reference, and count them.

        A block that is leased, or has only just lost its last reference, is left for a later pass.
        """
        ready = [
            block
            for block, candidate in candidates.items()
            if waits_for_deletion(candidate.entry, now_us) and not self._store.leases.held(block)
        ]
        if not ready:
            return
        deletions = [
            (block, candidates[block].due_us, candidates[block].entry)
            for block in await self._unreferenced(ready)
        ]
        async for is_deleted in map_bounded(self._delete, deletions):
            if is_deleted:
                self._deleted_count += 1

    async def _has_deleted_file(self, blocks: Iterable[BlockHash]) -> bool:
        """Return whether one of the blocks has a file and no reference.

        A refused upload queues blocks that were never stored.
        """
        for block in blocks:
            state = self._store.local_state(block)
            if state.present and state.complete and not state.live:
                return True
            await asyncio.sleep(0)
        return False

    async def _delete(self, block: BlockHash, due_us: int, seen: ResyncEntry) -> bool:
        """Delete and dequeue a block unless it is needed again. Return whether it was deleted."""
        store = self._store

        def guard() -> None:
            if store.entry(block) != seen or store.local_state(block).live:
                raise ResyncEntryChanged

        async with store.locks.hold(block):
            state = await store.state_for_deletion(block)
            if store.entry(block) != seen or not may_delete_early(state):
                return False
            is_deleted = await store.delete_unless_set_aside(block)
            try:
                await store.write(store.dequeue_rows(block, due_us), guard)
            except ResyncEntryChanged:
                # A reference arrived during the deletion, so resync must fetch the block.
                await store.queue_resync(block)
        return is_deleted and state.present

    async def wait(self) -> None:
        """Rest for longer after a pass over a long queue of blocks that must stay."""
        wasted_seconds, self._wasted_us = self._wasted_us / 1_000_000, 0
        await asyncio.sleep(min(max(POLL_SECONDS, 10 * wasted_seconds), REST_SECONDS_MAX))

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            freeform=(said(t"{format_count(self._deleted_count, 'block')} deleted early"),)
        )


class ReleasedBlocks:
    """Passes over the postponed entries after each release, and once after the node's start.

    It makes unreferenced blocks due for deletion once no backup holds them any more. A backup may
    last for weeks, so the queue postpones its blocks by a day at a time instead of rewriting their
    entries every few minutes. This ends that wait early.
    """

    def __init__(self, store: BlockStore) -> None:
        self._store = store
        self._seen: tuple[int, int] | None = None
        """The numbers of ended holds and of other releases when the last pass began."""
        self._scan_from: bytes | None = None
        self._begun_us = self._rest_until_us = 0

    def _begin_if_due(self) -> None:
        leases, clock = self._store.leases, self._store.clock
        now_us, counts = clock.monotonic_us(), (leases.ended_backups, leases.backup_releases)
        has_ended = self._seen is None or self._seen[0] != counts[0]
        if has_ended or (self._seen != counts and now_us >= self._rest_until_us):
            self._seen, self._begun_us = counts, now_us
            self._scan_from = due_key(clock.now_us() + DELETE_DELAY_US + 1, BlockHash(b""))

    async def step(self) -> bool:
        """Look at some entries, and return whether there were any. Raises NodeError."""
        store = self._store
        if self._scan_from is None:
            self._begin_if_due()
        if self._scan_from is None:
            return False
        start, self._scan_from = self._scan_from, None  # an error ends the pass
        batches = store.tables.latest().scan(start, _END)
        keys = next((keys for keys, _ in batches if keys), [])[:RELEASED_BATCH_BLOCKS]
        if not keys:
            now_us = store.clock.monotonic_us()
            self._rest_until_us = now_us + PASS_SHARE * (now_us - self._begun_us)
            return False
        released = {}
        for due_us, block in map(due_of, keys):
            entry = store.entry(block)
            if entry is None or entry.due_us != due_us or entry.errors:
                continue
            if entry.unreferenced_since_us and not await store.leases.is_held_by_backup(block):
                released[block] = entry
        self._scan_from = keys[-1] + b"\0" if await self._make_due(released) else start
        return True

    async def _make_due(self, entries: dict[BlockHash, ResyncEntry]) -> bool:
        """Return False, and change nothing, if one of the entries has changed."""
        store, now_us = self._store, self._store.clock.now_us()

        def guard() -> None:
            if any(store.entry(block) != entry for block, entry in entries.items()):
                raise ResyncEntryChanged

        rows = [
            row
            for block, entry in entries.items()
            for row in requeued_rows(block, entry.due_us, entry._replace(due_us=now_us))
        ]
        with contextlib.suppress(ResyncEntryChanged):
            if rows:
                await store.write(rows, guard)
            return True
        return False
