"""The door to other nodes: named endpoints here, calls there.

`Peers` is a port as those of core/ports.py: the real one (the mesh of encrypted links) and the
simulated one carry the same calls, so everything above this line runs in the simulator.
`Endpoints` is what a node answers; `Cluster` is how its parts call, this node itself included,
which costs no message.

What became of the calls that this node made to others, by endpoint and node; and their spans.

Must not know what is called, nor how.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from typing import Any, Protocol, TypeVar

from garage_lite.core.errors import InvalidArgument, InvariantBroken, NodeError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.metrics import Counter, Histogram, Labels
from garage_lite.core.net.rpc.session import CALL_SECONDS, CallTimedOut, Handler, Reply, Request
from garage_lite.core.ports import Buffer
from garage_lite.core.tracing import Tracer, current, step
from garage_lite.core.wire.mux import WINDOW_BYTES, PeerFailed
from garage_lite.core.wire.send_queue import NORMAL

T = TypeVar("T")
_LABELS = ("rpc_endpoint", "to")


class CallCounts:
    """One for the node."""

    def __init__(self) -> None:
        self.durations = Histogram(*_LABELS)
        """Of all calls, until their answer or their end without one."""
        self.timeouts = Counter(*_LABELS)
        self.unreached = Counter(*_LABELS)
        """There was no link to the node, or it broke."""
        self.refused = Counter(*_LABELS)
        """The node answered with an error."""

    async def counted(self, endpoint: str, node: NodeId, call: Awaitable[T]) -> T:
        """What `call` returns; raises what it raises."""
        parent = current()
        if parent is None:
            return await self._counted((endpoint, node.hex()[:16]), call)
        with step(parent, f"RPC {endpoint}", to=node.hex()[:16]):
            return await self._counted((endpoint, node.hex()[:16]), call)

    async def _counted(self, labels: Labels, call: Awaitable[T]) -> T:
        clock = asyncio.get_running_loop().time
        begun = clock()
        try:
            return await call
        except CallTimedOut:
            self.timeouts.add(labels)
            raise
        except PeerFailed:
            self.refused.add(labels)
            raise
        except NodeError:
            self.unreached.add(labels)
            raise
        finally:
            self.durations.observe(int((clock() - begun) * 1_000_000), labels)


class NotConnected(Unavailable):
    """There is no link to that node now; fails at once, never waits for one."""


class Peers(Protocol):
    """Calls to other nodes, by their id."""

    async def call(
        self,
        node: NodeId,
        endpoint: str,
        payload: Any,
        *,
        timeout: float = CALL_SECONDS,  # noqa: ASYNC109 - the deadline also cancels at the peer
        priority: int = NORMAL,
        stream: AsyncIterator[Buffer] | None = None,
        window: int = WINDOW_BYTES,
    ) -> Reply:
        """As Session.call: NotConnected, LinkLost, CallTimedOut, PeerFailed. Cancelling it
        cancels the peer's work. An answer's stream must be read to its end."""
        ...

    def connected(self) -> Collection[NodeId]:
        """The nodes that can be called now, this one not among them."""
        ...

    def round_trip(self, node: NodeId) -> float:
        """Seconds a small call usually takes (a median of pings); infinite where unknown."""
        ...


class NoPeers:
    """A node alone."""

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
    ) -> Reply:
        raise NotConnected(f"node {node.hex()[:16]} is not connected")

    def connected(self) -> Collection[NodeId]:
        return ()

    def round_trip(self, node: NodeId) -> float:
        return float("inf")


class Endpoints:
    """What this node answers, by name. Filled before the first link is up."""

    def __init__(self) -> None:
        self.handlers: dict[str, Handler] = {}

    def serve(self, endpoint: str, handler: Handler) -> None:
        if endpoint in self.handlers:
            raise InvariantBroken(f"two parts answer {endpoint}")
        self.handlers[endpoint] = handler

    def trace_by(self, tracer: Tracer) -> None:
        """From now on what is served already has a span for each traced call of a peer."""
        for endpoint, handler in self.handlers.items():
            self.handlers[endpoint] = _traced(tracer, endpoint, handler)


def _traced(tracer: Tracer, endpoint: str, handler: Handler) -> Handler:
    async def handle(request: Request) -> Any:
        if not request.trace:
            return await handler(request)
        try:
            caller = {"from": request.peer.hex()[:16]}
            span = tracer.asked(f"Answer to {endpoint}", caller, request.trace)
        except ValueError as error:
            raise InvalidArgument("a peer traces what is no span") from error
        try:
            return await handler(request)
        except BaseException:
            span.failed = True
            raise
        finally:
            span.end()

    return handle


class Cluster:
    """Calls to any node, this one too."""

    def __init__(self, node: NodeId, endpoints: Endpoints, peers: Peers) -> None:
        self.node = node
        self.endpoints = endpoints
        self.peers = peers
        self.counts = CallCounts()
        self.clock_is_sane: Callable[[], bool] = lambda: True
        """Whether this node may stamp a write now; otherwise ClockInsane is for the caller."""
        self.is_twin: Callable[[], bool] = lambda: False
        """Whether peers shut this process out, for another one runs with this node's key."""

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
    ) -> Reply:
        """The answer of `node`. A call to this node runs its handler at once; what the handler
        raises is raised as it is, elsewhere it comes as PeerFailed with the error's code."""
        if node != self.node:
            call = self.peers.call(
                node,
                endpoint,
                payload,
                timeout=timeout,
                priority=priority,
                stream=stream,
                window=window,
            )
            return await self.counts.counted(endpoint, node, call)
        async with asyncio.timeout(timeout):
            result = await self.endpoints.handlers[endpoint](Request(node, payload, stream))
        return result if isinstance(result, Reply) else Reply(result)

    def is_up(self, node: NodeId) -> bool:
        return node == self.node or node in self.peers.connected()

    def round_trip(self, node: NodeId) -> float:
        """Seconds; 0 for this node."""
        return 0.0 if node == self.node else self.peers.round_trip(node)

    def shortest_round_trip(self) -> float:
        """Seconds to the nearest peer; infinite where none is known."""
        return min(map(self.peers.round_trip, self.peers.connected()), default=float("inf"))
