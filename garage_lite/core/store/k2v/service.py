"""K2V operations. K2V stores small values under a partition key and a sort key.

Items belong to a bucket and share its aliases, access keys and permissions, but are otherwise
independent of its objects. Reads are quorum reads that write their result back to a write quorum,
so reads are monotonic. The caller must authorize the request first.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractContextManager, aclosing
from typing import Final, NamedTuple

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.recovery import RecoveryTracker
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import KeyTooLong
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import K2V_KEY_BYTES_MAX
from garage_lite.core.model.k2v import Context, Counts, Item, SeenMarker
from garage_lite.core.model.rowkeys import k2v_prefix
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.k2v.index import K2vIndex
from garage_lite.core.store.k2v.polls import Polls, RangePollResult
from garage_lite.core.store.k2v.ranges import (
    SORT_KEYS,
    K2vPage,
    K2vRange,
    ResponseBudget,
    ResponseReservation,
    iter_rows,
    page_of,
    rows_between,
)
from garage_lite.core.store.k2v.subscriptions import Subscriptions
from garage_lite.core.store.k2v.writes import ItemWrite, ItemWriter
from garage_lite.core.table.schema import Update

_EPOCH_BYTES: Final = 8
_EMPTY_CONTEXT: Final[Context] = {}


class Insert(NamedTuple):
    """One write. A value of None deletes. Values not covered by the causal context `seen` remain as
    concurrent values."""

    partition_key: bytes
    sort_key: bytes
    value: bytes | None
    seen: Context = _EMPTY_CONTEXT


class ItemFilter(NamedTuple):
    """Selects which items of a range are returned."""

    conflicts_only: bool = False
    tombstones: bool = False
    """Whether to include deleted items."""

    def matches(self, item: Item) -> bool:
        if item.deleted and not self.tombstones:
            return False
        return item.conflicting or not self.conflicts_only


class K2v:
    """The K2V service of one node. Partition keys and sort keys are UTF-8.

    All methods may raise KeyTooLong and QuorumNotReached, in addition to the errors they list.
    """

    def __init__(
        self,
        replica: Replica,
        tables: TableCoordinator,
        layout: ClusterLayout,
        cluster: Cluster,
        recovering: RecoveryTracker,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        """Register the RPC endpoints that serve this node's items."""
        self._tables = tables
        view = replica.durable
        self._writer = ItemWriter(replica, tables, layout, cluster, recovering, clock, entropy)
        self._subscriptions = Subscriptions(cluster, entropy.token(_EPOCH_BYTES))
        replica.item_written = self._subscriptions.written
        self._index = K2vIndex(view, tables, layout, cluster)
        self._response_budget = ResponseBudget()
        self._polls = Polls(
            view, tables, layout, cluster, self._writer, self._subscriptions, self._response_budget
        )

    def end_polls(self) -> None:
        """End all polls now, because the node is shutting down."""
        self._polls.end()

    async def stop(self) -> None:
        self._polls.end()
        await self._subscriptions.stop()

    def reserve_response(self) -> AbstractContextManager[ResponseReservation]:
        """Return a context manager that reserves memory while a multi-item response is built."""
        return self._response_budget.reserve()

    # --- single items

    async def get(self, bucket: BucketId, partition_key: bytes, sort_key: bytes) -> Item | None:
        """Return the item, or None if it does not exist. A deleted item is returned as an item."""
        row = await self._tables.get(_key(bucket, partition_key, sort_key))
        return None if row is None else Item.decode(row)

    async def insert(self, bucket: BucketId, inserts: Sequence[Insert]) -> None:
        """Write items. They are durable on a write quorum on return.

        This is not a transaction: after an error, some writes may have been applied. Raises
        NoSuchBucket, EntityTooLarge, InvalidToken or DiskFull.
        """
        await self._writer.insert(
            bucket,
            [ItemWrite(_key(bucket, one.partition_key, one.sort_key), *one[2:]) for one in inserts],
        )

    async def poll(
        self,
        bucket: BucketId,
        partition_key: bytes,
        sort_key: bytes,
        seen: Context,
        seconds: float,
    ) -> Item | None:
        """Wait until the item is newer than `seen` and return it, or return None on timeout.

        Raises Unavailable if too many polls are waiting.
        """
        return await self._polls.item(_key(bucket, partition_key, sort_key), seen, seconds)

    # --- ranges within a partition key

    async def items(
        self,
        bucket: BucketId,
        partition_key: bytes,
        wanted: K2vRange,
        item_filter: ItemFilter,
        reservation: ResponseReservation,
    ) -> K2vPage[Item]:
        """Return a page of items ordered by sort key.

        Raises InvalidArgument if the range is invalid or the result exceeds `reservation`, and
        Unavailable if memory is temporarily short.
        """
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        return await page_of(self._scan(prefix, wanted, item_filter), wanted, reservation)

    async def delete(self, bucket: BucketId, partition_key: bytes, wanted: K2vRange) -> int:
        """Delete the items in the range as they are read, and return their number.

        Raises InvalidArgument and the errors of `insert`.
        """
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        count = 0
        batch: list[ItemWrite] = []
        async for name, item, _ in self._scan(prefix, wanted, ItemFilter()):
            batch.append(ItemWrite(prefix + name, None, item.context))
            count += 1
            if len(batch) == _DELETE_BATCH_ITEMS:
                await self._writer.insert(bucket, batch)
                batch = []
        await self._writer.insert(bucket, batch)
        return count

    async def poll_range(
        self,
        bucket: BucketId,
        partition_key: bytes,
        wanted: K2vRange,
        marker: SeenMarker | None,
        seconds: float,
    ) -> RangePollResult | None:
        """Wait for items in the range that are newer than the marker, and return them.

        Without a marker, return all items immediately. Return None on timeout. Raises Unavailable
        and the errors of `items`.
        """
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        return await self._polls.range(prefix, wanted, marker, seconds)

    async def _scan(
        self, prefix: bytes, wanted: K2vRange, item_filter: ItemFilter
    ) -> AsyncGenerator[tuple[bytes, Item, int]]:
        low, high = rows_between(prefix, *wanted.bounds(SORT_KEYS))
        async with aclosing(iter_rows(self._tables.scan(low, high))) as rows:
            async for key, row in rows:
                item = Item.decode(row)
                if item_filter.matches(item):
                    yield key[len(prefix) :], item, len(row) + len(key)

    # --- index

    async def holds_any(self, bucket: BucketId, pushed_rows: Sequence[Update] = ()) -> bool:
        """Return whether the bucket has any item that is not deleted.

        `pushed_rows` are sent to each replica before it responds.
        """
        async with aclosing(self._index.entries(bucket, K2vRange(), pushed_rows)) as entries:
            return await anext(entries, None) is not None

    async def index(
        self, bucket: BucketId, wanted: K2vRange, reservation: ResponseReservation
    ) -> K2vPage[Counts]:
        """Return a page of the partition keys that have items. Raises the errors of `items`."""
        wanted.check()

        async def found() -> AsyncGenerator[tuple[bytes, Counts, int]]:
            async with aclosing(self._index.entries(bucket, wanted)) as entries:
                async for name, counts in entries:
                    yield name, counts, len(name) + _COUNTS_BYTES

        return await page_of(found(), wanted, reservation)


_COUNTS_BYTES: Final = 100
"""Size of an index entry in a response, excluding its name."""
_DELETE_BATCH_ITEMS: Final = 1000


def _prefix(bucket: BucketId, partition_key: bytes) -> bytes:
    if len(partition_key) > K2V_KEY_BYTES_MAX:
        raise KeyTooLong(f"A partition key can have at most {K2V_KEY_BYTES_MAX} bytes.")
    return k2v_prefix(bucket, partition_key)


def _key(bucket: BucketId, partition_key: bytes, sort_key: bytes) -> bytes:
    if len(sort_key) > K2V_KEY_BYTES_MAX:
        raise KeyTooLong(f"A sort key can have at most {K2V_KEY_BYTES_MAX} bytes.")
    return _prefix(bucket, partition_key) + sort_key
