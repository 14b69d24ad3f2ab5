"""The verbs of K2V: a store of small values under a partition key and a sort key.

Items live beside the objects of a bucket and have nothing in common with them but names, keys and
rights. Reads are quorum reads that bring what they found to a write quorum: they never go back.
Whether the caller may do what he asks is decided before.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractContextManager, aclosing
from typing import Final, NamedTuple

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.recovery import Recovering
from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import KeyTooLong
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import K2V_KEY_BYTES_MAX
from garage_lite.core.model.k2v import Context, Counts, Item, Marker
from garage_lite.core.model.rowkeys import k2v_prefix
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.store.k2v.index import Index
from garage_lite.core.store.k2v.polls import Polls, Seen
from garage_lite.core.store.k2v.ranges import (
    SORT_KEYS,
    Page,
    Range,
    Room,
    Rooms,
    in_turns,
    page_of,
    rows_between,
)
from garage_lite.core.store.k2v.subscriptions import Changes
from garage_lite.core.store.k2v.writes import Stamping, Write
from garage_lite.core.table.schema import Update

_EPOCH_BYTES: Final = 8
_NOTHING_SEEN: Final[Context] = {}


class Insert(NamedTuple):
    """One write; value None deletes. What is not in `seen` stays beside it."""

    partition_key: bytes
    sort_key: bytes
    value: bytes | None
    seen: Context = _NOTHING_SEEN


class Kind(NamedTuple):
    """Which items of a range are meant."""

    conflicts_only: bool = False
    tombstones: bool = False
    """Deleted ones, too."""

    def takes(self, item: Item) -> bool:
        if item.deleted and not self.tombstones:
            return False
        return item.conflicting or not self.conflicts_only


class K2v:
    """All of K2V on one node. Partition and sort keys are UTF-8.

    All raise KeyTooLong, QuorumNotReached; what else they raise they say.
    """

    def __init__(
        self,
        replica: Replica,
        tables: Tables,
        layout: ClusterLayout,
        cluster: Cluster,
        recovering: Recovering,
    ) -> None:
        """Serves this node's items at the cluster's endpoints from now on."""
        self._tables = tables
        view = replica.durable
        self._stamping = Stamping(replica, tables, layout, cluster, recovering)
        self._changes = Changes(cluster, tables.entropy.token(_EPOCH_BYTES))
        replica.item_written = self._changes.written
        self._index = Index(view, tables, layout, cluster)
        self._rooms = Rooms()
        self._polls = Polls(
            view, tables, layout, cluster, self._stamping, self._changes, self._rooms
        )

    def end_polls(self) -> None:
        """Let every poll end now: the node is about to stop."""
        self._polls.end()

    async def stop(self) -> None:
        self._polls.end()
        await self._changes.stop()

    def room(self) -> AbstractContextManager[Room]:
        """For an answer of several items, while it is put together."""
        return self._rooms.room()

    # --- one item

    async def get(self, bucket: BucketId, partition_key: bytes, sort_key: bytes) -> Item | None:
        """A deleted item is an item."""
        row = await self._tables.get(_key(bucket, partition_key, sort_key))
        return None if row is None else Item.decode(row)

    async def insert(self, bucket: BucketId, inserts: Sequence[Insert]) -> None:
        """Durable at a write quorum on return. No transaction: after an error some may be done.
        Raises NoSuchBucket, EntityTooLarge, InvalidToken, DiskFull."""
        await self._stamping.insert(
            bucket,
            [Write(_key(bucket, one.partition_key, one.sort_key), *one[2:]) for one in inserts],
        )

    async def poll(
        self,
        bucket: BucketId,
        partition_key: bytes,
        sort_key: bytes,
        seen: Context,
        seconds: float,
    ) -> Item | None:
        """The item as soon as it is newer than what was seen; None when the time is over. Raises
        Unavailable: too many polls wait."""
        return await self._polls.item(_key(bucket, partition_key, sort_key), seen, seconds)

    # --- ranges of a partition key

    async def items(
        self, bucket: BucketId, partition_key: bytes, wanted: Range, kind: Kind, room: Room
    ) -> Page[Item]:
        """Items by sort key. Raises InvalidArgument: the range is none, or too big for `room`;
        Unavailable: just now."""
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        return await page_of(self._scan(prefix, wanted, kind), wanted, room)

    async def delete(self, bucket: BucketId, partition_key: bytes, wanted: Range) -> int:
        """Delete what is in the range as it is read; how many items. Raises as `insert` and
        InvalidArgument."""
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        count = 0
        batch: list[Write] = []
        async for name, item, _ in self._scan(prefix, wanted, Kind()):
            batch.append(Write(prefix + name, None, item.context))
            count += 1
            if len(batch) == _DELETED_AT_ONCE:
                await self._stamping.insert(bucket, batch)
                batch = []
        await self._stamping.insert(bucket, batch)
        return count

    async def poll_range(
        self,
        bucket: BucketId,
        partition_key: bytes,
        wanted: Range,
        marker: Marker | None,
        seconds: float,
    ) -> Seen | None:
        """The items in the range that are newer than what the marker says, as soon as there are
        any; without a marker all there is, at once. None when the time is over. Raises as
        `items`, Unavailable."""
        wanted.check()
        prefix = _prefix(bucket, partition_key)
        return await self._polls.range(prefix, wanted, marker, seconds)

    async def _scan(
        self, prefix: bytes, wanted: Range, kind: Kind
    ) -> AsyncGenerator[tuple[bytes, Item, int], None]:
        low, high = rows_between(prefix, *wanted.bounds(SORT_KEYS))
        async with aclosing(in_turns(self._tables.scan(low, high))) as rows:
            async for key, row in rows:
                item = Item.decode(row)
                if kind.takes(item):
                    yield key[len(prefix) :], item, len(row) + len(key)

    # --- the index

    async def holds_any(self, bucket: BucketId, told: Sequence[Update] = ()) -> bool:
        """Whether there is any item in the bucket that is not deleted; each owner is `told` some
        rows before it says so."""
        async with aclosing(self._index.entries(bucket, Range(), told)) as entries:
            return await anext(entries, None) is not None

    async def index(self, bucket: BucketId, wanted: Range, room: Room) -> Page[Counts]:
        """The partition keys that have items. Raises as `items`."""
        wanted.check()

        async def found() -> AsyncGenerator[tuple[bytes, Counts, int], None]:
            async with aclosing(self._index.entries(bucket, wanted)) as entries:
                async for name, counts in entries:
                    yield name, counts, len(name) + _COUNTS_BYTES

        return await page_of(found(), wanted, room)


_COUNTS_BYTES: Final = 100
"""What an entry of the index takes in an answer, besides its name."""
_DELETED_AT_ONCE: Final = 1000


def _prefix(bucket: BucketId, partition_key: bytes) -> bytes:
    if len(partition_key) > K2V_KEY_BYTES_MAX:
        raise KeyTooLong(f"A partition key may have {K2V_KEY_BYTES_MAX} bytes at most.")
    return k2v_prefix(bucket, partition_key)


def _key(bucket: BucketId, partition_key: bytes, sort_key: bytes) -> bytes:
    if len(sort_key) > K2V_KEY_BYTES_MAX:
        raise KeyTooLong(f"A sort key may have {K2V_KEY_BYTES_MAX} bytes at most.")
    return _prefix(bucket, partition_key) + sort_key
