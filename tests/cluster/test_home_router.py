"""Tests that a node opens a port on its home router, and that a remote peer uses it."""

from __future__ import annotations

import http.client
import re
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.pairing.invitation import decode
from tests.cluster.home_router import (
    GATEWAY,
    INSIDE6,
    OUTSIDE,
    PCP_ONLY,
    UPNP_ONLY,
    homes,
)
from tests.cluster.machines import Machine
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs
from tests.support.waiting import until

PORT = 3901

pytestmark = pytest.mark.timeout(300)


def is_let_in(machine: Machine, port: int, host: str = OUTSIDE) -> bool:
    """Return whether `machine` can connect to `port` on a public address."""
    code = f"import socket; socket.create_connection(({host!r}, {port}), 3)"
    command = [*machine.prefix, sys.executable, "-S", "-c", code]
    return subprocess.run(command, capture_output=True).returncode == 0


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path):
        super().__init__("localhost")
        self.path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)


class HomeNode(NodeProcess):
    """A node that finds its addresses by itself. The test reaches it through Unix sockets."""

    def __init__(self, directory, machine):
        directory.mkdir()
        super().__init__(directory)
        self.machine = machine
        text = re.sub(r"rpc_public_addr.*\n", "", self.config.read_text())
        text = re.sub(r"rpc_bind_addr.*", f'rpc_bind_addr = "[::]:{PORT}"', text)
        text = re.sub(r"rpc_secret.*", f'rpc_secret = "{"5e" * 32}"', text)
        self.config.write_text(re.sub(r"127\.0\.0\.1:", f"{directory}/", text))

    def _command(self):
        return [*self.machine.prefix, *super()._command()]

    def _connection(self):
        return UnixConnection(f"{self.directory}/{self.s3_port}")

    def _admin_connection(self):
        return UnixConnection(f"{self.directory}/{self.admin_port}")


@contextmanager
def two_homes(tmp_path, monkeypatch, protocols, *, ipv6=False):
    """Yield the homes, and a node in each that is not started yet."""
    require_programs("nft", "miniupnpd", "upnpc")
    monkeypatch.delenv("GARAGE_LITE_ROUTER")
    with homes(tmp_path, protocols, ipv6=ipv6, cabled=False) as places:
        box, friend = HomeNode(tmp_path / "b", places.box), HomeNode(tmp_path / "f", places.friend)
        try:
            yield places, box, friend
        finally:
            box.kill()
            friend.kill()


def router_address(machine):
    """Return the address that the dynamic DNS job of a node on `machine` gets from its router."""
    code = """
import asyncio, os
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.lan.routers import Routers
router = Routers(LocalFiles(), bytes(64), os.environ["PATH"]).ipv4()
print(asyncio.run(router.find_external_address()))
"""
    return subprocess.check_output([*machine.prefix, sys.executable, "-c", code], text=True).strip()


def invite(box):
    return box.asked("InviteClusterNode", {})


@pytest.mark.parametrize(
    ("protocols", "name"), [(PCP_ONLY, "PCP"), (UPNP_ONLY, "UPnP")], ids=["pcp", "upnp"]
)
def test_a_friend_comes_in_by_the_ports_that_the_router_opened(
    tmp_path, monkeypatch, protocols, name
):
    with two_homes(tmp_path, monkeypatch, protocols, ipv6=True) as (places, box, friend):
        box.start()
        friend.start()
        assert not is_let_in(places.friend, PORT, INSIDE6)
        assert invite(box)["addressScope"] == "ipv6"

        granted = box.asked("SetRouterPort", {"open": True})
        assert (granted["host"], granted["protocol"], granted["isPublic"]) == (OUTSIDE, name, True)
        assert granted["seconds"] > 600 and granted["pinhole"] == f"[{INSIDE6}]:{PORT}"
        assert box.asked("SetRouterPort", {"open": True}) == granted
        assert is_let_in(places.friend, PORT, INSIDE6)
        made = invite(box)
        invited = decode(made["joinString"]).addresses
        assert made["addressScope"] == "public" and TcpAddress(OUTSIDE, granted["port"]) in invited
        assert [each.host for each in invited if ":" in each.host] == [INSIDE6]
        (result,) = friend.asked(
            "ConnectClusterNodes",
            [f"{decode(made['joinString']).inviter.hex()}@{OUTSIDE}:{granted['port']}"],
        )
        assert result["success"]

        assert box.asked("SetRouterPort", {"open": False}) is None
        assert not is_let_in(places.friend, granted["port"])
        until(lambda: not is_let_in(places.friend, PORT, INSIDE6))


def test_upnp_with_a_taken_port_a_restart_and_a_private_address(tmp_path, monkeypatch):
    with two_homes(tmp_path, monkeypatch, UPNP_ONLY) as (places, box, _):
        box.start()
        assert invite(box)["addressScope"] == "local"
        other = ("upnpc", "-m", GATEWAY, "-a", GATEWAY, "5000", str(PORT), "TCP")
        subprocess.run([*places.router.within, *other], check=True, capture_output=True)
        spare = box.asked("SetRouterPort", {"open": True})["port"]
        assert spare != PORT and is_let_in(places.friend, spare)

        places.router.start(UPNP_ONLY)
        assert f"port {spare} of {OUTSIDE}" in box.cli("node", "open-port")
        assert is_let_in(places.friend, spare)

        assert router_address(places.box) == OUTSIDE

        places.router.use_address("100.64.0.7")
        places.router.start(UPNP_ONLY)
        with pytest.raises(AssertionError, match="no public address of its own"):
            box.asked("SetRouterPort", {"open": True})
        assert invite(box)["addressScope"] == "local"
