"""The messages of tombstone collection. core/table/tombstones.py has its rules.

    tombstones/hold:   [layout version, [], [[key, value], ...], true]
                       -> [index of each row that is durable here with exactly this value, ...]
    tombstones/forget: [layout version, [], [[key, value], ...]] -> nil

The `[]` and the `true` are not read. They are sent because 0.6.0 requires them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.service import RowService, WriteFlags
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.sync.digest import shard_of
from garage_lite.core.table.schema import Update, View
from garage_lite.core.table.tombstones import is_tombstone_row, marked_aborted
from garage_lite.core.wire.send_queue import BACKGROUND

HOLD: Final = "tombstones/hold"
FORGET: Final = "tombstones/forget"
CALL_SECONDS: Final = 30.0
ROWS_MAX: Final = 256
"""Maximum number of tombstones in one message."""

Row = tuple[bytes, bytes]


class TombstoneCollector:
    """The client and server of tombstone collection. The constructor registers the endpoints."""

    def __init__(
        self, cluster: Cluster, layout: ClusterLayout, view: View, rows: RowService
    ) -> None:
        """`view` must contain only durable rows."""
        self._cluster = cluster
        self._layout = layout
        self._view = view
        self._rows = rows
        cluster.endpoints.serve(HOLD, self._on_hold)
        cluster.endpoints.serve(FORGET, self._on_forget)

    async def mark(self, owners: Sequence[NodeId], rows: Sequence[Row]) -> list[Row]:
        """Mark as aborted the tombstones that all replicas have, and return those that all have
        marked. Raises RPC errors."""
        held = await self._hold(owners, rows)
        marked = [(key, marked_aborted(key, value) or value) for key, value in held]
        if marked == held:
            return held
        await self._store(marked)
        return await self._hold(owners, marked)

    async def collect(self, owners: Sequence[NodeId], rows: Sequence[Row]) -> list[Row]:
        """Drop tombstones on all replicas, including this node, and return those that were dropped.

        Raises RPC errors.
        """
        if agreed := await self._hold(owners, rows):
            await self._call_others(owners, FORGET, agreed)
            await self._rows.drop_equal(agreed)
        return agreed

    async def _hold(self, owners: Sequence[NodeId], rows: Sequence[Row]) -> list[Row]:
        held = set(range(len(rows)))
        for response in await self._call_others(owners, HOLD, rows):
            held &= set(response) if isinstance(response, list) else set()
        return [row for index, row in enumerate(rows) if index in held]

    async def _store(self, rows: Sequence[Row]) -> None:
        updates = [Update(*row) for row in rows]
        await self._rows.write(updates, (), WriteFlags.MERGE | WriteFlags.DELETES)

    async def _call_others(
        self, owners: Sequence[NodeId], endpoint: str, rows: Sequence[Row]
    ) -> list[Any]:
        others = (node for node in owners if node != self._cluster.node)
        return await asyncio.gather(*(self._call(node, endpoint, rows) for node in others))

    async def _call(self, node: NodeId, endpoint: str, rows: Sequence[Row]) -> Any:
        payload = [self._layout.lookup.versions[-1], [], rows, True]
        reply = await self._cluster.call(
            node, endpoint, payload, timeout=CALL_SECONDS, priority=BACKGROUND
        )
        return reply.payload

    # --- RPC handlers

    async def _on_hold(self, request: RpcRequest) -> list[int]:
        rows = self._read(request)
        await self._store(rows)
        return [index for index, (key, value) in enumerate(rows) if self._view.get(key) == value]

    async def _on_forget(self, request: RpcRequest) -> None:
        await self._rows.drop_equal(self._read(request))

    def _read(self, request: RpcRequest) -> list[Row]:
        match request.payload:
            case [int() as version, _, list() as rows, *_] if len(rows) <= ROWS_MAX:
                self._layout.refuse_stale(request.peer, version)
                return [_tombstone(row) for row in rows]
        raise InvalidArgument("a peer sent a malformed tombstones message")


def _tombstone(row: Any) -> Row:
    match row:
        case [bytes() as key, bytes() as value] if len(key) > 2:
            if shard_of(key) is not None and is_tombstone_row(key, value):
                return key, value
    raise InvalidArgument("a peer sent a malformed tombstone message")
