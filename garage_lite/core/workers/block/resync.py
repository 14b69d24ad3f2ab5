"""Processes the resync queue: fetches missing blocks, deletes unreferenced ones, and hands off
those that now belong to other nodes.

`core/block/resync.py` decides what to do with a block. This module gathers the facts under the
block's lock, changes the files, and replaces the queue entry. A guard on that write checks that the
block was not queued again in the meantime and that it is still settled.

While the node can't store blocks (`fetch_gate.py`), the entries of missing blocks stay due, and are
neither failed nor rewritten. The queue passes over each of them once, to reach the other entries.
It does the same with lost blocks that had only one copy, while they are looked up in the backups.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import repeat
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pacing import (
    BatchSizer,
    CopyProgress,
    Tranquilizer,
    TransferCost,
    busy_us,
)
from garage_lite.core.block.refcount import references
from garage_lite.core.block.resync import (
    NOT_LOOKED_UP,
    RETRY_FIRST_US,
    BlockUse,
    ResyncAction,
    ResyncDecision,
    ResyncEntry,
    Row,
    after_failure,
    decide,
    decide_handoff,
    due_key,
    due_of,
    is_index_row_valid,
    lost_key,
    lost_rows,
    requeued_rows,
    stale_rows,
)
from garage_lite.core.block.resync_counts import SLICES, slice_range
from garage_lite.core.cluster.block.handoff import OwnerStatuses
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import (
    BlockMissing,
    DiskFull,
    DiskNotResponding,
    DiskUnavailable,
    NodeError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.losses import RepairStatus
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX
from garage_lite.core.metrics import Histogram
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.objects import is_thumbnail
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    block_of,
    block_ref_row,
    block_refs_prefix,
    local_row,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import map_bounded, wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.workers.block.fetch_gate import FetchGate
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress, WorkerState
from garage_lite.core.workers.runtime.variables import (
    RESYNC_TRANQUILITY,
    RESYNC_WORKER_COUNT,
    LiveVariables,
)

log = logging.getLogger(__name__)

Fetch = Callable[[BlockHash], Awaitable[StoredBlock]]
"""Function that fetches a verified block from a peer. It raises BlockMissing if no peer has it."""
OfferBlock = Callable[[BlockHash], Awaitable[OwnerStatuses]]
"""Function that sends a block to the owners that need it, and returns what the owners then have."""
Estimate = Callable[[Sequence[BlockHash]], Awaitable[list[TransferCost]]]
"""Function that returns the expected cost of each of some blocks."""
UseOf = Callable[[BlockHash], Awaitable[BlockUse]]
"""Function that returns what the references to a block belong to."""

AHEAD_BLOCKS: Final = 128
"""Number of blocks read from the queue and estimated at once."""
BULK_BLOCKS_MIN: Final = 256
"""Length of the queue from which missing blocks are fetched in bulk (`bulk_fetch.py`)."""
BULK_BYTES_MIN: Final = 8 << 20
"""Fewer blocks are enough if they are known to be this large together."""
BULK_RETRY_US_MIN: Final = 30_000_000
BULK_RETRY_SHARE: Final = 20
"""Bulk fetches that bring little may take 1/BULK_RETRY_SHARE of the time."""
SIZE_SAMPLE_BLOCKS: Final = 512
POLL_SECONDS: Final = 5.0
RESCAN_US: Final = 60_000_000
"""Interval at which the queue is scanned again from its beginning."""
PAUSED_RESCAN_US_PER_BLOCK: Final = 100_000
"""While fetches are paused, that interval grows by this much for each entry."""
MEASURE_US_MIN: Final = 60_000_000
MEASURE_SHARE: Final = 500
"""Counting the queue may take 1/MEASURE_SHARE of the time."""
LISTED_MAX: Final = 10_000
"""Maximum number of failed blocks to list. A lost disk can leave millions."""
_DISK_DOWN: Final = (DiskUnavailable, DiskNotResponding)
_QUEUE_START: Final = local_row(Table.RESYNC_DUE, b"")
_ENTRIES_START: Final = local_row(Table.RESYNC, b"")
_ENTRIES_END: Final = after_prefix(_ENTRIES_START)


class _Due(NamedTuple):
    block: BlockHash
    due_us: int
    cost: TransferCost
    may_fetch: bool


class _FetchPaused(Exception):
    """The block is not fetched now, because it could not be stored."""


class ResyncEntryChanged(Exception):
    """The block was queued again or is no longer settled, so its entry must be kept."""


class ResyncQueue:
    """The resync queue, shared by several workers so that no two process the same block."""

    def __init__(
        self, store: BlockStore, fetch: Fetch, offer: OfferBlock, estimate: Estimate, use_of: UseOf
    ) -> None:
        self.store = store
        self.counts = store.replica.resync_counts
        self.durations = Histogram()
        """Duration of each resync attempt since startup."""
        self.failed = 0
        """Number of failed attempts since startup."""
        self.received = 0
        """Number of blocks fetched from peers since startup."""
        self.is_fetching = False
        """True from the first fetched block until no block is due."""
        self.not_found: set[BlockHash] = set()
        """Up to LISTED_MAX needed blocks that no node had. `lost_blocks.py` removes them."""
        self.repair = RepairStatus()
        self.has_one_copy: Callable[[], bool] = bool
        self.start_bulk_fetch: Callable[[BlockHash], None] | None = None
        """Starts a bulk fetch, given a missing block. The queue waits for `end_bulk_fetch`."""
        self.bulk_progress: CopyProgress | None = None
        self.gate = FetchGate(store.files, store.clock)
        self.is_nowhere: Callable[[BlockHash, bool], Awaitable[bool]] | None = None
        """`BlockFetcher.is_nowhere`, with which a loss is noticed while fetches are paused."""
        self.forwarded: Mapping[BlockHash, int] = {}
        """The sizes of the blocks that `ForwardBacklog` fetches. Their entries are passed over."""
        self._passed_to = _QUEUE_START
        """The entries before this key have been seen while fetches were paused."""
        self._pass_again_us = 0
        self._is_bulk_running = False
        self._bulk_retry_us = self._retry_us = 0
        self._is_retry_wanted = self._is_peer_back = False
        self._fetch = fetch
        self._offer = offer
        self._estimate = estimate
        self._use_of = use_of
        self._batch_sizer = BatchSizer()
        self._ahead: deque[_Due] = deque()
        self._reading = asyncio.Lock()
        self._done = 0
        """Number of blocks processed without a failure since the queue was last counted."""
        self._due = 0
        """Number of blocks that were due when the queue was last counted."""
        self._per_second = 0.0
        self._busy: set[BlockHash] = set()
        self._scan_from = _QUEUE_START
        self._rescan_us = 0
        self._measure_us = 0
        self._measured_us = 0
        self._wake = asyncio.Event()

    def notify(self) -> None:
        """Wake the workers, because a block that is due now was queued."""
        self._wake.set()

    def retry_soon(self) -> None:
        """Have the failed blocks tried again without their backoff, because a peer is back."""
        self._is_retry_wanted = self._is_peer_back = True
        if self.persistent_errors:
            self.notify()

    async def _retry_if_wanted(self) -> None:
        """Requeue failed blocks, at most once a minute. Only lost ones keep their failures."""
        store = self.store
        if not self._is_retry_wanted or store.clock.monotonic_us() < self._retry_us:
            return
        self._is_retry_wanted = False
        if not self.persistent_errors:
            return
        self._retry_us = store.clock.monotonic_us() + RETRY_FIRST_US
        failed = await failed_entries(store)
        for at in range(0, len(failed), AHEAD_BLOCKS):
            rows: list[Row] = []
            for block, entry in failed[at : at + AHEAD_BLOCKS]:
                if block not in self._busy and store.entry(block) == entry:
                    errors = entry.errors * store.is_marked_lost(block)
                    again = entry._replace(due_us=store.clock.now_us(), errors=errors)
                    rows += requeued_rows(block, entry.due_us, again)
            if rows:
                await store.write(rows)

    async def until_due(self) -> None:
        """Wait for `notify`, or for at most POLL_SECONDS."""
        if await wait_for_event(self._wake, POLL_SECONDS):
            self._wake.clear()

    async def step(self) -> int:
        """Concurrently process the first due blocks that no other worker has taken.

        Return how many microseconds this kept the network or the disk busy. The result is 0 only if
        no block is due, during a bulk fetch, or while the packs are being indexed: a block that
        seems to be missing may be in one of them.
        """
        await self._measure()
        await self._retry_if_wanted()
        if self.store.files.is_indexing:
            return 0
        taken = await self._take()
        if not taken:
            self.is_fetching = self.is_fetching and (self._is_bulk_running or bool(self._busy))
            return 0
        clock = self.store.clock
        begun, failed = clock.monotonic_us(), self.failed
        try:
            async for _ in map_bounded(
                self._resync_block, [(one.block, one.due_us, one.may_fetch) for one in taken]
            ):
                continue
        finally:
            took_us = clock.monotonic_us() - begun
            for one in taken:
                self._busy.discard(one.block)
                self.durations.observe(took_us)
        costs = [one.cost for one in taken]
        self._batch_sizer.record_step(costs, took_us, failed=self.failed != failed)
        return max(busy_us(costs, took_us), 1)

    def queued(self, count: int) -> None:
        """Record that `count` blocks that are due now were queued, for `seconds_left`."""
        self._due += count

    def count_bulk_fetch(self, count: int) -> None:
        """Record that a bulk fetch has stored `count` more blocks."""
        self.received += count
        self.is_fetching = True

    async def missing_bytes(self) -> int | None:
        """Estimate the bytes to fetch from the lowest hashes, which are a random sample. Return
        None if the peers do not tell most sizes. Raises StorageFailed."""
        sample: list[BlockHash] = []
        for keys, _ in self.store.tables.durable().scan(_ENTRIES_START, _ENTRIES_END):
            sample += map(block_of, keys[: SIZE_SAMPLE_BLOCKS - len(sample)])
            if len(sample) == SIZE_SAMPLE_BLOCKS:
                break
            await asyncio.sleep(0)
        costs = [one for one in await self._estimate(sample) if one.size < BLOCK_BYTES_MAX]
        if 4 * len(costs) <= 3 * len(sample):
            return None
        return self.length * sum(one.size for one in costs if one.is_fetch) // len(costs)

    def end_bulk_fetch(self, fetched: int, took_us: int) -> None:
        """Continue with the blocks that a bulk fetch has left."""
        self._is_bulk_running, self.bulk_progress = False, None
        if fetched < AHEAD_BLOCKS:
            wait_us = max(BULK_RETRY_US_MIN, BULK_RETRY_SHARE * took_us)
            self._bulk_retry_us = self.store.clock.monotonic_us() + wait_us
        self._per_second = 0.0  # unknown until the queue is counted again
        self.notify()

    def _begin_bulk_fetch(self) -> bool:
        """Start a bulk fetch, and return True, if much is queued, beginning with fetches."""
        missing = [one.block for one in self._ahead if one.cost.is_fetch]
        sizes = (one.cost.size for one in self._ahead if one.cost.is_fetch)
        is_large = sum(size for size in sizes if size < BLOCK_BYTES_MAX) >= BULK_BYTES_MIN
        if (
            self.start_bulk_fetch is None
            or 2 * len(missing) < len(self._ahead)
            or (self.length < BULK_BLOCKS_MIN and not is_large)
            or (self.store.clock.monotonic_us() < self._bulk_retry_us and not self._is_peer_back)
        ):
            return False
        self._ahead.clear()
        self._scan_from = _QUEUE_START
        self._is_bulk_running, self._is_peer_back = True, False
        self.start_bulk_fetch(min(missing))
        return True

    @property
    def length(self) -> int:
        """The number of blocks in the queue, including those that are not due yet."""
        return self.counts.length

    @property
    def persistent_errors(self) -> int:
        """The number of blocks whose last attempt failed."""
        return self.counts.failed

    @property
    def seconds_left(self) -> int | None:
        """The time needed for the due blocks at the current rate, or None if unknown."""
        if self.bulk_progress is not None:
            return self.bulk_progress.seconds_left(self.store.clock.monotonic_us())
        left = min(self._due - self._done, self.length)
        return math.ceil(left / self._per_second) if self._per_second and left > 0 else None

    async def _take(self) -> list[_Due]:
        """Select the blocks for the next step and mark them as busy."""
        async with self._reading:
            if self._is_bulk_running:
                return []
            if not self._ahead:
                is_paused = self.gate.reason is not None and not await self.gate.check()
                if is_paused or self._awaits_repair:
                    self._ahead.extend(await self._due_once(may_fetch=not is_paused))
                elif found := await self._next_due():
                    costs = await self._estimate(list(found))
                    self._ahead.extend(map(_Due, found, found.values(), costs, repeat(True)))
                    if self._begin_bulk_fetch():
                        return []
                if not self._ahead:
                    return []
        count = self._batch_sizer.batch_size((one.cost for one in self._ahead), len(self._busy))
        taken = [self._ahead.popleft() for _ in range(count)]
        self._busy.update(one.block for one in taken)
        return taken

    @property
    def _awaits_repair(self) -> bool:
        return self.repair.is_pending and self.has_one_copy()

    async def _due_once(self, *, may_fetch: bool) -> list[_Due]:
        """Return the next due blocks that have not been seen since some were first passed over.

        No peer is asked for the size of a block that this node never had.
        """
        store, clock = self.store, self.store.clock
        is_clock_back = self._passed_to > due_key(clock.now_us() + 1, BlockHash(b""))
        if is_clock_back or clock.monotonic_us() >= self._pass_again_us:
            self._passed_to = _QUEUE_START
            wait_us = RESCAN_US + PAUSED_RESCAN_US_PER_BLOCK * self.length
            self._pass_again_us = clock.monotonic_us() + wait_us
        found, last = await self._scan(self._passed_to)
        self._passed_to = last + b"\0" * (last != self._passed_to)
        self._scan_from = _QUEUE_START
        here = [one for one in found if not store.owns(one) or store.files.index.location(one)]
        costs = dict(zip(here, await self._estimate(here), strict=True)) if here else {}
        return [_Due(b, due, costs.get(b, TransferCost()), may_fetch) for b, due in found.items()]

    async def _next_due(self) -> dict[BlockHash, int]:
        """Return due blocks that no worker has taken, with their due times.

        The scan resumes where the previous one stopped, to skip the entries deleted before that
        point. It restarts from the beginning periodically, and before it reports that nothing is
        due.
        """
        clock = self.store.clock
        if clock.monotonic_us() >= self._rescan_us:
            self._scan_from = _QUEUE_START
        found = await self._scan_on()
        if not found and self._scan_from != _QUEUE_START:
            self._scan_from = _QUEUE_START
            found = await self._scan_on()
        return found

    async def _scan_on(self) -> dict[BlockHash, int]:
        start = self._scan_from
        if start == _QUEUE_START:
            self._rescan_us = self.store.clock.monotonic_us() + RESCAN_US
        found, self._scan_from = await self._scan(start)
        return found

    async def _scan(self, start: bytes) -> tuple[dict[BlockHash, int], bytes]:
        """Return due blocks from `start` on, and the key of the last one, or else `start`."""
        end = due_key(self.store.clock.now_us() + 1, BlockHash(b""))
        found: dict[BlockHash, int] = {}
        last, skips_lost = start, self._awaits_repair
        for keys, _ in self.store.tables.latest().scan(start, end):
            for key in keys:
                due_us, block = due_of(key)
                if block not in self._busy and block not in self.forwarded:
                    last = key
                    if not (skips_lost and self.store.is_marked_lost(block)):
                        found.setdefault(block, due_us)
                    if len(found) == AHEAD_BLOCKS:
                        return found, last
            await asyncio.sleep(0)
        return found, last

    async def _resync_block(self, block: BlockHash, due_us: int, may_fetch: bool) -> None:
        """Resync one due block, from gathering its facts to replacing its entry."""
        store = self.store
        try:
            async with store.locks.hold(block):
                entry = store.entry(block)
                if entry is None or not is_index_row_valid(due_us, entry):
                    await self._drop_stale_row(block, due_us, entry)
                    return
                state = await store.state_for_deletion(block)
                decision = decide(entry, state, store.clock.now_us())
                if decision.action not in (ResyncAction.FETCH, ResyncAction.HANDOFF):
                    await self._apply_decision(block, due_us, entry, decision)
                    if state.held_by_backup and not await store.leases.is_held_by_backup(block):
                        store.leases.note_backup_release()  # reclaim.py may have missed it
                    return
            if decision.action is ResyncAction.HANDOFF:
                await self._hand_off(block, due_us, entry)
                return
            try:
                stored = await self._read_or_fetch(block, may_fetch)
            except (BlockMissing, Unavailable) as error:
                if await self._skip_if_unused(block, due_us, entry):
                    return
                if isinstance(error, BlockMissing) and store.has_all_disks:
                    if await self._release_thumbnails(block):
                        return
                    await self._note_not_found(block)
                raise
            async with store.locks.hold(block):
                await self._keep(block, stored)
                await self._replace(block, due_us, entry, None)
        except _FetchPaused:
            return
        except NodeError as error:
            if isinstance(error, _DISK_DOWN) and not await self.gate.check():
                return
            level = logging.DEBUG if self.repair else logging.WARNING
            log.log(level, "block %s: %s", block.hex(), error.message)
            self.failed += 1
            await self._record_failure(block, due_us)

    async def _release_thumbnails(self, block: BlockHash) -> bool:
        """Delete the references to a lost block, and return True, if only thumbnails use it.

        The block's entry stays due, and is then settled like that of any unreferenced block.
        """
        tables = self.store.tables
        found = references(tables.latest().with_prefix(block_refs_prefix(block)))
        live = [reference for reference in found if not reference.deleted]
        if not live or not all(is_thumbnail(reference.data) for reference in live):
            return False
        for data, bucket, _ in live:
            dead = Update(block_ref_row(block, data), BlockRef(bucket, deleted=True).encode())
            await tables.write([dead], deletes_only=True)
        return True

    async def _note_not_found(self, block: BlockHash) -> None:
        """Remember that no node has a block that stored data needs."""

        def guard() -> None:
            if self.store.entry(block) is None:
                raise ResyncEntryChanged

        mark = self.store.tables.latest().get(lost_key(block))
        if mark is None:
            await self._write(lost_rows(block), guard)
        elif mark == NOT_LOOKED_UP and not self.repair.is_pending:  # A peer may have had it then.
            self.store.replica.block_marked(lost_key(block))
        if len(self.not_found) < LISTED_MAX:
            self.not_found.add(block)

    async def _skip_if_unused(self, block: BlockHash, due_us: int, seen: ResyncEntry) -> bool:
        """Postpone or dequeue a block that could not be fetched, and return True, unless stored
        data needs it. A reference that arrives in the meantime queues the block again."""

        def guard() -> None:
            if self.store.entry(block) != seen:
                raise ResyncEntryChanged

        use = await self._use_of(block)
        if use is BlockUse.STORED_DATA:
            return False
        rows = self.store.dequeue_rows(block, due_us)
        if use is BlockUse.UNFINISHED_WRITE:
            later = ResyncEntry(self.store.clock.now_us() + RETRY_FIRST_US)
            rows = requeued_rows(block, due_us, later)
        async with self.store.locks.hold(block):
            await self._write(rows, guard)
        return True

    async def _read_or_fetch(self, block: BlockHash, may_fetch: bool) -> StoredBlock:
        """Return the block from the local disk if it is readable again, or else from a peer."""
        try:
            return await self.store.files.get_stored(block)
        except StorageFailed as error:
            disk_fault = error.message if isinstance(error, DiskUnavailable) else None
        try:
            if not (may_fetch and await self.gate.check()):
                await self._check_not_lost(block)
                raise _FetchPaused
            stored = await self._fetch(block)
        except BlockMissing as error:
            if disk_fault is not None:  # it may be on that disk
                raise DiskUnavailable(disk_fault) from error
            raise
        self.received += 1
        self.is_fetching = True
        return stored

    async def _check_not_lost(self, block: BlockHash) -> None:
        """Raise BlockMissing if no node has a block, without downloading it."""
        store = self.store
        was_here = store.is_marked_lost(block) or store.files.index.location(block) is not None
        if self.is_nowhere is not None and await self.is_nowhere(block, was_here):
            raise BlockMissing(said(t"no node has block {block.hex()}"))

    async def _keep(self, block: BlockHash, stored: StoredBlock) -> None:
        affinity = self.store.affinity_of(block)
        try:
            await self.store.files.put_stored(block, stored, verify=False, affinity=affinity)
        except (DiskFull, *_DISK_DOWN) as error:
            self.gate.note_not_stored(stored.size, error)
            raise _FetchPaused from None
        self.gate.note_stored()

    async def _hand_off(self, block: BlockHash, due_us: int, entry: ResyncEntry) -> None:
        """Ensure that the block's owners have it, then release the local copy."""
        store = self.store
        owners = await self._offer(block)
        async with store.locks.hold(block):
            facts = await store.state_for_deletion(block)
            if facts.owner or store.entry(block) != entry:
                raise Unavailable("the layout changed while the block was handed over")
            now_us = store.clock.now_us()
            responses, write, read = owners
            decision = decide_handoff(
                entry, responses, write, read, leased=facts.leased, now_us=now_us
            )
            if decision is None:
                raise Unavailable("too few of the block's replicas have it or are responding")
            await self._apply_decision(block, due_us, entry, decision)

    async def _apply_decision(
        self, block: BlockHash, due_us: int, entry: ResyncEntry, decision: ResyncDecision
    ) -> None:
        """Delete the file if the decision says so, and replace the entry. The caller holds the
        block's lock."""
        if decision.action is ResyncAction.DELETE:
            await self.store.delete_unless_set_aside(block)
        await self._replace(block, due_us, entry, decision.entry)

    async def _drop_stale_row(
        self, block: BlockHash, due_us: int, seen: ResyncEntry | None
    ) -> None:
        """Delete a stale index row, unless the block's entry has changed in the meantime."""

        def guard() -> None:
            if self.store.entry(block) != seen:
                raise ResyncEntryChanged

        await self._write(stale_rows(block, due_us), guard)

    async def _replace(
        self, block: BlockHash, due_us: int, seen: ResyncEntry, entry: ResyncEntry | None
    ) -> None:
        """Replace the entry `seen` with `entry`, or remove it if `entry` is None (the block is
        settled)."""
        later = seen.due_us > due_us

        def guard() -> None:
            if self.store.entry(block) != seen:
                raise ResyncEntryChanged
            if entry is None and not later and self.store.local_state(block).is_missing:
                raise ResyncEntryChanged

        if entry is not None:
            rows = requeued_rows(block, due_us, entry)
        else:
            # If a later check was requested too, its entry is kept.
            rows = stale_rows(block, due_us) if later else self.store.dequeue_rows(block, due_us)
        await self._write(rows, guard)
        self._done += entry is None or not entry.errors

    async def _record_failure(self, block: BlockHash, due_us: int) -> None:
        store = self.store
        async with store.locks.hold(block):
            entry = store.entry(block)
            if entry is None or not is_index_row_valid(due_us, entry):
                return
            await self._replace(block, due_us, entry, after_failure(entry, store.clock.now_us()))

    async def _write(self, rows: list[Row], guard: Callable[[], None]) -> None:
        try:
            await self.store.write(rows, guard)
        except ResyncEntryChanged:
            self._scan_from = _QUEUE_START

    async def count(self) -> None:
        """Count the entries unless the counts are exact already. Raises StorageFailed."""
        if self.counts.is_exact:
            return
        rows = self.store.tables.durable()
        for number in range(SLICES):
            # No write can become durable between reading a slice and setting its counts.
            values = [value for _, some in rows.scan(*slice_range(number)) for value in some]
            self.counts.set_slice(number, values)
            if len(values) > AHEAD_BLOCKS:
                await asyncio.sleep(0)
        self.counts.is_exact = True

    async def _measure(self) -> None:
        """Count the due entries and measure the rate, at most once a minute."""
        clock = self.store.clock
        start = clock.monotonic_us()
        if start < self._measure_us:
            return
        await self.count()
        due = 0
        now_us = clock.now_us()
        since_us = start - self._measured_us
        async for _, values in RowScan(
            self.store.tables.durable().scan, _ENTRIES_START, _ENTRIES_END
        ):
            due += sum(ResyncEntry.decode(value).due_us <= now_us for value in values)
            await asyncio.sleep(0)
        self._per_second = self._done * 1_000_000 / since_us if self._measured_us else 0.0
        self._due, self._done = due, 0
        self._measured_us = start
        took = clock.monotonic_us() - start
        self._measure_us = start + max(MEASURE_US_MIN, took * MEASURE_SHARE)


