"""Tests that nodes find each other by mDNS after all of their addresses have changed."""

from __future__ import annotations

from garage_lite.appliance.mdns import mesh_attributes, reconnect_peers
from garage_lite.core.net.lan.mdns import MdnsResponder
from garage_lite.core.wire.discovery.mdns import Neighbour, ServiceInfo
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.system import SystemClock
from tests.core.net.mesh.mesh_world import MeshNode, full_mesh, nodes
from tests.support.process import free_ports
from tests.support.waiting import until_async


def around(node: MeshNode, port: int) -> MdnsResponder:
    name = node.id.hex()[:8]
    offer = ServiceInfo(name, 80, mesh_attributes(node.running), ("127.0.0.9", "127.0.0.1"))
    return MdnsResponder(f"garage-{name}", lambda: offer, SystemClock(), port)


async def test_all_nodes_of_a_network_get_other_addresses_at_once() -> None:
    (port,) = free_ports(1)
    async with nodes(3, mode=AdmissionMode.EXPLICIT) as members:
        a, b, c = members
        for each in (b, c):
            await each.running.admission.admit(a.id)
            await a.running.connect_to(each.peer)
        await full_mesh(members)
        for each in members:
            await each.stop()
        for each in members:
            await each.start()  # on a new port that no peer knows
        heard = [around(each, port) for each in members]
        for one in heard:
            await one.start()
        try:
            await until_async(lambda: all(len(one.neighbours()) == 3 for one in heard), 30)
            assert not any(each.running.connected() for each in members)
            await reconnect_peers(a.running, heard[0].neighbours)
            await full_mesh(members)
        finally:
            for one in heard:
                await one.stop()


async def test_an_announcement_alone_does_not_identify_a_node() -> None:
    async with nodes(3, mode=AdmissionMode.EXPLICIT) as (a, b, liar):
        await b.running.admission.admit(a.id)
        await a.running.connect_to(b.peer)
        await b.stop()
        await until_async(lambda: not a.running.connected())
        facts = mesh_attributes(liar.running) | {"id": b.id.hex()[:8]}
        said = [
            Neighbour("liar", "liar", 80, ("127.0.0.1",), facts | {"rpc": port}, 0)
            for port in (facts["rpc"], "70000", "x", "")
        ]
        await reconnect_peers(a.running, lambda: said)
        assert not a.running.connected()
        assert not a.running.admission.admits(liar.id)
