"""Homes whose links to the other homes share one uplink, which is a token bucket in the kernel.

The test reaches each home by a second link without a limit, like a client on that home's LAN.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from tests.cluster.home_router import cable_to_test
from tests.cluster.machines import Machine, home_network
from tests.cluster.processes import ClusterNode
from tests.support.requirements import require_programs

QUEUE_MS = 200
"""The uplink drops a packet that would wait for longer than this."""


@dataclass(frozen=True)
class Home:
    machine: Machine
    """Its `host` is the address on the LAN."""
    public_host: str
    """The address at which the other homes reach it."""

    def serve_peers(self, node: ClusterNode) -> None:
        """Make a node on this home's machine use the uplink for its peers."""
        node.configure(bind=self.public_host, public=f"{self.public_host}:{node.rpc_port}")

    def limit(self, mbps: float) -> None:
        """Set the rate of the uplink."""
        bucket = ("tbf", "rate", f"{mbps}mbit", "burst", "32k", "latency", f"{QUEUE_MS}ms")
        self._tc("qdisc", "replace", "dev", "eth0", "root", *bucket)

    def limit_only_towards(self, other: Home, mbps: float) -> None:
        """Limit the traffic to one home and no other traffic, until the next call of `limit`."""
        parent = ("dev", "eth0", "parent", "1:")
        self._tc("qdisc", "replace", "dev", "eth0", "root", "handle", "1:", "htb")
        self._tc("class", "add", *parent, "classid", "1:1", "htb", "rate", f"{mbps}mbit")
        match = ("u32", "match", "ip", "dst", other.public_host)
        self._tc("filter", "add", *parent, *match, "classid", "1:1")

    def use_congestion_control(self, name: str) -> None:
        """Make later connections to the other homes use this algorithm of TCP."""
        network = f"{self.public_host.rpartition('.')[0]}.0/24"
        route = ("route", "replace", network, "dev", "eth0", "congctl", name)
        subprocess.run([*self.machine.prefix, "ip", *route], check=True)

    def sent_bytes(self) -> int:
        """Return the bytes that have left by the uplink, with their packet headers."""
        (queue,) = json.loads(self._tc("-s", "-j", "qdisc", "show", "dev", "eth0"))
        return queue["bytes"]

    def _tc(self, *words: str) -> bytes:
        return subprocess.check_output([*self.machine.prefix, "tc", *words])


@contextmanager
def homes_with_uplinks(count: int, mbps: float) -> Iterator[list[Home]]:
    """Provide `count` homes with an uplink of `mbps` each. Requires root."""
    with home_network(count) as places, ExitStack() as undo:
        require_programs("tc")
        homes = [
            Home(cable_to_test(undo, place.prefix[-1], number), place.host)
            for number, place in enumerate(places, 1)
        ]
        for home in homes:
            home.limit(mbps)
        yield homes
