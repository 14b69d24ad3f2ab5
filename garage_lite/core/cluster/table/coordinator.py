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
from garage_lite.core.cluster.table.paxos_acceptor import BallotService
from garage_lite.core.cluster.table.paxos_registers import Registers
from garage_lite.core.cluster.table.prefetch import Along, Carried
from garage_lite.core.cluster.table.quorum_io import Offered, QuorumRows, Stale
from garage_lite.core.cluster.table.scan import Batches, Pages, Row, with_gaps
from garage_lite.core.cluster.table.service import Flags, Question, RowService
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.cluster.table.version_cache import CurrentVersions
from garage_lite.core.disk.replica import Guard, Listener, Replica
from garage_lite.core.errors import ClockInsane, QuorumNotReached
from garage_lite.core.hlc import HybridClock
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.objects import Kind, ObjectVersion, survivors
from garage_lite.core.model.rowkeys import (
    STAMP_BYTES,
    Table,
    in_bucket,
    inline_row,
    local_row,
    object_row,
    stamp_of,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.table import cas, version_history
from garage_lite.core.table.metrics import TableCounts
from garage_lite.core.table.preconditions import Check, check_all
from garage_lite.core.table.prefix_skip import Fold, Run, runs_of
from garage_lite.core.table.read_merge import Joined, highest_counters
from garage_lite.core.table.schema import (
    EMPTY_IS_REMOVED,
    Change,
    Removal,
    Update,
    View,
    is_everywhere,
    is_local,
)
from garage_lite.core.table.version_history import rows_that_decide

_NEWEST_STAMP: Final = local_row(Table.NODE, b"newest stamp")
_STAMP_AHEAD_US: Final = 1_000_000
"""How far the persisted timestamp bound runs ahead, so that it is written at most once a second."""
_PAGE_ROWS: Final = 1_100
"""Rows per response to a scan: the 1,000 keys of a listing, plus some rows that are not listed."""

_SETTLE_TRIES_MAX: Final = 5

Pull = Callable[[NodeId], Awaitable[None]]
Placement = tuple[NodeSet, ...]
T = TypeVar("T")


class Tables:
    """Reads and writes any row of the cluster on behalf of the operations in core/store."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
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
        stored = replica.durable.get(_NEWEST_STAMP)
        self._bound = int.from_bytes(stored, "big") if stored else 0
        self._stamps = HybridClock(self._bound)
        self.rows = RowService(replica, layout, clock, self._stamps.observe)
        """The replica service for this node's own rows."""
        self.rows.serve(cluster.endpoints)
        self._quorum = QuorumRows(cluster, self.rows, clock)
        ballots = BallotService(replica, self.rows, clock, self._stamps.observe)
        ballots.serve(cluster.endpoints)
        self.registers = Registers(
            cluster, layout, ballots, replica.durable, entropy, self.sure_stamp, self.catch_up
        )
        """Compare-and-set by Paxos."""
        self.settings = SettingsLease(
            replica, self.rows, self._quorum, layout, cluster, clock, entropy, self.catch_up
        )
        """The lease that guarantees that the local catalog is up to date."""
        self.rows.know_settings = self.settings.fresh
        self.carried = Carried()
        """Rows prefetched with versions for which this node is not a replica."""
        self._pull: Pull | None = None
        self.current = CurrentVersions(layout, self._is_alone)
        replica.object_written = self.current.forget

    def pull_layout_by(self, pull: Pull) -> None:
        """Set the function that fetches the layout from a peer.

        `pull(node)` is called when a replica rejects this node's layout as outdated.
        """
        self._pull = pull

    def now_ms(self) -> int:
        return self.clock.now_us() // 1000

    @property
    def newest_stamp(self) -> int:
        """The highest timestamp that this node has issued or seen, including before a restart."""
        return self._stamps.newest

    def stamp(self, above: int = 0) -> int:
        """Return the next hybrid clock timestamp, in microseconds and greater than `above`.

        Raises ClockInsane while this node's clock cannot be trusted.
        """
        if not self._cluster.clock_is_sane():
            raise ClockInsane
        return self._stamps.next(self.clock.now_us(), above)

    async def sure_stamp(self, above: int = 0) -> int:
        """Return a timestamp like `stamp`, but one that is never issued again after a restart.

        This costs at most one write per second.
        """
        stamp = self.stamp(above)
        await self.write(())
        return stamp

    @property
    def alone(self) -> bool:
        """Whether this is the only node, so that its own rows are complete."""
        return self._is_alone(self._layout.lookup)

    def _is_alone(self, lookup: Lookup) -> bool:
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
        checks: Sequence[Check] = (),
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
        if self._stamps.newest > bound:
            bound = self._stamps.newest + _STAMP_AHEAD_US
            changes = [*changes, Update(_NEWEST_STAMP, bound.to_bytes(8, "big"))]
        for is_again in (False, True):
            locked, lookup = self._layout.begin_write(), self._layout.lookup
            try:
                if self._is_alone(lookup):
                    replica = self._replica
                    both = _with_checks(checks, replica.latest, guard) if checks else guard
                    await replica.apply(changes, self.now_ms(), both, deletes_only, alone=True)
                else:
                    if guard is not None:
                        guard()
                    flags = (Flags.DELETES if deletes_only else 0) | (0 if new else Flags.MERGE)
                    await self._write_parts(lookup, changes, checks, flags, offered)
                break
            except Stale as stale:
                if is_again:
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
        checks: Sequence[Check],
        flags: int,
        offered: Offered | None,
    ) -> None:
        local, parts = self._split(lookup, changes)
        writes = [
            self._quorum.write(lookup, sets, part, checks, flags, offered)
            for sets, part in parts.items()
        ]
        if local:
            reserve = bool(flags & Flags.DELETES)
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
            place = key[:2]
            if place not in known:
                known[place] = parts.setdefault(tuple(_writers(lookup, key)), [])
            known[place].append(change)
        return local, parts

    async def catch_up(self, node: NodeId) -> None:
        """Fetch the layout from `node`, which rejected this node's as outdated. Raises
        Unavailable."""
        if self._pull is None:
            raise QuorumNotReached("the cluster layout is changing")
        await self._pull(node)

    async def unlearn(self, key: bytes) -> None:
        """Drop a row on this node only. Replicas that still have it will restore it."""
        await self._replica.apply([Removal(key)], self.now_ms(), None, True)

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        """Return the value of a row. For a counter, return the maximum over its replicas."""
        table = key[0]
        if self._is_here(key):
            value = self._replica.durable.get(key)
        elif table == Table.COUNTER:
            value = await self._counter(key)
        elif table == Table.INLINE:
            value = await self._inline_row(key)
        else:
            value = (await self._read(key, Question.GET, [key])).rows.get(key)
        return None if value == b"" and table in EMPTY_IS_REMOVED else value

    async def get_latest(self, key: bytes) -> bytes | None:
        """Read a row like `get`, for a caller that bases a write on it.

        A single node returns the latest written value, after waiting for it to become durable.
        """
        if not self.alone:
            return await self.get(key)
        value = self._replica.latest.get(key)
        if value != self._replica.durable.get(key):
            await self.barrier()
        return value

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        This is meant for small results.
        """
        if self._is_here(prefix):
            return self._replica.durable.with_prefix(prefix)
        joined = await self._read(prefix, Question.PREFIX, prefix)
        hides_empty = prefix[0] in EMPTY_IS_REMOVED
        return sorted(row for row in joined.rows.items() if row[1] or not hides_empty)

    def known_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return the current version of an object key if it is in the version cache."""
        return self.current.get(prefix)

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        """Return the rows that determine the current version of an object key, newest first.

        With `named`, also return the rows that determine whether those versions and the null
        version are live (see core/table/version_history.py). The result is small however many
        versions the key has.
        """
        if self._is_here(prefix):
            return rows_that_decide(self._replica.durable, prefix, named)
        keys = None if named is None else list(named)
        along = Along.NOTHING if self._holds(prefix) else Along.WAY
        down_to = b""
        tries = overtaken = 0
        while True:
            joined = await self._read(prefix, Question.VERSIONS, prefix, keys, down_to, int(along))
            rows = sorted(joined.rows.items())
            self.carried.take(joined.inline.items())
            current, inline_key = _current(prefix, rows)
            if inline_key is not None and inline_key not in joined.inline and overtaken < 3:
                overtaken += 1  # A newer version has deleted the inline data.
                along = Along.INLINE
                continue
            if cas.must_settle(joined.undecided, current):
                tries = await self._settle({prefix}, joined.holders, tries)
                continue
            if joined.reach is None or current <= joined.reach:
                return rows
            down_to = current

    async def named(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        """Look up versions of many keys in one request (see core/table/version_history.py).

        Not for a single node. Raises QuorumNotReached, or InvalidArgument if the replicas run a
        release that lacks this operation.
        """
        start = in_bucket(Table.OBJECT, bucket)
        joined = await self._read(start, Question.NAMED, start, prefixes, keys)
        return version_history.told(joined, prefixes + [key[:-STAMP_BYTES] for key in keys])

    def scan(
        self, start: bytes, end: bytes, *, told: Sequence[Update] = ()
    ) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        """Iterate over the rows from `start` to `end` (exclusive) in ascending batches.

        The range must lie in one partition unless it is read locally. In a cluster each replica
        stores `pushed_rows` before it responds, and so checks all later writes against them.
        """
        if self._is_here(start):
            return Batches(self._replica.durable.scan(start, end), start[0])
        return Pages(functools.partial(self._page, most=_PAGE_ROWS, told=told), start, end)

    async def tell(self, node: NodeId, rows: Sequence[Update]) -> None:
        """Merge rows durably into one node's replica. Raises RPC errors."""
        await self._quorum.tell(self._layout.lookup, node, rows)

    async def _page(
        self, start: bytes, end: bytes, most: int, told: Sequence[Update] = ()
    ) -> tuple[list[Row], bytes | None]:
        """Return one page of rows from `start`, and the key to continue at."""
        joined = await self._settled(start, Question.RANGE, start, end, most, told=told)
        rows = sorted(joined.rows.items())
        return rows, None if joined.reach is None else joined.reach + b"\x00"

    async def folded(self, start: bytes, end: bytes, fold: Fold, most: int) -> list[Run]:
        """Read one page of a bucket's objects or uploads, skipping most rows under common prefixes.

        The page begins at `start`, and each replica returns at most `most` rows. Not for a single
        node.
        """
        most = min(most, _PAGE_ROWS)
        joined = await self._settled(start, Question.FOLD, start, end, fold, most)
        runs = runs_of(joined, start, end)
        # If all replicas agreed, the returned rows already decide every skipped prefix.
        return await with_gaps(runs, fold, self._page) if joined.lacking else runs

    async def _settled(
        self, at: bytes, question: Question, *arguments: Any, told: Sequence[Update] = ()
    ) -> Joined[NodeId]:
        tries = 0
        while (joined := await self._read(at, question, *arguments, told=told)).undecided:
            registers = {row[:-STAMP_BYTES] for row in joined.undecided}
            tries = await self._settle(registers, joined.holders, tries)
        return joined

    async def _settle(
        self, registers: Iterable[bytes], holders: frozenset[NodeId], tries: int
    ) -> int:
        """Resolve the undecided proposals that a read found, so that it can be retried.

        Return the updated number of tries.
        """
        if tries == _SETTLE_TRIES_MAX:
            raise QuorumNotReached("a conditional write stays undecided")
        await asyncio.gather(*(self.registers.settle(register, holders) for register in registers))
        return tries + 1

    async def _counter(self, key: bytes) -> bytes:
        async def ask(lookup: Lookup) -> bytes:
            answers = await self._quorum.ask(lookup, _readers(lookup, key), Question.GET, [key])
            return highest_counters(one.rows.get(key) for one in answers.values()).encode()

        return await self._asked(ask)

    async def _inline_row(self, key: bytes) -> bytes | None:
        """Read inline data from any node that has it. It is immutable, so no quorum must agree."""
        value = self._replica.durable.get(key)
        if value is None:
            value = self.carried.get(key)
        if value is not None:
            return value

        async def ask(lookup: Lookup) -> bytes | None:
            answers = await self._quorum.ask(lookup, _readers(lookup, key), Question.GET, [key])
            found = [one.rows[key] for one in answers.values() if key in one.rows]
            return found[0] if found else None

        return await self._asked(ask)

    async def _read(
        self, at: bytes, question: Question, *arguments: Any, told: Sequence[Update] = ()
    ) -> Joined[NodeId]:
        async def ask(lookup: Lookup) -> Joined[NodeId]:
            readers, writers = _readers(lookup, at), _writers(lookup, at)
            return await self._quorum.read(
                lookup, readers, writers, question, *arguments, told=told
            )

        return await self._asked(ask)

    async def _asked(self, ask: Callable[[Lookup], Awaitable[T]]) -> T:
        try:
            return await ask(self._layout.lookup)
        except Stale as stale:
            await self.catch_up(stale.node)
        try:
            return await ask(self._layout.lookup)
        except Stale as still:
            raise QuorumNotReached("the cluster layout is changing") from still

    def leads(self, key: bytes) -> bool:
        """Return whether this node is the first reachable replica of the row.

        That replica does the work that only one of them needs to do.
        """
        if self.alone:
            return True
        holders = _readers(self._layout.lookup, key).nodes
        return next((node for node in holders if self._cluster.is_up(node)), None) == self._here

    def _is_here(self, key: bytes) -> bool:
        """Return whether the row can be read from this node without a quorum."""
        return is_everywhere(key) or is_local(key) or self.alone

    def _holds(self, key: bytes) -> bool:
        return self._here in _readers(self._layout.lookup, key).nodes

    async def close(self) -> None:
        """Cancel the requests in flight to slow nodes and persist the exact newest timestamp.

        The exact value keeps timestamps from running ahead of the clock after a restart.
        """
        await self.settings.stop()
        await self.registers.close()
        await self._quorum.close()
        newest = self._stamps.newest
        if newest and newest != self._bound:
            self._bound = newest
            bound = Update(_NEWEST_STAMP, newest.to_bytes(8, "big"))
            await self._replica.apply([bound], self.now_ms(), None, True)


def _with_checks(checks: Sequence[Check], latest: View, guard: Guard | None) -> Guard:
    def both() -> None:
        check_all(checks, latest, alone=True)
        if guard is not None:
            guard()

    return both


def _writers(lookup: Lookup, key: bytes) -> Sequence[NodeSet]:
    if is_everywhere(key):
        return lookup.everywhere_sets()
    return lookup.write_sets(key[1], data=key[0] == Table.BLOCK_REF)


def _readers(lookup: Lookup, key: bytes) -> NodeSet:
    readers = lookup.read_set(key[1], data=key[0] == Table.BLOCK_REF)
    if readers is None:
        raise QuorumNotReached("no cluster layout was applied yet")
    return readers


def _current(prefix: bytes, rows: Sequence[Row]) -> tuple[bytes, bytes | None]:
    """Return the keys of the current version's row and of its inline row, if it has one.

    If no version is live, the first key sorts after all versions.
    """
    alive = survivors([ObjectVersion.decode(stamp_of(key), value) for key, value in rows])
    if not alive:
        return prefix + b"\xff" * STAMP_BYTES, None
    inline = inline_row(BucketId(prefix[2:34]), alive[0].id)
    has_inline = alive[0].kind is Kind.INLINE
    return object_row(prefix, alive[0].stamp), inline if has_inline else None


Batch = tuple[list[bytes], list[bytes]]


class CountedTables(Tables):
    """A `TableCoordinator` that records call durations in the replica's table metrics."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        super().__init__(replica, layout, cluster, clock, entropy)
        # Bound once, because every small request reads twice and the lookups add up.
        self._time = asyncio.get_running_loop().time
        self._got = replica.counts.got

    async def get(self, key: bytes) -> bytes | None:
        begun = self._time()
        try:
            return await Tables.get(self, key)
        finally:
            self._got(key[0], self._time() - begun)

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        begun = self._time()
        try:
            return await Tables.with_prefix(self, prefix)
        finally:
            self._got(prefix[0], self._time() - begun)

    def known_version(self, prefix: bytes) -> ObjectVersion | None:
        version = self.current.get(prefix)
        if version is not None:
            self._got(prefix[0], 0.0)
        return version

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        begun = self._time()
        try:
            return await Tables.versions(self, prefix, named)
        finally:
            self._got(prefix[0], self._time() - begun)

    async def folded(self, start: bytes, end: bytes, fold: Fold, most: int) -> list[Run]:
        begun = self._time()
        try:
            return await super().folded(start, end, fold, most)
        finally:
            self._got(start[0], self._time() - begun)

    def scan(
        self, start: bytes, end: bytes, *, told: Sequence[Update] = ()
    ) -> AsyncIterator[Batch]:
        return _TimedBatches(super().scan(start, end, told=told), start, self.rows.counts)

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None = None,
        *,
        checks: Sequence[Check] = (),
        deletes_only: bool = False,
        new: bool = True,
        offered: Offered | None = None,
    ) -> None:
        begun = self._time()
        try:
            await Tables.write(
                self,
                changes,
                guard,
                checks=checks,
                deletes_only=deletes_only,
                new=new,
                offered=offered,
            )
        finally:
            tables = {change.key[0] for change in changes}
            self.rows.counts.put(tables, self._time() - begun)


class _TimedBatches:
    """Times each batch of a scan as one read.

    It is not an async generator, because an abandoned generator stays open until the event loop
    finalizes it.
    """

    def __init__(self, batches: AsyncIterator[Batch], start: bytes, counts: TableCounts) -> None:
        self._batches = batches
        self._table = start[0]
        self._counts = counts

    def __aiter__(self) -> _TimedBatches:
        return self

    async def __anext__(self) -> Batch:
        clock = asyncio.get_running_loop().time
        begun = clock()
        batch = await anext(self._batches)
        self._counts.got(self._table, clock() - begun)
        return batch
