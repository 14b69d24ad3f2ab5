"""Tests over real sockets that nodes form and restore a full mesh, and keep outsiders out."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.net.mesh import hello_exchange, relay
from garage_lite.core.net.mesh.link import WIDE_CIPHERS_FACT
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc import transport
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.peers import Endpoints, NotConnected
from garage_lite.core.net.rpc.session import JSON_API, CallTimedOut, RpcClient
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.tracing import Span, Tracer, current, step
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.cipher import SALSA
from garage_lite.core.wire.frames import BODY_BYTES_MAX, WIDE_BODY_BYTES_MAX, FrameSender
from garage_lite.core.wire.handshake import Handshake, HandshakeStep
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.net.mesh.mesh_world import (
    ANYWHERE,
    MESH_SECONDS_MAX,
    SECRET,
    MeshNode,
    address_of,
    full_mesh,
    nodes,
)
from tests.support.process import free_ports
from tests.support.waiting import until_async


async def test_connect_from_one_node_makes_a_full_mesh() -> None:
    async with nodes(4) as (a, *others):
        for other in others:
            await a.running.connect_to(other.peer)
        await full_mesh([a, *others])
        for one in (a, *others):
            for two in (a, *others):
                assert one is two or await one.can_call(two)


async def test_one_link_carries_calls_both_ways() -> None:
    async with nodes(2) as (a, b):
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        assert await a.can_call(b)
        assert await b.can_call(a)
        assert b.calls == [a.id]
        assert len(a.running._links.links_to(b.id)) == len(b.running._links.links_to(a.id)) == 1


async def test_wide_frames_are_sent_only_as_each_peer_supports_them() -> None:
    """The second node predates wide frames, and the third has no AES instructions."""
    async with nodes(3) as (a, old, slow):
        del old.running._local.facts[WIDE_CIPHERS_FACT]
        slow.running.publish_fact(WIDE_CIPHERS_FACT, lambda: [SALSA.name])
        for other in (old, slow):
            await a.running.connect_to(other.peer)
        content = random.Random(1).randbytes(1_000_000)
        for one, two, most in (
            (a, old, BODY_BYTES_MAX),
            (old, a, WIDE_BODY_BYTES_MAX),
            (a, slow, WIDE_BODY_BYTES_MAX),
            (slow, a, WIDE_BODY_BYTES_MAX),
        ):
            best = one.running._links.best(two.id)
            assert best is not None and best.link._sender is not None
            assert best.link._sender.body_bytes_max == most
            assert (await one.running.call(two.id, "echo", content)).payload == content


async def test_both_dial_at_once_and_keep_the_same_link() -> None:
    async with nodes(2) as (a, b):
        await asyncio.gather(a.running.connect_to(b.peer), b.running.connect_to(a.peer))
        best_a, best_b = a.running._links.best(b.id), b.running._links.best(a.id)
        assert best_a is not None
        assert best_b is not None
        assert best_a.name == best_b.name
        assert await a.can_call(b)


async def test_round_trips_skews_and_facts_are_known() -> None:
    async with nodes(2) as (a, b):
        assert a.running.round_trip(b.id) == float("inf")
        await a.running.connect_to(b.peer)
        await until_async(lambda: a.running.skews_us(), MESH_SECONDS_MAX)
        assert 0 < a.running.round_trip(b.id) < 1
        assert abs(a.running.skews_us()[0]) < 1_000_000
        (view,) = a.running.peers()
        assert view.node == b.id
        assert view.is_up
        assert view.address == address_of(b)
        assert view.facts["hostname"].startswith("host")
        assert view.seen_seconds_ago == 0


async def test_a_limit_holds_for_all_links_of_a_node() -> None:
    async with nodes(3) as among:
        a, b, c = among
        for other in (b, c):
            await a.running.connect_to(other.peer)
        a.running.set_rate_limit(lambda: 1)
        with contextlib.suppress(CallTimedOut):
            await a.running.call(b.id, "echo", None, timeout=0.5)
        with pytest.raises(CallTimedOut):
            await a.running.call(c.id, "echo", None, timeout=0.1)
        a.running.set_rate_limit(lambda: 0)
        assert await a.can_call(c)


async def test_a_call_to_nobody_fails_at_once() -> None:
    async with nodes(1) as (a,):
        with pytest.raises(NotConnected):
            await a.running.call(key_from_seed(b"9" * 32).node, "echo", 1)


async def test_a_restarted_node_is_found_again() -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        port = address_of(b)
        await b.stop()
        await until_async(lambda: b.id not in a.running.connected(), MESH_SECONDS_MAX)
        view = next(view for view in a.running.peers() if view.node == b.id)
        assert not view.is_up
        assert view.seen_seconds_ago is not None
        with pytest.raises(NotConnected):
            await a.can_call(b)
        await b.start(bound=port)
        await full_mesh([a, b, c])


@pytest.mark.tier("medium")
async def test_all_restart_at_once_and_one_address_is_enough() -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        kept = address_of(a)
        books = (b.running.book, c.running.book)
        await until_async(
            lambda: all(kept in book.addresses(a.id) for book in books), MESH_SECONDS_MAX
        )
        for node in (a, b, c):
            await node.stop()
        # b and c restart at new addresses that no peer knows.
        await b.start()
        await c.start()
        await a.start(bound=kept)
        await full_mesh([a, b, c])


async def test_a_restart_makes_nobody_seen_later_than_they_were() -> None:
    async with nodes(2) as (a, b):
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        await b.stop()
        await a.stop()
        saved_ms = int.from_bytes(a.kept.rows["peers_saved"], "big")
        rows = dict(a.kept.rows)
        # After a month, the node still knows which peer to dial, but not when it saw it.
        for days, seconds_ago in ((0.5, pytest.approx(43_200, abs=60)), (30, None)):
            earlier_ms = saved_ms - int(days * 86_400_000)
            a.kept.rows = rows | {"peers_saved": earlier_ms.to_bytes(8, "big")}
            await a.start()
            (view,) = a.running.peers()
            assert view.seen_seconds_ago == seconds_ago
            await a.stop()


async def test_what_a_peer_does_belongs_to_the_trace() -> None:
    ended: list[Span] = []
    tracer = Tracer(SystemClock(), SystemEntropy(), ended.append)

    async def request(caller: MeshNode, called: MeshNode) -> None:
        span = tracer.request("request", {}, None)
        assert span is not None
        with step(span, "RPC"):
            await caller.can_call(called)

    async with nodes(2) as (a, b):
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        assert await a.can_call(b)
        assert not b.spans
        await asyncio.create_task(request(a, b))
        (asking,), (answering,) = ended, b.spans
        assert answering.name == "Answer to echo" and answering.served
        assert (answering.trace, answering.parent) == (asking.trace, asking.id)
        assert current() is None


@pytest.mark.tier("medium")
async def test_peers_tell_of_a_changed_address() -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        await c.stop()
        await c.start()
        await full_mesh([a, b, c])
        await until_async(
            lambda: a.running.book.addresses(c.id)[0] == address_of(c), MESH_SECONDS_MAX
        )
        await until_async(
            lambda: b.running.book.addresses(c.id)[0] == address_of(c), MESH_SECONDS_MAX
        )


async def test_a_node_that_accepts_no_connection_works() -> None:
    async with nodes(3) as (a, b, c):
        await c.stop()
        await c.start(bound=None, bootstrap=(a.peer,))
        await a.running.connect_to(b.peer)
        await full_mesh([a, b, c])
        assert await a.can_call(c)
        assert await b.can_call(c)


@pytest.mark.tier("medium")
async def test_two_that_accept_no_connection_talk_through_a_third() -> None:
    async with nodes(3) as (hub, b, c):
        for node in (b, c):
            await node.stop()
            await node.start(bound=None, bootstrap=(hub.peer,))
        await full_mesh([hub, b, c])
        assert await b.can_call(c)
        assert await c.can_call(b)
        (view,) = [view for view in b.running.peers() if view.node == c.id]
        assert view.relayed
        assert view.address is None
        assert hub.running._relays.carried
        big = bytes(range(256)) * 4096 * 2
        reply = await b.running.call(c.id, "echo", big, timeout=20)
        assert reply.payload == big
        port = address_of(hub)
        await hub.stop()
        await until_async(
            lambda: not b.running.connected() and not c.running.connected(), MESH_SECONDS_MAX
        )
        with pytest.raises(NotConnected):
            await b.can_call(c)
        await hub.start(bound=port)
        await full_mesh([hub, b, c])
        assert await b.can_call(c)


@pytest.mark.tier("slow")
async def test_five_that_accept_no_connection_talk_through_one() -> None:
    async with nodes(6) as (hub, *others):
        for node in others:
            await node.stop()
            await node.start(bound=None, bootstrap=(hub.peer,))
        await full_mesh([hub, *others], seconds=60)
        for caller in others:
            for called in others:
                assert caller is called or await caller.can_call(called)


async def test_a_relay_ends_with_its_links() -> None:
    async with nodes(3) as (hub, b, c):
        for node in (b, c):
            await node.stop()
            await node.start(bound=None, bootstrap=(hub.peer,))
        await full_mesh([hub, b, c])
        await c.stop()
        await until_async(lambda: not hub.running._relays.carried, MESH_SECONDS_MAX)
        await until_async(lambda: set(b.running.connected()) == {hub.id}, MESH_SECONDS_MAX)
        best = hub.running._links.best(b.id)
        assert best is not None
        await until_async(lambda: best.session.is_idle, MESH_SECONDS_MAX)


async def test_what_a_node_does_not_relay(monkeypatch: pytest.MonkeyPatch) -> None:
    async def nothing() -> AsyncIterator[bytes]:
        yield b"hello"

    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        for target, message in (
            (key_from_seed(b"9" * 32).node, "not connected"),
            (a.id, "not connected"),
            (b"short", "no target node"),
            (None, "no target node"),
        ):
            with pytest.raises(PeerFailed, match=message):
                await b.running.call(a.id, "mesh/relay", target, stream=nothing())
        with pytest.raises(PeerFailed, match="no stream"):
            await b.running.call(a.id, "mesh/relay", c.id)
        monkeypatch.setattr(relay, "RELAYS_OF_ONE_MAX", 0)
        with pytest.raises(PeerFailed, match="limit of relayed connections"):
            await b.running.call(a.id, "mesh/relay", c.id, stream=nothing())
        assert not a.running._relays.carried


async def test_the_relay_learns_nothing_and_garbage_ends_the_link() -> None:
    async def garbage() -> AsyncIterator[bytes]:
        yield b"\0" * 64

    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        reply = await b.running.call(a.id, "mesh/relay", c.id, stream=garbage())
        assert reply.stream is not None
        assert [piece async for piece in reply.stream] == []
        await until_async(lambda: not a.running._relays.carried, MESH_SECONDS_MAX)
        assert await b.can_call(c)


@pytest.mark.tier("medium")
async def test_a_relayed_link_gives_way_to_a_direct_one() -> None:
    async with nodes(3) as (hub, b, c):
        await b.stop()
        await b.start(bound=None, bootstrap=(hub.peer,))
        port = address_of(c)
        await c.stop()
        await c.start(bound=None, bootstrap=(hub.peer,))
        await full_mesh([hub, b, c])
        await c.stop()
        await c.start(bound=port)
        await full_mesh([hub, b, c])
        await until_async(
            lambda: not any(view.relayed for view in b.running.peers()), MESH_SECONDS_MAX
        )


async def test_bootstrap_by_name_and_a_wrong_address_first() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nowhere = TcpAddress("127.0.0.1", closed.getsockname()[1])
        async with nodes(2) as (a, b):
            port = address_of(a)
            assert isinstance(port, TcpAddress)
            named = Peer(a.id, TcpAddress("localhost", port.port))
            await b.stop()
            await b.start(bootstrap=(Peer(a.id, nowhere), named))
            await full_mesh([a, b])


async def test_all_that_have_names_change_their_addresses_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    hosts: dict[str, str] = {}
    loop = asyncio.get_running_loop()
    asked = loop.getaddrinfo

    async def look_up(host: str, *more: Any, **options: Any) -> Any:
        return await asked(hosts.get(host, host), *more, **options)

    monkeypatch.setattr(loop, "getaddrinfo", look_up)
    async with nodes(3) as members:
        ports = [TcpAddress(f"home{at}.example", p) for at, p in enumerate(free_ports(3))]
        for network in (1, 2):
            for member in members:
                await member.stop()
            for at, (member, name) in enumerate(zip(members, ports, strict=True)):
                hosts[name.host] = f"127.0.{network}.{at + 1}"
                bound = TcpAddress(hosts[name.host], name.port)
                first = (Peer(members[0].id, ports[0]),) if at else ()
                await member.start(bound=bound, public=name, bootstrap=first)
            await full_mesh(members)


async def test_a_name_whose_address_has_changed_is_asked_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with nodes(2) as (home, away):
        port = address_of(home)
        assert isinstance(port, TcpAddress)
        loop, host = asyncio.get_running_loop(), port.host
        ask = loop.getaddrinfo

        async def name_service(name: str, *more: Any, **options: Any) -> Any:
            return await ask(host if name == "home.example" else name, *more, **options)

        monkeypatch.setattr(loop, "getaddrinfo", name_service)
        await away.stop()
        named = Peer(home.id, TcpAddress("home.example", port.port))
        await away.start(bound=None, bootstrap=(named,))
        await full_mesh([home, away])
        await home.stop()
        host = "127.0.0.2"
        await home.start(bound=TcpAddress(host, port.port))
        await full_mesh([home, away])


async def test_a_command_line_may_call_the_operations_alone() -> None:
    async with nodes(1) as (a,), RpcClient(a.peer, SECRET, SystemEntropy()) as client:
        assert await client.call(JSON_API, "hello") == "hello"
        for endpoint in ("echo", "mesh/gossip", "mesh/ping", "nothing"):
            with pytest.raises(PeerFailed, match="must be sent first"):
                await client.call(endpoint, None)
        assert not a.running.connected()


async def test_wrong_secret_says_so_on_both_sides(caplog: pytest.LogCaptureFixture) -> None:
    async with nodes(2) as (a, b):
        await b.stop()
        await b.start(network_key=b"x" * 32)
        with pytest.raises(Unreachable, match="rpc_secret"):
            await b.running.connect_to(a.peer)
        await until_async(
            lambda: "does not have this cluster's rpc_secret" in caplog.text, MESH_SECONDS_MAX
        )
        assert not a.running.connected()


async def test_a_connection_that_closes_or_stays_silent_is_not_blamed_on_the_secret(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transport, "HANDSHAKE_SECONDS", 0.2)
    caplog.set_level(logging.WARNING)
    async with nodes(2) as (a, b):
        place = address_of(a)
        assert isinstance(place, TcpAddress)
        _, port_check = await asyncio.open_connection(place.host, place.port)
        port_check.close()
        reader, silent = await asyncio.open_connection(place.host, place.port)
        assert await reader.read() == b""
        silent.close()
        await until_async(lambda: a.running.warnings.refused_links == 2, MESH_SECONDS_MAX)
        assert not caplog.messages
        monkeypatch.undo()
        with pytest.raises(Unreachable, match="it is not the node"):
            await b.running.connect_to(Peer(key_from_seed(b"9" * 32).node, place))
        assert [line for line in caplog.messages if "Refused" in line] == [
            "Refused a connection from 127.0.0.1: it expects another node at this address"
        ]


async def test_itself_is_no_peer() -> None:
    async with nodes(1) as (a,):
        with pytest.raises(InvalidArgument, match="itself"):
            await a.running.connect_to(a.peer)


async def test_one_identity_twice_is_told_to_both(caplog: pytest.LogCaptureFixture) -> None:
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        await full_mesh([a, b])
        copy = MeshNode(2, MeshSettings(SECRET, ANYWHERE))
        assert copy.id == b.id
        await copy.start()
        try:
            with pytest.raises(PeerFailed, match="Two nodes have the same identity"):
                await copy.running.connect_to(a.peer)
            await until_async(lambda: b.running.warnings.alarms, MESH_SECONDS_MAX)
            assert not copy.running.connected()
            assert await a.can_call(b)
            assert not b.running.warnings.has_duplicate_id(), "it was there first"
        finally:
            await copy.stop()
        lines = [line for line in caplog.text.splitlines() if "Two nodes have the same" in line]
        assert len(lines) == 2
        assert all(f"at {address_of(b)} and at 127.0.0.1:" in line for line in lines)


@pytest.mark.parametrize("who_calls", ["the twin", "the other"])
async def test_a_refused_duplicate_is_flagged_until_it_is_accepted(
    who_calls: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hello_exchange, "ACCEPTED_SECONDS", 0.2)
    async with nodes(2) as (a, b):
        await b.running.connect_to(a.peer)
        copy = MeshNode(2, MeshSettings(SECRET, ANYWHERE, bootstrap=(a.peer,)))
        await copy.start()
        try:
            await until_async(copy.running.warnings.has_duplicate_id, MESH_SECONDS_MAX)
            with pytest.raises(PeerFailed, match="Two nodes have the same identity"):
                await a.running.connector._dial_at(b.id, [address_of(copy)])
            assert copy.running.warnings.has_duplicate_id(), (
                "who calls and hangs up accepts nothing"
            )
            await b.stop()
            if who_calls == "the twin":
                await copy.running.connect_to(a.peer)
            else:
                await a.running.connect_to(copy.peer)
            await until_async(
                lambda: not copy.running.warnings.has_duplicate_id(), MESH_SECONDS_MAX
            )
            assert await a.can_call(copy)
        finally:
            await copy.stop()


async def test_another_protocol_version_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    key = key_from_seed(b"7" * 32)
    async with nodes(1) as (a,):
        place = address_of(a)
        assert isinstance(place, TcpAddress)
        reader, writer = await asyncio.open_connection(place.host, place.port)
        handshake = Handshake(SECRET, key.secret, b"e" * 32, a.id)
        writer.write(handshake.opening)
        while handshake.step is not HandshakeStep.DONE:
            message = await reader.readexactly(handshake.expected)
            writer.write(handshake.receive(message))
        assert handshake.keys is not None
        sender = FrameSender(handshake.keys.send_key, handshake.keys.send_nonce)
        writer.write(sender.seal(b"garage-lite rpc 999"))
        await until_async(
            lambda: "another version of the protocol" in caplog.text, MESH_SECONDS_MAX
        )
        assert key.node.hex()[:16] in caplog.text
        writer.close()


async def test_garbage_and_incomplete_handshakes_affect_no_peer(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.WARNING)
    async with nodes(2) as (a, b):
        place = address_of(a)
        assert isinstance(place, TcpAddress)
        for data in (b"", b"GET / HTTP/1.1\r\n\r\n", b"\0" * 63, b"\xff" * 10_000):
            _, writer = await asyncio.open_connection(place.host, place.port)
            writer.write(data)
            writer.close()
        await b.running.connect_to(a.peer)
        assert await b.can_call(a)
        await until_async(lambda: a.running.warnings.refused_links == 4, MESH_SECONDS_MAX)
        assert [line for line in caplog.messages if "Refused" in line] == [
            "Refused a connection from 127.0.0.1: it does not have this cluster's rpc_secret, or is"
            " not a Garage Lite node"
        ]


async def test_calls_end_when_the_mesh_stops() -> None:
    key = key_from_seed(b"1" * 32)
    mesh = Mesh(MeshSettings(SECRET, ANYWHERE), key, Endpoints(), SystemClock(), SystemEntropy())
    with pytest.raises(NotConnected):
        await mesh.call(key_from_seed(b"2" * 32).node, "echo", None)
