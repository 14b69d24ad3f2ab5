"""The coordinator of the replicated tables: reads and writes of rows, on one node or on many.

The layout determines a row's replicas. Catalog rows are stored on every node and read locally.
Local rows never leave the node. All other rows are stored on the replicas of their partition.

This module states the contract of each operation and records its duration in the table metrics.
`single_node` and `quorum_tables` implement the operations. The choice between them is made for each
call, because a node can join a cluster while it runs.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.quorum_io import Offered
from garage_lite.core.cluster.table.quorum_tables import QuorumTables
from garage_lite.core.cluster.table.scan import LocalScan, Row
from garage_lite.core.cluster.table.service import RowService, WriteFlags
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.cluster.table.single_node import SingleNodeTables
from garage_lite.core.cluster.table.version_cache import VersionCache
from garage_lite.core.cluster.timestamps import Timestamps
from garage_lite.core.disk.replica import Guard, Listener, Replica
from garage_lite.core.errors import OperationAborted
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    TABLE_AT,
    Table,
    table_of,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.table.cas import Edit
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.preconditions import Precondition
from garage_lite.core.table.prefix_skip import Delimiter, RowRun
from garage_lite.core.table.schema import (
    Change,
    Update,
    View,
    is_catalog,
    is_local,
)
from garage_lite.core.table.specs import EMPTY_IS_REMOVED
from garage_lite.core.table.version_history import rows_that_decide

_EDIT_ATTEMPTS_MAX: Final = 32

Batch = tuple[list[bytes], list[bytes]]


class _EditConflict(Exception):
    """The rows changed between the two runs of an edit."""


class TableCoordinator:
    """Reads and writes any row of the cluster on behalf of the operations in core/store."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        timestamps: Timestamps,
        single: SingleNodeTables,
        quorum: QuorumTables,
        rows: RowService,
        settings: SettingsLease,
        version_cache: VersionCache,
    ) -> None:
        self._replica = replica
        self._layout = layout
        self._cluster = cluster
        self._single = single
        self._quorum = quorum
        self.timestamps = timestamps
        self.next_timestamp = timestamps.next
        self.barrier = replica.barrier
        self.pull_layout = quorum.pull_layout
        self.rows = rows
        """The replica service for this node's own rows."""
        self.registers = quorum.registers
        """The Paxos registers of the cluster."""
        self.settings = settings
        """The lease that guarantees that the local catalog is up to date."""
        self.prefetched = quorum.prefetched
        """Rows prefetched with versions for which this node is not a replica."""
        self.version_cache = version_cache
        # Bound once, because every small request reads twice and the lookups add up.
        self._time = asyncio.get_running_loop().time
        self._record_read = replica.counts.record_read
        self._record_write = replica.counts.record_write

    @property
    def single_node(self) -> bool:
        """Whether this is the only node, so that its own rows are complete."""
        return self._layout.is_single_node(self._layout.lookup)

    def latest(self) -> View:
        """Return this node's rows including writes that are not yet durable, as a guard must see
        them."""
        return self._replica.latest

    def durable(self) -> View:
        """Return this node's durable rows."""
        return self._replica.durable

    async def wait_for_cascades(self) -> None:
        """Wait until a write may have queued work for the cascade worker."""
        await self._replica.cascades.wait()
        self._replica.cascades.clear()

    def on_applied(self, listener: Listener) -> None:
        """Call `listener(key, value)` for each durable change to a catalog row."""
        self._replica.listen(listener)

    # --- writing

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None = None,
        *,
        checks: Sequence[Precondition] = (),
        deletes_only: bool = False,
        new: bool = True,
        offered: Offered | None = None,
    ) -> None:
        """Merge `changes` into their rows, together with all derived changes.

        On return each row is durable on a write quorum of its replicas. Changes that have the same
        replicas form one atomic record on each of them.

        Each replica evaluates `checks` immediately before it applies the write. `guard` runs
        against this node's `latest()`, and is atomic with the write only on a single node. Their
        errors propagate, and in that case no quorum has applied anything.

        `deletes_only` lets the write use the space that a full disk reserves for deletions.
        `new=False` means that the object rows were written before, so they cannot be late. For
        `offered`, see core/cluster/block/pipelined_commit.py.

        Raises WrittenLate (only for object rows, and never on a single node), QuorumNotReached or
        DiskFull. Raises ValueError if the write exceeds TRANSACTION_BYTES_MAX.
        """
        begun = self._time()
        bound = self.timestamps.raised_bound()
        rows = changes if bound is None else [*changes, bound]
        try:
            if self.single_node:
                await self._single.write(rows, guard, checks, deletes_only)
            else:
                flags = (WriteFlags.DELETES if deletes_only else 0) | (
                    0 if new else WriteFlags.MERGE
                )
                await self._quorum.write(rows, guard, checks, flags, offered)
        finally:
            self._record_write({change.key[TABLE_AT] for change in changes}, self._time() - begun)
        if bound is not None:
            self.timestamps.bound_written(bound)

    async def edit_catalog(self, edit: Edit) -> Sequence[Update]:
        """Apply an edit of the catalog, and return its rows once they are durable on a quorum.

        The edit runs once to compute the rows and again with the write, and is retried if the
        results differ. In a cluster, Paxos decides an edit of global aliases instead. Raises the
        errors of `edit` and `write`, or OperationAborted if concurrent edits keep interfering.
        """
        latest = self._replica.latest
        for _ in range(_EDIT_ATTEMPTS_MAX):
            stamp = self.next_timestamp()
            updates = edit(latest, stamp)
            names = [update.key for update in updates if table_of(update.key) == Table.ALIAS]
            if names and not self.single_node and self.registers.linearizable:
                decided = await self._quorum.decide_aliases(edit, names)
                await self.write(decided)
                return decided

            def check_unchanged(stamp: int = stamp, updates: Sequence[Update] = updates) -> None:
                if edit(latest, stamp) != updates:
                    raise _EditConflict

            try:
                await self.write(updates, check_unchanged)
            except _EditConflict:
                continue
            return updates
        raise OperationAborted

    async def push_rows(self, node: NodeId, rows: Sequence[Update]) -> None:
        """Merge rows durably into one node's replica. Raises RPC errors."""
        await self._quorum.push_rows(node, rows)

    async def drop_local(self, key: bytes) -> None:
        """Drop a row on this node only. Replicas that still have it will restore it."""
        await self.rows.drop(key)

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        """Return the value of a row. For a counter, return the maximum over its replicas."""
        begun, table = self._time(), key[TABLE_AT]
        try:
            if self._reads_locally(key):
                value = self._replica.durable.get(key)
            else:
                value = await self._quorum.get(key)
        finally:
            self._record_read(table, self._time() - begun)
        return None if value == b"" and table in EMPTY_IS_REMOVED else value

    async def get_latest(self, key: bytes) -> bytes | None:
        """Read a row like `get`, for a caller that bases a write on it.

        A single node returns the latest written value, after waiting for it to become durable.
        """
        return await (self._single.get_latest(key) if self.single_node else self.get(key))

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        This is meant for small results.
        """
        begun = self._time()
        try:
            if self._reads_locally(prefix):
                return self._replica.durable.with_prefix(prefix)
            return await self._quorum.with_prefix(prefix)
        finally:
            self._record_read(prefix[TABLE_AT], self._time() - begun)

    def cached_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return the current version of an object key if it is in the version cache."""
        version = self.version_cache.get(prefix)
        if version is not None:
            self._record_read(prefix[TABLE_AT], 0.0)
        return version

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        """Return the rows that determine the current version of an object key, newest first.

        With `named`, also return the rows that determine whether those versions and the null
        version are live (see core/table/version_history.py). The result is small however many
        versions the key has.
        """
        begun = self._time()
        try:
            if self.single_node:
                return rows_that_decide(self._replica.durable, prefix, named)
            return await self._quorum.versions(prefix, named)
        finally:
            self._record_read(prefix[TABLE_AT], self._time() - begun)

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        """Look up versions of many keys in one request (see core/table/version_history.py).

        Not for a single node. Raises QuorumNotReached, or InvalidArgument if the replicas run a
        release that lacks this operation.
        """
        return await self._quorum.lookup_versions(bucket, prefixes, keys)

    def scan(
        self, start: bytes, end: bytes, *, pushed_rows: Sequence[Update] = ()
    ) -> AsyncIterator[Batch]:
        """Iterate over the rows from `start` to `end` (exclusive) in ascending batches.

        The range must lie in one partition unless it is read locally. In a cluster each replica
        stores `pushed_rows` before it responds, and so checks all later writes against them.
        """
        table = table_of(start)
        batches = (
            LocalScan(self._replica.durable.scan(start, end), table)
            if self._reads_locally(start)
            else self._quorum.scan(start, end, pushed_rows)
        )
        return _TimedBatches(batches, table, self._replica.counts)

    async def folded(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
        """Read one page of a bucket's objects or uploads, skipping most rows under common prefixes.

        The page begins at `start`, and each replica returns at most `most` rows. Not for a single
        node.
        """
        begun = self._time()
        try:
            return await self._quorum.folded(start, end, fold, most)
        finally:
            self._record_read(table_of(start), self._time() - begun)

    def is_first_replica(self, key: bytes) -> bool:
        """Return whether this node is the first reachable replica of the row.

        That replica does the work that only one of them needs to do.
        """
        if self.single_node:
            return True
        replicas = self._quorum.replicas(key)
        return (
            next((node for node in replicas if self._cluster.is_up(node)), None)
            == self._cluster.node
        )

    def _reads_locally(self, key: bytes) -> bool:
        """Return whether the row can be read from this node without a quorum."""
        return is_catalog(key) or is_local(key) or self.single_node

    async def close(self) -> None:
        """Cancel the requests in flight to slow nodes and persist the exact newest timestamp."""
        await self.settings.stop()
        await self._quorum.close()
        await self.timestamps.close()


class _TimedBatches:
    """Times each batch of a scan as one read.

    It is not an async generator, because an abandoned generator stays open until the event loop
    finalizes it.
    """

    def __init__(self, batches: AsyncIterator[Batch], table: int, counts: TableMetrics) -> None:
        self._batches = batches
        self._table = table
        self._counts = counts

    def __aiter__(self) -> _TimedBatches:
        return self

    async def __anext__(self) -> Batch:
        clock = asyncio.get_running_loop().time
        begun = clock()
        batch = await anext(self._batches)
        self._counts.record_read(self._table, clock() - begun)
        return batch
