"""Two nodes that can't reach each other talk through a third that is linked to both.

    mesh/relay:   target's id, stream -> nil, stream      asked of the third node, which asks the
    mesh/relayed: caller's id, stream -> nil, stream      target; both streams are passed on as
                                                          they come

Inside runs a link as on a socket (relay_transport.py), with a handshake of its own. Bounded: the
third node carries RELAYS_MAX links at once, of them few for one caller, and holds at most a
window of each direction. Only direct links are used for relaying, so there are no chains.

A link's transport that is no socket: bytes that a third node passes on in the two streams of a
call. What runs over it is the usual handshake and box stream, so the third node reads nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, Final
from weakref import WeakSet

from garage_lite.core.errors import NodeError, Unavailable
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.limits import KIB, MEMORY_RELAYS
from garage_lite.core.net.mesh.link_table import LinkTable
from garage_lite.core.net.rpc.session import Reply, Request
from garage_lite.core.net.rpc.transport import Link, LinkUser, Unreachable
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import Handshake
from garage_lite.core.wire.mux import NARROW_WINDOW_BYTES
from garage_lite.core.wire.send_queue import BULK

transport_log = logging.getLogger("garage_lite.core.cluster.relay_transport")
log = logging.getLogger("garage_lite.core.cluster.relay")

PIECE_BYTES_MAX: Final = 64 * KIB
HIGH_BYTES: Final = 128 * KIB
"""Waiting to be passed on: the link is then asked to pause, below the half to go on."""


class RelayTransport(asyncio.Transport):
    """One end. Hand `outgoing()` to the call as its stream, then `start` with the other one."""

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

    # --- both streams

    def start(self, incoming: AsyncIterator[Buffer]) -> None:
        """Both streams are there: the link may begin."""
        self._receiving = asyncio.get_running_loop().create_task(self._receive(incoming))
        self._link.connection_made(self)

    async def outgoing(self) -> AsyncIterator[Buffer]:
        """What the link writes, until it is closed."""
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
        """Feed the link. When it has closed, the rest is read and dropped, so that nothing on the
        way waits for this node."""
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
        if self._waiting_bytes > HIGH_BYTES and not self._paused:
            self._paused = True
            self._link.pause_writing()

    def writelines(self, list_of_data: Iterable[Buffer]) -> None:
        for data in list_of_data:
            self.write(data)

    def _maybe_resume(self) -> None:
        if self._paused and self._waiting_bytes < HIGH_BYTES // 2 and not self._closing:
            self._paused = False
            self._link.resume_writing()

    def close(self) -> None:
        """What was written still leaves."""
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
        """The bounds are those of this module."""

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """There is no socket to tell of."""
        return default


RELAY: Final = "mesh/relay"
RELAYED: Final = "mesh/relayed"
RELAYS_MAX: Final = MEMORY_RELAYS // (2 * NARROW_WINDOW_BYTES)
"""Carried for others at once. Each holds a window of either direction: what one end has sent and
the other does not take. Five nodes that nobody can reach need ten."""
RELAYS_OF_ONE_MAX: Final = 4
"""For one of them."""
CALL_SECONDS: Final = 10.0


class NoRelay(Unavailable):
    """This node can't relay to that one."""


class Relays:
    """One for the node: what it carries for others, and its own links through others."""

    def __init__(self, links: LinkTable, accept: Callable[[], Link]) -> None:
        """`accept` makes a link for a connection from outside."""
        self._links = links
        self._accept = accept
        self._carried: Counter[NodeId] = Counter()
        self._own: WeakSet[Link] = WeakSet()

    def made(self, link: Link) -> bool:
        """Whether it is a link of this node's through another."""
        return link in self._own

    @property
    def carried(self) -> int:
        """Links of others that pass through this node."""
        return self._carried.total()

    # --- this node's own

    async def reach(
        self, node: NodeId, handshake: Callable[[], Handshake], user: Callable[[Link], LinkUser]
    ) -> Link:
        """A link to a node through whoever is linked to it and willing; the nearest is asked
        first. Raises Unreachable."""
        failure: NodeError = Unreachable("no other node is connected")
        for via in self._links.direct():
            if via != node:
                try:
                    return await self._reach_through(via, node, Link(handshake(), user))
                except NodeError as error:
                    failure = error
        raise Unreachable(f"nor through another node: {failure.message}")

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
                link.abort(Unreachable("the handshake did not end"))
        if not link.is_up:
            raise Unreachable(f"the link through node {via.hex()[:16]} failed: {link.error}")
        return link

    async def answer(self, request: Request) -> Any:
        """Another node wants to talk to this one, through the caller."""
        if request.stream is None:
            raise WireDamaged("a relayed link without a stream")
        link = self._accept()
        self._own.add(link)
        transport = RelayTransport(link)
        transport.start(request.stream)
        return Reply(None, transport.outgoing())

    # --- for others

    async def carry(self, request: Request) -> Any:
        """Pass a peer's link on to another peer. Raises NoRelay."""
        target, peer = request.payload, request.peer
        if not isinstance(target, bytes) or len(target) != NODE_ID_BYTES or request.stream is None:
            raise WireDamaged("a call to relay that names no node, or has no stream")
        if NodeId(target) not in self._links.direct():
            raise NoRelay("this node is not linked to that one")
        if self.carried >= RELAYS_MAX or self._carried[peer] >= RELAYS_OF_ONE_MAX:
            raise NoRelay("this node relays as much as it may already")
        self._carried[peer] += 1
        try:
            stream = _to_the_end(request.stream)
            reply = await self._call(NodeId(target), RELAYED, peer, stream)
        except BaseException:
            self._done(peer)
            raise
        log.info("Relaying for node %s to node %s", peer.hex()[:16], target.hex()[:16])
        assert reply.stream is not None
        return Reply(None, self._back(reply.stream, peer))

    async def _back(self, stream: AsyncIterator[Buffer], peer: NodeId) -> AsyncIterator[Buffer]:
        try:
            async for piece in stream:
                yield piece
        finally:
            self._done(peer)

    def _done(self, peer: NodeId) -> None:
        self._carried[peer] -= 1
        if not self._carried[peer]:
            del self._carried[peer]

    async def _call(
        self, node: NodeId, endpoint: str, payload: Any, stream: AsyncIterator[Buffer]
    ) -> Reply:
        best = self._links.best(node)
        if best is None:
            raise NoRelay("this node is not linked to that one")
        return await best.session.call(
            endpoint,
            payload,
            timeout=CALL_SECONDS,
            priority=BULK,
            stream=stream,
            window=NARROW_WINDOW_BYTES,
        )


async def _to_the_end(stream: AsyncIterator[Buffer]) -> AsyncIterator[Buffer]:
    """A caller's stream, which ends in order also when the caller's link is lost: the target then
    closes its side, which ends the way back."""
    with contextlib.suppress(NodeError):
        async for piece in stream:
            yield piece
