"""Garbage-collects tombstones once no older row can reappear.

Each tombstone is queued in the WAL record that creates it, as a TOMBSTONE row ordered by due time.
`core/table/tombstones.py` defines the conditions for dropping one. A single node has no peers to
consult.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from garage_lite.core.cluster.layout.ownership import nodes_of
from garage_lite.core.cluster.sync.anti_entropy import AntiEntropy
from garage_lite.core.errors import Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    object_prefix_of,
    table_of,
    timestamp_of,
    undecided_row,
)
from garage_lite.core.sync.digest import shard_of
from garage_lite.core.table.schema import Change, Removal
from garage_lite.core.table.tombstones import (
    done,
    due_before,
    is_tombstone_row,
    postpone_for_retry,
    postpone_until_turn,
    row_of,
)
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

log = logging.getLogger("garage_lite.core.workers.tombstones")

BATCH: Final = 96
"""Rows dropped per WAL record. Their derived changes are computed without yielding to the event
loop."""
POLL_SECONDS: Final = 60.0

QueueEntry = tuple[bytes, bytes]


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
        self._collected = 0

    async def work(self) -> StepResult:
        due = await self._due()
        if not due:
            return IDLE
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
        groups: dict[tuple[NodeId, ...], list[bytes]] = {}
        ended: list[Change] = []
        for queue_key, state in due:
            owners = self._owners(row_of(queue_key))
            if self._node not in owners or self._value(queue_key) is None:
                ended.append(done(queue_key))
            elif later := postpone_until_turn(queue_key, state, owners.index(self._node)):
                ended += later
            else:
                groups.setdefault(owners, []).append(queue_key)
        for owners, queue_keys in groups.items():
            ended += await self._collect(owners, queue_keys)
        await self._tables.write(ended, deletes_only=True)
        return BUSY

    async def _collect(self, owners: Sequence[NodeId], queue_keys: Sequence[bytes]) -> list[Change]:
        """Try to drop the tombstones on all replicas, and return the resulting changes to their
        queue rows."""
        rows = []
        for queue_key in queue_keys:
            value = self._value(queue_key)
            if value is not None and not self._is_unsafe_to_drop(row_of(queue_key)):
                rows.append((row_of(queue_key), value))
        dropped: list[tuple[bytes, bytes]] = []
        try:
            dropped = await self._calls.collect(owners, rows) if rows else []
        except (Unavailable, PeerFailed) as error:
            log.debug("%d tombstones are not forgotten yet: %s", len(rows), error)
        self._collected += len(dropped)
        gone = {key for key, _ in dropped}
        now_us = self._clock.now_us()
        ended: list[Change] = []
        for queue_key in queue_keys:
            ended += (
                [done(queue_key)]
                if row_of(queue_key) in gone
                else postpone_for_retry(queue_key, now_us)
            )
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
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(f"{self._collected} since the start",))

    async def _due(self) -> list[QueueEntry]:
        found: list[QueueEntry] = []
        async for keys, values in self._tables.scan(*due_before(self._clock.now_us())):
            found += zip(keys, values, strict=True)
            if len(found) >= BATCH:
                break
        return found[:BATCH]
