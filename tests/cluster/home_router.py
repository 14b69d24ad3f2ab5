"""Simulates two homes on the internet: an appliance behind a router, and a friend's outside it.

The router runs real router software: Linux NAT, and miniupnpd to open ports. Each machine has a
second link that leads only to the test, which uses it to query the nodes.
"""

from __future__ import annotations

import itertools
import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.cluster.machines import Machine, connect_host, require_namespaces
from tests.support.waiting import until

INSIDE, GATEWAY = "192.168.77.2", "192.168.77.1"
OUTSIDE, FRIEND = "8.8.4.1", "8.8.4.9"
"""Public addresses, known only in these namespaces. The router maps no ports on private ones."""
INSIDE6, GATEWAY6, DEPRECATED6 = "2a01:e0a:1::20", "2a01:e0a:1::1", "2a01:e0a:1::10"
OUTSIDE6, FRIEND6 = "2a01:e0a:2::1", "2a01:e0a:2::9"

_HOMES = itertools.count()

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
        meta nfproto ipv4 oifname "outside" masquerade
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
secure_mode=yes
min_lifetime=1
uuid=00000000-0000-0000-0000-000000000001
upnp_table_name=filter
upnp_nat_table_name=filter
upnp_forward_chain=opened
upnp_nat_chain=opened_to
upnp_nat_postrouting_chain=opened_from
allow 1024-65535 {INSIDE}/24 1024-65535
deny 0-65535 0.0.0.0/0 0-65535
"""


PCP_ONLY = "enable_natpmp=yes\nenable_upnp=no\n"
UPNP_ONLY = "enable_natpmp=no\nenable_upnp=yes\n"
_NO_PCP = """
add chain inet filter input { type filter hook input priority 0; }
add rule inet filter input udp dport 5351 reject
"""
"""miniupnpd answers PCP over IPv6 whatever its settings say."""
_OUTAGE = """
add table inet outage
add chain inet outage forward { type filter hook forward priority -1; policy drop; }
"""


class HomeRouter:
    """miniupnpd and the firewall that it changes."""

    def __init__(self, directory: Path, name: str) -> None:
        self._directory, self.within = directory, ("ip", "netns", "exec", name)
        self._daemon: subprocess.Popen[bytes] | None = None

    def start(self, protocols: str) -> None:
        """Start without any mappings."""
        self.stop()
        rules, settings, log = (self._directory / name for name in ("rules", "settings", "log"))
        rules.write_text(f"flush ruleset{RULES}{'' if PCP_ONLY in protocols else _NO_PCP}")
        settings.write_text(protocols + SETTINGS)
        _run(*self.within, "nft", "-f", str(rules))
        with log.open("wb") as output:
            command = ["miniupnpd", "-d", "-f", str(settings), "-P", str(self._directory / "pid")]
            self._daemon = subprocess.Popen([*self.within, *command], stdout=output, stderr=output)
        until(
            lambda: "listening" in log.read_text().lower(), process=self._daemon, log=log.read_text
        )

    def use_address(self, address: str) -> None:
        """Replace the external IPv4 address."""
        _run(*self.within, "ip", "-4", "addr", "flush", "dev", "outside")
        _run(*self.within, "ip", "addr", "add", f"{address}/24", "dev", "outside")

    def cut(self) -> None:
        """Silently drop all packets between the home and the internet."""
        _run(*self.within, "nft", _OUTAGE)

    def heal(self) -> None:
        _run(*self.within, "nft", "delete table inet outage")

    def stop(self) -> None:
        if self._daemon is not None:
            self._daemon.terminate()
            self._daemon.wait()
            self._daemon = None


class Homes(NamedTuple):
    box: Machine
    """Unreachable from outside unless the router forwards a port to it."""
    friend: Machine
    router: HomeRouter


@contextmanager
def homes(
    directory: Path, protocols: str = PCP_ONLY, *, ipv6: bool = False, cabled: bool = True
) -> Iterator[Homes]:
    """Create both homes and the router. Requires root, nft and miniupnpd.

    A node asks the router only if it is started without GARAGE_LITE_ROUTER, which all tests set.
    Machines that are not `cabled` have no link to the test, so this machine's addresses stay as
    they are.
    """
    require_namespaces()
    mark = f"glh{os.getpid()}x{next(_HOMES)}"
    box, router, friend = names = [f"{mark}{kind}" for kind in ("b", "r", "f")]
    with ExitStack() as undo:
        for name in names:
            _add_namespace(undo, name)
        _add_home_network(box, router)
        _join((router, "outside", OUTSIDE), (friend, "home", FRIEND))
        if ipv6:
            _add_ipv6(box, router, friend)
        home_router = HomeRouter(directory, router)
        undo.callback(home_router.stop)
        home_router.start(protocols)
        if cabled:
            inside, outside = cable_to_test(undo, box, 1), cable_to_test(undo, friend, 2)
            yield Homes(inside, outside, home_router)
        else:
            inside, outside = (("ip", "netns", "exec", name) for name in (box, friend))
            yield Homes(Machine(INSIDE, inside), Machine(FRIEND, outside), home_router)


@contextmanager
def homes_with_routers(
    directories: Sequence[Path],
) -> Iterator[list[tuple[Machine, HomeRouter]]]:
    """Create a home for each directory, each behind its own router. None has a link to the test."""
    require_namespaces()
    internet, found = f"glh{os.getpid()}x{next(_HOMES)}", []
    with ExitStack() as undo:
        _add_namespace(undo, internet)
        _forward_packets(internet)
        for number, directory in enumerate(directories, 1):
            box, router = f"{internet}b{number}", f"{internet}r{number}"
            outside, provider = f"8.8.{10 + number}.2", f"8.8.{10 + number}.1"
            for name in (box, router):
                _add_namespace(undo, name)
            _add_home_network(box, router)
            _join((router, "outside", outside), (internet, f"line{number}", provider))
            _run("ip", "-n", router, "route", "add", "default", "via", provider)
            home_router = HomeRouter(directory, router)
            undo.callback(home_router.stop)
            home_router.start(PCP_ONLY)
            found.append((Machine(INSIDE, ("ip", "netns", "exec", box)), home_router))
        yield found


def _add_namespace(undo: ExitStack, name: str) -> None:
    _run("ip", "netns", "add", name)
    undo.callback(_run, "ip", "netns", "del", name)
    _run("ip", "-n", name, "link", "set", "lo", "up")
    _run("ip", "netns", "exec", name, "sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0")


def _add_home_network(box: str, router: str) -> None:
    _join((router, "inside", GATEWAY), (box, "home", INSIDE))
    _run("ip", "-n", box, "route", "add", "default", "via", GATEWAY)
    _forward_packets(router)


def _forward_packets(name: str) -> None:
    _run("ip", "netns", "exec", name, "sysctl", "-qw", "net.ipv4.ip_forward=1")


def _add_ipv6(box: str, router: str, friend: str) -> None:
    """Route IPv6 as homes do: without NAT, through the router's link-local address."""
    for name, end, address, *more in (
        (router, "inside", GATEWAY6),
        (router, "inside", "fe80::1"),
        (router, "outside", OUTSIDE6),
        (box, "home", INSIDE6),
        (box, "home", DEPRECATED6, "preferred_lft", "0"),
        (friend, "home", FRIEND6),
    ):
        _run("ip", "-n", name, "addr", "add", f"{address}/64", "dev", end, "nodad", *more)
    _run("ip", "-n", box, "-6", "route", "add", "default", "via", "fe80::1", "dev", "home")
    _run("ip", "-n", friend, "-6", "route", "add", "default", "via", OUTSIDE6)
    _run("ip", "netns", "exec", router, "sysctl", "-qw", "net.ipv6.conf.all.forwarding=1")


def _join(one: tuple[str, str, str], other: tuple[str, str, str]) -> None:
    """Connect two namespaces with a veth pair. Each end is (namespace, interface, address)."""
    peer = ("peer", "name", other[1], "netns", other[0])
    _run("ip", "link", "add", one[1], "netns", one[0], "type", "veth", *peer)
    for name, end, address in (one, other):
        _run("ip", "-n", name, "addr", "add", f"{address}/24", "dev", end)
        _run("ip", "-n", name, "link", "set", end, "up")


def cable_to_test(undo: ExitStack, name: str, number: int) -> Machine:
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
