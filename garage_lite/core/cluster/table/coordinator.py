"""The coordinator of the replicated tables: reads and writes of rows, on one node or on many.

The layout determines a row's replicas. Catalog rows are stored on every node and read locally.
Local rows never leave the node. All other rows are stored on the replicas of their partition.

There are two ways to change rows. `write` merges them into whatever is stored. `compare_and_set`
applies a function to the versions of one key, atomically with respect to all other writes of it.

`Tables` states the contract of each operation that works differently on a single node and in a
cluster. `single_node` and `quorum_tables` implement it. `TableCoordinator` chooses between them,
and has the operations that are the same for both.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.paxos_registers import PaxosRegisters
from garage_lite.core.cluster.table.prefetch import PrefetchCache
from garage_lite.core.cluster.table.quorum_io import Offered, PullLayout, QuorumRows
from garage_lite.core.cluster.table.scan import Batch, ListingQuery, ListingReader, ReadFolded, Row
from garage_lite.core.cluster.table.service import RowService
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.cluster.table.usage import UsageReports
from garage_lite.core.cluster.table.version_changes import VersionChange
from garage_lite.core.cluster.timestamps import Timestamps
from garage_lite.core.disk.replica import Guard, Replica
from garage_lite.core.errors import OperationAborted, Unavailable
from garage_lite.core.ids import BucketId, NodeId, VersionId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    TABLE_AT,
    Table,
    VersionTimestamp,
    object_prefix_of,
    partition_of_row,
    table_of,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.paxos import Prepared
from garage_lite.core.table.cas import Edit
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.preconditions import Checks, Precondition
from garage_lite.core.table.read_merge import MergedRead
from garage_lite.core.table.schema import Change, Update, View, is_catalog, is_local
from garage_lite.core.table.specs import EMPTY_IS_REMOVED

_EDIT_ATTEMPTS_MAX: Final = 32

TimestampedRows = Callable[[VersionTimestamp], Sequence[Change]]
"""Function from a new version's timestamp to the rows of its write."""


