"""Garbage-collects tombstones once no older row can reappear.

Each tombstone is queued in the WAL record that creates it, as a TOMBSTONE row ordered by due time.
`core/table/tombstones.py` defines the conditions for dropping one. A single node has no peers to
consult, and does not wait for the due time while it is short of space.

While a replica is away, the entries of its tombstones stay in the queue unchanged. The worker reads
past them once, and again when a node connects or the layout changes.

A node with little room notes only the buckets of its tombstones (see `WriteBatch.queue_tombstone`).
The worker later searches those buckets and queues what it finds.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, NamedTuple

from garage_lite.core.cluster.layout.ownership import nodes_of
from garage_lite.core.cluster.sync.anti_entropy import AntiEntropy
from garage_lite.core.errors import DiskFull, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    object_prefix_of,
    table_of,
    timestamp_of,
    undecided_row,
)
from garage_lite.core.sync.digest import shard_of
from garage_lite.core.table.schema import Change, Removal, bounded_parts, row_bytes
from garage_lite.core.table.tombstones import (
    MARKED_WAIT_US,
    done,
    due_before,
    is_tombstone_row,
    may_drop,
    postpone_for_retry,
    postpone_marked,
    postpone_until_turn,
    queue_entry,
    row_of,
)
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS, UNQUEUED
from garage_lite.core.text.message import said
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

log = logging.getLogger(__name__)

BATCH: Final = 96
"""Rows dropped per WAL record. Their derived changes are computed without yielding to the event
loop."""
POLL_SECONDS: Final = 60.0
LOW_POLL_SECONDS: Final = 5.0
_QUIET_US: Final = 2_000_000
"""A single node searches a bucket once its deletions have paused for this long."""
_DELAY_US: Final = TOMBSTONE_DELAY_MS * 1000
_EARLY_AGE_US: Final = 30_000_000
"""The age from which a single node that is short of space drops a tombstone. Until then a client
can repeat a CompleteMultipartUpload."""

QueueEntry = tuple[bytes, bytes]


class _Search(NamedTuple):
    """A search for the unqueued tombstones that the UNQUEUED row `key` stands for."""

    key: bytes
    value: bytes
    position: bytes


class TombstoneGcWorker:
    """Drops one batch of due tombstones per step."""

    name = "Tombstone worker"

    def __init__(self, sync: AntiEntropy) -> None:
        self._tables = sync.tables
        self._clock = sync.clock
        self._layout = sync.layout
        self._recovering = sync.recovering
        self._calls = sync.tombstones
        self._node = sync.cluster.node
        self._is_up = sync.cluster.is_up
        self._passed_to = b""
        """The queue entries before this key wait for a replica that is away."""
        self._reachable: object = None
        """The layout versions and the running nodes for which `_passed_to` holds."""
        self._collected = 0
        self._search: _Search | None = None
        self._search_at_us: dict[bytes, int] = {}
        """When to search each bucket with unqueued tombstones, even if it keeps getting more."""

    async def work(self) -> StepResult:
        lookup = self._layout.lookup
        reachable = lookup.versions, [node for node in lookup.nodes if self._is_up(node)]
        if reachable != self._reachable:
            self._reachable, self._passed_to = reachable, b""
        due = await self._due()
        if not due:
            return await self._queue_unqueued()
        await self._tables.replica.preload_references(Removal(row_of(key)) for key, _ in due)
        if self._tables.single_node:
            changes: list[Change] = [done(queue_key) for queue_key, _ in due]
            changes += [
                Removal(row_of(queue_key))
                for queue_key, _ in due
                if self._value(queue_key) is not None
            ]
            await self._tables.write(changes, deletes_only=True)
            self._collected += len(due)
            return BUSY
        groups: dict[tuple[NodeId, ...], list[QueueEntry]] = {}
        ended: list[Change] = []
        for queue_key, state in due:
            owners = self._owners(row_of(queue_key))
            if self._node in owners and not all(map(self._is_up, owners)):
                self._passed_to = queue_key + b"\x00"
            elif self._node not in owners or self._value(queue_key) is None:
                ended.append(done(queue_key))
            elif later := postpone_until_turn(queue_key, state, owners.index(self._node)):
                ended += later
            else:
                groups.setdefault(owners, []).append((queue_key, state))
        for owners, entries in groups.items():
            ended += await self._collect(owners, entries)
        if ended:
            await self._tables.write(ended, deletes_only=True)
        return BUSY

    async def _queue_unqueued(self) -> StepResult:
        """Queue one batch of the tombstones that were left out of the queue for lack of space."""
        view, now_us = self._tables.durable(), self._clock.now_us()
        search, self._search = self._search or self._next_search(now_us), None
        if search is None:
            return IDLE
        is_old = self._are_old(search.key, now_us)
        due_us = now_us if is_old else now_us + _DELAY_US
        end = after_prefix(search.key.removeprefix(UNQUEUED))
        batch = next((one for one in view.scan(search.position, end) if one[0]), ([], []))
        rows = [*zip(*batch, strict=True)][:BATCH]
        changes = [queue_entry(key, due_us) for key, value in rows if self._is_garbage(key, value)]
        try:
            if changes:
                await self._tables.write(changes, deletes_only=is_old)
        except DiskFull:
            if is_old:
                raise
            return IDLE  # On a disk that stays full, they grow old instead.
        if rows:
            self._search = search._replace(position=rows[-1][0] + b"\x00")
        else:
            await self._tables.rows.drop_equal([(search.key, search.value)])
            self._search_at_us.pop(search.key, None)
        return BUSY

    def _next_search(self, now_us: int) -> _Search | None:
        for keys, values in self._tables.durable().scan(UNQUEUED, after_prefix(UNQUEUED)):
            for key, value in zip(keys, values, strict=True):
                noted_us = int.from_bytes(value) * 1000  # The clock may have been ahead then.
                at_us = self._search_at_us.setdefault(key, min(noted_us, now_us) + _DELAY_US)
                is_single = self._tables.single_node
                if abs(now_us - noted_us) >= _QUIET_US if is_single else now_us >= at_us:
                    return _Search(key, value, key.removeprefix(UNQUEUED))
        return None

    def _are_old(self, unqueued: bytes, now_us: int) -> bool:
        """Return whether every tombstone that a search finds now may be collected."""
        if self._tables.single_node:
            return True
        view = self._tables.durable()
        newest_us = int.from_bytes(view.get(unqueued) or b"") * 1000
        later = due_before(now_us + MARKED_WAIT_US)[1]
        waiting = view.scan(later, after_prefix(bytes((Table.TOMBSTONE,))))
        return newest_us + _DELAY_US <= now_us and not any(keys for keys, _ in waiting)

    def _is_garbage(self, key: bytes, value: bytes) -> bool:
        if table_of(key) != Table.OBJECT:
            return is_tombstone_row(key, value)
        version = ObjectVersion.decode(timestamp_of(key), value)
        return version.removed or version.is_tombstone

    async def _collect(self, owners: Sequence[NodeId], due: Sequence[QueueEntry]) -> list[Change]:
        """Try to mark or drop the tombstones on all replicas, and return the resulting changes to
        their queue rows."""
        to_mark: dict[bytes, bytes] = {}
        to_drop: dict[bytes, bytes] = {}
        for queue_key, state in due:
            key, value = row_of(queue_key), self._value(queue_key)
            if value is not None and not self._is_unsafe_to_drop(key):
                (to_drop if may_drop(key, value, state) else to_mark)[key] = value
        marked: dict[bytes, bytes] = {}
        dropped: dict[bytes, bytes] = {}
        try:
            for part in bounded_parts([*to_mark.items()], row_bytes):
                marked.update(await self._calls.mark(owners, part))
            for part in bounded_parts([*to_drop.items()], row_bytes):
                dropped.update(await self._calls.collect(owners, part))
        except (Unavailable, PeerFailed) as error:
            log.debug("%d tombstones are not forgotten yet: %s", len(due) - len(dropped), error)
        self._collected += len(dropped)
        now_us = self._clock.now_us()
        ended: list[Change] = []
        for queue_key, _ in due:
            key = row_of(queue_key)
            postpone = postpone_marked if key in marked else postpone_for_retry
            ended += [done(queue_key)] if key in dropped else postpone(queue_key, now_us)
        return ended

    def _owners(self, key: bytes) -> tuple[NodeId, ...]:
        shard = shard_of(key)
        return () if shard is None else tuple(nodes_of(self._layout.lookup, shard))

    def _value(self, queue_key: bytes) -> bytes | None:
        """Return the tombstone's current value, or None if there is nothing left to collect."""
        key = row_of(queue_key)
        value = self._tables.durable().get(key)
        if value is None or not is_tombstone_row(key, value) or self._is_listed(key, value):
            return None
        return value

    def _is_listed(self, key: bytes, value: bytes) -> bool:
        """Return whether the row is a delete marker whose key now has other versions.

        Such a marker is visible in version listings.
        """
        if table_of(key) != Table.OBJECT or ObjectVersion.decode(timestamp_of(key), value).removed:
            return False
        return len(self._tables.durable().with_prefix(object_prefix_of(key), 2)) > 1

    def _is_unsafe_to_drop(self, key: bytes) -> bool:
        """Return whether older rows may still be created, or acknowledged rows may be missing on
        this node."""
        shard = shard_of(key)
        if shard is None or not self._recovering.confirmed or self._recovering.is_recovering(shard):
            return True
        if table_of(key) != Table.OBJECT:
            return False
        return bool(self._tables.durable().with_prefix(undecided_row(object_prefix_of(key)), 1))

    async def wait(self) -> None:
        if not self._tables.single_node:
            await asyncio.sleep(POLL_SECONDS)
            return
        for _ in range(int(POLL_SECONDS / LOW_POLL_SECONDS)):
            await asyncio.sleep(LOW_POLL_SECONDS)
            if self._is_early:
                return

    @property
    def _is_early(self) -> bool:
        return self._tables.single_node and self._tables.replica.is_low

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{self._collected} since the start"),))

    async def _due(self) -> list[QueueEntry]:
        found: list[QueueEntry] = []
        until_us = self._clock.now_us() + (_DELAY_US - _EARLY_AGE_US if self._is_early else 0)
        start, end = due_before(until_us)
        async for keys, values in self._tables.scan(min(max(start, self._passed_to), end), end):
            found += zip(keys, values, strict=True)
            if len(found) >= BATCH:
                break
        return found[:BATCH]
