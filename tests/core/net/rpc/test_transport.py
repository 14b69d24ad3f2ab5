"""Tests over real sockets that peers connect and unauthenticated clients are rejected cheaply."""

from __future__ import annotations

import asyncio
import math
import socket
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

from garage_lite.core.errors import StartupError
from garage_lite.core.limits import KIB
from garage_lite.core.net.mesh.link import wide_cipher_names
from garage_lite.core.net.rpc import listener, transport
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.listener import Listener
from garage_lite.core.net.rpc.sockets import listening_socket
from garage_lite.core.net.rpc.transport import (
    ADAPTIVE_FRAME_BYTES_MIN,
    RATE_SAMPLE_BYTES,
    HandshakeRefused,
    Link,
    Unreachable,
    connect,
)
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.address import Address, Peer, TcpAddress, UnixAddress
from garage_lite.core.wire.frames import BODY_BYTES_MAX, WIDE_BODY_BYTES_MAX, WireDamaged
from garage_lite.core.wire.handshake import Handshake
from garage_lite.core.wire.mux import PROTOCOL
from garage_lite.system import SystemEntropy
from tests.support.sparse_python import TCP_NOTSENT_LOWAT
from tests.support.waiting import until_async

SECRET = b"s" * 32
SERVER = key_from_seed(b"1" * 32)
CLIENT = key_from_seed(b"2" * 32)
LOOPBACK = TcpAddress("127.0.0.1", 0)


class Recorder:
    """A `LinkUser` that records its callbacks."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.bodies: asyncio.Queue[Buffer] = asyncio.Queue()
        self.ended: list[Exception | None] = []

    def on_body(self, body: Buffer) -> None:
        if body == b"bad":
            raise WireDamaged
        self.bodies.put_nowait(body)

    def on_writable(self) -> None:
        pass

    def on_closed(self, error: Exception | None) -> None:
        self.ended.append(error)


class Serving:
    def __init__(self) -> None:
        self.users: list[Recorder] = []
        self.first: asyncio.Queue[Recorder] = asyncio.Queue()
        self.listener = Listener(SERVER, SECRET, SystemEntropy(), self._user)
        self.address: Address = LOOPBACK

    def _user(self, link: Link) -> Recorder:
        self.users.append(Recorder(link))
        self.first.put_nowait(self.users[-1])
        return self.users[-1]

    @property
    def peer(self) -> Peer:
        return Peer(SERVER.node, self.address)

    async def dial(self, secret: bytes = SECRET, peer: Peer | None = None) -> Recorder:
        link = await connect(peer or self.peer, CLIENT, secret, SystemEntropy(), Recorder)
        assert isinstance(link._user, Recorder)
        return link._user

    async def refused(self, count: int) -> None:
        await until_async(lambda: self.listener.refused >= count, 10)

    def raw(self) -> socket.socket:
        assert isinstance(self.address, TcpAddress)
        return socket.create_connection((self.address.host, self.address.port), timeout=5)


@asynccontextmanager
async def serving(address: Address = LOOPBACK) -> AsyncIterator[Serving]:
    server = Serving()
    server.address = await server.listener.listen(address)
    yield server
    await server.listener.close()


async def test_a_listener_closes_while_a_slow_peer_has_yet_to_read() -> None:
    async with serving() as server:
        there = await server.dial()
        there.link.send(b"hello")
        here = await server.first.get()
        while not here.link._transport.get_write_buffer_size():
            here.link.send(bytes(KIB))
    await there.link.closed
    assert here.ended == there.ended == [None]


async def test_both_sides_speak() -> None:
    async with serving() as server:
        there = await server.dial()
        there.link.send(b"from the client")
        async with asyncio.timeout(5):
            here = await server.first.get()
            assert await here.bodies.get() == b"from the client"
            here.link.send(b"from the server")
            assert await there.bodies.get() == b"from the server"
        assert here.link.peer == CLIENT.node
        assert there.link.peer == SERVER.node
    assert there.link.closed.done() and here.ended == [None]


async def test_unix_socket(tmp_path: Path) -> None:
    address = UnixAddress(str(tmp_path / "rpc.sock"))
    async with serving(address) as server:
        assert (await server.dial()).link.is_up
        with pytest.raises(StartupError, match="already in use"):
            listening_socket(address)
    async with serving(address) as server:  # the stale socket file does not prevent binding
        assert (await server.dial()).link.is_up


async def test_the_wildcard_takes_ipv4_and_ipv6() -> None:
    async with serving(TcpAddress("::", 0)) as server:
        assert isinstance(server.address, TcpAddress)
        peer = Peer(SERVER.node, TcpAddress("127.0.0.1", server.address.port))
        assert (await server.dial(peer=peer)).link.is_up


async def test_wrong_secret() -> None:
    async with serving() as server:
        with pytest.raises(Unreachable, match="its rpc_secret is different"):
            await server.dial(secret=b"x" * 32)
        await server.refused(1)
        assert not server.users


async def test_wrong_node() -> None:
    async with serving() as server:
        with pytest.raises(HandshakeRefused, match=r"connection: it is not the node 3f3f3f3f"):
            await server.dial(peer=Peer(type(SERVER.node)(b"?" * 32), server.address))
        other = Peer(CLIENT.node, server.address)
        with pytest.raises(HandshakeRefused, match="refused this connection: it is not the node"):
            await server.dial(peer=other)
        await server.refused(2)


@asynccontextmanager
async def forwarded_port(server: Serving, closes: float) -> AsyncIterator[Peer]:
    """Yield the server's address behind a forwarder that closes its first `closes` connections."""
    count = 0
    target = server.address
    assert isinstance(target, TcpAddress)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(KIB):
                writer.write(data)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal count
        count += 1
        if count <= closes:
            writer.close()
            return
        back, forth = await asyncio.open_connection(target.host, target.port)
        await asyncio.gather(copy(reader, forth), copy(back, writer))

    with closing(await asyncio.start_server(forward, "127.0.0.1", 0)) as forwarder:
        yield Peer(SERVER.node, TcpAddress("127.0.0.1", forwarder.sockets[0].getsockname()[1]))


