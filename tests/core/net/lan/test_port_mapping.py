"""Tests port mapping against a simulated gateway that supports PCP, NAT-PMP or neither."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from ipaddress import IPv4Address
from typing import cast

import pytest

from garage_lite.core.net.lan import port_mapping as router_module
from garage_lite.core.net.lan.port_mapping import NoRouter, PortMapper, Router
from garage_lite.core.wire.discovery.port_mapping import RouterRefused, gateway_of
from garage_lite.system import SystemEntropy
from tests.core.net.mesh.mesh_world import until

OUTSIDE = "8.8.4.4"
MAPPED = bytes(10) + b"\xff\xff"


class Gateway(asyncio.DatagramProtocol):
    """A fake gateway, written from the RFCs and independently of the code under test."""

    def __init__(self, pcp: bool, result: int = 0) -> None:
        self.pcp, self.result = pcp, result
        self.open: dict[int, int] = {}
        """Lifetime in seconds of each mapped port."""
        self.transport: asyncio.DatagramTransport | None = None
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
        if data[0] == 2:
            assert len(data) == 60 and data[1] == 1 and data[8:20] == MAPPED
            assert str(IPv4Address(data[20:24])) == "127.0.0.1"
            (seconds,) = struct.unpack("!I", data[4:8])
            nonce, protocol = data[24:36], data[36]
            inner, outer = struct.unpack("!HH", data[40:44])
            assert protocol == 6
            self.grant(inner, seconds)
            head = struct.pack("!BBBBII", 2, 0x81, 0, self.result, seconds, 7) + bytes(12)
            host = MAPPED + IPv4Address(OUTSIDE).packed
            return head + nonce + struct.pack("!B3xHH", 6, inner, outer + 1) + host
        if data == b"\0\0":
            return struct.pack("!BBHI", 0, 128, 0, 7) + IPv4Address(OUTSIDE).packed
        version, operation, _, inner, outer, seconds = struct.unpack("!BBHHHI", data)
        assert (version, operation) == (0, 2)
        self.grant(inner, seconds)
        return struct.pack("!BBHIHHI", 0, 130, self.result, 7, inner, outer, seconds)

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


@pytest.mark.parametrize("pcp", [True, False])
async def test_a_router_that_refuses_says_why(pcp: bool) -> None:
    async with router_of(Gateway(pcp, result=2)) as router:
        with pytest.raises(RouterRefused, match="does not allow"):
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
