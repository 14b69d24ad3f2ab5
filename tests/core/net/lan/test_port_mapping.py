"""Tests port mapping against a simulated gateway that supports PCP, NAT-PMP or neither."""

from __future__ import annotations

import asyncio
import struct
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from ipaddress import IPv4Address
from typing import cast

import pytest

from garage_lite.core.net.lan import port_mapping as router_module
from garage_lite.core.net.lan.port_mapping import NoRouter, PortMapper, Router
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.discovery.port_mapping import (
    Mapping,
    RouterRefused,
    gateway_of,
    has_lost_mappings,
    mapping_nonce,
)
from garage_lite.system import SystemEntropy
from tests.core.net.mesh.mesh_world import address_of, full_mesh, nodes, until

OUTSIDE = "8.8.4.4"
MAPPED = bytes(10) + b"\xff\xff"


class Gateway(asyncio.DatagramProtocol):
    """A fake gateway, written from the RFCs and independently of the code under test."""

    def __init__(self, pcp: bool, result: int = 0) -> None:
        self.pcp, self.result = pcp, result
        self.open: dict[int, int] = {}
        """Lifetime in seconds of each mapped port."""
        self.transport: asyncio.DatagramTransport | None = None
        self.epoch = 7
        self.epoch_queries = 0
        self.suggested: list[int] = []
        self.deaf = 0
        """Number of upcoming requests to drop."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self.deaf:
            self.deaf -= 1
            return
        assert self.transport is not None
        self.transport.sendto(b"\x01noise", addr)
        self.transport.sendto(self.answer(data), addr)

    def answer(self, data: bytes) -> bytes:
        if data[0] == 2 and not self.pcp:
            return struct.pack("!BBHI", 0, 128, 1, 7)
        if data[:2] == b"\2\0":
            assert len(data) == 24
            self.epoch_queries += 1
            return struct.pack("!BBBBII", 2, 0x80, 0, 0, 0, self.epoch) + bytes(12)
        if data[0] == 2:
            assert len(data) == 60 and data[1] == 1 and data[8:20] == MAPPED
            assert str(IPv4Address(data[20:24])) == "127.0.0.1"
            (seconds,) = struct.unpack("!I", data[4:8])
            nonce, protocol = data[24:36], data[36]
            inner, outer = struct.unpack("!HH", data[40:44])
            assert protocol == 6
            self.suggested.append(outer)
            self.grant(inner, seconds)
            head = struct.pack("!BBBBII", 2, 0x81, 0, self.result, seconds, self.epoch) + bytes(12)
            host = MAPPED + IPv4Address(OUTSIDE).packed
            return head + nonce + struct.pack("!B3xHH", 6, inner, outer + 1) + host
        if data == b"\0\0":
            self.epoch_queries += 1
            return struct.pack("!BBHI", 0, 128, 0, self.epoch) + IPv4Address(OUTSIDE).packed
        version, operation, _, inner, outer, seconds = struct.unpack("!BBHHHI", data)
        assert (version, operation) == (0, 2)
        self.grant(inner, seconds)
        return struct.pack("!BBHIHHI", 0, 130, self.result, self.epoch, inner, outer, seconds)

    def grant(self, port: int, seconds: int) -> None:
        if seconds and not self.result:
            self.open[port] = seconds
        else:
            self.open.pop(port, None)


@asynccontextmanager
async def router_of(gateway: Gateway) -> AsyncIterator[Router]:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(lambda: gateway, local_addr=("127.0.0.1", 0))
    try:
        port = transport.get_extra_info("sockname")[1]
        yield Router("127.0.0.1", SystemEntropy().token(12), port)
    finally:
        transport.close()


@pytest.mark.parametrize(("pcp", "outer"), [(True, 3902), (False, 3901)])
async def test_a_port_is_opened_and_closed(pcp: bool, outer: int) -> None:
    gateway = Gateway(pcp)
    async with router_of(gateway) as router:
        keeper = PortMapper(lambda: router, lambda: 3901)
        gateway.deaf = 1
        mapping = await keeper.open()
        assert (mapping.host, mapping.port, mapping.seconds) == (OUTSIDE, outer, 7200)
        assert keeper.mapping == mapping and gateway.open == {3901: 7200}
        await keeper.close()
        assert gateway.open == {}
        granted = keeper.mapping
        assert not granted


@pytest.mark.parametrize(
    ("pcp", "result", "reason"),
    [
        (True, 2, "do not allow"),
        (False, 2, "do not allow"),
        (True, 3, "does not understand"),
        (False, 3, "not connected"),
        (True, 4, "does not support"),
        (False, 4, "any more ports"),
        (True, 7, "not connected"),
        (True, 99, "error 99"),
    ],
)
async def test_a_router_that_refuses_says_why(pcp: bool, result: int, reason: str) -> None:
    async with router_of(Gateway(pcp, result)) as router:
        with pytest.raises(RouterRefused, match=reason):
            await router.map(3901)


async def test_it_is_asked_again_for_as_long_as_somebody_wants_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(router_module, "CHECK_SECONDS", 0.01)
    gateway, wanted = Gateway(True), [False]
    async with router_of(gateway) as router:
        keeper = PortMapper(lambda: router, lambda: 3901)
        keeper.start(lambda: wanted[0])
        await asyncio.sleep(0.05)
        assert gateway.open == {}
        wanted[0] = True
        await until(lambda: keeper.mapping)
        gateway.open.clear()
        keeper._due = 0.0
        await until(lambda: gateway.open)
        await keeper.stop()


async def test_one_that_is_silent_is_no_router(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router_module, "FIRST_WAIT_SECONDS", 0.01)
    gateway = Gateway(True)
    gateway.deaf = 99
    async with router_of(gateway) as router:
        with pytest.raises(NoRouter):
            await router.map(3901)
    assert gateway.deaf == 99 - router_module.TRIES
    nobody: Callable[[], None] = lambda: None  # noqa: E731
    with pytest.raises(NoRouter):
        await PortMapper(nobody, lambda: 3901).open()


def test_the_gateway_is_read_where_linux_shows_it() -> None:
    head = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
    lan = "eth0\t0001A8C0\t00000000\t0001\t0\t0\t100\t00FFFFFF\t0\t0\t0\n"
    wifi = "wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n"
    cable = "eth0\t00000000\tFE01A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n"
    assert gateway_of(head + lan + wifi + cable) == "192.168.1.254"
    assert gateway_of(head + lan) is None and gateway_of("") is None


@pytest.mark.parametrize("pcp", [True, False])
async def test_the_mapping_returns_after_the_router_restarts(pcp, monkeypatch) -> None:
    monkeypatch.setattr(router_module, "CHECK_SECONDS", 0.01)
    monkeypatch.setattr(router_module, "EPOCH_SECONDS", 0.0)
    gateway = Gateway(pcp)
    gateway.epoch = 86_400
    async with router_of(gateway) as router:
        mapper = PortMapper(lambda: router, lambda: 3901)
        await mapper.open()
        gateway.open.clear()
        gateway.epoch = 0
        mapper.start(lambda: True)
        await until(lambda: gateway.open)
        await mapper.stop()
    assert gateway.epoch_queries


@pytest.mark.parametrize(
    ("before", "now", "elapsed", "is_lost"),
    [
        (100, 160, 60, False),
        (100, 99, 0, False),
        (100, 3600, 3600, False),
        (100, 30, 60, True),
        (10, 500, 3000, True),
        (100, 9000, 60, True),
    ],
)
def test_an_epoch_that_does_not_follow_the_clock_means_a_restart(before, now, elapsed, is_lost):
    assert has_lost_mappings(before, now, elapsed) is is_lost


def test_the_nonce_depends_only_on_the_node_and_the_router() -> None:
    one, other = bytes(64), bytes(range(64))
    inputs = [(one, "10.0.0.1"), (one, "10.0.0.1"), (one, "10.0.0.2"), (other, "10.0.0.1")]
    nonces = {mapping_nonce(*each) for each in inputs}
    assert len(nonces) == 3 and {len(each) for each in nonces} == {12}


async def test_peers_and_invitations_get_the_granted_address(monkeypatch) -> None:
    monkeypatch.setattr(sys.modules[__name__], "OUTSIDE", "127.0.0.9")
    gateway, granted = Gateway(True), TcpAddress("127.0.0.9", 3902)
    async with router_of(gateway) as router, nodes(2) as (a, b):
        mesh = a.running
        await mesh.connect_to(Peer(b.running.key.node, address_of(b)))
        await full_mesh([a, b])
        before = mesh.published_addresses()
        mapper = PortMapper(lambda: router, lambda: 3901, mesh.announce_mapped_address)
        await mapper.open()
        assert (await mesh.invite(60)).addresses == (*before, granted)
        await until(lambda: granted in b.running.book.addresses(mesh.key.node))
        await mapper.close()
        assert gateway.suggested[0] == 3901 and gateway.suggested[-1] == granted.port
        assert (await mesh.invite(60)).addresses == before


def test_a_router_without_an_address_gives_none_to_announce() -> None:
    assert Mapping("0.0.0.0", 3901, 60).address is None
    assert Mapping("2001:db8::1", 3901, 60).address == TcpAddress("2001:db8::1", 3901)