async def test_a_forwarded_port_without_a_node_is_not_blamed_on_the_secret() -> None:
    async with serving() as server, forwarded_port(server, closes=math.inf) as peer:
        with pytest.raises(Unreachable, match="closed the connection") as raised:
            await server.dial(peer=peer)
    assert not raised.value.is_persistent


async def test_one_lost_connection_is_no_refusal() -> None:
    async with serving() as server, forwarded_port(server, closes=1) as peer:
        assert (await server.dial(peer=peer)).link.is_up


async def test_a_wrong_secret_is_named_behind_a_forwarded_port() -> None:
    async with serving() as server, forwarded_port(server, closes=0) as peer:
        with pytest.raises(HandshakeRefused, match="its rpc_secret is different"):
            await server.dial(secret=b"x" * 32, peer=peer)


async def test_nobody_there(unused_tcp_port: int) -> None:
    peer = Peer(SERVER.node, TcpAddress("127.0.0.1", unused_tcp_port))
    with pytest.raises(Unreachable, match=r"connection refused \(is it running\?\)"):
        await connect(peer, CLIENT, SECRET, SystemEntropy(), Recorder)


async def test_garbage_gets_nothing() -> None:
    async with serving() as server:
        with server.raw() as sock:
            sock.sendall(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n" + b"x" * 100)
            answer = await asyncio.to_thread(_read_all, sock)
        assert answer == b""
        await server.refused(1)


def _read_all(sock: socket.socket) -> bytes:
    data = b""
    try:
        while piece := sock.recv(4096):
            data += piece
    except ConnectionResetError:
        pass
    return data


async def test_silence_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "HANDSHAKE_SECONDS", 0.2)
    async with serving() as server:
        with server.raw() as sock:
            assert await asyncio.to_thread(_read_all, sock) == b""
        await server.refused(1)
        assert (await server.dial()).link.is_up


async def test_a_silent_server_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "HANDSHAKE_SECONDS", 0.2)
    with listening_socket(LOOPBACK) as sock:
        peer = Peer(SERVER.node, TcpAddress("127.0.0.1", sock.getsockname()[1]))
        with pytest.raises(Unreachable, match="the handshake took too long"):
            await connect(peer, CLIENT, SECRET, SystemEntropy(), Recorder)


async def test_a_flood_of_strangers_keeps_no_friend_out() -> None:
    async with serving() as server:
        size = listener.HANDSHAKES_MAX + 40
        crowd = await asyncio.to_thread(lambda: [server.raw() for _ in range(size)])
        try:
            await server.refused(40)
            assert len(server.listener._handshaking) <= listener.HANDSHAKES_MAX
            assert (await server.dial()).link.is_up
        finally:
            for sock in crowd:
                sock.close()
        await server.refused(size)


async def test_links_have_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "LINKS_MAX", 3)
    async with serving() as server:
        links = [(await server.dial()).link for _ in range(3)]
        for user in server.users:
            user.link.is_mesh_peer = True
        with pytest.raises(Unreachable):
            await server.dial()
        assert all(link.is_up for link in links)
        links[0].close()
        await links[0].closed
        await until_async(lambda: len(server.listener._links) < 3)
        assert (await server.dial()).link.is_up


