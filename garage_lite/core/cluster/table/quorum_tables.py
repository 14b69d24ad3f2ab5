"""The coordinator's operations in a cluster: each goes to a quorum of a row's replicas.

This module finds the replicas in the layout, retries when that layout is outdated, and resolves the
undecided Paxos proposals that a read finds. `quorum_io` sends the requests.

A quorum round costs several times as much as one more key in it. The reads of current versions that
begin together in one bucket therefore share a round, and so do small writes. A traced request has
its own rounds, so that its spans are complete.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from garage_lite.core import tracing
from garage_lite.core.cluster.table.batching import Batcher
from garage_lite.core.cluster.table.coordinator import TableCoordinator, TimestampedRows
from garage_lite.core.cluster.table.prefetch import Prefetch
from garage_lite.core.cluster.table.quorum_io import (
    LayoutOutdated,
    Offered,
    Responses,
    may_concern_one_row,
    retry_on_new_layout,
)
from garage_lite.core.cluster.table.scan import (
    ListingQuery,
    QuorumScan,
    ReadFolded,
    Row,
    fill_gaps,
    page_of,
)
from garage_lite.core.cluster.table.service import ReadOp, WriteFlags
from garage_lite.core.cluster.table.version_changes import VersionChange
from garage_lite.core.cluster.timestamps import BOUND_ROW
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import (
    CallerError,
    DiskNotResponding,
    GarageLiteError,
    QuorumNotReached,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.disks import SLOW_SECONDS
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.ids import BucketId, NodeId, VersionId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.objects import ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TABLE_AND_PARTITION,
    Table,
    VersionTimestamp,
    after_prefix,
    bucket_of,
    in_bucket,
    inline_row,
    object_prefix_of,
    object_row,
    partition_of_row,
    table_of,
    timestamp_of,
)
from garage_lite.core.paxos import Prepared
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.table import cas, version_history
from garage_lite.core.table.cas import AliasChange, AliasWrite, Edit, change_alias
from garage_lite.core.table.preconditions import Checks, Precondition
from garage_lite.core.table.prefix_skip import Delimiter, RowRun, runs_of
from garage_lite.core.table.read_merge import MergedRead, ReadResponse, highest_counters
from garage_lite.core.table.schema import Change, Update, View, is_catalog, is_large_batch, is_local
from garage_lite.core.table.specs import EMPTY_IS_REMOVED, is_placed_with_blocks
from garage_lite.core.table.version_history import decode_versions, newest_live_version

_PAGE_ROWS: Final = 1_100
"""Rows per response to a scan: the 1,000 keys of a listing, plus some rows that are not listed."""

_SETTLE_TRIES_MAX: Final = 5

_PROPOSAL_NAME_BYTES: Final = 16

Placement = tuple[NodeSet, ...]
_SmallWrite = tuple[bytes, Callable[[int], Sequence[Change]]]
"""An object prefix, and a function from its newest clock value to the rows of a write."""
_PeerRows = dict[NodeId, dict[bytes, dict[bytes, bytes]]]
"""For each peer of a read quorum, its rows by object prefix."""
_Known = tuple[Lookup, Responses]
"""Responses that a read already has, and the layout under which they count."""


class QuorumTables:
    """Implements `Tables` in a cluster.

    A step that follows a round trip goes through the coordinator, because the node may be alone by
    then.
    """

    def __init__(self, tables: TableCoordinator, clock: Clock, entropy: Entropy) -> None:
        self._tables = tables
        self._replica = tables.replica
        self._layout = tables.layout
        self._rows = tables.quorum_rows
        self._registers = tables.registers
        self._timestamps = tables.timestamps
        self._pull_layout = tables.pull_layout
        self._clock = clock
        self._entropy = entropy
        self._writes = Batcher(self._write_batch)
        self._reads = Batcher(self._read_batch)

    # --- replicas

    def replicas(self, key: bytes) -> Sequence[NodeId]:
        return _readers(self._layout.lookup, key).nodes

    def write_replicas(self, key: bytes) -> Sequence[NodeId]:
        sets = _writers(self._layout.lookup, key)
        return list(dict.fromkeys(node for one in sets for node in one.nodes))

    def stores(self, partition: int) -> bool:
        return self._layout.lookup.holds(self._layout.node, partition)

    def require_readable(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self._tables.rows.readable(key)

    # --- writing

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
        flags = (WriteFlags.DELETES if deletes_only else 0) | (0 if new else WriteFlags.MERGE)
        if over_limit:
            flags |= WriteFlags.OVER_LIMIT

        async def attempt() -> None:
            nonlocal offered
            # An offer was made under the first attempt's layout, and is not valid for a retry.
            usable, offered = offered, None
            locked = self._layout.begin_write()
            try:
                if guard is not None:
                    guard()
                await self._write_parts(self._layout.lookup, changes, checks, flags, usable)
            finally:
                self._layout.end_write(locked)

        await retry_on_new_layout(attempt, self._pull_layout)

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
            self._rows.write(lookup, sets, part, checks, flags, offered)
            for sets, part in parts.items()
        ]
        if local:
            # A full coordinator stores its newest timestamp, and so does not stop the write.
            is_state = all(table_of(one.key) == Table.NODE for one in local)
            reserve = is_state or bool(flags & WriteFlags.DELETES)
            control = any(is_catalog(one.key) for one in changes)
            now_ms = self._clock.now_ms()
            write = partial(self._replica.apply, local, now_ms, None, reserve, control=control)
            is_bound = parts and [one.key for one in local] == [BOUND_ROW]
            writes.append(self._write_bound(write, local[0]) if is_bound else write())
        if len(writes) == 1:
            await writes[0]
            return
        for outcome in await asyncio.gather(*writes, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    async def _write_bound(
        self, write: Callable[[], Coroutine[Any, Any, None]], bound: Change
    ) -> None:
        """A coordinator whose own disk hangs or has failed serves through its peers. A later
        write then stores the bound of its timestamps, and Paxos ballots wait for that."""
        assert isinstance(bound, Update)
        with suppress(TimeoutError, Unavailable, StorageFailed):
            async with asyncio.timeout(SLOW_SECONDS):
                await retries_slow_reads(write)()
            self._tables.timestamps.bound_written(bound)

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

    async def write_small(
        self, prefix: bytes, id_: VersionId, rows: TimestampedRows, checks: Checks
    ) -> None:
        tables = self._tables
        changes: Sequence[Change] | None = None

        def stamped(above: int) -> Sequence[Change]:
            nonlocal changes
            if changes is None:
                changes = rows(tables.active.version_timestamp(above, id_))
            return changes

        try:
            key = bucket_of(prefix), checks
            if tracing.current() is None and await self._writes.join(key, (prefix, stamped)):
                return
            # A batch that failed may have reached some replicas, so its timestamp stays.
            changes = changes or stamped(await tables.clock_to_exceed(prefix))
            await tables.write(changes, checks=checks)
        finally:
            changes = ()  # The batch leaves out a write that was cancelled.

    async def _write_batch(self, key: tuple[BucketId, Checks], writes: list[_SmallWrite]) -> bool:
        """Make several small writes with one read and one write, and return whether that worked."""
        _, checks = key
        if len(writes) == 1:
            return False
        try:
            clocks = await self._tables.active.newest_clocks([prefix for prefix, _ in writes])
            rows = [row for prefix, stamped in writes for row in stamped(clocks.get(prefix, 0))]
            if is_large_batch(rows):
                return False
            await self._tables.write(rows, checks=checks)
        except GarageLiteError as error:
            if may_concern_one_row(error):
                return False
            raise
        return True

    async def rewrite_version(
        self,
        prefix: bytes,
        version: ObjectVersion,
        companions: Sequence[Update] = (),
        checks: Sequence[Precondition] = (),
    ) -> bool:
        rows = [Update(object_row(prefix, version.timestamp), version.encode())]
        if version.kind is VersionKind.INLINE:
            # A replica that missed the version must receive all of it.
            key = inline_row(bucket_of(prefix), version.id)
            if (content := await self._tables.get(key)) is None:
                return False
            rows.append(Update(key, content))
        await self._tables.write([*companions, *rows], checks=checks, new=False)
        return True

    async def write_local_first(
        self, compute: Callable[[], Sequence[Change]], checks: Checks, deletes_only: bool
    ) -> None:
        tables = self._tables
        changes = await tables.rows.write_computed(compute, checks, deletes_only, single_node=False)
        shared = [change for change in changes if not is_local(change.key)]
        await tables.write(shared, checks=checks, deletes_only=deletes_only, new=False)

    async def fence(self, fence: Update, check: Precondition, guard: Guard | None = None) -> None:
        await self._tables.write([fence], guard, checks=[check], deletes_only=True)

    def version_timestamp(self, above: int, id_: VersionId) -> VersionTimestamp:
        nodes = sorted({self._layout.node, *self._layout.lookup.nodes})
        # One key with a timestamp far in the future must not advance the clock for all other keys.
        is_far = too_far_ahead(above, self._clock.now_us())
        at_least = max(self._timestamps.next(0 if is_far else above), above + 1)
        stamp = cas.plain_timestamp(at_least, nodes.index(self._layout.node), len(nodes), id_)
        if not is_far:
            self._timestamps.observe(stamp.clock)
        return stamp

    async def compare_and_set[T](
        self,
        prefix: bytes,
        function: VersionChange[T],
        checks: Sequence[Precondition] = (),
        prepared: Prepared | None = None,
    ) -> T:
        # The acceptors do not send the named versions.
        named = await self._tables.versions(prefix, function.named) if function.named else []
        proposal = function.propose(prefix, live_versions(decode_versions(named)))
        try:
            result = await self._registers.decide(prefix, proposal, checks, prepared)
        finally:
            if self._tables.object_watcher is not None:
                self._tables.object_watcher(prefix)
        if isinstance(result, CallerError):
            raise result
        return result

    async def prepare(self, prefix: bytes, checks: Sequence[Precondition]) -> Prepared | None:
        return await self._registers.prepared(prefix, checks)

    async def decide_aliases(self, edit: Edit, names: Sequence[bytes]) -> list[Update] | None:
        """Paxos decides each alias. The other rows of the edit are proposed with the first."""
        if not self._registers.linearizable:
            return None
        latest = self._replica.latest
        first, *more = names
        before = {name: latest.get(name) for name in more}
        wanted: dict[bytes, Update] = {}

        def changed(known: Mapping[bytes, bytes]) -> AliasWrite:
            updates = edit(
                _OverlayView(latest, known),
                self._timestamps.next(_alias_timestamp(known.get(first))),
            )
            wanted.update((update.key, update) for update in updates)
            others = [update for update in updates if table_of(update.key) != Table.ALIAS]
            own = [update for update in updates if update.key == first]
            return AliasWrite(own[0] if own else None, others)

        def unless_moved(name: bytes) -> AliasChange:
            def change(known: Mapping[bytes, bytes]) -> AliasWrite:
                return AliasWrite(wanted[name] if known.get(name) == before[name] else None, ())

            return change

        made = [await self._decide_alias(first, changed)]
        made += [
            await self._decide_alias(name, unless_moved(name)) for name in more if name in wanted
        ]
        return [row for named in made for row in (named.alias, *named.others) if row is not None]

    async def _decide_alias(self, name: bytes, change: AliasChange) -> AliasWrite:
        proposal_name = self._entropy.token(_PROPOSAL_NAME_BYTES)
        result = await self._registers.decide(name, change_alias(proposal_name, change))
        if isinstance(result, CallerError):
            raise result
        return result

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        table = table_of(key)
        if table == Table.COUNTER:
            return await self._counter(key)
        if table == Table.INLINE:
            return await self._inline_row(key)
        return (await self._read(key, ReadOp.GET, [key])).rows.get(key)

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        merged = await self._read(prefix, ReadOp.PREFIX, prefix)
        hides_empty = table_of(prefix) in EMPTY_IS_REMOVED
        return sorted(row for row in merged.rows.items() if row[1] or not hides_empty)

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None, known: _Known | None = None
    ) -> list[Row]:
        keys = None if named is None else list(named)
        prefetch = (
            Prefetch.NOTHING if self._layout.node in self.replicas(prefix) else Prefetch.BLOCK_LIST
        )
        down_to = b""
        tries = inline_retries = 0
        while True:
            merged = await self._read(
                prefix, ReadOp.VERSIONS, prefix, keys, down_to, int(prefetch), known=known
            )
            known = None
            rows = sorted(merged.rows.items())
            self._tables.prefetched.add(merged.inline.items())
            current, inline_key = version_history.current_row_keys(prefix, rows)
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

    def cached_version(self, prefix: bytes) -> None:
        return None  # Only a quorum knows the current version.

    async def current_version(self, prefix: bytes) -> ObjectVersion | None:
        return await self._tables.timed(Table.OBJECT, self._current_version(prefix))

    async def _current_version(self, prefix: bytes) -> ObjectVersion | None:
        """Return this replica's version if the rest of a read quorum has the same rows.

        Otherwise continue like any read of versions, with the responses that have arrived.
        """
        lookup, node = self._layout.lookup, self._layout.node
        may_share = node in _readers(lookup, prefix).nodes and tracing.current() is None
        if not may_share or (local := self._tables.rows.short_history(prefix)) is None:
            return newest_live_version(await self.versions(prefix, None))
        own, current = local
        peers = await self._reads.join((lookup, bucket_of(prefix)), prefix)
        if peers is not None and _all_have(peers, prefix, own.rows):
            self._tables.prefetched.add(own.inline)
            return current
        known = {node: own}
        for peer, objects in (peers or {}).items():
            if prefix in objects:
                known[peer] = ReadResponse(objects[prefix], None)
        return newest_live_version(await self.versions(prefix, None, (lookup, known)))

    async def _read_batch(
        self, key: tuple[Lookup, BucketId], prefixes: list[bytes]
    ) -> _PeerRows | None:
        """Read several objects from the peers that form a read quorum with this node."""
        (lookup, bucket), node = key, self._layout.node
        if len(prefixes) == 1:
            return None
        start = in_bucket(Table.OBJECT, bucket)
        arguments: tuple[Any, ...] = start, list(dict.fromkeys(prefixes)), []
        own = {node: ReadResponse({}, None)}  # Each caller has read its local rows.
        try:
            responses = await self._rows.read_responses(
                lookup, _readers(lookup, start), ReadOp.NAMED, *arguments, known=own
            )
        except LayoutOutdated as stale:
            await self._pull_layout(stale.node)
            return None
        except GarageLiteError as error:
            if may_concern_one_row(error):
                return None
            raise
        return {
            peer: version_history.split_by_object(response, prefixes)
            for peer, response in responses.items()
            if peer != node
        }

    async def get_latest(self, key: bytes) -> bytes | None:
        return await self._tables.get(key)

    def known_absent(self, key: bytes) -> bool:
        return False  # A failed write may have left the row on a minority.

    async def versions_if_local(self, prefix: bytes) -> None:
        return None

    def peek_versions(self, prefix: bytes) -> None:
        return None

    async def barrier(self) -> None:
        """Quorum reads return only durable rows."""

    def read_ahead[T](self, read: Callable[[], Coroutine[Any, Any, T]]) -> asyncio.Task[T]:
        return asyncio.create_task(read())

    async def read_each[T, U](
        self, read: Callable[[T], Awaitable[U]], items: Iterable[T]
    ) -> list[U]:
        return list(await asyncio.gather(*map(read, items)))

    async def newest_clocks(self, prefixes: list[bytes]) -> dict[bytes, int]:
        if not prefixes:
            return {}
        if table_of(first := prefixes[0]) == Table.OBJECT:
            return await self._tables.timed(Table.OBJECT, self._object_clocks(prefixes))
        async for keys, _ in self._tables.scan(first, after_prefix(first)):
            if keys:
                return {first: timestamp_of(keys[0]).clock}
        return {}

    async def _object_clocks(self, prefixes: list[bytes]) -> dict[bytes, int]:
        """Nothing is repaired or settled, because a writer needs only an upper bound."""
        start = in_bucket(Table.OBJECT, bucket_of(prefixes[0]))
        responses = await self._responses(start, ReadOp.NAMED, start, prefixes, [], True)
        return version_history.newest_clocks(responses)

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        if len(prefixes) + len(keys) < 2:
            return {}
        start = in_bucket(Table.OBJECT, bucket)
        try:
            merged = await self._read(start, ReadOp.NAMED, start, prefixes, keys)
        except QuorumNotReached:
            # The cause may concern one key. The caller reads each by itself, and meets it there.
            return {}
        return version_history.group_by_object(
            merged, prefixes + [object_prefix_of(key) for key in keys]
        )

    def scan(self, start: bytes, end: bytes, pushed_rows: Sequence[Update]) -> QuorumScan:
        page = partial(self._page, pushed_rows=pushed_rows)
        return QuorumScan(page, start, end, _PAGE_ROWS)

    async def scan_all_replicas(
        self, start: bytes, end: bytes, pushed_rows: Sequence[Update]
    ) -> list[Row]:
        async def read(first: bytes) -> MergedRead[NodeId]:
            nodes = tuple(self.write_replicas(start))
            everyone = NodeSet(0, nodes, len(nodes))
            arguments = (ReadOp.RANGE, first, end, _PAGE_ROWS)
            return await self._rows.read(
                self._layout.lookup, everyone, [everyone], *arguments, pushed_rows=pushed_rows
            )

        rows: list[Row] = []
        first: bytes | None = start
        while first is not None:
            merged = await retry_on_new_layout(partial(read, first), self._pull_layout)
            page, first = page_of(merged)
            rows += page
        return rows

    async def _page(
        self, start: bytes, end: bytes, most: int, pushed_rows: Sequence[Update] = ()
    ) -> tuple[list[Row], bytes | None]:
        """Return one page of rows from `start`, and the key to continue at."""
        merged = await self._read_decided(
            start, ReadOp.RANGE, start, end, most, pushed_rows=pushed_rows
        )
        return page_of(merged)

    async def read_for_listing(
        self, query: ListingQuery, pushed_rows: Sequence[Update]
    ) -> MergedRead[NodeId]:
        start, end, fold, most, request = query
        op, folding = (ReadOp.FOLD, [fold]) if fold.delimiter else (ReadOp.RANGE, [])
        arguments = [start, end, *folding, min(most, _PAGE_ROWS), *([request] if request else [])]
        return await self._read_decided(start, op, *arguments, pushed_rows=pushed_rows)

    def folded_reader(self) -> ReadFolded:
        return lambda start, *more: self._tables.timed(table_of(start), self._folded(start, *more))

    async def _folded(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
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
            raise QuorumNotReached("a conditional write is still undecided")
        await asyncio.gather(*(self._registers.settle(one, replicas) for one in registers))
        return tries + 1

    async def _counter(self, key: bytes) -> bytes:
        responses = await self._responses(key, ReadOp.GET, [key])
        return highest_counters(one.rows.get(key) for one in responses).encode()

    async def _inline_row(self, key: bytes) -> bytes | None:
        """Read inline data from any node that has it. It is immutable, so no quorum must agree."""
        try:
            value = self._replica.durable.get(key)
        except DiskNotResponding:
            value = None
        if value is None:
            value = self._tables.prefetched.get(key)
        if value is not None:
            return value
        responses = await self._responses(key, ReadOp.GET, [key])
        return next((one.rows[key] for one in responses if key in one.rows), None)

    async def _responses(self, at: bytes, op: ReadOp, *arguments: Any) -> list[ReadResponse]:
        """Return the responses of a read quorum of the row `at`, without merging them."""

        async def read() -> dict[NodeId, ReadResponse]:
            lookup = self._layout.lookup
            return await self._rows.read_responses(lookup, _readers(lookup, at), op, *arguments)

        return list((await retry_on_new_layout(read, self._pull_layout)).values())

    async def _read(
        self,
        at: bytes,
        op: ReadOp,
        *arguments: Any,
        pushed_rows: Sequence[Update] = (),
        known: _Known | None = None,
    ) -> MergedRead[NodeId]:
        async def read() -> MergedRead[NodeId]:
            lookup = self._layout.lookup
            readers, writers = _readers(lookup, at), _writers(lookup, at)
            valid = known[1] if known is not None and known[0] is lookup else None
            return await self._rows.read(
                lookup, readers, writers, op, *arguments, pushed_rows=pushed_rows, known=valid
            )

        return await retry_on_new_layout(read, self._pull_layout)


def _all_have(peers: _PeerRows, prefix: bytes, rows: dict[bytes, bytes]) -> bool:
    return all(objects.get(prefix) == rows for objects in peers.values())


def _writers(lookup: Lookup, key: bytes) -> Sequence[NodeSet]:
    if is_catalog(key):
        return lookup.catalog_write_sets()
    return lookup.write_sets(partition_of_row(key), data=is_placed_with_blocks(key))


def _readers(lookup: Lookup, key: bytes) -> NodeSet:
    readers = lookup.read_set(partition_of_row(key), data=is_placed_with_blocks(key))
    if readers is None:
        raise QuorumNotReached("no cluster layout has been applied yet")
    return readers


def _alias_timestamp(alias: bytes | None) -> int:
    return 0 if alias is None else Alias.decode(alias).target.timestamp_us


class _OverlayView:
    """A view with some newer rows laid over it."""

    def __init__(self, view: View, rows: Mapping[bytes, bytes]) -> None:
        self._view = view
        self._rows = rows

    def get(self, key: bytes) -> bytes | None:
        return self._rows.get(key) or self._view.get(key)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        return self._view.with_prefix(prefix, most)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        return self._view.scan(start, end)
