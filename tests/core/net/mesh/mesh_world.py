"""Runs several mesh nodes in one process over real sockets, on ephemeral ports."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import JSON_API, RpcRequest
from garage_lite.core.tracing import Span, Tracer
from garage_lite.core.wire.address import Address, Peer, TcpAddress
from garage_lite.system import SystemClock, SystemEntropy
from tests.support.waiting import until_async

MESH_SECONDS_MAX = 15
"""Time within which a mesh on the loopback interface must react to a change."""
SECRET = b"s" * 32
ANYWHERE = TcpAddress("127.0.0.1", 0)


class Kept:
    """In-memory node state that survives the node's restarts."""

    def __init__(self) -> None:
        self.rows: dict[str, bytes] = {}

    def get(self, name: str) -> bytes | None:
        return self.rows.get(name)

    async def set(self, name: str, value: bytes | None) -> None:
        self.rows[name] = value or b""


class MeshNode:
    """A node that can be stopped and started, and keeps its key and state."""

    def __init__(self, number: int, settings: MeshSettings) -> None:
        self.key = key_from_seed(bytes([number]) * 32)
        self.settings = settings
        self.kept = Kept()
        self.mesh: Mesh | None = None
        self.calls: list[Any] = []
        self.spans: list[Span] = []
        """Spans of the traced calls that this node has handled."""
        self.before_start: Callable[[Mesh], None] = lambda mesh: None
        self.hosts: list[str] = []
        """The addresses that are reported as those of the node's machine."""

    @property
    def id(self) -> NodeId:
        return self.key.node

    @property
    def running(self) -> Mesh:
        assert self.mesh is not None
        return self.mesh

    @property
    def peer(self) -> Peer:
        assert self.running.bound is not None
        return Peer(self.id, self.running.bound)

    async def start(self, **settings: Any) -> Mesh:
        self.settings = replace(self.settings, **settings)
        endpoints = Endpoints()
        self.mesh = Mesh(
            self.settings, self.key, endpoints, SystemClock(), SystemEntropy(), lambda: self.hosts
        )
        endpoints.serve("echo", self._echo)
        endpoints.serve(JSON_API, self._echo)
        endpoints.enable_tracing(Tracer(SystemClock(), SystemEntropy(), self.spans.append))
        self.mesh.publish_fact("hostname", lambda: f"host{self.id.hex()[:4]}")
        self.before_start(self.mesh)
        await self.mesh.start(self.kept)
        return self.mesh

    async def stop(self) -> None:
        if self.mesh is not None:
            mesh, self.mesh = self.mesh, None
            await mesh.stop()

    async def _echo(self, request: RpcRequest) -> Any:
        self.calls.append(request.payload)
        return request.payload

    async def can_call(self, other: MeshNode) -> bool:
        reply = await self.running.call(other.id, "echo", self.id, timeout=5)
        return bool(reply.payload == self.id)


@asynccontextmanager
async def nodes(count: int, **settings: Any) -> AsyncIterator[list[MeshNode]]:
    """Start listening nodes that know no peers, and stop them on exit."""
    common = MeshSettings(**{"network_key": SECRET, "bound": ANYWHERE, **settings})
    made = [MeshNode(number + 1, common) for number in range(count)]
    try:
        for node in made:
            await node.start()
        yield made
    finally:
        for node in made:
            await node.stop()


async def full_mesh(among: list[MeshNode], seconds: float = MESH_SECONDS_MAX) -> None:
    """Wait until each node is linked to every other."""

    def is_full() -> bool:
        return all(
            set(node.running.connected()) == {other.id for other in among if other is not node}
            for node in among
        )

    await until_async(is_full, seconds)


def address_of(node: MeshNode) -> Address:
    assert node.running.bound is not None
    return node.running.bound
