"""Two-phase tombstone collection: all replicas first store a tombstone, then all drop it.

    tombstones/hold:   [layout version, [dead node, ...], [[key, value], ...]]
                       -> [index of each row that is durable here with exactly this value, ...]
    tombstones/forget: [layout version, [dead node, ...], [[key, value], ...]] -> nil

The dead nodes are the replicas that the collection does not wait for.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.incarnations import PeerIncarnations
from garage_lite.core.cluster.table.service import RowService, WriteFlags
from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.sync.digest import shard_of
from garage_lite.core.table.schema import Update, View
from garage_lite.core.table.tombstones import DEAD_MS, is_tombstone_row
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
        self,
        cluster: Cluster,
        layout: ClusterLayout,
        view: View,
        rows: RowService,
        peers: PeerIncarnations,
    ) -> None:
        """`view` must contain only durable rows."""
        self._cluster = cluster
        self._layout = layout
        self._view = view
        self._rows = rows
        self._peers = peers
        cluster.endpoints.serve(HOLD, self._on_hold)
        cluster.endpoints.serve(FORGET, self._on_forget)

    async def collect(self, owners: Sequence[NodeId], rows: Sequence[Row]) -> list[Row]:
        """Drop tombstones on all replicas, including this node, and return those that were dropped.

        Raises Unavailable if a replica is unreachable but not yet considered dead, and RPC errors.
        """
        dead = [node for node in owners if self._peers.silent_ms(node) >= DEAD_MS]
        waited = [node for node in owners if node not in dead]
        unreachable = [node for node in waited if not self._cluster.is_up(node)]
        if unreachable:
            raise Unavailable(f"node {unreachable[0].hex()[:16]} is offline")
        others = [node for node in waited if node != self._cluster.node]
        responses = await asyncio.gather(*(self._call(node, HOLD, dead, rows) for node in others))
        held = set(range(len(rows)))
        for response in responses:
            held &= set(response) if isinstance(response, list) else set()
        agreed = [row for index, row in enumerate(rows) if index in held]
        if agreed:
            await asyncio.gather(*(self._call(node, FORGET, dead, agreed) for node in others))
            await self._drop(dead, agreed)
        return agreed

    async def _drop(self, dead: Sequence[NodeId], rows: Sequence[Row]) -> None:
        await self._peers.record_missed_gc(dead)
        await self._rows.drop_equal(rows)

    async def _call(
        self, node: NodeId, endpoint: str, dead: Sequence[NodeId], rows: Sequence[Row]
    ) -> Any:
        payload = [self._layout.lookup.versions[-1], dead, rows]
        reply = await self._cluster.call(
            node, endpoint, payload, timeout=CALL_SECONDS, priority=BACKGROUND
        )
        return reply.payload

    # --- RPC handlers

    async def _on_hold(self, request: RpcRequest) -> list[int]:
        _, rows = self._read(request)
        await self._rows.write(
            [Update(*row) for row in rows], (), WriteFlags.MERGE | WriteFlags.DELETES
        )
        return [index for index, (key, value) in enumerate(rows) if self._view.get(key) == value]

    async def _on_forget(self, request: RpcRequest) -> None:
        dead, rows = self._read(request)
        await self._drop(dead, rows)

    def _read(self, request: RpcRequest) -> tuple[list[NodeId], list[Row]]:
        match request.payload:
            case [int() as version, list() as dead, list() as rows, *_] if len(rows) <= ROWS_MAX:
                self._layout.refuse_stale(request.peer, version)
                nodes = [NodeId(node) for node in dead if isinstance(node, bytes)]
                for node in nodes:
                    if self._peers.silent_ms(node) < DEAD_MS:
                        raise Unavailable(f"node {node.hex()[:16]} is not dead")
                return nodes, [_tombstone(row) for row in rows]
        raise InvalidArgument("a peer sent a malformed tombstones message")


def _tombstone(row: Any) -> Row:
    match row:
        case [bytes() as key, bytes() as value] if len(key) > 2:
            if shard_of(key) is not None and is_tombstone_row(key, value):
                return key, value
    raise InvalidArgument("a peer sent a malformed tombstone message")