async def failed_entries(
    store: BlockStore, most: int = LISTED_MAX
) -> list[tuple[BlockHash, ResyncEntry]]:
    """Return the first `most` blocks whose last resync attempt failed (`block list-errors`)."""
    found = []
    async for keys, values in RowScan(store.tables.durable().scan, _ENTRIES_START, _ENTRIES_END):
        for key, value in zip(keys, values, strict=True):
            entry = ResyncEntry.decode(value)
            if entry.errors:
                found.append((block_of(key), entry))
        if len(found) >= most:
            return found[:most]
        await asyncio.sleep(0)
    return found


class ResyncWorker:
    """One of up to eight resync workers. Those numbered above `resync-worker-count` stay idle."""

    def __init__(self, queue: ResyncQueue, number: int, variables: LiveVariables) -> None:
        self.name = said(t"Block resync worker #{number}")
        self._queue = queue
        self._number = number
        self._variables = variables
        self._pace = Tranquilizer()

    async def work(self) -> StepResult:
        if self._number > self._variables[RESYNC_WORKER_COUNT]:
            return IDLE
        took = await self._queue.step()
        if not took:
            return IDLE
        rest = self._pace.rest_us(took, self._variables[RESYNC_TRANQUILITY])
        return StepResult(WorkerState.THROTTLED, rest)

    async def wait(self) -> None:
        if self._number > self._variables[RESYNC_WORKER_COUNT]:
            await asyncio.sleep(POLL_SECONDS)
        else:
            await self._queue.until_due()

    def progress(self) -> WorkerProgress:
        if self._number > self._variables[RESYNC_WORKER_COUNT]:
            return WorkerProgress(freeform=("not in use",))
        reason = self._queue.gate.reason
        return WorkerProgress(
            tranquility=self._variables[RESYNC_TRANQUILITY],
            queue_length=self._queue.length,
            persistent_errors=self._queue.persistent_errors,
            freeform=(said(t"fetches are paused: {reason:message}"),)
            if reason
            else _time_left(self._queue.seconds_left),
        )


def _time_left(seconds: int | None) -> tuple[str, ...]:
    if seconds is None:
        return ()
    minutes = -(-seconds // 60)
    text = f"{minutes} min" if minutes < 120 else f"{-(-minutes // 60)} h"
    return (said(t"about {text} left at the current rate"),)
