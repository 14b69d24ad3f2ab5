"""Tests that an appliance opens a port on its home router, and that a remote peer uses it."""

from __future__ import annotations

import hashlib
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.pairing.invitation import decode
from tests.clients.conftest import need
from tests.cluster.admin_api import call
from tests.cluster.home_router import FRIEND, INSIDE, OUTSIDE, homes
from tests.cluster.machines import Machine, can_make_namespaces
from tests.cluster.processes import ClusterNode, ProcessCluster, start_together


def is_let_in(machine: Machine, port: int) -> bool:
    """Return whether `machine` can connect to `port` on the router's public address."""
    code = f"import socket; socket.create_connection(({OUTSIDE!r}, {port}), 2)"
    command = [*machine.prefix, sys.executable, "-c", code]
    return subprocess.run(command, capture_output=True).returncode == 0


@pytest.mark.timeout(300)
@pytest.mark.skipif(not can_make_namespaces(), reason="needs root and network namespaces")
def test_a_friend_comes_in_by_the_port_that_the_router_opened(tmp_path: Path) -> None:
    need("nft", "miniupnpd")
    secret = hashlib.sha256(str(tmp_path).encode()).hexdigest()
    nodes = []
    (tmp_path / "router").mkdir()
    with homes(tmp_path / "router") as places:
        for name, machine in places._asdict().items():
            (tmp_path / name).mkdir()
            nodes.append(ClusterNode(tmp_path / name, machine, 2, secret=secret))
            at_home = INSIDE if machine is places.box else FRIEND
            nodes[-1].configure(bind="0.0.0.0", public=f"{at_home}:{nodes[-1].rpc_port}")
        cluster = ProcessCluster(nodes)
        box, friend = nodes
        try:
            start_together(nodes)
            assert not is_let_in(places.friend, box.rpc_port)
            granted = call(box, "SetRouterPort", '{"open": true}')
            assert granted["host"] == OUTSIDE and granted["seconds"] > 600
            invited = decode(box.cli("node", "invite", "-q").strip()).addresses
            assert TcpAddress(OUTSIDE, granted["port"]) in invited
            friend.cli("node", "connect", f"{box.id()}@{OUTSIDE}:{granted['port']}")
            cluster.until(lambda: box.connections() == friend.connections() == 1)

            assert call(box, "SetRouterPort", '{"open": false}') is None
            assert not is_let_in(places.friend, granted["port"])
        finally:
            cluster.stop()
