"""Simulates two homes on the internet: an appliance behind a router, and a friend's outside it.

The router runs real router software: Linux NAT, and miniupnpd to open ports. Each machine has a
second link that leads only to the test, which uses it to query the nodes.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.cluster.machines import Machine, connect_host
from tests.waiting import until

INSIDE, GATEWAY = "192.168.77.2", "192.168.77.1"
OUTSIDE, FRIEND = "8.8.4.1", "8.8.4.9"
"""Public addresses, known only in these namespaces. The router maps no ports on private ones."""

RULES = """
table inet filter {
    chain forward {
        type filter hook forward priority 0; policy drop;
        ct state established,related accept
        iifname "inside" accept
        jump opened
    }
    chain prerouting {
        type nat hook prerouting priority -100;
        jump opened_to
    }
    chain postrouting {
        type nat hook postrouting priority 100;
        oifname "outside" masquerade
        jump opened_from
    }
    chain opened { }
    chain opened_to { }
    chain opened_from { }
}
"""
SETTINGS = f"""
ext_ifname=outside
listening_ip=inside
enable_natpmp=yes
enable_upnp=no
secure_mode=yes
uuid=00000000-0000-0000-0000-000000000001
upnp_table_name=filter
upnp_nat_table_name=filter
upnp_forward_chain=opened
upnp_nat_chain=opened_to
upnp_nat_postrouting_chain=opened_from
allow 1024-65535 {INSIDE}/24 1024-65535
deny 0-65535 0.0.0.0/0 0-65535
"""


class Homes(NamedTuple):
    box: Machine
    """Unreachable from outside unless the router forwards a port to it."""
    friend: Machine


@contextmanager
def homes(directory: Path) -> Iterator[Homes]:
    """Create both homes and the router. Requires root, nft and miniupnpd."""
    names = [f"glh{os.getpid()}{kind}" for kind in ("b", "r", "f")]
    box, router, friend = names
    with ExitStack() as undo:
        for name in names:
            _run("ip", "netns", "add", name)
            undo.callback(_run, "ip", "netns", "del", name)
            _run("ip", "-n", name, "link", "set", "lo", "up")
        _join((router, "inside", GATEWAY), (box, "home", INSIDE))
        _join((router, "outside", OUTSIDE), (friend, "home", FRIEND))
        _run("ip", "-n", box, "route", "add", "default", "via", GATEWAY)
        within = ("ip", "netns", "exec", router)
        _run(*within, "sysctl", "-qw", "net.ipv4.ip_forward=1")
        for name, text in (("rules", RULES), ("settings", SETTINGS)):
            (directory / name).write_text(text)
        _run(*within, "nft", "-f", str(directory / "rules"))
        with (directory / "log").open("wb") as log:
            daemon = subprocess.Popen(
                [*within, "miniupnpd", "-d", "-f", str(directory / "settings")],
                stdout=log,
                stderr=log,
            )
        undo.callback(daemon.wait)
        undo.callback(daemon.terminate)
        log = (directory / "log").read_text
        until(lambda: "Listening" in log(), process=daemon, log=log)
        yield Homes(_cabled(undo, box, 1), _cabled(undo, friend, 2))


def _join(one: tuple[str, str, str], other: tuple[str, str, str]) -> None:
    """Connect two namespaces with a veth pair. Each end is (namespace, interface, address)."""
    peer = ("peer", "name", other[1], "netns", other[0])
    _run("ip", "link", "add", one[1], "netns", one[0], "type", "veth", *peer)
    for name, end, address in (one, other):
        _run("ip", "-n", name, "addr", "add", f"{address}/24", "dev", end)
        _run("ip", "-n", name, "link", "set", end, "up")


def _cabled(undo: ExitStack, name: str, number: int) -> Machine:
    """Return a machine with its own link to the test."""
    network = f"10.{100 + os.getpid() % 100}.{os.getpid() // 100 % 256}.{4 * number}"
    here, there = (f"{network.rpartition('.')[0]}.{4 * number + end}" for end in (1, 2))
    cable = f"glh{os.getpid()}c{number}"
    _run("ip", "link", "add", cable, "type", "veth", "peer", "name", "test", "netns", name)
    connect_host(undo, cable, f"{here}/30")
    _run("ip", "-n", name, "addr", "add", f"{there}/30", "dev", "test")
    _run("ip", "-n", name, "link", "set", "test", "up")
    return Machine(there, ("ip", "netns", "exec", name))


def _run(*words: str) -> None:
    subprocess.run(words, check=True, capture_output=True)
