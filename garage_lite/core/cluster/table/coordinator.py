"""The coordinator of the replicated tables: reads and writes of rows, on one node or on many.

The layout determines a row's replicas. Catalog rows are stored on every node and read locally.
Local rows never leave the node. All other rows are stored on the replicas of their partition.

There are two ways to change rows. `write` merges them into whatever is stored. `compare_and_set`
applies a function to the versions of one key, atomically with respect to all other writes of it.

This module states the contract of each operation and records its duration in the table metrics.
`single_node` and `quorum_tables` implement the operations. The choice between them is made for each
call, because a node can join a cluster while it runs.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Final, TypeVar

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table import single_node
from garage_lite.core.cluster.table.quorum_io import Offered
from garage_lite.core.cluster.table.quorum_tables import QuorumTables
from garage_lite.core.cluster.table.scan import ListingReader, LocalScan, ReadFolded, Row
from garage_lite.core.cluster.table.service import RowService, WriteFlags
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.cluster.table.single_node import (
    SingleNodeTables,
    TimestampedRows,
    WriteBatcher,
)
from garage_lite.core.cluster.table.usage import UsageReports
from garage_lite.core.cluster.table.version_cache import VersionCache
from garage_lite.core.cluster.table.version_changes import (
    VersionChange,
)
from garage_lite.core.cluster.timestamps import Timestamps
from garage_lite.core.disk.replica import Guard, Listener, Replica
from garage_lite.core.errors import DamagedRow, OperationAborted
from garage_lite.core.ids import BucketId, NodeId, VersionId
from garage_lite.core.model.objects import ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TABLE_AT,
    Table,
    VersionTimestamp,
    after_prefix,
    bucket_of,
    inline_row,
    object_row,
    table_of,
    timestamp_of,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.paxos import Prepared
from garage_lite.core.table.cas import Edit
from garage_lite.core.table.listing.summary import SummaryRequest, without_disputed
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.preconditions import Checks, Precondition
from garage_lite.core.table.prefix_skip import Delimiter, RowRun
from garage_lite.core.table.read_merge import MergedRead, merge_responses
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
T = TypeVar("T")
U = TypeVar("U")


class _Conflict(Exception):
    """A concurrent write changed the row first."""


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
        agreed_time: AgreedTime,
    ) -> None:
        self.agreed_time = agreed_time
        self._replica = replica
        self._layout = layout
        self._cluster = cluster
        self._single = single
        self._quorum = quorum
        self.timestamps = timestamps
        self.next_timestamp = timestamps.next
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
        self.usage = UsageReports(replica.footprints, cluster)
        self._batcher = WriteBatcher(self._write_batch)
        self._small_writes = 0
        # Bound once, because every small request reads twice and the lookups add up.
        self._time = asyncio.get_running_loop().time
        self._record_read = replica.counts.record_read
        self._record_write = replica.counts.record_write

    @property
    def single_node(self) -> bool:
        """Whether this is the only node, so that its own rows are complete."""
        return self._layout.single_node

    @property
    def linearizable(self) -> bool:
        """Whether `compare_and_set` is available. A cluster needs intersecting quorums for it."""
        return self.single_node or self.registers.linearizable

    @property
    def replica(self) -> Replica:
        """This node's own rows."""
        return self._replica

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
        over_limit: bool = False,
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
        `over_limit` lets it pass the storage limit, and use the allowance of a full disk.
        `new=False` means that the rows were written before, so a replica skips those that it has
        fenced instead of rejecting the write. For `offered`, see
        core/cluster/block/pipelined_commit.py.

        Raises QuorumNotReached or DiskFull, or ValueError above TRANSACTION_BYTES_MAX.
        """
        begun = self._time()
        bound = self.timestamps.raised_bound()
        rows = changes if bound is None else [*changes, bound]
        try:
            if self.single_node:
                await self._single.write(rows, guard, checks, deletes_only, over_limit)
            else:
                flags = (WriteFlags.DELETES if deletes_only else 0) | (
                    0 if new else WriteFlags.MERGE
                )
                if over_limit:
                    flags |= WriteFlags.OVER_LIMIT
                await self._quorum.write(rows, guard, checks, flags, offered)
        finally:
            self._record_write({change.key[TABLE_AT] for change in changes}, self._time() - begun)
        if bound is not None:
            self.timestamps.bound_written(bound)

    async def write_small(self, rows: TimestampedRows, checks: Checks) -> None:
        """Write `rows(new clock value)` like `write`, on a single node. They must be a few KiB.

        Concurrent calls may share a record. `rows` is called when the write is ordered, and again
        if nothing was written; the last call counts. If the node joins a cluster meanwhile, the
        value is still above those of all writes that ended before this call.
        """
        self._small_writes += 1
        try:
            if self._small_writes > single_node.FEW_WRITES and self.single_node:
                batch = self._batcher.join(rows, checks)
                if batch is not None and await batch:
                    return
            await self.write(rows(self.next_timestamp()), checks=checks)
        finally:
            self._small_writes -= 1

    async def _write_batch(self, writes: list[TimestampedRows], checks: Checks) -> bool:
        """Write several small writes in one record, and return whether that was possible."""
        if not self.single_node:
            return False
        changes = [row for rows in writes for row in rows(self.next_timestamp())]
        try:
            await self.write(changes, checks=checks)
        except DamagedRow:
            return False  # One damaged key must not fail the others.
        return True

    async def compare_and_set(
        self,
        prefix: bytes,
        function: VersionChange[T],
        checks: Sequence[Precondition] = (),
        prepared: Prepared | None = None,
    ) -> T:
        """Apply a function to the versions of an object key, and return its result once durable.

        No other write of the key is ordered between the versions that the function saw and its
        change. `checks` are as for `write`, and `prepared` comes from `prepare`.

        Raises the errors of the function and of `checks`; nothing has changed then. Also raises
        DiskFull and the errors of `PaxosRegisters.decide`.
        """
        if not self.single_node:
            named = await self.versions(prefix, function.named) if function.named else []
            return await self._quorum.compare_and_set(prefix, function, named, checks, prepared)
        begun, tables = self._time(), {prefix[TABLE_AT]}
        try:
            result, changes = await self._single.compare_and_set(prefix, function, checks)
            tables.update(change.key[TABLE_AT] for change in changes)
        finally:
            self._record_write(tables, self._time() - begun)
        return result

    async def prepare(self, prefix: bytes, checks: Sequence[Precondition]) -> Prepared | None:
        """Make the first round trip of a later `compare_and_set` now, if it has one.

        Raises the error of a failed precondition, or StorageFailed.
        """
        return None if self.single_node else await self.registers.prepared(prefix, checks)

    async def rewrite_version(self, prefix: bytes, version: ObjectVersion) -> bool:
        """Merge a changed copy of a version into the stored one. Raises the errors of `write`.

        Return False, without writing, if the version is found to have been deleted since the read.
        """
        rows = [Update(object_row(prefix, version.timestamp), version.encode())]

        def check_still_live() -> None:
            # A single node drops tombstones quickly, and could then not reject the version.
            alive = live_versions(self._single.versions_for_write(prefix, [rows[0].key]))
            if all(one.timestamp != version.timestamp for one in alive):
                raise _Conflict

        guard = check_still_live if self.single_node else None
        if guard is None and version.kind is VersionKind.INLINE:
            # A replica that missed the version must receive all of it.
            key = inline_row(bucket_of(prefix), version.id)
            if (content := await self.get(key)) is None:
                return False
            rows.append(Update(key, content))
        try:
            await self.write(rows, guard, new=False)
        except _Conflict:
            return False
        return True

    async def write_local_first(
        self,
        compute: Callable[[], Sequence[Change]],
        checks: Sequence[Precondition],
        deletes_only: bool,
    ) -> None:
        """Write rows that `compute` derives from `latest()`, first here and then to a quorum.

        This node must be a replica of the rows. `compute` is atomic with the local write. Raises
        its errors and those of `write`.
        """
        single = self.single_node
        changes = await self.rows.write_computed(compute, checks, deletes_only, single_node=single)
        if not single:
            shared = [change for change in changes if not is_local(change.key)]
            await self.write(shared, checks=checks, deletes_only=deletes_only, new=False)

    async def fence(self, fence: Update, check: Precondition) -> None:
        """Keep a commit that failed, but may have reached some replicas, from taking effect.

        A single node needs no fence, because its writes are applied entirely or not at all.
        Raises the errors of `write`.
        """
        if not self.single_node:
            await self.write([fence], checks=[check], deletes_only=True)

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
                    raise _Conflict

            try:
                await self.write(updates, check_unchanged)
            except _Conflict:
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

    def known_absent(self, key: bytes) -> bool:
        """Return whether it is certain that no replica has the row.

        In a cluster it never is, because a failed write may have left the row on a minority.
        """
        return self.single_node and not self._replica.latest.get(key)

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

    async def versions_if_local(self, prefix: bytes) -> list[Row] | None:
        """Return `versions(prefix, ())`, or None if that would cost a round trip."""
        return await self.versions(prefix, ()) if self.single_node else None

    def peek_versions(self, prefix: bytes) -> list[ObjectVersion] | None:
        """Return a key's versions down to the current one, or None if that needs a round trip.

        They may not be durable yet. A caller that responds without writing calls `barrier` first.
        """
        return self._single.versions_for_write(prefix, None) if self.single_node else None

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        """Look up the object rows `keys`, and the null versions of `prefixes`, in one request.

        The rows are grouped by object prefix. The caller reads any prefix that is missing from the
        result by itself. As with `peek_versions`, the rows may not be durable yet.
        """
        if self.single_node:
            return self._single.lookup_versions(prefixes, keys)
        return await self._quorum.lookup_versions(bucket, prefixes, keys)

    async def barrier(self) -> None:
        """Wait until the rows that `peek_versions` and `lookup_versions` returned are durable."""
        if self.single_node:
            await self._replica.barrier()

    async def newest_clocks(self, prefixes: list[bytes]) -> dict[bytes, int]:
        """Return the newest clock value on a quorum for some object keys of one bucket.

        Undecided conditional writes count, and a key without rows may be left out. This takes one
        round trip. A single node issued all timestamps itself, so it returns nothing.
        """
        if self.single_node or not prefixes:
            return {}
        begun = self._time()
        try:
            return await self._quorum.newest_clocks(prefixes)
        finally:
            self._record_read(Table.OBJECT, self._time() - begun)

    def version_timestamp(self, above: int, id_: VersionId) -> VersionTimestamp:
        """Return the timestamp for a plain write of an object key. Raises ClockInsane.

        `above` is the key's newest clock value, from a read that started after the request began.
        """
        if self.single_node:
            return VersionTimestamp(self.next_timestamp(above), 0, id_)
        return self._quorum.version_timestamp(above, id_)

    async def clock_to_exceed(self, prefix: bytes) -> int:
        """Return the newest clock value of an object key or a part number; see `newest_clocks`."""
        if self.single_node:
            return 0
        if table_of(prefix) == Table.OBJECT:
            return (await self.newest_clocks([prefix])).get(prefix, 0)
        async for keys, _ in self.scan(prefix, after_prefix(prefix)):
            if keys:
                return timestamp_of(keys[0]).clock
        return 0

    @contextlib.asynccontextmanager
    async def prefetch_clock(self, prefix: bytes) -> AsyncIterator[Awaitable[int] | None]:
        """Run `clock_to_exceed` during a long write. Yield its task, or None if none is needed."""
        if self.single_node:
            yield None
            return
        task = asyncio.create_task(self.clock_to_exceed(prefix))
        try:
            yield task
        finally:
            task.cancel()
            await asyncio.wait([task])

    def prefetch(self, prefix: bytes) -> asyncio.Task[None] | None:
        """Start reading the first rows under `prefix` into `prefetched`, unless they are local."""

        async def read() -> None:
            keys, values = await anext(self.scan(prefix, after_prefix(prefix)), ([], []))
            self.prefetched.add(zip(keys, values, strict=True))

        return None if self.single_node else asyncio.create_task(read())

    async def read_each(self, read: Callable[[T], Awaitable[U]], items: Iterable[T]) -> list[U]:
        """Return `read(item)` for each item. The reads are concurrent if they cost round trips."""
        if self.single_node:
            return [await read(item) for item in items]
        return list(await asyncio.gather(*map(read, items)))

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

    async def scan_all_replicas(
        self, start: bytes, end: bytes, pushed_rows: Sequence[Update]
    ) -> list[Row]:
        """Return the rows of a small range, tombstones included, from every replica in a cluster.

        Each replica stores `pushed_rows` before it responds, and has the result on return. Raises
        QuorumNotReached if any replica does not respond.
        """
        return await self._quorum.scan_all_replicas(start, end, pushed_rows)

    def folded_reader(self) -> ReadFolded | None:
        """Return the function that lists uploads with a delimiter in few round trips.

        Return None on a single node, where it is cheaper to `scan` and seek.
        """
        return None if self.single_node else self._folded

    async def _folded(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
        begun = self._time()
        try:
            return await self._quorum.folded(start, end, fold, most)
        finally:
            self._record_read(table_of(start), self._time() - begun)

    def listing_reader(self, wanted: int, pushed_rows: Sequence[Update] = ()) -> ReadFolded:
        """Return the reader for one listing of `wanted` entries, which skips deleted keys.

        A single node needs it only after a `scan` has met many. `pushed_rows` is as for `scan`.
        """

        async def read(
            start: bytes, end: bytes, fold: Delimiter, most: int, request: SummaryRequest | None
        ) -> MergedRead[NodeId]:
            begun = self._time()
            try:
                arguments = start, end, fold, most, request
                if not self.single_node:
                    return await self._quorum.read_for_listing(*arguments, pushed_rows)
                own = await self._replica.ranges.read_for_listing(*arguments)
                responses, disputed = without_disputed({self._cluster.node: own})
                return merge_responses(responses, start)._replace(disputed=disputed)
            finally:
                self._record_read(Table.OBJECT, self._time() - begun)

        return ListingReader(read, wanted, required=self.single_node)

    # --- replicas

    def replicas(self, key: bytes) -> Sequence[NodeId]:
        """Return the nodes that a read of the row goes to."""
        return (self._cluster.node,) if self.single_node else self._quorum.replicas(key)

    def write_replicas(self, key: bytes) -> Sequence[NodeId]:
        """Return the nodes that store the row in any active layout version."""
        return (self._cluster.node,) if self.single_node else self._quorum.write_replicas(key)

    def stores(self, partition: int) -> bool:
        """Return whether this node stores the partition in any active layout version."""
        return self.single_node or self._layout.lookup.holds(self._cluster.node, partition)

    def require_readable(self, keys: Iterable[bytes]) -> None:
        """Raise Recovering if another replica may have rows of these shards that are lost here."""
        if not self.single_node:
            for key in keys:
                self.rows.readable(key)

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
        await self.agreed_time.close()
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
