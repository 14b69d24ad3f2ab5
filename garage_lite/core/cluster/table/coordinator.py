"""The coordinator of the replicated tables: quorum reads and writes of rows.

The layout determines a row's replicas. Catalog rows are stored on every node and read locally.
Local rows never leave the node. All other rows are stored on the replicas of their partition. The
operations in core/store see the same behaviour on one node as on many; a single node goes directly
to its own replica.

A running node uses the subclass that times every read and write. It records only the outermost
call, as the caller sees it, and must not change what a call does.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Any, Final, TypeVar

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.paxos_acceptor import PaxosAcceptorService
from garage_lite.core.cluster.table.paxos_registers import PaxosRegisters
from garage_lite.core.cluster.table.prefetch import Prefetch, PrefetchCache
from garage_lite.core.cluster.table.quorum_io import LayoutOutdated, Offered, QuorumRows
from garage_lite.core.cluster.table.scan import LocalScan, QuorumScan, Row, fill_gaps
from garage_lite.core.cluster.table.service import ReadOp, RecoveryStatus, RowService, WriteFlags
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.cluster.table.version_cache import VersionCache
from garage_lite.core.disk.replica import Guard, Listener, Replica
from garage_lite.core.errors import ClockInsane, QuorumNotReached
from garage_lite.core.hlc import HybridClock
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.objects import ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TABLE_AND_PARTITION,
    TIMESTAMP_BYTES,
    Table,
    bucket_of,
    in_bucket,
    inline_row,
    local_row,
    object_prefix_of,
    object_row,
    partition_of_row,
    table_of,
    timestamp_of,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.table import cas, version_history
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.preconditions import Precondition, check_all
from garage_lite.core.table.prefix_skip import Delimiter, RowRun, runs_of
from garage_lite.core.table.read_merge import MergedRead, highest_counters
from garage_lite.core.table.schema import Change, Removal, Update, View, is_catalog, is_local
from garage_lite.core.table.specs import EMPTY_IS_REMOVED, is_placed_with_blocks
from garage_lite.core.table.version_history import rows_that_decide

_NEWEST_TIMESTAMP: Final = local_row(Table.NODE, b"newest stamp")
_TIMESTAMP_AHEAD_US: Final = 1_000_000
"""How far the persisted timestamp bound runs ahead, so that it is written at most once a second."""
_PAGE_ROWS: Final = 1_100
"""Rows per response to a scan: the 1,000 keys of a listing, plus some rows that are not listed."""

_SETTLE_TRIES_MAX: Final = 5

Pull = Callable[[NodeId], Awaitable[None]]
Placement = tuple[NodeSet, ...]
T = TypeVar("T")


class TableCoordinator:
    """Reads and writes any row of the cluster on behalf of the operations in core/store."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
        recovery: RecoveryStatus,
        pull_layout: Pull,
    ) -> None:
        """Create the coordinator and register the endpoints that serve this node's rows to
        peers."""
        self.clock = clock
        self.entropy = entropy
        self._replica = replica
        self.barrier = replica.barrier
        self._layout = layout
        self._cluster = cluster
        self._here = cluster.node
        stored = replica.durable.get(_NEWEST_TIMESTAMP)
        self._bound = int.from_bytes(stored, "big") if stored else 0
        self._timestamps = HybridClock(self._bound)
        self.rows = RowService(
            replica,
            layout,
            clock,
            self._timestamps.observe,
            recovery,
            lambda: self.settings.fresh(),
        )
        """The replica service for this node's own rows."""
        self.rows.serve(cluster.endpoints)
        self._quorum = QuorumRows(cluster, self.rows, clock)
        ballots = PaxosAcceptorService(replica, self.rows, clock, self._timestamps.observe)
        ballots.serve(cluster.endpoints)
        self.registers = PaxosRegisters(
            cluster,
            layout,
            ballots,
            replica.durable,
            entropy,
            self.durable_timestamp,
            self.catch_up,
        )
        """Compare-and-set by Paxos."""
        self.settings: SettingsLease = SettingsLease(
            replica, self.rows, self._quorum, layout, cluster, clock, entropy, self.catch_up
        )
        """The lease that guarantees that the local catalog is up to date."""
        self.prefetched = PrefetchCache()
        """Rows prefetched with versions for which this node is not a replica."""
        self._pull = pull_layout
        self.version_cache = VersionCache(layout, self._is_single_node)
        replica.object_written = self.version_cache.invalidate

    def now_ms(self) -> int:
        return self.clock.now_us() // 1000

    @property
    def newest_timestamp(self) -> int:
        """The highest timestamp that this node has issued or seen, including before a restart."""
        return self._timestamps.newest

    def next_timestamp(self, above: int = 0) -> int:
        """Return the next hybrid clock timestamp, in microseconds and greater than `above`.

        Raises ClockInsane while this node's clock cannot be trusted.
        """
        if not self._cluster.clock_is_sane():
            raise ClockInsane
        return self._timestamps.next(self.clock.now_us(), above)

    async def durable_timestamp(self, above: int = 0) -> int:
        """Return a timestamp like `stamp`, but one that is never issued again after a restart.

        This costs at most one write per second.
        """
        stamp = self.next_timestamp(above)
        await self.write(())
        return stamp

    @property
    def single_node(self) -> bool:
        """Whether this is the only node, so that its own rows are complete."""
        return self._is_single_node(self._layout.lookup)

    def _is_single_node(self, lookup: Lookup) -> bool:
        return lookup.nodes == (self._here,) or not lookup.ready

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
        bound = self._bound
        if self._timestamps.newest > bound:
            bound = self._timestamps.newest + _TIMESTAMP_AHEAD_US
            changes = [*changes, Update(_NEWEST_TIMESTAMP, bound.to_bytes(8, "big"))]
        for is_retry in (False, True):
            locked, lookup = self._layout.begin_write(), self._layout.lookup
            try:
                if self._is_single_node(lookup):
                    replica = self._replica
                    both = _with_checks(checks, replica.latest, guard) if checks else guard
                    await replica.apply(
                        changes, self.now_ms(), both, deletes_only, single_node=True
                    )
                else:
                    if guard is not None:
                        guard()
                    flags = (WriteFlags.DELETES if deletes_only else 0) | (
                        0 if new else WriteFlags.MERGE
                    )
                    await self._write_parts(lookup, changes, checks, flags, offered)
                break
            except LayoutOutdated as stale:
                if is_retry:
                    raise QuorumNotReached("the cluster layout is changing") from stale
                ahead, offered = stale.node, None
            finally:
                self._layout.end_write(locked)
            await self.catch_up(ahead)
        if bound > self._bound:
            self._bound = bound

    async def _write_parts(
        self,
        lookup: Lookup,
        changes: Sequence[Change],
        checks: Sequence[Precondition],
        flags: int,
        offered: Offered | None,
    ) -> None:
        local, parts = self._split(lookup, changes)
        writes = [
            self._quorum.write(lookup, sets, part, checks, flags, offered)
            for sets, part in parts.items()
        ]
        if local:
            reserve = bool(flags & WriteFlags.DELETES)
            writes.append(self._replica.apply(local, self.now_ms(), None, reserve))
        if len(writes) == 1:
            await writes[0]
            return
        for outcome in await asyncio.gather(*writes, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    def _split(
        self, lookup: Lookup, changes: Sequence[Change]
    ) -> tuple[list[Change], dict[Placement, list[Change]]]:
        """Split the changes into local rows and replicated rows, the latter grouped by their
        replicas."""
        local: list[Change] = []
        parts: dict[Placement, list[Change]] = {}
        known: dict[bytes, list[Change]] = {}
        for change in changes:
            key = change.key
            if is_local(key):
                local.append(change)
                continue
            key_prefix = key[TABLE_AND_PARTITION]
            if key_prefix not in known:
                known[key_prefix] = parts.setdefault(tuple(_writers(lookup, key)), [])
            known[key_prefix].append(change)
        return local, parts

    async def catch_up(self, node: NodeId) -> None:
        """Fetch the layout from `node`, which rejected this node's as outdated. Raises
        Unavailable."""
        await self._pull(node)

    async def drop_local(self, key: bytes) -> None:
        """Drop a row on this node only. Replicas that still have it will restore it."""
        await self._replica.apply([Removal(key)], self.now_ms(), None, True)

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        """Return the value of a row. For a counter, return the maximum over its replicas."""
        table = table_of(key)
        if self._reads_locally(key):
            value = self._replica.durable.get(key)
        elif table == Table.COUNTER:
            value = await self._counter(key)
        elif table == Table.INLINE:
            value = await self._inline_row(key)
        else:
            value = (await self._read(key, ReadOp.GET, [key])).rows.get(key)
        return None if value == b"" and table in EMPTY_IS_REMOVED else value

    async def get_latest(self, key: bytes) -> bytes | None:
        """Read a row like `get`, for a caller that bases a write on it.

        A single node returns the latest written value, after waiting for it to become durable.
        """
        if not self.single_node:
            return await self.get(key)
        value = self._replica.latest.get(key)
        if value != self._replica.durable.get(key):
            await self.barrier()
        return value

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        This is meant for small results.
        """
        if self._reads_locally(prefix):
            return self._replica.durable.with_prefix(prefix)
        merged = await self._read(prefix, ReadOp.PREFIX, prefix)
        hides_empty = table_of(prefix) in EMPTY_IS_REMOVED
        return sorted(row for row in merged.rows.items() if row[1] or not hides_empty)

    def cached_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return the current version of an object key if it is in the version cache."""
        return self.version_cache.get(prefix)

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        """Return the rows that determine the current version of an object key, newest first.

        With `named`, also return the rows that determine whether those versions and the null
        version are live (see core/table/version_history.py). The result is small however many
        versions the key has.
        """
        if self._reads_locally(prefix):
            return rows_that_decide(self._replica.durable, prefix, named)
        keys = None if named is None else list(named)
        prefetch = Prefetch.NOTHING if self._is_replica(prefix) else Prefetch.BLOCK_LIST
        down_to = b""
        tries = inline_retries = 0
        while True:
            merged = await self._read(prefix, ReadOp.VERSIONS, prefix, keys, down_to, int(prefetch))
            rows = sorted(merged.rows.items())
            self.prefetched.add(merged.inline.items())
            current, inline_key = _current(prefix, rows)
            if inline_key is not None and inline_key not in merged.inline and inline_retries < 3:
                inline_retries += 1  # A newer version has deleted the inline data.
                prefetch = Prefetch.INLINE
                continue
            if cas.must_settle(merged.undecided, current):
                tries = await self._settle({prefix}, merged.acceptors, tries)
                continue
            if merged.covered_to is None or current <= merged.covered_to:
                return rows
            down_to = current

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        """Look up versions of many keys in one request (see core/table/version_history.py).

        Not for a single node. Raises QuorumNotReached, or InvalidArgument if the replicas run a
        release that lacks this operation.
        """
        start = in_bucket(Table.OBJECT, bucket)
        merged = await self._read(start, ReadOp.NAMED, start, prefixes, keys)
        return version_history.group_by_object(
            merged, prefixes + [object_prefix_of(key) for key in keys]
        )

    def scan(
        self, start: bytes, end: bytes, *, pushed_rows: Sequence[Update] = ()
    ) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        """Iterate over the rows from `start` to `end` (exclusive) in ascending batches.

        The range must lie in one partition unless it is read locally. In a cluster each replica
        stores `pushed_rows` before it responds, and so checks all later writes against them.
        """
        if self._reads_locally(start):
            return LocalScan(self._replica.durable.scan(start, end), table_of(start))
        return QuorumScan(
            functools.partial(self._page, most=_PAGE_ROWS, pushed_rows=pushed_rows), start, end
        )

    async def push_rows(self, node: NodeId, rows: Sequence[Update]) -> None:
        """Merge rows durably into one node's replica. Raises RPC errors."""
        await self._quorum.push_rows(self._layout.lookup, node, rows)

    async def _page(
        self, start: bytes, end: bytes, most: int, pushed_rows: Sequence[Update] = ()
    ) -> tuple[list[Row], bytes | None]:
        """Return one page of rows from `start`, and the key to continue at."""
        merged = await self._read_decided(
            start, ReadOp.RANGE, start, end, most, pushed_rows=pushed_rows
        )
        rows = sorted(merged.rows.items())
        return rows, None if merged.covered_to is None else merged.covered_to + b"\x00"

    async def folded(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
        """Read one page of a bucket's objects or uploads, skipping most rows under common prefixes.

        The page begins at `start`, and each replica returns at most `most` rows. Not for a single
        node.
        """
        most = min(most, _PAGE_ROWS)
        merged = await self._read_decided(start, ReadOp.FOLD, start, end, fold, most)
        runs = runs_of(merged, start, end)
        # If all replicas agreed, the returned rows already decide every skipped prefix.
        return await fill_gaps(runs, fold, self._page) if merged.lacking else runs

    async def _read_decided(
        self, at: bytes, op: ReadOp, *arguments: Any, pushed_rows: Sequence[Update] = ()
    ) -> MergedRead[NodeId]:
        tries = 0
        while (merged := await self._read(at, op, *arguments, pushed_rows=pushed_rows)).undecided:
            registers = {object_prefix_of(row) for row in merged.undecided}
            tries = await self._settle(registers, merged.acceptors, tries)
        return merged

    async def _settle(
        self, registers: Iterable[bytes], replicas: frozenset[NodeId], tries: int
    ) -> int:
        """Resolve the undecided proposals that a read found, so that it can be retried.

        Return the updated number of tries.
        """
        if tries == _SETTLE_TRIES_MAX:
            raise QuorumNotReached("a conditional write stays undecided")
        await asyncio.gather(*(self.registers.settle(register, replicas) for register in registers))
        return tries + 1

    async def _counter(self, key: bytes) -> bytes:
        async def read(lookup: Lookup) -> bytes:
            responses = await self._quorum.read_responses(
                lookup, _readers(lookup, key), ReadOp.GET, [key]
            )
            return highest_counters(one.rows.get(key) for one in responses.values()).encode()

        return await self._with_layout_retry(read)

    async def _inline_row(self, key: bytes) -> bytes | None:
        """Read inline data from any node that has it. It is immutable, so no quorum must agree."""
        value = self._replica.durable.get(key)
        if value is None:
            value = self.prefetched.get(key)
        if value is not None:
            return value

        async def read(lookup: Lookup) -> bytes | None:
            responses = await self._quorum.read_responses(
                lookup, _readers(lookup, key), ReadOp.GET, [key]
            )
            found = [one.rows[key] for one in responses.values() if key in one.rows]
            return found[0] if found else None

        return await self._with_layout_retry(read)

    async def _read(
        self, at: bytes, op: ReadOp, *arguments: Any, pushed_rows: Sequence[Update] = ()
    ) -> MergedRead[NodeId]:
        async def read(lookup: Lookup) -> MergedRead[NodeId]:
            readers, writers = _readers(lookup, at), _writers(lookup, at)
            return await self._quorum.read(
                lookup, readers, writers, op, *arguments, pushed_rows=pushed_rows
            )

        return await self._with_layout_retry(read)

    async def _with_layout_retry(self, read: Callable[[Lookup], Awaitable[T]]) -> T:
        try:
            return await read(self._layout.lookup)
        except LayoutOutdated as stale:
            await self.catch_up(stale.node)
        try:
            return await read(self._layout.lookup)
        except LayoutOutdated as still:
            raise QuorumNotReached("the cluster layout is changing") from still

    def is_first_replica(self, key: bytes) -> bool:
        """Return whether this node is the first reachable replica of the row.

        That replica does the work that only one of them needs to do.
        """
        if self.single_node:
            return True
        replicas = _readers(self._layout.lookup, key).nodes
        return next((node for node in replicas if self._cluster.is_up(node)), None) == self._here

    def _reads_locally(self, key: bytes) -> bool:
        """Return whether the row can be read from this node without a quorum."""
        return is_catalog(key) or is_local(key) or self.single_node

    def _is_replica(self, key: bytes) -> bool:
        return self._here in _readers(self._layout.lookup, key).nodes

    async def close(self) -> None:
        """Cancel the requests in flight to slow nodes and persist the exact newest timestamp.

        The exact value keeps timestamps from running ahead of the clock after a restart.
        """
        await self.settings.stop()
        await self.registers.close()
        await self._quorum.close()
        newest = self._timestamps.newest
        if newest and newest != self._bound:
            self._bound = newest
            bound = Update(_NEWEST_TIMESTAMP, newest.to_bytes(8, "big"))
            await self._replica.apply([bound], self.now_ms(), None, True)


def _with_checks(checks: Sequence[Precondition], latest: View, guard: Guard | None) -> Guard:
    def both() -> None:
        check_all(checks, latest, single_node=True)
        if guard is not None:
            guard()

    return both


def _writers(lookup: Lookup, key: bytes) -> Sequence[NodeSet]:
    if is_catalog(key):
        return lookup.catalog_write_sets()
    return lookup.write_sets(partition_of_row(key), data=is_placed_with_blocks(key))


def _readers(lookup: Lookup, key: bytes) -> NodeSet:
    readers = lookup.read_set(partition_of_row(key), data=is_placed_with_blocks(key))
    if readers is None:
        raise QuorumNotReached("no cluster layout was applied yet")
    return readers


def _current(prefix: bytes, rows: Sequence[Row]) -> tuple[bytes, bytes | None]:
    """Return the keys of the current version's row and of its inline row, if it has one.

    If no version is live, the first key sorts after all versions.
    """
    alive = live_versions([ObjectVersion.decode(timestamp_of(key), value) for key, value in rows])
    if not alive:
        return prefix + b"\xff" * TIMESTAMP_BYTES, None
    inline = inline_row(bucket_of(prefix), alive[0].id)
    has_inline = alive[0].kind is VersionKind.INLINE
    return object_row(prefix, alive[0].timestamp), inline if has_inline else None


Batch = tuple[list[bytes], list[bytes]]


class TimedTableCoordinator(TableCoordinator):
    """A `TableCoordinator` that records call durations in the replica's table metrics."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
        recovery: RecoveryStatus,
        pull_layout: Pull,
    ) -> None:
        super().__init__(replica, layout, cluster, clock, entropy, recovery, pull_layout)
        # Bound once, because every small request reads twice and the lookups add up.
        self._time = asyncio.get_running_loop().time
        self._record_read = replica.counts.record_read

    async def get(self, key: bytes) -> bytes | None:
        begun = self._time()
        try:
            return await TableCoordinator.get(self, key)
        finally:
            self._record_read(table_of(key), self._time() - begun)

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        begun = self._time()
        try:
            return await TableCoordinator.with_prefix(self, prefix)
        finally:
            self._record_read(table_of(prefix), self._time() - begun)

    def cached_version(self, prefix: bytes) -> ObjectVersion | None:
        version = self.version_cache.get(prefix)
        if version is not None:
            self._record_read(table_of(prefix), 0.0)
        return version

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        begun = self._time()
        try:
            return await TableCoordinator.versions(self, prefix, named)
        finally:
            self._record_read(table_of(prefix), self._time() - begun)

    async def folded(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
        begun = self._time()
        try:
            return await super().folded(start, end, fold, most)
        finally:
            self._record_read(table_of(start), self._time() - begun)

    def scan(
        self, start: bytes, end: bytes, *, pushed_rows: Sequence[Update] = ()
    ) -> AsyncIterator[Batch]:
        return _TimedBatches(
            super().scan(start, end, pushed_rows=pushed_rows), start, self.rows.counts
        )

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
        begun = self._time()
        try:
            await TableCoordinator.write(
                self,
                changes,
                guard,
                checks=checks,
                deletes_only=deletes_only,
                new=new,
                offered=offered,
            )
        finally:
            tables = {table_of(change.key) for change in changes}
            self.rows.counts.record_write(tables, self._time() - begun)


class _TimedBatches:
    """Times each batch of a scan as one read.

    It is not an async generator, because an abandoned generator stays open until the event loop
    finalizes it.
    """

    def __init__(self, batches: AsyncIterator[Batch], start: bytes, counts: TableMetrics) -> None:
        self._batches = batches
        self._table = table_of(start)
        self._counts = counts

    def __aiter__(self) -> _TimedBatches:
        return self

    async def __anext__(self) -> Batch:
        clock = asyncio.get_running_loop().time
        begun = clock()
        batch = await anext(self._batches)
        self._counts.record_read(self._table, clock() - begun)
        return batch
