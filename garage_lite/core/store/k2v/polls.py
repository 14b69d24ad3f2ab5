"""Long polls, which wait until an item or a range of items is newer than what a client has seen.

For a range, every replica returns its items that the client's marker does not cover. It also
returns the time up to which its own dots are all included, which keeps the marker small (see
`core/model/k2v.py`). Results are written to a write quorum before they are returned, so no later
read returns older data.

    k2v/news: [layout version, start, end, marker, after]
              -> [id, time, [row key, value, ...], reach | nil]
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.fan_out import GRACE_SECONDS, FanOut
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import InvalidArgument, StorageFailed, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import (
    K2V_POLLS_MAX,
    ROWS_RESPONSE_BYTES_MAX,
    TRANSACTION_BYTES_MAX,
)
from garage_lite.core.model.k2v import Context, Item, SeenMarker
from garage_lite.core.model.rowkeys import (
    Table,
    after_bucket,
    is_in_table,
    k2v_prefix_of,
    partition_of_row,
)
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.store.k2v.ranges import (
    SORT_KEYS,
    K2vRange,
    ResponseBudget,
    ResponseReservation,
    rows_between,
)
from garage_lite.core.store.k2v.subscriptions import Subscriptions
from garage_lite.core.store.k2v.writes import DotCounter, ItemWriter
from garage_lite.core.table.schema import Update, View

NEWS: Final = "k2v/news"
CALL_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 2.0


class RangeDelta(NamedTuple):
    """The items on one replica that the marker does not cover, or one page of them."""

    dot_counter: DotCounter
    rows: dict[bytes, bytes]
    complete_through: bytes | None
    """Row key up to which `rows` is complete. None means up to the end of the range."""


class RangePollResult(NamedTuple):
    """The result of a range poll."""

    items: dict[bytes, Item]
    """The items that have new values, by ascending sort key."""
    marker: SeenMarker


class Polls:
    """Runs item and range polls. Registers its RPC endpoint on construction."""

    def __init__(
        self,
        view: View,
        tables: TableCoordinator,
        layout: ClusterLayout,
        cluster: Cluster,
        writer: ItemWriter,
        subscriptions: Subscriptions,
        rooms: ResponseBudget,
    ) -> None:
        """`view` must show only durable rows."""
        self._view = view
        self._tables = tables
        self._layout = layout
        self._cluster = cluster
        self._writer = writer
        self._subscriptions = subscriptions
        self._response_budget = rooms
        self._fan_out = FanOut(tables, layout, cluster)
        self._polls: dict[asyncio.Event, None] = {}
        self._ended = False
        cluster.endpoints.serve(NEWS, self._on_delta_request)

    async def item(self, key: bytes, seen: Context, seconds: float) -> Item | None:
        """Wait until the item at row key `key` has values not covered by `seen`, and return it.

        Return None on timeout. Raises QuorumNotReached, or Unavailable if too many polls are
        waiting.
        """

        async def read() -> Item | None:
            row = await self._tables.get(key)
            item = None if row is None else Item.decode(row)
            return item if item is not None and item.newer_than(seen) else None

        return await self._poll(key, read, seconds)

    async def range(
        self, prefix: bytes, wanted: K2vRange, marker: SeenMarker | None, seconds: float
    ) -> RangePollResult | None:
        """Wait for changes in a range of the items with row key prefix `prefix`, and return them.

        Without a marker, return immediately. Return None on timeout. Raises the errors of `item`,
        and InvalidArgument if the response would be too large.
        """
        bounds = rows_between(prefix, *wanted.bounds(SORT_KEYS))

        async def read() -> RangePollResult | None:
            with ExitStack() as rooms:
                seen = await self._read_range(prefix, bounds, marker or SeenMarker(), rooms)
            return seen if marker is None or seen.items else None

        return await self._poll(prefix, read, seconds)

    def end(self) -> None:
        """End all polls now, as if they had timed out."""
        self._ended = True
        for event in self._polls:
            event.set()

    async def _poll[T](
        self, key: bytes, read: Callable[[], Awaitable[T | None]], seconds: float
    ) -> T | None:
        """Call `read` after each change until it returns a result.

        Failed reads are retried, except for the first. If the first read fails, the client is
        better served by another node.
        """
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        with self._polling(key) as event:
            found = await read()
            while found is None and not self._ended:
                try:
                    async with asyncio.timeout_at(until):
                        await event.wait()
                        event.clear()
                        found = await self._read_with_retry(read)
                except TimeoutError:
                    return None
            return found

    async def _read_with_retry[T](self, read: Callable[[], Awaitable[T | None]]) -> T | None:
        while True:
            try:
                return await read()
            except Unavailable:
                await asyncio.sleep(RETRY_SECONDS)

    @contextmanager
    def _polling(self, key: bytes) -> Iterator[asyncio.Event]:
        if len(self._polls) >= K2V_POLLS_MAX:
            raise Unavailable("Too many requests are polling for changes on this node.")
        with self._subscriptions.subscribe(key, self._tables.active.write_replicas(key)) as event:
            self._polls[event] = None
            try:
                yield event
            finally:
                del self._polls[event]

    # --- ranges

    async def _read_range(
        self, prefix: bytes, bounds: tuple[bytes, bytes], marker: SeenMarker, rooms: ExitStack
    ) -> RangePollResult:
        packed = marker.encode()

        def room() -> ResponseReservation:
            """Reserve memory for one replica's response."""
            return rooms.enter_context(self._response_budget.reserve())

        async def question(node: NodeId, version: int) -> RangeDelta:
            if node == self._cluster.node:
                return await self._local_delta(bounds, packed, room())
            return await self._remote_delta(node, version, bounds, packed, room())

        news = await self._fan_out.query(
            lambda lookup: [lookup.read_set(partition_of_row(prefix))],
            question,
            grace=GRACE_SECONDS,
        )
        rows = _merge_items(news)
        await self._read_repair(rows, news)
        at = len(prefix)
        found = {key[at:]: item for key, item in sorted(rows.items())}
        new = {name: item for name, item in found.items() if not marker.covers(name, item.context)}
        clocks = {
            one.dot_counter.id: one.dot_counter.time for one in news.values() if one.dot_counter.id
        }
        return RangePollResult(new, marker.after(new, clocks))

    async def _read_repair(
        self, rows: Mapping[bytes, Item], news: Mapping[NodeId, RangeDelta]
    ) -> None:
        """Write back the items that are not known to be on a write quorum (read repair)."""
        lacking: list[Update] = []
        size = 0
        for key, item in rows.items():
            row = item.encode()
            if all(one.rows.get(key) == row for one in news.values()):
                continue
            if lacking and size + len(row) > TRANSACTION_BYTES_MAX // 2:
                await self._tables.write(lacking, new=False)
                lacking, size = [], 0
            lacking.append(Update(key, row))
            size += len(row) + len(key)
        if lacking:
            await self._tables.write(lacking, new=False)

    async def _local_delta(
        self, bounds: tuple[bytes, bytes], marker: bytes, room: ResponseReservation
    ) -> RangeDelta:
        self._tables.active.require_readable(bounds[:1])
        return await _fetch_all_pages(lambda after: self._delta_page(bounds, marker, after), room)

    async def _remote_delta(
        self,
        node: NodeId,
        version: int,
        bounds: tuple[bytes, bytes],
        marker: bytes,
        room: ResponseReservation,
    ) -> RangeDelta:
        async def request(after: bytes) -> RangeDelta:
            payload = [version, *bounds, marker, after]
            reply = await self._cluster.call(node, NEWS, payload, timeout=CALL_SECONDS)
            return _decode_response(reply.payload)

        return await _fetch_all_pages(request, room)

    # --- replica side

    async def _delta_page(
        self, bounds: tuple[bytes, bytes], packed: bytes, after: bytes
    ) -> RangeDelta:
        """Return one page of this node's items that the marker does not cover, starting at
        `after`."""
        dot_counter = (
            self._writer.dot_counter()
        )  # read first, because the scan below may miss later dots
        marker = SeenMarker.decode(packed)
        start, end = max(bounds[0], after), bounds[1]
        at = len(k2v_prefix_of(bounds[0]))
        rows: dict[bytes, bytes] = {}
        size = 0
        async for keys, values in RowScan(self._view.scan, start, end):
            for key, value in zip(keys, values, strict=True):
                if not marker.covers(key[at:], Item.decode(value).context):
                    rows[key] = value
                    size += len(key) + len(value)
                    if size >= ROWS_RESPONSE_BYTES_MAX:
                        return RangeDelta(dot_counter, rows, key)
            await asyncio.sleep(0)
        return RangeDelta(dot_counter, rows, None)

    async def _on_delta_request(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                bytes() as start,
                bytes() as end,
                bytes() as marker,
                bytes() as after,
                *_,
            ] if is_in_table(Table.K2V_ITEM, start) and after_bucket(start):
                self._layout.refuse_stale(request.peer, version)
                self._tables.rows.readable(start)
                news = await self._delta_page((start, end), marker, after)
                flat = [each for row in news.rows.items() for each in row]
                return [*news.dot_counter, flat, news.complete_through]
        raise InvalidArgument("a peer sent a malformed poll request")


async def _fetch_all_pages(
    part: Callable[[bytes], Awaitable[RangeDelta]], room: ResponseReservation
) -> RangeDelta:
    """Fetch all pages and combine them. The result has the dot counter from before the first
    page."""
    first = news = await part(b"")
    rows: dict[bytes, bytes] = {}
    while True:
        room.take(sum([len(key) + len(value) for key, value in news.rows.items()]))
        rows.update(news.rows)
        if news.complete_through is None:
            return RangeDelta(first.dot_counter, rows, None)
        news = await part(news.complete_through + b"\x00")


def _merge_items(news: Mapping[NodeId, RangeDelta]) -> dict[bytes, Item]:
    joined: dict[bytes, Item] = {}
    for one in news.values():
        for key, value in one.rows.items():
            item = Item.decode(value)
            joined[key] = joined[key].merge(item) if key in joined else item
    return joined


def _decode_response(payload: Any) -> RangeDelta:
    match payload:
        case [int() as identity, int() as time, list() as flat, bytes() | None as reach, *_]:
            rows = dict(zip(flat[::2], flat[1::2], strict=True))
            return RangeDelta(DotCounter(identity, time), rows, reach)
    raise StorageFailed("a peer sent a malformed poll response")