async def test_a_slow_line_gets_small_frames_and_a_fast_one_wide_ones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with serving() as server:
        link = (await server.dial()).link
        link.enable_wide_frames(wide_cipher_names())
        loop = asyncio.get_running_loop()

        def held_up_for(seconds: float) -> int:
            """Return the frame size limit after the socket was unwritable for `seconds`."""
            with monkeypatch.context() as clock:
                clock.setattr(loop, "time", lambda: 100.0)
                link.pause_writing()
                clock.setattr(loop, "time", lambda: 100.0 + seconds)
                link.resume_writing()
            return link.body_bytes_max

        assert [held_up_for(0.001) for _ in range(4)][-1] == WIDE_BODY_BYTES_MAX
        assert held_up_for(0.1) == WIDE_BODY_BYTES_MAX
        assert held_up_for(2) == WIDE_BODY_BYTES_MAX // 2
        assert [held_up_for(2) for _ in range(9)][-1] == ADAPTIVE_FRAME_BYTES_MIN
        link.close()


@pytest.mark.parametrize(("seconds", "most"), [(0.1, WIDE_BODY_BYTES_MAX), (5, BODY_BYTES_MAX)])
async def test_a_socket_that_never_blocks_gets_wide_frames_if_it_is_fast(
    seconds: float, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving() as server:
        link = (await server.dial()).link
        link.enable_wide_frames(wide_cipher_names())
        now = link._sample_began + seconds
        with monkeypatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "time", lambda: now)
            patch.setattr(link._transport, "write", lambda data: None)
            for _ in range(RATE_SAMPLE_BYTES // BODY_BYTES_MAX + 1):
                link.send(bytes(BODY_BYTES_MAX))
        assert link.body_bytes_max == most
        link.abort(ConnectionResetError())


async def test_the_system_holds_little_that_it_can_not_send_yet() -> None:
    async with serving() as server:
        link = (await server.dial()).link
        assert link._transport is not None
        sock = link._transport.get_extra_info("socket")
        assert sock.getsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT) == 64 * KIB
        link.close()


async def test_a_broken_rule_closes_the_link() -> None:
    async with serving() as server:
        there = await server.dial()
        there.link.send(b"bad")
        await asyncio.wait_for(there.link.closed, 5)
        assert isinstance(server.users[0].ended[0], WireDamaged)


async def test_another_version_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    async with serving() as server:
        # Each side compares against its own PROTOCOL. Patch the server's before it responds.
        original = Link._shake_hands

        def shake(link: Link) -> None:
            version = b"garage-lite rpc 2" if link._handshake._server is None else before
            monkeypatch.setattr(transport, "PROTOCOL", version)
            try:
                original(link)
            finally:
                monkeypatch.setattr(transport, "PROTOCOL", before)

        before = PROTOCOL
        monkeypatch.setattr(Link, "_shake_hands", shake)
        with pytest.raises(Unreachable, match="another version of the protocol"):
            await server.dial()


async def test_bytes_before_their_time_are_refused() -> None:
    """A client that does not wait for the server's handshake messages is rejected."""
    async with serving() as server:
        with server.raw() as sock:
            hello = Handshake(SECRET, CLIENT.secret, b"e" * 32, SERVER.node).opening
            sock.sendall(hello + b"x" * 112)
            answer = await asyncio.to_thread(_read_all, sock)
        assert len(answer) == 64
        await server.refused(1)


def test_an_address_that_cannot_be_had() -> None:
    with listening_socket(LOOPBACK) as sock:
        port = sock.getsockname()[1]
        with pytest.raises(StartupError, match=f"127.0.0.1:{port}: the address is already in use"):
            listening_socket(TcpAddress("127.0.0.1", port))
    with pytest.raises(StartupError, match="does not have that address"):
        listening_socket(TcpAddress("192.0.2.1", 0))


@pytest.fixture
def threads() -> Iterator[None]:
    """Encrypt in threads, as on a four-core machine such as a Raspberry Pi."""
    transport.cipher_in_threads(True)
    yield
    transport.cipher_in_threads(False)


@pytest.mark.tier("medium")
@pytest.mark.usefixtures("threads")
async def test_half_a_frame_keeps_no_thread_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    async with serving() as server, asyncio.timeout(30):
        link = (await server.dial()).link
        here = await server.first.get()
        assert link._sender is not None and here.link._receiver is not None
        opening = Mock(wraps=here.link._receiver.open_ready)
        monkeypatch.setattr(here.link._receiver, "open_ready", opening)
        frame = link._sender.seal(bytes(60_000))
        link._write(frame[:50_000])
        await asyncio.sleep(0.3)
        link._write(frame[50_000:])
        assert await here.bodies.get() == bytes(60_000)
        assert opening.call_count <= 3


@pytest.mark.usefixtures("threads")
async def test_what_a_thread_opens_while_the_peer_leaves_is_delivered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with serving() as server, asyncio.timeout(30):
        link = (await server.dial()).link
        here = await server.first.get()
        assert here.link._receiver is not None
        open_ready = here.link._receiver.open_ready

        def slowly() -> list[bytearray]:
            time.sleep(0.1)
            return open_ready()

        monkeypatch.setattr(here.link._receiver, "open_ready", slowly)
        link.send(bytes(60_000))
        link.close()
        await here.link.closed
        assert here.bodies.get_nowait() == bytes(60_000)
