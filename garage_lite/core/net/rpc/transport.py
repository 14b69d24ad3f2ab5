"""Encrypted links over TCP and Unix sockets. Incoming links are accepted by `listener.py`.

A link performs the handshake and then carries frame bodies in both directions. A peer that does not
finish the handshake within HANDSHAKE_SECONDS is disconnected without a reason. The module does not
interpret the bodies.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from concurrent.futures import Executor
from functools import partial
from typing import Any, Final, Protocol, cast

from garage_lite.core.errors import NodeError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.sockets import describe_socket_error, keep_alive
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import coded, said
from garage_lite.core.wire.address import Address, Peer, UnixAddress
from garage_lite.core.wire.cipher import ciphers
from garage_lite.core.wire.frames import (
    BODY_BYTES_MAX,
    WIDE_BODY_BYTES_MAX,
    FrameReceiver,
    FrameSender,
    WireDamaged,
)
from garage_lite.core.wire.handshake import (
    SEED_BYTES,
    Handshake,
    HandshakeFailed,
    HandshakeStep,
)
from garage_lite.core.wire.mux import PROTOCOL
from garage_lite.core.wire.send_queue import TURN_BYTES

HANDSHAKE_SECONDS: Final = 5.0
CONNECT_SECONDS: Final = 10.0
SILENCE_SECONDS: Final = 0.25
"""How long a connection that sends nothing must stay open to show that a node waits behind it."""
HANDSHAKE_BUFFER_BYTES: Final = 512
"""Size of the receive buffer during the handshake; larger than the longest handshake message."""
OFF_LOOP_BYTES: Final = 32 * KIB
"""Size below which encrypting or decrypting is faster than waking a thread."""
SEALED_BYTES_AT_ONCE: Final = 256 * KIB
"""Frame bytes that one job encrypts. A ping that is sent in the meantime waits for little more than
that."""
CIPHER_THREADS: Final = 2
WRITE_BUFFER_BYTES: Final = 256 * KIB
"""Limit on encrypted bytes waiting for the socket. Above it, nothing more is taken from the send
queues."""
WIDE_WRITE_BUFFER_BYTES: Final = 64 * KIB
"""The limit for wide frames. Together with the last frame, it stays within WRITE_BUFFER_BYTES."""
SLOW_WRITE_SECONDS: Final = 0.2
"""If the socket stays blocked for longer than this, the connection is slow and frames are made
smaller. If it stays blocked for less than a quarter of this, frames may grow."""
RATE_SAMPLE_BYTES: Final = 16 * WIDE_BODY_BYTES_MAX
FAST_SAMPLE_SECONDS: Final = 4 * SLOW_WRITE_SECONDS
"""A fast socket may never block. Frames also grow if it takes RATE_SAMPLE_BYTES, which is more than
its buffers hold, within this time."""
ADAPTIVE_FRAME_BYTES_MIN: Final = TURN_BYTES + KIB
"""Lower bound of the adaptive frame size. A smaller frame could not carry any block data."""


class _Ciphers:
    """The thread pool that encrypts and decrypts large frames, or None to use the event loop."""

    pool: Executor | None = None


def cipher_in_threads(on: bool) -> None:
    """Enable or disable cipher threads for all links of this process.

    The threads help when a core is free for them. On x86, passing frames to a thread and back costs
    about as much as encrypting them, but on a board with four slow cores it frees the event loop.
    """
    if _Ciphers.pool is not None:
        _Ciphers.pool.shutdown()
    _Ciphers.pool = ThreadPool(CIPHER_THREADS, "cipher") if on else None


class Unreachable(NodeError):
    """The node can't be reached."""

    is_persistent = False
    """Whether a cause is one that does not resolve by itself."""


class HandshakeRefused(Unreachable):
    """The server at that address is a different node, or has a different rpc_secret."""

    is_persistent = True


class OtherVersion(Unreachable):
    """The node there speaks another version of the protocol."""

    is_persistent = True


