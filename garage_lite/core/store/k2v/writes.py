"""K2V writes: one replica assigns each write its dot, then replicates it to a write quorum.

A dot is a (writer id, time) pair. The coordinator assigns dots itself if it is a replica of the
item, and otherwise forwards the writes to the nearest replica.

A dot is never reused. The counter is stored in the same WAL record as the writes, before any other
node sees them, and a node draws a new writer id whenever it may have lost rows. The whole item is
replicated, so a node that learns of a dot also learns of every earlier dot with that id.

    k2v/insert: [bucket id, [[row key, value | nil, [id, time, ...]], ...]] -> nil
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.recovery import RecoveryTracker
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import (
    BucketClosing,
    EntityTooLarge,
    InvalidArgument,
    InvalidToken,
    QuorumNotReached,
    Unavailable,
    refusal_from,
)
from garage_lite.core.ids import BUCKET_ID_BYTES, BucketId, NodeId
from garage_lite.core.limits import K2V_ITEM_BYTES_MAX, K2V_VALUE_BYTES_MAX
from garage_lite.core.model.k2v import DOTS_MAX, TIME_MAX, Context, Item
from garage_lite.core.model.quotas import Growth, row_bytes
from garage_lite.core.model.rowkeys import (
    KEY_END,
    Table,
    after_bucket,
    bucket_of,
    is_in_table,
    local_row,
    partition_of_row,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.bucket_deletion import resolve_abandoned_deletion
from garage_lite.core.store.objects.quotas import Quotas
from garage_lite.core.table.preconditions import bucket_exists
from garage_lite.core.table.schema import Update
from garage_lite.core.wire.mux import PeerFailed

INSERT: Final = "k2v/insert"
CALL_SECONDS: Final = 5.0
"""Timeout after which the next replica is tried. A write that gets two dots this way is read as one
value."""
WRITES_MAX: Final = 256
"""Maximum writes per message and per WAL record."""
BATCH_BYTES_MAX: Final = 512 * 1024
CONCURRENT_PARTITIONS_MAX: Final = 8
_FUTURE_US: Final = 366 * 86_400_000_000
"""A causal context that is further than this ahead of all clocks is considered forged."""
_DOT_COUNTER_ROW: Final = local_row(Table.NODE, b"k2v stamps")
_TAG: Final = 1


class ItemWrite(NamedTuple):
    """One write of an item. A value of None deletes."""

    key: bytes
    """The item's row key."""
    value: bytes | None
    seen: Context


class DotCounter(NamedTuple):
    """This node's writer id and the last time it assigned to a dot."""

    id: int
    time: int

    def encode(self) -> bytes:
        return encode(_TAG, list(self))

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> DotCounter:
        identity, time = decode(data, _TAG)
        return cls(identity, time)


