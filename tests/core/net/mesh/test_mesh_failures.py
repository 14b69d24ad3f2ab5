"""Tests the mesh with unresponsive peers, half-open links, floods and malformed input."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Any

import pytest

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import MEMORY_MESSAGES_IN, MEMORY_WINDOWS_IN, MIB
from garage_lite.core.net.mesh.authorization import HELLO
from garage_lite.core.net.mesh.link import PING, wide_cipher_names
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.session import CallTimedOut, RpcClient, RpcRequest
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.hello import BOOT_BYTES, FACTS_BYTES_MAX, Hello
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.peer_book import PEERS_MAX
from garage_lite.system import SystemEntropy
from tests.core.net.mesh.mesh_world import (
    MESH_SECONDS_MAX,
    SECRET,
    MeshNode,
    address_of,
    full_mesh,
    nodes,
)
from tests.support.waiting import until_async


@pytest.fixture(autouse=True)
def quick_pings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("garage_lite.core.net.mesh.link.PING_SECONDS", 0.1)


class Proxy:
    """A TCP proxy. While `passing` is clear, connections stay open but nothing is forwarded."""

    def __init__(self) -> None:
        self.target = TcpAddress("127.0.0.1", 1)
        self.passing = asyncio.Event()
        self.passing.set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._writers: list[asyncio.StreamWriter] = []
        self._server: asyncio.Server | None = None

    async def start(self, target: Any) -> TcpAddress:
        self.target = target
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        return TcpAddress("127.0.0.1", self._server.sockets[0].getsockname()[1])

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            there = await asyncio.open_connection(self.target.host, self.target.port)
        except OSError:
            writer.close()
            return
        self._writers += [writer, there[1]]
        for source, sink in ((reader, there[1]), (there[0], writer)):
            task = asyncio.create_task(self._pass(source, sink))
            self._tasks.add(task)

    async def _pass(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(65536):
                await self.passing.wait()
                sink.write(data)
                await sink.drain()
        sink.close()

    async def stop(self) -> None:
        self.passing.set()
        assert self._server is not None
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for writer in self._writers:
            writer.transport.abort()
        await asyncio.sleep(0)


async def freeze(node: MeshNode) -> None:
    """Make the node stop responding to pings. It still sends its own."""

    async def silent(request: RpcRequest) -> Any:
        await asyncio.Event().wait()

    node.running._endpoints.handlers[PING] = silent


@pytest.mark.tier("medium")
async def test_a_silent_node_sinks_at_once_and_is_lost_soon() -> None:
    async with nodes(2, ping_seconds=0.5) as (a, b):
        await a.running.connect_to(b.peer)
        await until_async(lambda: a.running.round_trip(b.id) < 0.1, MESH_SECONDS_MAX)
        (first,) = a.running._links.links_to(b.id)
        (other_end,) = b.running._links.links_to(a.id)
        other_end.link.send = other_end.link.abort = lambda _: None  # like a suspended process
        await until_async(lambda: a.running.round_trip(b.id) > 0.2, MESH_SECONDS_MAX)
        assert b.id in a.running.connected()
        # A new link can be up between two polls, so the test watches the old one.
        await until_async(lambda: first not in a.running._links.links_to(b.id), 5)
        assert "stopped responding" in str(first.link.error)


@pytest.mark.tier("medium")
async def test_a_link_is_kept_while_anything_arrives_although_its_pings_are_late() -> None:
    async with nodes(2, ping_seconds=0.5) as (a, b):
        await a.running.connect_to(b.peer)
        (first,) = a.running._links.links_to(b.id)
        await freeze(b)
        await until_async(lambda: first.heartbeat.failures >= 4, MESH_SECONDS_MAX)
        assert first.link.is_up and await a.can_call(b)


@pytest.mark.tier("medium")
async def test_a_link_that_is_broken_in_one_direction_is_closed_at_both_ends() -> None:
    async with nodes(2, ping_seconds=0.3) as (a, b):
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        ends = [*a.running._links.links_to(b.id), *b.running._links.links_to(a.id)]
        ends[0].link.send = lambda _: None
        await until_async(lambda: all(end.link.closed.done() for end in ends), 5)
        assert "stopped responding" in str(ends[-1].link.error)


@pytest.mark.tier("medium")
async def test_a_busy_node_is_not_lost() -> None:
    async with nodes(2, ping_seconds=0.3) as (a, b):
        await a.running.connect_to(b.peer)

        pings = []

        async def busy(request: RpcRequest) -> Any:
            pings.append(request)
            raise PeerFailed("Busy", "this node is overloaded", 503)

        b.running._endpoints.handlers[PING] = busy
        await until_async(lambda: len(pings) >= 4, MESH_SECONDS_MAX)
        assert await a.can_call(b)
        assert len(a.running._links.links_to(b.id)) == 1


@pytest.mark.tier("medium")
async def test_a_half_open_link_is_noticed_and_replaced() -> None:
    async with nodes(2, ping_seconds=0.3) as (a, b):
        proxy = Proxy()
        try:
            await a.running.connect_to(Peer(b.id, await proxy.start(address_of(b))))
            await full_mesh([a, b])
            ends = [*a.running._links.links_to(b.id), *b.running._links.links_to(a.id)]
            proxy.passing.clear()
            # A new link can be up between two polls, so the test watches the old one.
            await until_async(lambda: all(end.link.closed.done() for end in ends), 5)
            assert any("stopped responding" in str(end.link.error) for end in ends)
            await full_mesh([a, b])
            assert await a.can_call(b)
        finally:
            await proxy.stop()


@pytest.mark.tier("medium")
async def test_a_restarted_node_is_taken_at_its_word_although_its_old_link_is_open() -> None:
    async with nodes(2, ping_seconds=60) as (a, b):
        proxy = Proxy()
        try:
            await a.running.connect_to(Peer(b.id, await proxy.start(address_of(b))))
            await full_mesh([a, b])
            proxy.passing.clear()
            await b.stop()
            await b.start()
            assert b.id in a.running.connected(), "it can't know yet"
            await b.running.connect_to(a.peer)
            assert await a.can_call(b)
            assert await b.can_call(a)
        finally:
            await proxy.stop()


async def test_no_call_takes_longer_than_configured() -> None:
    async with nodes(2, call_seconds_max=0.2) as (a, b):
        await a.running.connect_to(b.peer)
        await freeze(b)
        with pytest.raises(CallTimedOut, match=r"0\.2 s"):
            await a.running.call(b.id, PING, None)


@pytest.mark.parametrize(
    ("endpoint", "payload"),
    [
        ("mesh/gossip", None),
        ("mesh/gossip", [[], []]),
        ("mesh/gossip", ["all", [[b"x", 0, []]], []]),
        ("mesh/gossip", ["news", [[b"x" * 32, 0, []]] * (2 * PEERS_MAX + 1), []]),
        ("mesh/gossip", ["news", [], [[b"x" * 32, 1, 7]]]),
        ("mesh/alarm", 7),
        ("mesh/hello", {}),
        ("mesh/relay", "me"),
    ],
)
async def test_malformed_messages_are_refused_and_affect_no_peer(
    endpoint: str, payload: Any
) -> None:
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        with pytest.raises(PeerFailed):
            await b.running.call(a.id, endpoint, payload)
        assert await b.can_call(a)
        assert len(a.running.book.nodes) == 1


@pytest.mark.parametrize("fact", [b"x" * FACTS_BYTES_MAX, [["deep"] * 2000]])
async def test_a_peer_with_oversized_facts_is_refused(fact: Any) -> None:
    async with nodes(2, ping_seconds=0.3) as (a, b):
        b.running.publish_fact("much", lambda: fact)
        with pytest.raises(PeerFailed):
            await b.running.connect_to(a.peer)
        assert not a.running.connected()


async def test_a_flood_of_links_from_one_peer_leaves_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("garage_lite.core.net.mesh.link_table.SPARE_SECONDS", 0.2)
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        for _ in range(20):
            await b.running.connector.connect(a.peer)
        assert await a.can_call(b)
        await until_async(lambda: len(a.running._links.links_to(b.id)) == 1, MESH_SECONDS_MAX)
        await until_async(lambda: len(b.running._links.links_to(a.id)) == 1, MESH_SECONDS_MAX)
        assert await a.can_call(b)
        assert await b.can_call(a)


@pytest.mark.parametrize("greets", [True, False])
@pytest.mark.parametrize(
    ("sent", "why"),
    [
        (b"\0" * 100, "a frame was corrupted"),
        (b"\xff" * 100_000, "a frame of 4294967295 bytes exceeds the maximum length"),
    ],
)
async def test_garbage_after_the_handshake_is_told_in_one_line(
    sent: bytes, why: str, greets: bool, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    key = key_from_seed(b"9" * 32)
    async with nodes(2) as (a, good):
        await good.running.connect_to(a.peer)
        for _ in range(3):
            async with RpcClient(a.peer, SECRET, SystemEntropy(), key) as bad:
                if greets:
                    await bad.call(HELLO, Hello(bytes(BOOT_BYTES), 1, (), 0).to_wire())
                link = bad.session._link
                if "maximum length" in why:  # make the receiver expect wide frames
                    link.enable_wide_frames(wide_cipher_names())
                    link.send(b"\0")
                assert link._transport is not None
                link._transport.write(sent)
                await link.closed
        told = [each for each in caplog.records if each.levelno == logging.WARNING]
        assert len(told) == (3 if greets else 1)
        for line in (each.getMessage() for each in told):
            assert key.node.hex()[:16] in line and "127.0.0.1" in line and why in line
        assert await good.can_call(a)


async def test_a_non_member_with_the_secret_cannot_keep_nodes_out(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A removed node fails the hello exchange, but it can still open links and leave them open."""
    monkeypatch.setattr("garage_lite.core.net.rpc.listener.LINKS_MAX", 20)
    async with (
        nodes(3, mode=AdmissionMode.EXPLICIT) as (a, b, c),
        contextlib.AsyncExitStack() as stop,
    ):
        await a.running.admission.admit(b.id)
        await b.running.connect_to(a.peer)
        for _ in range(30):
            await stop.enter_async_context(RpcClient(a.peer, SECRET, SystemEntropy()))
        await a.running.admission.admit(c.id)
        await c.running.connect_to(a.peer)
        await full_mesh([a, b, c])
        assert len([line for line in caplog.messages if "too many connections" in line]) == 1


