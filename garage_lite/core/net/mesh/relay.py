"""Relays a link between two nodes that cannot reach each other, through a third node linked to
both.

    mesh/relay:   target's id, stream -> nil, stream      caller to relay
    mesh/relayed: caller's id, stream -> nil, stream      relay to target

The relay forwards both streams as their data arrives. `RelayTransport` presents the two streams as
a transport, over which a link runs as it does on a socket. That link has its own handshake and
encryption, so the relay cannot read it.

A relay carries at most RELAYS_MAX links at once, only a few of them for any one caller, and buffers
at most one window per direction. Only direct links are used for relaying, so relays are never
chained.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, Final, NamedTuple
from weakref import WeakSet

from garage_lite.core.errors import NodeError, Unavailable
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.limits import KIB, MEMORY_RELAYS
from garage_lite.core.net.mesh.link_table import LinkTable
from garage_lite.core.net.rpc.session import RpcReply, RpcRequest
from garage_lite.core.net.rpc.transport import Link, LinkUser, Unreachable
from garage_lite.core.ports import Buffer, Clock
from garage_lite.core.text.message import said
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import Handshake
from garage_lite.core.wire.mux import NARROW_WINDOW_BYTES
from garage_lite.core.wire.send_queue import BULK

log = logging.getLogger(__name__)

PIECE_BYTES_MAX: Final = 64 * KIB
HIGH_WATER_BYTES: Final = 128 * KIB
"""High-water mark of bytes waiting to be forwarded. The link pauses above it and resumes below half
of it."""


class RelayTransport(asyncio.Transport):
    """One end of a relayed link, as an asyncio transport.

    Pass `outgoing()` to the call as its stream, then call `start` with the incoming stream.
    """

    def __init__(self, link: Link) -> None:
        super().__init__()
        self._link = link
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._changed = asyncio.Event()
        self._reading = asyncio.Event()
        self._reading.set()
        self._paused = False
        self._closing = False
        self._receiving: asyncio.Task[None] | None = None

    # --- streams

    def start(self, incoming: AsyncIterator[Buffer]) -> None:
        """Start the link, now that both streams exist."""
        self._receiving = asyncio.get_running_loop().create_task(self._receive(incoming))
        self._link.connection_made(self)

    async def outgoing(self) -> AsyncIterator[Buffer]:
        """Yield the data that the link writes, until it is closed."""
        while True:
            while self._waiting:
                piece = self._waiting.popleft()
                self._waiting_bytes -= len(piece)
                self._maybe_resume()
                yield piece
            if self._closing:
                return
            self._changed.clear()
            await self._changed.wait()

    async def _receive(self, incoming: AsyncIterator[Buffer]) -> None:
        """Feed incoming data to the link.

        After the link has closed, the remaining data is read and discarded, so that no node on the
        path blocks on this one.
        """
        error: NodeError | None = None
        try:
            async for piece in incoming:
                await self._feed(piece)
        except NodeError as failure:
            error = failure
        if error is not None and not self._closing:
            self._link.abort(error)
        self.abort()

    async def _feed(self, piece: Buffer) -> None:
        rest = memoryview(piece)
        while rest and not self._closing:
            await self._reading.wait()
            room = self._link.get_buffer(len(rest))
            length = min(len(room), len(rest))
            room[:length] = rest[:length]
            del room
            self._link.buffer_updated(length)
            rest = rest[length:]

    # --- asyncio.Transport

    def write(self, data: Buffer) -> None:
        if self._closing:
            return
        for start in range(0, len(data), PIECE_BYTES_MAX):
            self._waiting.append(bytes(memoryview(data)[start : start + PIECE_BYTES_MAX]))
        self._waiting_bytes += len(data)
        self._changed.set()
        if self._waiting_bytes > HIGH_WATER_BYTES and not self._paused:
            self._paused = True
            self._link.pause_writing()

    def writelines(self, list_of_data: Iterable[Buffer]) -> None:
        for data in list_of_data:
            self.write(data)

    def _maybe_resume(self) -> None:
        if self._paused and self._waiting_bytes < HIGH_WATER_BYTES // 2 and not self._closing:
            self._paused = False
            self._link.resume_writing()

    def close(self) -> None:
        """Close the transport. Data that was already written is still sent."""
        if self._closing:
            return
        self._closing = True
        self._changed.set()
        self._reading.set()
        asyncio.get_running_loop().call_soon(self._link.connection_lost, None)

    def abort(self) -> None:
        self._waiting.clear()
        self._waiting_bytes = 0
        self.close()

    def is_closing(self) -> bool:
        return self._closing

    def is_reading(self) -> bool:
        return self._reading.is_set()

    def pause_reading(self) -> None:
        self._reading.clear()

    def resume_reading(self) -> None:
        self._reading.set()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignore the limits; this module's own constants apply."""

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `default`, since there is no socket."""
        return default


RELAY: Final = "mesh/relay"
RELAYED: Final = "mesh/relayed"
RELAYS_MAX: Final = MEMORY_RELAYS // (2 * NARROW_WINDOW_BYTES)
"""Maximum number of links relayed for other nodes. Each buffers up to one window per direction, of
data that one end has sent and the other has not consumed. Five unreachable nodes need ten links."""
RELAYS_OF_ONE_MAX: Final = 4
"""Maximum number of links relayed for one caller."""
CALL_SECONDS: Final = 10.0


class NoRelay(Unavailable):
    """This node can't relay to that one."""