class LinkUser(Protocol):
    """The layer above a link, which interprets the frame bodies."""

    def on_body(self, body: Buffer) -> None:
        """Handle a received body. Raising WireDamaged closes the link."""
        ...

    def on_writable(self) -> None:
        """Handle the socket becoming writable. This is also called once when the link comes up."""
        ...

    def on_closed(self, error: Exception | None) -> None: ...


class Link(asyncio.BufferedProtocol):
    """One end of an encrypted connection. The `user` factory is called after the handshake.

    Frames are encrypted (sealed) and decrypted (opened) on the event loop, or on a thread if they
    are large (see `cipher_in_threads`). Each direction runs at most one job at a time, and its
    other frames wait for that job.
    """

    def __init__(self, handshake: Handshake, user: Callable[[Link], LinkUser]) -> None:
        self._handshake = handshake
        self._make_user = user
        self._user: LinkUser | None = None
        self._transport: asyncio.Transport | None = None
        self._sender: FrameSender | None = None
        self._receiver: FrameReceiver | None = None
        self._handshake_buffer = bytearray(HANDSHAKE_BUFFER_BYTES)
        self._handshake_bytes = 0
        """Number of bytes in `_handshake_buffer`."""
        self._to_seal: list[Buffer] = []
        self._sealing = False
        self._opening = False
        self._peer_ended = False
        self._paused = False
        """Whether the socket's write buffer is full."""
        self._paused_at = 0.0
        self._sample_bytes = 0
        self._sample_began = asyncio.get_running_loop().time()
        self._adaptive_frame_bytes = BODY_BYTES_MAX
        """Frame size that this connection sends quickly. An urgent message has to wait for the
        preceding frame."""
        self._closing = False
        self._error: Exception | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self.peer = NodeId(b"")
        self.is_mesh_peer = False
        """Whether the peer has completed the mesh hello. If so, `core/net/mesh/link_table.py` logs
        why the link ended."""
        self.writable = False
        self.received_frames = 0
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.on_up: Callable[[Link], None] | None = None

    @property
    def is_up(self) -> bool:
        return self._user is not None and not self.closed.done()

    @property
    def user(self) -> LinkUser | None:
        """The link's user, or None until the link is up."""
        return self._user

    @property
    def body_bytes_max(self) -> int:
        """The largest body that `send` accepts and that this connection can send quickly."""
        most = BODY_BYTES_MAX if self._sender is None else self._sender.body_bytes_max
        return min(most, self._adaptive_frame_bytes)

    def enable_wide_frames(self, opened: object) -> None:
        """Switch to wide frames, given the names of the ciphers with which the peer can decrypt
        them.

        Call this at most once.
        """
        known = opened if isinstance(opened, list) else []
        cipher = next((cipher for cipher in ciphers() if cipher.name in known), None)
        if cipher is not None and self._sender is not None and self._transport is not None:
            self._sender.widen(cipher)
            self._transport.set_write_buffer_limits(high=WIDE_WRITE_BUFFER_BYTES)

    @property
    def network_key(self) -> bytes:
        """The network key that the handshake used."""
        return self._handshake.network_key

    @property
    def peer_has_network_key(self) -> bool:
        """Whether the peer has shown the network key, even if the handshake failed later."""
        return self._handshake.peer_has_network_key

    @property
    def remote_host(self) -> str | None:
        """The IP address of the remote end, if it has one."""
        return self._host("peername")

    @property
    def local_host(self) -> str | None:
        """The IP address of the local end, at which the peer's network may reach this node."""
        return self._host("sockname")

    def _host(self, name: str) -> str | None:
        found: Any = self._transport.get_extra_info(name) if self._transport is not None else None
        if not isinstance(found, tuple):
            return None
        host = str(found[0])
        return host.removeprefix("::ffff:") if "." in host else host

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        if self._error is not None:
            self._transport.abort()
            return
        self._transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)
        keep_alive(self._transport.get_extra_info("socket"))
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(HANDSHAKE_SECONDS, self._on_handshake_timeout)
        self._transport.write(self._handshake.opening)

    # --- receiving

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._receiver is None:
            return memoryview(self._handshake_buffer)[self._handshake_bytes :]
        return self._receiver.room()

    def buffer_updated(self, nbytes: int) -> None:
        try:
            if self._receiver is None:
                self._handshake_bytes += nbytes
                self._shake_hands()
            else:
                self._receiver.received(nbytes)
            if self._receiver is not None:
                self._process_received(self._receiver)
        except (HandshakeFailed, OtherVersion, WireDamaged) as error:
            self.abort(error)

    def _shake_hands(self) -> None:
        """Process complete handshake messages, and pass any bytes after the last one to the
        receiver."""
        at = 0
        while self._handshake.step is not HandshakeStep.DONE:
            expected = self._handshake.expected
            if self._handshake_bytes - at < expected:
                break
            message, at = bytes(self._handshake_buffer[at : at + expected]), at + expected
            self._write(self._handshake.receive(message))
        rest = bytes(self._handshake_buffer[at : self._handshake_bytes])
        self._handshake_buffer[: len(rest)], self._handshake_bytes = rest, len(rest)
        keys = self._handshake.keys
        if keys is None:
            return
        self._sender = FrameSender(keys.send_key, keys.send_nonce)
        self._receiver = FrameReceiver(keys.receive_key, keys.receive_nonce)
        self.peer = keys.peer
        with self._receiver.room() as room:
            room[: len(rest)] = rest
        self._receiver.received(len(rest))
        self._handshake_buffer = bytearray()
        self.send(PROTOCOL)

    def _process_received(self, receiver: FrameReceiver) -> None:
        if not self._opening:
            if not receiver.has_complete_unit:
                self._after_opening(receiver)
                return
            pool = _Ciphers.pool
            if pool is None or self._user is None or receiver.buffered_bytes < OFF_LOOP_BYTES:
                self._deliver(receiver.open_ready())
                self._after_opening(receiver)
                return
            self._opening = True
            loop = asyncio.get_running_loop()
            job = loop.run_in_executor(pool, receiver.open_ready)
            job.add_done_callback(lambda done: self._opened(receiver, done))
        if not receiver.room():
            self._set_reading(False)

    def _opened(self, receiver: FrameReceiver, job: asyncio.Future[list[bytearray]]) -> None:
        """Deliver the bodies that a thread has decrypted, then process data that arrived in the
        meantime."""
        self._opening = False
        if self.closed.done() or self._error is not None:
            return
        try:
            self._deliver(job.result())
            self._after_opening(receiver)
            if not self.closed.done() and self._error is None:
                self._process_received(receiver)
        except WireDamaged as error:
            self.abort(error)

    def _after_opening(self, receiver: FrameReceiver) -> None:
        receiver.make_room()
        self._set_reading(True)
        ended = receiver.ended or (self._peer_ended and not receiver.has_complete_unit)
        if ended and self._transport is not None:
            self._transport.close()

    def eof_received(self) -> bool:
        """Return whether to keep the transport open, which is needed until all received data is
        delivered."""
        self._peer_ended = True
        return self._opening

    def _set_reading(self, on: bool) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        if on and not self._transport.is_reading():
            self._transport.resume_reading()
        elif not on and self._transport.is_reading():
            self._transport.pause_reading()

    def _deliver(self, bodies: list[bytearray]) -> None:
        self.received_frames += len(bodies)
        for body in bodies:
            if self.closed.done() or self._error is not None:
                return
            if self._user is not None:
                self._user.on_body(body)
            elif body == PROTOCOL:
                self._on_established()
            else:
                raise OtherVersion("the peer speaks another version of the protocol")

    def _on_established(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self.writable = True
        self._user = self._make_user(self)
        if self.on_up is not None:
            self.on_up(self)
        self._user.on_writable()

    def _on_handshake_timeout(self) -> None:
        self.abort(Unreachable("the handshake took too long"))

    # --- sending

    def send(self, body: Buffer) -> None:
        """Encrypt and write one frame. Afterwards, `writable` says whether the next may be sent
        now."""
        if self._sender is None:
            return
        if self._sealing or (_Ciphers.pool is not None and len(body) >= OFF_LOOP_BYTES):
            self._to_seal.append(body)
            self.writable = self.writable and self._may_seal_more
            if not self._sealing:
                self._sealing = True
                asyncio.get_running_loop().call_soon(self._start_sealing, self._sender)
        else:
            self._write(self._sender.seal(body))

    @property
    def _may_seal_more(self) -> bool:
        return sum(map(len, self._to_seal)) < SEALED_BYTES_AT_ONCE

    def _start_sealing(self, sender: FrameSender) -> None:
        bodies, self._to_seal = self._to_seal, []
        loop = asyncio.get_running_loop()
        job = loop.run_in_executor(_Ciphers.pool, lambda: [sender.seal(body) for body in bodies])
        job.add_done_callback(lambda done: self._sealed(sender, done))

    def _sealed(self, sender: FrameSender, job: asyncio.Future[list[bytearray]]) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        for frame in job.result():
            self._write(frame)
        if self._to_seal:
            self._start_sealing(sender)
        else:
            self._sealing = False
        if self._closing:
            self.close()
        elif not self.writable and not self._paused:
            self.writable = True
            if self._user is not None:
                self._user.on_writable()

    def _write(self, data: Buffer) -> None:
        if self._transport is not None and data:
            self._transport.write(data)  # It keeps what is unsent, so `data` must not be reused.
            self._sample_bytes += len(data)
            if self._sample_bytes >= RATE_SAMPLE_BYTES:
                now = asyncio.get_running_loop().time()
                if now - self._sample_began < FAST_SAMPLE_SECONDS:
                    self._adaptive_frame_bytes = WIDE_BODY_BYTES_MAX
                self._sample_bytes, self._sample_began = 0, now

    def close(self) -> None:
        """Send the goodbye frame and close once all pending data is written."""
        if self._transport is None or self._transport.is_closing():
            return
        self._closing = True
        if self._sealing:
            return
        if self._sender is not None:
            self._write(self._sender.goodbye())
        self._transport.close()

    def abort(self, error: Exception) -> None:
        """Close immediately. Pending calls are failed with `error` as the reason."""
        if self._error is None:
            self._error = error
        # asyncio fails to abort a transport that has closed after writing out its buffer.
        if self._transport is not None and not self.closed.done():
            self._transport.abort()

    def pause_writing(self) -> None:
        self._paused, self.writable = True, False
        self._paused_at = asyncio.get_running_loop().time()

    def resume_writing(self) -> None:
        self._paused = False
        took = asyncio.get_running_loop().time() - self._paused_at
        if took > SLOW_WRITE_SECONDS:
            self._adaptive_frame_bytes = max(
                self._adaptive_frame_bytes // 2, ADAPTIVE_FRAME_BYTES_MIN
            )
        elif took < SLOW_WRITE_SECONDS / 4:
            self._adaptive_frame_bytes = min(self._adaptive_frame_bytes * 2, WIDE_BODY_BYTES_MAX)
        self.writable = self._may_seal_more
        if self.writable and self._user is not None:
            self._user.on_writable()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self.writable = False
        if not self.closed.done():
            self.closed.set_result(None)
        if self._user is not None:
            self._user.on_closed(self._error or exc)

    @property
    def error(self) -> Exception | None:
        """The reason why the link was closed, if known."""
        return self._error


async def connect(
    peer: Peer,
    key: NodeKey,
    network_key: bytes,
    entropy: Entropy,
    user: Callable[[Link], LinkUser],
    bind_host: str | None = None,
) -> Link:
    """Connect to exactly this node and return the link after the handshake.

    `bind_host`, if given, is the local address to connect from. Raises Unreachable with the reason.

    A node refuses a handshake by closing the connection, so a lost connection looks the same. The
    error is therefore HandshakeRefused only if something waits at the address and refuses twice.
    """
    attempt = partial(_connect_once, peer, key, network_key, entropy, user, bind_host)
    time = asyncio.get_running_loop().time
    started = time()
    try:
        return await attempt()
    except HandshakeRefused as error:
        # A forwarder closes as late as it notices that its target is down.
        seconds = SILENCE_SECONDS + 2 * (time() - started)
        if not await _awaits_handshake(peer.address, seconds, bind_host):
            raise _closed_early(peer.address) from error
    return await attempt()


async def _connect_once(
    peer: Peer,
    key: NodeKey,
    network_key: bytes,
    entropy: Entropy,
    user: Callable[[Link], LinkUser],
    bind_host: str | None,
) -> Link:
    seed = entropy.token(SEED_BYTES)
    up: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def make() -> Link:
        link = Link(Handshake(network_key, key.secret, seed, peer.node), user)
        link.on_up = lambda _: None if up.done() else up.set_result(None)
        return link

    link = await _open(peer.address, make, bind_host)
    try:
        await asyncio.wait([up, link.closed], return_when=asyncio.FIRST_COMPLETED)
    except asyncio.CancelledError:
        link.abort(Unreachable("this connection is no longer needed"))
        raise
    if up.done() and not link.closed.done():
        return link
    raise _failure_of(link, peer)


def _failure_of(link: Link, peer: Peer) -> Unreachable:
    """Return why a dialled link has closed, judging by how far its handshake got."""
    address, node = peer.address, peer.node.hex()[:16]
    if isinstance(link.error, OtherVersion):
        return OtherVersion(said(t"{address}: {link.error.message:message}"))
    if isinstance(link.error, WireDamaged | Unreachable):
        return Unreachable(said(t"{address}: {link.error.message:message}"))
    if link.peer:
        return _closed_early(address)
    has_answered = isinstance(link.error, HandshakeFailed) or link.peer_has_network_key
    if has_answered:  # A node with another secret sends nothing.
        return HandshakeRefused(
            coded(
                "rpc.other_node",
                t"{str(address)} refused this connection: it is not the node {node}",
                names="address node",
            )
        )
    return HandshakeRefused(
        said(
            t"{address} refused this connection: its rpc_secret is different, or it is not the"
            t" node {node}"
        )
    )


def _closed_early(address: Address) -> Unreachable:
    return Unreachable(
        coded(
            "rpc.closed_early",
            t"{str(address)} closed the connection. The node may be stopping, or the port may be"
            t" forwarded to a node that is not running",
            names="address",
        )
    )


async def _awaits_handshake(address: Address, seconds: float, bind_host: str | None) -> bool:
    """Return whether a connection that sends nothing stays open for so long, as at a node.

    A port forwarder with nothing behind it closes every connection, which looks like a refusal.
    """
    closed = asyncio.Event()

    class Silent(asyncio.Protocol):
        def connection_lost(self, exc: Exception | None) -> None:
            closed.set()

    if isinstance(address, UnixAddress):
        return True
    local = None if bind_host is None else (bind_host, 0)
    place = (address.host, address.port)
    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_connection(Silent, *place, local_addr=local)
    except OSError:
        return False
    with contextlib.closing(transport):
        return not await wait_for_event(closed, seconds)


async def _open(address: Address, make: Callable[[], Link], bind_host: str | None) -> Link:
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            if isinstance(address, UnixAddress):
                return (await loop.create_unix_connection(make, address.path))[1]
            local = None if bind_host is None else (bind_host, 0)
            place = (address.host, address.port)
            return (await loop.create_connection(make, *place, local_addr=local))[1]
    except TimeoutError as error:
        raise Unreachable(said(t"can't reach the node at {address}: no answer")) from error
    except OSError as error:
        raise Unreachable(
            said(t"can't reach the node at {address}: {describe_socket_error(error):message}")
        ) from error