@pytest.mark.tier("medium")
async def test_a_peer_that_never_reads_is_lost_and_what_it_held_is_free(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The peer keeps sending requests and reads no responses. Other peers are still served."""
    caplog.set_level(logging.INFO)
    key = key_from_seed(b"9" * 32)
    async with nodes(2, ping_seconds=0.5) as (a, good):
        await good.running.connect_to(a.peer)
        async with RpcClient(a.peer, SECRET, SystemEntropy(), key) as deaf:
            await deaf.call(HELLO, Hello(bytes(BOOT_BYTES), 1, (), 0).to_wire())
            await until_async(lambda: key.node in a.running.connected(), MESH_SECONDS_MAX)
            link = deaf.session._link
            assert link._transport is not None
            link._transport.pause_reading()
            calls = [
                asyncio.create_task(deaf.call("echo", bytes(MIB - 100), timeout=30))
                for _ in range(3 * MEMORY_MESSAGES_IN // MIB)
            ]
            await until_async(lambda: a.calls.count(bytes(MIB - 100)) >= 3, MESH_SECONDS_MAX)
            assert await good.can_call(a)
            await until_async(lambda: key.node not in a.running.connected(), MESH_SECONDS_MAX)
            (line,) = (each for each in caplog.messages if "Lost node" in each)
            assert f"{key.node.hex()[:16]} at 127.0.0.1: the node stopped responding" in line
            budget = a.running._server.budget
            await until_async(
                lambda: budget.try_acquire(MEMORY_MESSAGES_IN, MEMORY_WINDOWS_IN), MESH_SECONDS_MAX
            )
            budget.release(MEMORY_MESSAGES_IN, MEMORY_WINDOWS_IN)
            assert await good.can_call(a)
            link.abort(Unreachable("the test is over"))
            for result in await asyncio.gather(*calls, return_exceptions=True):
                assert isinstance(result, NodeError)


@pytest.mark.tier("medium")
async def test_gossip_of_many_nodes_is_bounded() -> None:
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        for start in range(0, 2000, 500):
            told = [
                [n.to_bytes(32, "little"), 0, [["192.0.2.1:9", 0]]]
                for n in range(start + 1, start + 501)
            ]
            await b.running.call(a.id, "mesh/gossip", ["news", told, []])
        assert len(a.running.book.nodes) <= PEERS_MAX
        assert b.id in a.running.connected()
        assert await b.can_call(a)


async def test_false_alarms_do_not_fill_the_log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.ERROR)
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        for _ in range(50):
            await b.running.call(a.id, "mesh/alarm", "the sky is falling " * 1000)
        assert len(caplog.records) == 1
        assert len(caplog.records[0].getMessage()) <= 500
        assert list(a.running.warnings.alarms) == ["identity"]


async def test_ipv6_and_outgoing_address() -> None:
    try:
        server = await asyncio.start_server(lambda r, w: None, "::1", 0)
        server.close()
    except OSError:
        pytest.skip("no IPv6 here")
    bound = TcpAddress("::1", 0)
    async with nodes(2, bound=bound, bind_outgoing=True) as (a, b):
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        (view,) = b.running.peers()
        assert view.address == address_of(a)
        best = b.running._links.best(a.id)
        assert best is not None
        assert best.link.remote_host == "::1"


async def test_what_is_published_of_a_node() -> None:
    async with nodes(1, bound=TcpAddress("0.0.0.0", 0)) as (a,):
        bound = address_of(a)
        assert isinstance(bound, TcpAddress)
        assert a.running.published_addresses() == ()
        a.hosts = [f"10.0.0.{number}" for number in range(20)]
        first = TcpAddress("10.0.0.0", bound.port)
        assert a.running.published_addresses()[0] == first
        assert len(a.running.published_addresses()) == 8
        await a.stop()
        public = TcpAddress("home.example", 443)
        await a.start(public=public)
        assert a.running.published_addresses()[0] == public
        await a.stop()
        await a.start(public=None, subnet="10.0.0.16/30")
        assert a.running.published_addresses()[0].host == "10.0.0.16"


async def test_a_public_name_is_told_and_used() -> None:
    async with nodes(3) as (a, b, c):
        place = address_of(b)
        assert isinstance(place, TcpAddress)
        named = TcpAddress("localhost", place.port)
        await b.stop()
        await b.start(bound=place, public=named)
        await a.running.connect_to(Peer(b.id, place))
        await c.running.connect_to(a.peer)
        await full_mesh([a, b, c])
        assert named in c.running.book.addresses(b.id)
