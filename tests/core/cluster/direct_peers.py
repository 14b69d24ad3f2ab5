"""A stand-in for the mesh in which the nodes of one process call each other directly."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection
from typing import Any

import msgpack

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Endpoints, NotConnected
from garage_lite.core.net.rpc.session import CALL_SECONDS, RpcReply, RpcRequest
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.mux import WINDOW_BYTES, PeerFailed
from garage_lite.core.wire.send_queue import NORMAL


class PeerRegistry:
    """Registry of the nodes, and of which ones are disconnected."""

    def __init__(self) -> None:
        self.endpoints: dict[NodeId, Endpoints] = {}
        self.cut: set[NodeId] = set()
        self.calls: list[tuple[NodeId, NodeId, str]] = []

    def peers_of(self, node: NodeId, endpoints: Endpoints) -> DirectPeers:
        self.endpoints[node] = endpoints
        return DirectPeers(self, node)


class DirectPeers:
    """The `Peers` port of one node. Payloads pass through msgpack, as on a real link."""

    def __init__(self, all_nodes: PeerRegistry, node: NodeId) -> None:
        self._all = all_nodes
        self._node = node

    async def call(
        self,
        node: NodeId,
        endpoint: str,
        payload: Any,
        *,
        timeout: float = CALL_SECONDS,  # noqa: ASYNC109
        priority: int = NORMAL,
        stream: AsyncIterator[Buffer] | None = None,
        window: int = WINDOW_BYTES,
    ) -> RpcReply:
        if node not in self.connected():
            raise NotConnected
        self._all.calls.append((self._node, node, endpoint))
        handler = self._all.endpoints[node].handlers[endpoint]
        try:
            result = await handler(RpcRequest(self._node, _copied(payload), stream))
        except GarageLiteError as error:
            raise PeerFailed(error.code, error.message) from error
        reply = result if isinstance(result, RpcReply) else RpcReply(result)
        return RpcReply(_copied(reply.payload), reply.stream)

    def on_connected(self, listener):
        """These nodes have no links that could be established."""

    def connected(self) -> Collection[NodeId]:
        if self._node in self._all.cut:
            return set()
        return set(self._all.endpoints) - self._all.cut - {self._node}

    def round_trip(self, node: NodeId) -> float:
        return 0.001


def _copied(payload: Any) -> Any:
    return msgpack.unpackb(msgpack.packb(payload))