class Tables(Protocol):
    """The operations that differ between a single node and a cluster.

    Use `TableCoordinator.active` anew for each call, because a node can join or leave a cluster
    whenever a task is suspended. Call the operations of the first group through the coordinator.
    """

    # --- wrapped by the coordinator

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None,
        checks: Sequence[Precondition],
        deletes_only: bool,
        over_limit: bool,
        new: bool,
        offered: Offered | None,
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

    async def get(self, key: bytes) -> bytes | None:
        """Return the value of a row. For a counter, return the maximum over its replicas."""

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        """Return the few rows whose key, without its table's suffix, is `prefix`, in order."""

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None) -> list[Row]:
        """Return the rows that determine the current version of an object key, newest first.

        With `named`, also return the rows that determine whether those versions and the null
        version are live (see core/table/version_history.py). The result is small however many
        versions the key has.
        """

    def scan(self, start: bytes, end: bytes, pushed_rows: Sequence[Update]) -> AsyncIterator[Batch]:
        """Iterate over the rows from `start` to `end` (exclusive) in ascending batches.

        The range must lie in one partition unless it is read locally. In a cluster each replica
        stores `pushed_rows` before it responds, and so checks all later writes against them.
        """

    # --- writing

    async def write_small(
        self, prefix: bytes, id_: VersionId, rows: TimestampedRows, checks: Checks
    ) -> None:
        """Write a new version of an object key like `write`. Its rows must be a few KiB.

        The timestamp is above those of all writes of the key that ended before this call. `rows` is
        called again if nothing was written; the last call counts.
        """

    async def compare_and_set[T](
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

    async def prepare(self, prefix: bytes, checks: Sequence[Precondition]) -> Prepared | None:
        """Make the first round trip of a later `compare_and_set` now, if it has one.

        Raises the error of a failed precondition, or StorageFailed.
        """

    async def rewrite_version(
        self,
        prefix: bytes,
        version: ObjectVersion,
        companions: Sequence[Update] = (),
        checks: Sequence[Precondition] = (),
    ) -> bool:
        """Merge a changed copy of a version into the stored one. Raises the errors of `write`.

        Return False, without writing, if the version is found to have been deleted since the read.
        `companions` are written with it, and `checks` are as for `write`.
        """

    async def write_local_first(
        self, compute: Callable[[], Sequence[Change]], checks: Checks, deletes_only: bool
    ) -> None:
        """Write rows that `compute` derives from `latest()`, first here and then to a quorum.

        This node must be a replica of the rows. `compute` is atomic with the local write. Raises
        its errors and those of `write`.
        """

    async def fence(self, fence: Update, check: Precondition, guard: Guard | None = None) -> None:
        """Keep a commit that may have reached only some replicas from taking effect.

        Raises the errors of `write`.
        """

    async def decide_aliases(self, edit: Edit, names: Sequence[bytes]) -> list[Update] | None:
        """Decide an edit that changes these global aliases, and return its rows for `write`.

        Return None if only a guard can decide it. Raises the errors of `edit`, or Unavailable.
        """

    async def newest_clocks(self, prefixes: list[bytes]) -> dict[bytes, int]:
        """Return the clock values that plain writes must exceed, in at most one round trip.

        `prefixes` are object keys of one bucket, or one part number. Undecided conditional writes
        count. A key may be left out if every new timestamp is high enough for it.
        """

    def version_timestamp(self, above: int, id_: VersionId) -> VersionTimestamp:
        """Return the timestamp for a plain write of an object key. Raises ClockInsane.

        `above` is the key's newest clock value, from a read that started after the request began.
        """

    # --- reading

    async def current_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return the newest live version of an object key. It may be a delete marker."""

    def cached_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return the result of `current_version` if it is known without a read, or else None."""

    async def get_latest(self, key: bytes) -> bytes | None:
        """Read a row like `get`, for a caller that bases a write on it."""

    def known_absent(self, key: bytes) -> bool:
        """Return whether it is certain that no replica has the row."""

    async def versions_if_local(self, prefix: bytes) -> list[Row] | None:
        """Return `versions(prefix, ())`, or None if that would cost a round trip."""

    def peek_versions(self, prefix: bytes) -> list[ObjectVersion] | None:
        """Return a key's versions down to the current one, or None if that needs a round trip.

        They may not be durable yet. A caller that responds without writing calls `barrier` first.
        """

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        """Look up the object rows `keys`, and the null versions of `prefixes`, in one request.

        The rows are grouped by object prefix. The caller reads any prefix that is missing from the
        result by itself. As with `peek_versions`, the rows may not be durable yet.
        """

    async def barrier(self) -> None:
        """Wait until the rows that `peek_versions` and `lookup_versions` returned are durable."""

    def read_ahead[T](self, read: Callable[[], Coroutine[Any, Any, T]]) -> asyncio.Task[T] | None:
        """Start `read()` in a task and return that, or None if reads cost no round trip."""

    async def read_each[T, U](
        self, read: Callable[[T], Awaitable[U]], items: Iterable[T]
    ) -> list[U]:
        """Return `read(item)` for each item. The reads are concurrent if they cost round trips."""

    async def scan_all_replicas(
        self, start: bytes, end: bytes, pushed_rows: Sequence[Update]
    ) -> list[Row]:
        """Return the rows of a small range, tombstones included, from every replica.

        Each replica has the result on return. `pushed_rows` is as for `scan`. Raises
        QuorumNotReached if any replica does not respond.
        """

    def folded_reader(self) -> ReadFolded | None:
        """Return a reader that skips common prefixes, or None if `scan` and seeks are cheaper."""

    async def read_for_listing(
        self, query: ListingQuery, pushed_rows: Sequence[Update]
    ) -> MergedRead[NodeId]:
        """Return one merged page of a bucket's object rows. `pushed_rows` is as for `scan`."""

    # --- replicas

    def replicas(self, key: bytes) -> Sequence[NodeId]:
        """Return the nodes that a read of the row goes to."""

    def write_replicas(self, key: bytes) -> Sequence[NodeId]:
        """Return the nodes that store the row in any active layout version."""

    def stores(self, partition: int) -> bool:
        """Return whether this node stores the partition in any active layout version."""

    def require_readable(self, keys: Iterable[bytes]) -> None:
        """Raise Recovering if another replica may have rows of these shards that are lost here."""


class _Conflict(Exception):
    """A concurrent write changed the row first."""


class TableCoordinator:
    """Reads and writes any row of the cluster on behalf of the operations in core/store.

    Where it wraps an operation of `Tables`, it records the duration in the table metrics, and reads
    catalog rows and local rows from this node alone.
    """

    active: Tables
    """The implementation for the present layout."""
    single_node: bool
    """Whether this is the only node, so that its own rows are complete."""
    linearizable: bool
    """Whether `compare_and_set` is available. A cluster needs intersecting quorums for it."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        timestamps: Timestamps,
        rows: RowService,
        quorum_rows: QuorumRows,
        registers: PaxosRegisters,
        settings: SettingsLease,
        agreed_time: AgreedTime,
        pull_layout: PullLayout,
        single: Callable[[TableCoordinator], Tables],
        quorum: Callable[[TableCoordinator], Tables],
    ) -> None:
        """`single` and `quorum` create the two implementations."""
        self.replica = replica
        """This node's own rows."""
        self.layout = layout
        self._cluster = cluster
        self.timestamps = timestamps
        self.next_timestamp = timestamps.next
        self.rows = rows
        """The replica service for this node's own rows."""
        self.quorum_rows = quorum_rows
        self.registers = registers
        """The Paxos registers of the cluster."""
        self.settings = settings
        """The lease that guarantees that the local catalog is up to date."""
        self.agreed_time = agreed_time
        self.pull_layout = pull_layout
        self.prefetched = PrefetchCache()
        """Rows prefetched with versions for which this node is not a replica."""
        self.usage = UsageReports(replica.footprints, cluster)
        self.object_watcher: Callable[[bytes], None] | None = None
        """See `watch_objects`. An operation that succeeds without a write calls it itself."""
        # Bound once, because every small request reads twice and the lookups add up.
        self._time = asyncio.get_running_loop().time
        self._record_read = replica.counts.record_read
        self._record_write = replica.counts.record_write
        self._single, self._quorum = single(self), quorum(self)
        layout.on_change(self._choose)
        self._choose()

    @property
    def cluster(self) -> Cluster:
        return self._cluster

    def connected_nodes(self) -> Iterable[NodeId]:
        return self._cluster.peers.connected()

    def _choose(self) -> None:
        """Follow the layout. No task runs between its change and this call."""
        self.single_node = self.layout.single_node
        self.active = self._single if self.single_node else self._quorum
        self.linearizable = self.single_node or self.registers.linearizable

    def watch_objects(self, watcher: Callable[[bytes], None]) -> None:
        """Call `watcher` with an object prefix when this node has stored a row of that key, and
        when a write of it through this node has ended, with any outcome. There is one watcher."""
        self.object_watcher, before = watcher, self.replica.object_written

        def stored(row: bytes) -> None:
            before(row)
            watcher(object_prefix_of(row))

        self.replica.object_written = stored

    def has_catalog_quorum(self) -> bool:
        """Return whether enough nodes are connected to acknowledge a change of the catalog."""
        up = {self._cluster.node, *self._cluster.peers.connected()}
        sets = () if self.single_node else self.layout.lookup.catalog_write_sets()
        return all(len(up.intersection(each.nodes)) >= each.needed for each in sets)

    def latest(self) -> View:
        """Return this node's rows including writes that are not yet durable, as a guard must see
        them."""
        return self.replica.latest

    def durable(self) -> View:
        """Return this node's durable rows."""
        return self.replica.durable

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
        """Run `Tables.write`, and store the upper bound of this node's timestamps with it."""
        begun = self._time()
        bound, is_single = self.timestamps.raised_bound(), self.active is self._single
        rows = changes if bound is None else [*changes, bound]
        try:
            await self.active.write(rows, guard, checks, deletes_only, over_limit, new, offered)
        finally:
            self._record_write({change.key[TABLE_AT] for change in changes}, self._time() - begun)
            if self.object_watcher is not None:
                for change in changes:
                    if change.key[TABLE_AT] == Table.OBJECT:
                        self.object_watcher(object_prefix_of(change.key))
        if bound is not None and is_single:  # `QuorumTables` may not have waited for it
            self.timestamps.bound_written(bound)

    async def edit_catalog(self, edit: Edit) -> Sequence[Update]:
        """Apply an edit of the catalog, and return its rows once they are durable on a quorum.

        The edit runs once to compute the rows and again with the write, and is retried if the
        results differ. In a cluster, Paxos decides an edit of global aliases instead. Raises the
        errors of `edit` and `write`, or OperationAborted if concurrent edits keep interfering.
        """
        latest = self.replica.latest
        for _ in range(_EDIT_ATTEMPTS_MAX):
            stamp = self.next_timestamp()
            updates = edit(latest, stamp)
            names = [update.key for update in updates if table_of(update.key) == Table.ALIAS]
            if names and (decided := await self.active.decide_aliases(edit, names)) is not None:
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
        await self.quorum_rows.push_rows(self.layout.lookup, node, rows)

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        table = key[TABLE_AT]
        value = await self.timed(table, self._reader(key).get(key))
        return None if value == b"" and table in EMPTY_IS_REMOVED else value

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        return await self.timed(prefix[TABLE_AT], self._reader(prefix).with_prefix(prefix))

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        begun = self._time()  # Not `timed`, which would add a call to small requests.
        try:
            return await self.active.versions(prefix, named)
        finally:
            self._record_read(prefix[TABLE_AT], self._time() - begun)

    def scan(
        self, start: bytes, end: bytes, *, pushed_rows: Sequence[Update] = ()
    ) -> AsyncIterator[Batch]:
        batches = self._reader(start).scan(start, end, pushed_rows)
        return _TimedBatches(batches, table_of(start), self.replica.counts)

    def _reader(self, key: bytes) -> Tables:
        return self._single if is_catalog(key) or is_local(key) else self.active

    async def timed[T](self, table: int, read: Awaitable[T]) -> T:
        """Await a read, and record its duration in the table's metrics."""
        begun = self._time()
        try:
            return await read
        finally:
            self._record_read(table, self._time() - begun)

    async def clock_to_exceed(self, prefix: bytes) -> int:
        """Return `Tables.newest_clocks` for one object key or part number, or 0."""
        return (await self.active.newest_clocks([prefix])).get(prefix, 0)

    @contextlib.asynccontextmanager
    async def prefetch_clock(self, prefix: bytes) -> AsyncIterator[asyncio.Task[int] | None]:
        """Run `clock_to_exceed` during a long write. Yield its task, or None if none is needed."""
        task = self.active.read_ahead(partial(self.clock_to_exceed, prefix))
        try:
            yield task
        finally:
            if task is not None:
                task.cancel()
                await asyncio.wait([task])

    def listing_reader(self, wanted: int, pushed_rows: Sequence[Update] = ()) -> ReadFolded:
        """Return the reader for one listing of `wanted` entries, which skips deleted keys.

        A single node needs it only after a `scan` has met many. `pushed_rows` is as for `scan`.
        """

        async def read(query: ListingQuery) -> MergedRead[NodeId]:
            return await self.timed(Table.OBJECT, self.active.read_for_listing(query, pushed_rows))

        return ListingReader(read, wanted, required=self.single_node)

    def require_own(self, key: bytes) -> None:
        """Raise Unavailable unless this node still has a row, and is a replica of it.

        This is the guard of a write that rests on that row, and may be retried under a new layout.
        """
        if not self.active.stores(partition_of_row(key)) or self.latest().get(key) is None:
            raise Unavailable("this node no longer stores the row")

    def is_first_replica(self, key: bytes) -> bool:
        """Return whether this node is the first reachable replica of the row.

        That replica does the work that only one of them needs to do.
        """
        reachable = filter(self._cluster.is_up, self.active.replicas(key))
        return next(reachable, None) == self._cluster.node

    async def close(self) -> None:
        """Cancel the requests in flight to slow nodes and persist the exact newest timestamp."""
        await self.settings.stop()
        await self.registers.close()
        await self.quorum_rows.close()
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
