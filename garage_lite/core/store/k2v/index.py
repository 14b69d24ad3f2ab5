"""The K2V index: the partition keys of a bucket and the counts for each.

Each replica counts the items it stores, in the same WAL record as every change. The counters of one
bucket are spread over all partitions. A reader queries every replica and takes the highest count
among the current replicas of each partition key.

    k2v/index: [layout version, bucket id, start, end, maximum rows]
               -> [[partition key, counters, ...], reach | nil]     end may be nil
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from heapq import merge
from itertools import chain
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.fan_out import FanOut
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.ids import BUCKET_ID_BYTES, PARTITIONS, BucketId, NodeId
from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.model.k2v import Counts, max_counts
from garage_lite.core.model.rowkeys import (
    Table,
    after_bucket,
    after_prefix,
    k2v_partition_key_of,
    k2v_prefix,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.store.k2v.ranges import PARTITION_KEYS, K2vRange, rows_between
from garage_lite.core.table.schema import Update, View

INDEX: Final = "k2v/index"
CALL_SECONDS: Final = 10.0
ROWS_MAX: Final = 1000
"""Maximum rows per response."""
_SCANS_PER_YIELD: Final = 16
"""Partitions scanned before yielding to the event loop."""


class IndexPage(NamedTuple):
    """The response of one replica."""

    counts: dict[bytes, Counts]
    """Counts by ascending partition key."""
    complete_through: bytes | None
    """Partition key up to which `counts` is complete. None means up to the end of the range."""


class K2vIndex:
    """Reads and serves the index. Registers its RPC endpoint on construction."""

    def __init__(
        self, view: View, tables: TableCoordinator, layout: ClusterLayout, cluster: Cluster
    ) -> None:
        """`view` must show only durable rows."""
        self._view = view
        self._tables = tables
        self._layout = layout
        self._cluster = cluster
        self._fan_out = FanOut(tables, layout, cluster)
        cluster.endpoints.serve(INDEX, self._on_index)

    async def entries(
        self, bucket: BucketId, wanted: K2vRange, pushed_rows: Sequence[Update] = ()
    ) -> AsyncGenerator[tuple[bytes, Counts]]:
        """Yield the partition keys in a range that have items, in ascending order.

        In a cluster, `pushed_rows` are sent to each replica before it responds. Raises
        QuorumNotReached.
        """
        after: bytes | None
        after, end = wanted.bounds(PARTITION_KEYS)
        while after is not None:
            pages = await self._pages(bucket, after, end, pushed_rows)
            reaches = [
                page.complete_through
                for page in pages.values()
                if page.complete_through is not None
            ]
            reach = min(reaches, default=None)
            names = sorted({name for page in pages.values() for name in page.counts})
            for name in names:
                if reach is not None and name > reach:
                    break
                counts = max_counts(self._counts_of_replicas(bucket, name, pages))
                if counts.entries:
                    yield name, counts
            after = None if reach is None else PARTITION_KEYS.whole(reach) + b"\x00"

    async def _pages(
        self, bucket: BucketId, start: bytes, end: bytes | None, pushed_rows: Sequence[Update]
    ) -> dict[NodeId, IndexPage]:
        async def question(node: NodeId, version: int) -> IndexPage:
            if pushed_rows:
                await self._tables.push_rows(node, pushed_rows)
            if node == self._cluster.node:
                self._check_readable(bucket)
                return await self.page(bucket, start, end)
            payload = [version, bucket, start, end, ROWS_MAX]
            reply = await self._cluster.call(node, INDEX, payload, timeout=CALL_SECONDS)
            return _decode_response(reply.payload)

        return await self._fan_out.query(
            lambda lookup: [lookup.read_set(partition) for partition in range(PARTITIONS)],
            question,
        )

    def _counts_of_replicas(
        self, bucket: BucketId, name: bytes, pages: dict[NodeId, IndexPage]
    ) -> list[Counts]:
        found = {node: page.counts[name] for node, page in pages.items() if name in page.counts}
        owners = self._tables.active.replicas(k2v_prefix(bucket, name))
        return [Counts(), *(counts for node, counts in found.items() if node in owners)]

    # --- replica side

    async def page(
        self, bucket: BucketId, start: bytes, end: bytes | None, most: int = ROWS_MAX
    ) -> IndexPage:
        """Return this node's counts in order, as many as fit in one response."""
        found: dict[bytes, Counts] = {}
        size = 0
        scans = []
        for partition in range(PARTITIONS):
            base = bytes((Table.K2V_COUNTER, partition)) + bucket
            rows = _rows(self._view, *rows_between(base, start, end))
            if (first := next(rows, None)) is not None:
                scans.append(chain([first], rows))
            if partition % _SCANS_PER_YIELD == 0:
                await asyncio.sleep(0)
        last: bytes | None = None
        for suffix, key, value in merge(*scans):
            if len(found) >= most or size >= ROWS_RESPONSE_BYTES_MAX:
                return IndexPage(found, last)
            last = k2v_partition_key_of(key)
            found[last] = Counts.decode(value)
            size += len(suffix) + len(value)
        return IndexPage(found, None)

    async def _on_index(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                bytes() as bucket,
                bytes() as start,
                bytes() | None as end,
                int(most),
                *_,
            ]:
                if len(bucket) != BUCKET_ID_BYTES or not 0 < most <= ROWS_MAX:
                    raise InvalidArgument("a peer sent a malformed index request")
                self._layout.refuse_stale(request.peer, version)
                self._check_readable(BucketId(bucket))
                page = await self.page(BucketId(bucket), start, end, most)
                flat = [each for name, c in page.counts.items() for each in (name, c.encode())]
                return [flat, page.complete_through]
        raise InvalidArgument("a peer sent a malformed index request")

    def _check_readable(self, bucket: BucketId) -> None:
        """Raise Recovering if rows that this node once counted may be missing."""
        partitions = self._layout.lookup.partitions_of(self._cluster.node)
        self._tables.active.require_readable(
            bytes((Table.K2V_ITEM, one)) + bucket for one in partitions
        )


def has_local_items(view: View, bucket: BucketId) -> bool:
    """Return whether this node counts any item in the bucket. Takes a few milliseconds."""
    bases = (bytes((Table.K2V_COUNTER, partition)) + bucket for partition in range(PARTITIONS))
    rows = chain.from_iterable(_rows(view, base, after_prefix(base)) for base in bases)
    return any(Counts.decode(value).entries for _, _, value in rows)


def _rows(view: View, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield (suffix, key, value) for each row. The suffix is the key without table, partition and
    bucket."""
    for keys, values in view.scan(start, end):
        for key, value in zip(keys, values, strict=True):
            yield after_bucket(key), key, value


def _decode_response(payload: Any) -> IndexPage:
    match payload:
        case [list() as flat, bytes() | None as reach, *_]:
            pairs: Sequence[tuple[bytes, bytes]] = list(zip(flat[::2], flat[1::2], strict=True))
            return IndexPage({name: Counts.decode(value) for name, value in pairs}, reach)
    raise StorageFailed("a peer sent a malformed index response")