class ItemWriter:
    """Assigns dots to writes and replicates them. Registers its RPC endpoint on construction."""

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
        self._replica = replica
        self._tables = tables
        self._clock = clock
        self._entropy = entropy
        self._layout = layout
        self._cluster = cluster
        self._recovering = recovering
        self._quotas = Quotas(tables)
        self._id: int | None = None
        self._round = recovering.round
        cluster.endpoints.serve(INSERT, self._on_insert)

    async def insert(self, bucket: BucketId, writes: Sequence[ItemWrite]) -> None:
        """Apply the writes. They are durable on a write quorum on return.

        Writes to the same item are applied in the order given. Raises NoSuchBucket, BucketClosing,
        EntityTooLarge, QuotaExceeded, DiskFull or QuorumNotReached; some writes may then have been
        applied.
        """
        partitions: dict[int, list[ItemWrite]] = {}
        for write in writes:
            self._check(write)
            partitions.setdefault(partition_of_row(write.key), []).append(write)
        semaphore = asyncio.Semaphore(CONCURRENT_PARTITIONS_MAX)

        async def write_one(partition: int, its: list[ItemWrite]) -> None:
            async with semaphore:
                if self._tables.active.stores(partition):
                    await self.insert_local(bucket, its)
                else:
                    for part in _messages(its):
                        await self._forward(bucket, partition, part)

        outcomes = await asyncio.gather(
            *(write_one(*each) for each in partitions.items()), return_exceptions=True
        )
        try:
            for outcome in outcomes:
                if outcome is not None:
                    raise outcome
        except BucketClosing:
            await resolve_abandoned_deletion(self._tables, self._clock, bucket)
            raise

    def dot_counter(self) -> DotCounter:
        """Return the durable dot counter. Every dot with its id, up to its time, is durable on this
        node."""
        stored = self._replica.durable.get(_DOT_COUNTER_ROW)
        known = DotCounter(0, 0) if stored is None else DotCounter.decode(stored)
        return known if known.id == self._writer_id(known) else DotCounter(0, 0)

    def _check(self, write: ItemWrite) -> None:
        if write.value is not None and len(write.value) > K2V_VALUE_BYTES_MAX:
            raise EntityTooLarge(f"A value can have at most {K2V_VALUE_BYTES_MAX} bytes.")
        ahead = max(self._clock.now_us(), self._tables.timestamps.newest) + _FUTURE_US
        if any(time > ahead for time in write.seen.values()):
            raise InvalidToken

    # --- local writes

    async def insert_local(self, bucket: BucketId, writes: Sequence[ItemWrite]) -> None:
        """Like `insert`, for items of which this node is a replica."""
        rest = list(writes)
        while rest:
            rest = rest[await self._write_batch(bucket, rest) :]

    async def _write_batch(self, bucket: BucketId, writes: Sequence[ItemWrite]) -> int:
        """Apply as many of the leading writes as fit in one WAL record, and return their number."""
        done = 0

        def compute() -> list[Update]:
            nonlocal done
            stored = self._replica.latest.get(_DOT_COUNTER_ROW)
            done, dot_counter, rows = self._assign_dots(writes, stored)
            items = [Update(key, item.encode()) for key, item in rows.items()]
            return [*items, Update(_DOT_COUNTER_ROW, dot_counter.encode())]

        deletes = all(map(self._frees_space, writes[:WRITES_MAX]))
        limited = None if deletes else self._quotas.limited(bucket)
        async with self._quotas.reserving(limited, partial(self._growth, writes)):
            await self._tables.active.write_local_first(compute, (bucket_exists(bucket),), deletes)
        return done

    async def _growth(self, writes: Sequence[ItemWrite]) -> Growth:
        """Return what the writes of the next record add to the bucket's usage."""
        more = 0
        for key, item in self._assign_dots(writes, self._replica.latest.get(_DOT_COUNTER_ROW))[
            2
        ].items():
            old = self._replica.latest.get(key)
            size = len(item.encode())
            more += row_bytes(len(key), size) if old is None else size - len(old)
        return Growth(metadata_bytes=more)

    def _frees_space(self, write: ItemWrite) -> bool:
        """Return whether a write deletes all values of an item that has some."""
        if write.value is not None:
            return False
        item = self._item(write.key)
        return not item.deleted and not item.newer_than(write.seen)

    def _assign_dots(
        self, writes: Sequence[ItemWrite], stored: bytes | None
    ) -> tuple[int, DotCounter, dict[bytes, Item]]:
        """Assign dots to the leading writes.

        Return the number of writes handled, the new dot counter and the updated items. Raises
        EntityTooLarge.
        """
        known = DotCounter(0, 0) if stored is None else DotCounter.decode(stored)
        identity = self._writer_id(known)
        time = known.time if known.id == identity else 0
        rows: dict[bytes, Item] = {}
        size = done = 0
        for write in writes:
            item = rows.get(write.key) or self._item(write.key)
            own = item.writes.get(identity)
            time = max(self._clock.now_us(), time + 1, own.newest + 1 if own else 0)
            seen = dict(write.seen)
            if identity in seen:
                seen[identity] = min(seen[identity], time - 1)
            new = item.with_write(identity, time, write.value, seen)
            more = len(new.encode())
            if (rows and size + more > BATCH_BYTES_MAX) or done == WRITES_MAX:
                break
            _check_item_size(item, new, more, identity)
            rows[write.key] = new
            size += more
            done += 1
        return done, DotCounter(identity, time), rows

    def _item(self, key: bytes) -> Item:
        row = self._replica.latest.get(key)
        return Item() if row is None else Item.decode(row)

    def _writer_id(self, known: DotCounter) -> int:
        lost = self._recovering.round != self._round
        if self._id is None and known.id and self._recovering.reason is None and not lost:
            self._id = known.id
        if self._id is None or lost:
            self._round = self._recovering.round
            self._id = int.from_bytes(self._entropy.token(8)) or 1
        return self._id

    # --- forwarding

    async def _forward(self, bucket: BucketId, partition: int, writes: Sequence[ItemWrite]) -> None:
        readers = self._layout.lookup.read_set(partition)
        failed: Exception = QuorumNotReached("no cluster layout has been applied yet")
        payload = [bucket, [[w.key, w.value, list(chain(*w.seen.items()))] for w in writes]]
        for node in self._nearest_first(readers.nodes if readers is not None else ()):
            try:
                await self._cluster.call(node, INSERT, payload, timeout=CALL_SECONDS)
            except (Unavailable, PeerFailed) as error:
                if error.code == BucketClosing.code:
                    raise BucketClosing from error
                if (refusal := refusal_from(error.code, str(error))) is not None:
                    raise refusal from error
                failed = error
            else:
                return
        raise QuorumNotReached(f"no replica accepted the writes ({failed})") from failed

    def _nearest_first(self, nodes: Iterable[NodeId]) -> list[NodeId]:
        cluster = self._cluster
        return sorted(nodes, key=lambda node: (not cluster.is_up(node), cluster.round_trip(node)))

    async def _on_insert(self, request: RpcRequest) -> None:
        match request.payload:
            case [bytes() as bucket, list() as sent, *_] if 0 < len(sent) <= WRITES_MAX:
                writes = [_decode_write(bucket, one) for one in sent]
                partition = partition_of_row(writes[0].key)
                if any(partition_of_row(write.key) != partition for write in writes):
                    raise InvalidArgument("a peer sent items of several partitions")
                if not self._layout.lookup.holds(self._cluster.node, partition):
                    raise Unavailable("this node does not hold the items")
                await self.insert_local(BucketId(bucket), writes)
                return
        raise InvalidArgument("a peer sent a malformed items message")


