"""Tests port mapping against a simulated gateway that supports PCP, NAT-PMP or neither."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from garage_lite.core.net.lan import port_mapping as router_module
from garage_lite.core.net.lan.port_mapping import NoRouter, PortMapper
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.discovery.port_mapping import (
    Mapping,
    RouterRefused,
    gateway_of,
    has_lost_mappings,
    mapping_nonce,
)
from tests.core.net.lan.gateway import OUTSIDE, Gateway, router_of
from tests.core.net.mesh.mesh_world import address_of, full_mesh, nodes
from tests.support.waiting import until_async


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


async def test_a_mapping_is_renewed_while_it_is_needed(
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
        await until_async(lambda: keeper.mapping)
        gateway.open.clear()
        keeper._due = 0.0
        await until_async(lambda: gateway.open)
        await keeper.stop()


@pytest.mark.tier("medium")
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
        await until_async(lambda: gateway.open)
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
    monkeypatch.setattr("tests.core.net.lan.gateway.OUTSIDE", "127.0.0.9")
    gateway, granted = Gateway(True), TcpAddress("127.0.0.9", 3902)
    async with router_of(gateway) as router, nodes(2) as (a, b):
        mesh = a.running
        await mesh.connect_to(Peer(b.running.key.node, address_of(b)))
        await full_mesh([a, b])
        before = mesh.published_addresses()
        mapper = PortMapper(lambda: router, lambda: 3901, mesh.announce_mapped_address)
        await mapper.open()
        assert (await mesh.invite(60)).addresses == (*before, granted)
        await until_async(lambda: granted in b.running.book.addresses(mesh.key.node))
        await mapper.close()
        assert gateway.suggested[0] == 3901 and gateway.suggested[-1] == granted.port
        assert (await mesh.invite(60)).addresses == before


def test_a_router_without_an_address_gives_none_to_announce() -> None:
    assert Mapping("0.0.0.0", 3901, 60).address is None
    assert Mapping("2001:db8::1", 3901, 60).address == TcpAddress("2001:db8::1", 3901)
