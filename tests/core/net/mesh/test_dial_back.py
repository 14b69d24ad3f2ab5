"""Tests that peers dial back only the requesting node, at the addresses that it gives."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import TooBusy
from garage_lite.core.net.mesh.dial_back import DIAL_BACK, DIALS_MAX, DialBack, request_dial_backs
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from tests.core.net.mesh.mesh_world import MeshNode, address_of, full_mesh, nodes
from tests.core.net.unchecked_cluster import unchecked_cluster


def helped_by(node: MeshNode) -> DialBack:
    helper = DialBack(node.running.connector)
    node.running._endpoints.serve(DIAL_BACK, helper.handle)
    return helper


async def test_peers_tell_which_addresses_lead_here() -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        helped_by(b)  # c does not support dial-back and is skipped
        own, others = address_of(a), address_of(c)
        assert isinstance(own, TcpAddress) and isinstance(others, TcpAddress)
        closed = TcpAddress("127.0.0.1", 1)
        cluster = unchecked_cluster(a.id, Endpoints(), a.running)
        (answer,) = await request_dial_backs(cluster, [own, closed, others], a.running.round_trip)
        assert answer.peer == b.id.hex() and answer.seen == "127.0.0.1"
        assert [tried.reached for tried in answer.tried] == [True, False, False]
        assert "refused" in answer.tried[1].why_not, "nobody is there"
        assert "is not the" in answer.tried[2].why_not, "another node is there"
        await full_mesh([a, b, c])


async def test_invalid_and_excessive_dial_back_requests_are_refused() -> None:
    async with nodes(2) as (a, b):
        helper = helped_by(b)
        for nonsense in (None, "x", [5], ["x"], ["127.0.0.1:1"] * 99):
            with pytest.raises(WireDamaged):
                await helper.handle(RpcRequest(a.id, nonsense))
        helper._in_flight = DIALS_MAX
        with pytest.raises(TooBusy):
            await helper.handle(RpcRequest(a.id, []))