def _check_item_size(old: Item, new: Item, size: int, identity: int) -> None:
    """Raise EntityTooLarge if an item would grow beyond the size that can be written."""
    too_much = size > K2V_ITEM_BYTES_MAX or new.bytes_of(identity) > K2V_VALUE_BYTES_MAX + 16
    if too_much and size > len(old.encode()):
        raise EntityTooLarge(
            "This item holds too many concurrent values: read it, and write with the causality"
            " token that comes with them."
        )


def _messages(writes: Sequence[ItemWrite]) -> Iterable[list[ItemWrite]]:
    part: list[ItemWrite] = []
    size = 0
    for write in writes:
        more = len(write.key) + len(write.value or b"") + 20 * len(write.seen)
        if part and (size + more > BATCH_BYTES_MAX or len(part) == WRITES_MAX):
            yield part
            part, size = [], 0
        part.append(write)
        size += more
    if part:
        yield part


def _decode_write(bucket: bytes, sent: Any) -> ItemWrite:
    """Decode a write received from a peer. Raises InvalidArgument."""
    match sent:
        case [bytes() as key, bytes() | None as value, list() as dots]:
            numbers = all(type(number) is int and 0 <= number < 1 << 64 for number in dots)
            context = dict(zip(dots[::2], dots[1::2], strict=False))
            if (
                len(bucket) == BUCKET_ID_BYTES
                and is_in_table(Table.K2V_ITEM, key)
                and bucket_of(key) == bucket
                and KEY_END in after_bucket(key)
                and numbers
                and len(dots) == 2 * len(context) <= 2 * DOTS_MAX
                and all(time <= TIME_MAX for time in context.values())
            ):
                return ItemWrite(key, value, context)
    raise InvalidArgument("a peer sent a malformed item message")
