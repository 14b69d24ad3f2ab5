"""Advertises this node's console and RPC port over mDNS, and finds its peers on the local network.

Replacing a router changes the addresses of all nodes behind it at once. The cluster's nodes then
find each other through their mDNS announcements. These are only hints: the handshake authenticates
the peer. mDNS is disabled if the console is reachable only from this machine.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final

from garage_lite import __version__
from garage_lite.core.disk.fs.interfaces import local_links, machine_hosts
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.lan.mdns import MdnsResponder
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.discovery.mdns import Neighbour, ServiceInfo
from garage_lite.web.console.state.context import Console

log = logging.getLogger(__name__)

RECONNECT_SECONDS: Final = 10.0
"""Interval between searches for disconnected peers."""
HOST_NAME: Final = "garage"
_LOCAL_ONLY_PREFIXES: Final = ("127.", "[::1]", "localhost", "/")


@contextlib.asynccontextmanager
async def advertising_mdns(
    console: Console, machine: str, ports: Iterable[tuple[str, int]]
) -> AsyncIterator[None]:
    """Run the mDNS responder and the search for peers while the context is active.

    `machine` is the host name. `ports` pairs each configured console address with its port.
    """
    open_ports = [port for address, port in ports if not address.startswith(_LOCAL_ONLY_PREFIXES)]
    if not open_ports:
        yield
        return
    port = 80 if 80 in open_ports else open_ports[0]
    instance = f"garage-lite {console.pairing.id.hex()[:8]}"

    def offer() -> ServiceInfo:
        node = console.node
        facts = {"v": __version__, "st": "new" if console.is_new else "ok"}
        if node is not None:
            facts |= mesh_attributes(node.admin.mesh)
        hosts = tuple(machine_hosts(console.files))
        return ServiceInfo(instance, port, facts, hosts, local_links(console.files, hosts))

    # A user who named the machine garage-attic will look for that name. Any other machine is
    # advertised as garage.
    name = machine if machine.startswith(HOST_NAME) else HOST_NAME
    console.mdns = MdnsResponder(name, offer, console.clock)
    await console.mdns.start()
    reconnect_task = asyncio.create_task(_reconnect_loop(console, console.mdns))
    try:
        yield
    finally:
        await cancel_and_wait(reconnect_task)
        await console.mdns.stop()
        console.mdns = None


def mesh_attributes(mesh: Mesh | None) -> dict[str, str]:
    """Return the attributes that a node advertises so that `reconnect_peers` can find it."""
    if mesh is None:
        return {}
    port = mesh.bound.port if isinstance(mesh.bound, TcpAddress) else 0
    return {"id": mesh.key.node.hex()[:8], "rpc": str(port)}


async def _reconnect_loop(console: Console, responder: MdnsResponder) -> None:
    while True:
        await asyncio.sleep(RECONNECT_SECONDS)
        mesh = console.node.admin.mesh if console.node is not None else None
        if mesh is not None:
            await reconnect_peers(mesh, responder.neighbours)


async def reconnect_peers(mesh: Mesh, heard: Callable[[], list[Neighbour]]) -> None:
    """Dial disconnected cluster nodes at the addresses advertised for them on the local network.

    `neighbours` is not called if all nodes are connected.
    """
    for view in mesh.peers():
        if view.is_up or not mesh.admission.admits(view.node):
            continue
        for place in [place for each in heard() for place in _rpc_addresses(each, view.node)]:
            try:
                await mesh.connect_to(Peer(view.node, place))
                break
            except GarageLiteError as error:
                log.debug("node %s was heard in vain: %s", view.node.hex()[:16], error)


def _rpc_addresses(heard: Neighbour, node: NodeId) -> list[TcpAddress]:
    """Return a neighbour's RPC addresses if it claims to be `node`."""
    port = heard.facts.get("rpc", "")
    if heard.facts.get("id") != node.hex()[:8] or not port.isdecimal() or int(port) > 65_535:
        return []
    return [TcpAddress(host, int(port)) for host in heard.hosts]