class RelayedLink(NamedTuple):
    caller: NodeId
    target: NodeId
    since_ms: int


class Relays:
    """The links that this node relays for others, and its own links through relays."""

    def __init__(self, links: LinkTable, accept: Callable[[], Link], clock: Clock) -> None:
        """Create the service. `accept` creates the link for an incoming connection."""
        self._links = links
        self._accept = accept
        self._clock = clock
        self.carried: list[RelayedLink] = []
        """The links that this node currently relays for others."""
        self._own: WeakSet[Link] = WeakSet()

    def is_relayed(self, link: Link) -> bool:
        """Return whether `link` is one of this node's own links through a relay."""
        return link in self._own

    # --- this node's own relayed links

    async def reach(
        self, node: NodeId, handshake: Callable[[], Handshake], user: Callable[[Link], LinkUser]
    ) -> Link:
        """Open a link to a node through any connected peer that can relay to it, trying the nearest
        first.

        Raises Unreachable.
        """
        failure: NodeError = Unreachable("no other node is connected")
        for via in self._links.direct():
            if via != node:
                try:
                    return await self._reach_through(via, node, Link(handshake(), user))
                except NodeError as error:
                    failure = error
        raise Unreachable(said(t"nor through another node: {failure.message:message}"))

    async def _reach_through(self, via: NodeId, node: NodeId, link: Link) -> Link:
        up: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        link.on_up = lambda _: None if up.done() else up.set_result(None)
        transport = RelayTransport(link)
        try:
            reply = await self._call(via, RELAY, node, transport.outgoing())
        except BaseException:
            transport.close()
            raise
        assert reply.stream is not None
        self._own.add(link)
        transport.start(reply.stream)
        try:
            await asyncio.wait([up, link.closed], return_when=asyncio.FIRST_COMPLETED)
        finally:
            if not link.is_up:
                link.abort(Unreachable("the handshake did not complete"))
        if not link.is_up:
            raise Unreachable(
                said(t"the link through node {via.hex()[:16]} failed: {link.error:message}")
            )
        return link

    async def accept_relayed(self, request: RpcRequest) -> Any:
        """Accept a link from another node that the caller relays."""
        if request.stream is None:
            raise WireDamaged("a relayed link without a stream")
        link = self._accept()
        self._own.add(link)
        transport = RelayTransport(link)
        transport.start(request.stream)
        return RpcReply(None, transport.outgoing())

    # --- relaying for other nodes

    async def forward(self, request: RpcRequest) -> Any:
        """Relay a peer's link to another peer. Raises NoRelay."""
        target, peer = request.payload, request.peer
        if not isinstance(target, bytes) or len(target) != NODE_ID_BYTES or request.stream is None:
            raise WireDamaged("a relay request has no target node or no stream")
        if NodeId(target) not in self._links.direct():
            raise NoRelay("this node is not connected to the target node")
        of_peer = sum(each.caller == peer for each in self.carried)
        if len(self.carried) >= RELAYS_MAX or of_peer >= RELAYS_OF_ONE_MAX:
            raise NoRelay("this node has reached its limit of relayed connections")
        carried = RelayedLink(peer, NodeId(target), self._clock.monotonic_ms())
        self.carried.append(carried)
        try:
            stream = _until_closed(request.stream)
            reply = await self._call(NodeId(target), RELAYED, peer, stream)
        except BaseException:
            self.carried.remove(carried)
            raise
        log.info("Relaying for node %s to node %s", peer.hex()[:16], target.hex()[:16])
        assert reply.stream is not None
        return RpcReply(None, self._return_stream(reply.stream, carried))

    async def _return_stream(
        self, stream: AsyncIterator[Buffer], carried: RelayedLink
    ) -> AsyncIterator[Buffer]:
        try:
            async for piece in stream:
                yield piece
        finally:
            self.carried.remove(carried)

    async def _call(
        self, node: NodeId, endpoint: str, payload: Any, stream: AsyncIterator[Buffer]
    ) -> RpcReply:
        best = self._links.best(node)
        if best is None:
            raise NoRelay("this node is not connected to the target node")
        return await best.session.call(
            endpoint,
            payload,
            timeout=CALL_SECONDS,
            priority=BULK,
            stream=stream,
            window=NARROW_WINDOW_BYTES,
        )


async def _until_closed(stream: AsyncIterator[Buffer]) -> AsyncIterator[Buffer]:
    """Yield a caller's stream, ending it normally even if the caller's link is lost.

    The target then closes its side, which ends the return stream.
    """
    with contextlib.suppress(NodeError):
        async for piece in stream:
            yield piece
