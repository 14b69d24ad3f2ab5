"""The coordinator's operations on a single node, which go directly to its own replica.

The replica has every row, so a guard that runs with a write is atomic with it and decides alone.

Most of the cost of a small PUT is per write rather than per row: the bucket's preconditions and
counter, the WAL record, and the metrics. Under load, the small writes that arrive for one bucket in
one event loop iteration therefore share a record. They would wait for the same fsync anyway.

Objects such as web pages and images are often read again soon. Finding a key's rows, decoding them
and picking the current version is a fifth of the cost of a small read, so that version is cached.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

from garage_lite.core.cluster.table.batching import Batcher
from garage_lite.core.cluster.table.coordinator import TableCoordinator, TimestampedRows
from garage_lite.core.cluster.table.quorum_io import Offered
from garage_lite.core.cluster.table.scan import ListingQuery, LocalScan, Row
from garage_lite.core.cluster.table.version_changes import VersionChange
from garage_lite.core.disk.lsm.loop_reads import read_off_loop, retries_slow_reads
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import DamagedRow, NoSuchVersion
from garage_lite.core.ids import BucketId, NodeId, VersionId
from garage_lite.core.limits import KIB, MEMORY_VERSIONS
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import TABLE_AT, VersionTimestamp, object_prefix_of, object_row
from garage_lite.core.paxos import Prepared
from garage_lite.core.ports import Clock
from garage_lite.core.table.cas import Edit
from garage_lite.core.table.listing.summary import without_disputed
from garage_lite.core.table.preconditions import Checks, Precondition, check_all
from garage_lite.core.table.read_merge import MergedRead, merge_responses
from garage_lite.core.table.schema import Change, Update, View, is_large_batch
from garage_lite.core.table.version_history import (
    decode_versions,
    newest_live_version,
    rows_that_decide,
)

FEW_WRITES: Final = 4
"""With at most this many small writes in flight, each has its own record. A batch of one or two
costs more than it saves."""
_CACHE_ENTRY_BYTES: Final = KIB
"""Memory used by a decoded version and its cache entry, excluding its headers."""

_SmallWrite = Callable[[], Sequence[Change]]
"""Takes a new timestamp, and returns the rows of a write."""


class SingleNodeTables:
    """Implements `Tables` while this is the only node."""

    def __init__(self, tables: TableCoordinator, clock: Clock) -> None:
        self._tables = tables
        self._replica = tables.replica
        self._layout = tables.layout
        self._clock = clock
        self._batcher = Batcher(self._write_batch)
        self._small_writes = 0
        self._clear_cache()
        self._layout.on_change(self._clear_cache)
        self._replica.object_written = lambda row: self._current.drop(object_prefix_of(row))

    def _clear_cache(self) -> None:
        self._current = ByteCache[ObjectVersion](MEMORY_VERSIONS)

    # --- writing

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None,
        checks: Sequence[Precondition],
        deletes_only: bool,
        over_limit: bool,
        new: bool = True,
        offered: Offered | None = None,
    ) -> None:
        # A caller's guard may have effects, so it must run only once.
        apply = self._apply_again_if_slow if guard is None else self._replica.apply
        if checks:
            guard = _with_checks(checks, self._replica.latest, guard)
        locked = self._layout.begin_write()
        try:
            now_ms = self._clock.now_ms()
            await apply(
                changes, now_ms, guard, deletes_only, single_node=True, over_limit=over_limit
            )
        finally:
            self._layout.end_write(locked)

    @retries_slow_reads
    async def _apply_again_if_slow(self, *arguments: Any, **options: Any) -> None:
        await self._replica.apply(*arguments, **options)

    async def write_small(
        self, prefix: bytes, id_: VersionId, rows: TimestampedRows, checks: Checks
    ) -> None:
        def stamped() -> Sequence[Change]:
            return rows(VersionTimestamp(self._tables.next_timestamp(), 0, id_))

        self._small_writes += 1
        try:
            if self._small_writes > FEW_WRITES and await self._batcher.join(checks, stamped):
                return
            # The node may have joined a cluster, but has issued all timestamps before this call.
            await self._tables.write(stamped(), checks=checks)
        finally:
            self._small_writes -= 1

    async def _write_batch(self, checks: Checks, writes: list[_SmallWrite]) -> bool:
        """Write several small writes in one record, and return whether that was possible."""
        if self._tables.active is not self:
            return False
        changes = [row for rows in writes for row in rows()]
        if is_large_batch(changes):
            return False
        try:
            await self._tables.write(changes, checks=checks)
        except DamagedRow:
            return False  # One damaged key must not fail the others.
        return True

    async def compare_and_set[T](
        self,
        prefix: bytes,
        function: VersionChange[T],
        checks: Sequence[Precondition] = (),
        prepared: Prepared | None = None,
    ) -> T:
        changes: list[Change] = []
        results: list[T] = []

        def decide() -> None:
            result, rows = function.apply(prefix, self.peek_versions(prefix, function.named))
            results.append(result)
            changes.extend(rows)

        required = [*(function.conditions or ()), *checks]
        time = asyncio.get_running_loop().time
        begun, written = time(), {prefix[TABLE_AT]}
        try:
            await self.write(changes, decide, required, False, function.deletes_only)
            written.update(change.key[TABLE_AT] for change in changes)
        finally:
            self._replica.counts.record_write(written, time() - begun)
        return results[0]

    async def prepare(self, prefix: bytes, checks: Sequence[Precondition]) -> None:
        return None

    async def rewrite_version(
        self,
        prefix: bytes,
        version: ObjectVersion,
        companions: Sequence[Update] = (),
        checks: Sequence[Precondition] = (),
    ) -> bool:
        row = Update(object_row(prefix, version.timestamp), version.encode())

        def check_still_live() -> None:
            # A single node drops tombstones quickly, and could then not reject the version.
            alive = live_versions(self.peek_versions(prefix, [row.key]))
            if all(one.timestamp != version.timestamp for one in alive):
                raise NoSuchVersion

        with suppress(NoSuchVersion):
            await self._tables.write([*companions, row], check_still_live, checks=checks, new=False)
            return True
        return False

    async def write_local_first(
        self, compute: Callable[[], Sequence[Change]], checks: Checks, deletes_only: bool
    ) -> None:
        await self._tables.rows.write_computed(compute, checks, deletes_only, single_node=True)

    async def fence(self, fence: Update, check: Precondition, guard: Guard | None = None) -> None:
        """None is needed, because writes are applied entirely or not at all."""

    async def decide_aliases(self, edit: Edit, names: Sequence[bytes]) -> None:
        return None

    async def newest_clocks(self, prefixes: list[bytes]) -> dict[bytes, int]:
        return {}  # This node issued all timestamps itself.

    def version_timestamp(self, above: int, id_: VersionId) -> VersionTimestamp:
        return VersionTimestamp(self._tables.next_timestamp(above), 0, id_)

    # --- reading

    async def get(self, key: bytes) -> bytes | None:
        return await read_off_loop(self._replica.durable.get, key)

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        return await read_off_loop(self._replica.durable.with_prefix, prefix)

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None) -> list[Row]:
        named = None if named is None else list(named)
        return await read_off_loop(rows_that_decide, self._replica.durable, prefix, named)

    def scan(self, start: bytes, end: bytes, pushed_rows: Sequence[Update]) -> LocalScan:
        return LocalScan(self._replica.durable.scan, start, end)

    def cached_version(self, prefix: bytes) -> ObjectVersion | None:
        if (version := self._current.get(prefix)) is not None:
            self._replica.counts.record_read(prefix[TABLE_AT], 0.0)
        return version

    async def current_version(self, prefix: bytes) -> ObjectVersion | None:
        if (version := self.cached_version(prefix)) is not None:
            return version
        if (version := newest_live_version(await self._tables.versions(prefix))) is not None:
            # No task has run since the local read, so no write can have changed the version.
            headers = sum([len(name) + len(value) for name, value in version.meta.headers])
            self._current.put(prefix, version, _CACHE_ENTRY_BYTES + headers)
        return version

    async def get_latest(self, key: bytes) -> bytes | None:
        value = self._replica.latest.get(key)
        if value != self._replica.durable.get(key):
            await self._replica.barrier()
        return value

    def known_absent(self, key: bytes) -> bool:
        return not self._replica.latest.get(key)

    async def versions_if_local(self, prefix: bytes) -> list[Row]:
        return await self._tables.versions(prefix, ())

    def peek_versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[ObjectVersion]:
        return decode_versions(rows_that_decide(self._replica.latest, prefix, named))

    async def lookup_versions(
        self, bucket: BucketId, prefixes: list[bytes], keys: list[bytes]
    ) -> dict[bytes, list[Row]]:
        latest = self._replica.latest
        found: dict[bytes, list[Row]] = {}
        # A version's own row shows whether it exists, however many newer versions there are.
        for key in dict.fromkeys(keys):
            rows = found.setdefault(object_prefix_of(key), [])
            if value := latest.get(key):
                rows.append((key, value))
        for prefix in dict.fromkeys(prefixes):
            named = [key for key, _ in found.get(prefix, ())]
            found[prefix] = rows_that_decide(latest, prefix, named)
        return found

    async def barrier(self) -> None:
        await self._replica.barrier()

    def read_ahead(self, read: object) -> None:
        return None

    async def read_each[T, U](
        self, read: Callable[[T], Awaitable[U]], items: Iterable[T]
    ) -> list[U]:
        return [await read(item) for item in items]

    async def scan_all_replicas(
        self, start: bytes, end: bytes, pushed_rows: Sequence[Update]
    ) -> list[Row]:
        batches = self._tables.scan(start, end)
        return [row async for batch in batches for row in zip(*batch, strict=True)]

    def folded_reader(self) -> None:
        return None

    async def read_for_listing(
        self, query: ListingQuery, pushed_rows: Sequence[Update]
    ) -> MergedRead[NodeId]:
        own = await self._replica.ranges.read_for_listing(*query)
        responses, disputed = without_disputed({self._layout.node: own})
        return merge_responses(responses, query.start)._replace(disputed=disputed)

    # --- replicas

    def replicas(self, key: bytes) -> Sequence[NodeId]:
        return (self._layout.node,)

    write_replicas = replicas

    def stores(self, partition: int) -> bool:
        return True

    def require_readable(self, keys: Iterable[bytes]) -> None:
        """There is no other replica."""


def _with_checks(checks: Sequence[Precondition], latest: View, guard: Guard | None) -> Guard:
    def both() -> None:
        check_all(checks, latest, single_node=True)
        if guard is not None:
            guard()

    return both
