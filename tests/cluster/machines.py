"""Hosts for the nodes of a cluster: network namespaces joined by a bridge, or else loopback.

To the network, a namespace is a separate machine whose link can be cut. Creating one requires root.
Without root, all nodes run on loopback and no link can be cut.
"""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from tests.support.host_network import changing_addresses
from tests.support.requirements import unavailable

_CLUSTERS = itertools.count()


@dataclass(frozen=True)
class Machine:
    """A host that runs one node."""

    host: str
    """The address at which the test and the other machines reach this machine."""
    prefix: tuple[str, ...] = ()
    """Command prefix that runs a command on this machine."""
    cable: str = ""
    """Name of the interface at the bridge's end of this machine's link."""

    @property
    def can_be_cut(self) -> bool:
        return bool(self.cable)

    def cut(self) -> None:
        """Take the link down, so that packets are silently dropped."""
        _ip("link", "set", self.cable, "down")

    def heal(self) -> None:
        _ip("link", "set", self.cable, "up")


def can_make_namespaces() -> bool:
    if os.geteuid() != 0 or shutil.which("ip") is None:
        return False
    name = f"glprobe{os.getpid()}"
    if subprocess.run(["ip", "netns", "add", name], capture_output=True).returncode:
        return False
    _ip("netns", "del", name)
    return True


def require_namespaces() -> None:
    if not can_make_namespaces():
        unavailable("needs root and network namespaces")


@contextmanager
def machines(count: int) -> Iterator[list[Machine]]:
    """Provide `count` machines: network namespaces if possible, otherwise loopback."""
    if not can_make_namespaces():
        yield [Machine("127.0.0.1") for _ in range(count)]
        return
    with ExitStack() as undo:
        # The kernel removes a namespace asynchronously, so names and subnets are never reused.
        number = next(_CLUSTERS)
        mark = f"{os.getpid() % 100_000}{number:x}"
        subnet = f"10.{200 + os.getpid() % 50}.{(os.getpid() // 50 + number) % 256}"
        bridge = f"glb{mark}"
        _ip("link", "add", bridge, "type", "bridge")
        connect_host(undo, bridge, f"{subnet}.254/24")
        yield [_namespace(undo, bridge, mark, f"{subnet}.{n}") for n in range(1, count + 1)]


@contextmanager
def home_network(count: int) -> Iterator[list[Machine]]:
    """Provide `count` machines on a network that this machine is not part of. Requires root.

    This machine's addresses do not change, which would make running browsers abort their requests.
    """
    require_namespaces()
    mark = f"gll{os.getpid()}x{next(_CLUSTERS)}"
    switch, *names = (f"{mark}n{number}" for number in range(count + 1))
    with ExitStack() as undo:
        for name in (switch, *names):
            _ip("netns", "add", name)
            undo.callback(_ip, "netns", "del", name)
            _ip("-n", name, "link", "set", "lo", "up")
        _ip("-n", switch, "link", "add", "bridge0", "up", "type", "bridge", "mcast_snooping", "0")
        found = []
        for number, name in enumerate(names, 1):
            host, port = f"192.168.1.{10 + number}", f"port{number}"
            peer = ("peer", "name", "eth0", "netns", name)
            _ip("-n", switch, "link", "add", port, "type", "veth", *peer)
            _ip("-n", switch, "link", "set", port, "master", "bridge0", "up")
            _ip("-n", name, "link", "set", "eth0", "addrgenmode", "none")  # no late IPv6 address
            _ip("-n", name, "addr", "add", f"{host}/24", "dev", "eth0")
            _ip("-n", name, "link", "set", "eth0", "up")
            found.append(Machine(host, ("ip", "netns", "exec", name)))
        yield found


def connect_host(undo: ExitStack, interface: str, address: str) -> None:
    """Give a new interface of this machine one address, and let `undo` delete the interface."""

    def delete() -> None:
        with changing_addresses():
            _ip("link", "del", interface)

    undo.callback(delete)
    _ip("link", "set", interface, "addrgenmode", "none")  # no IPv6 address that appears later
    with changing_addresses():
        _ip("addr", "add", address, "dev", interface)
        _ip("link", "set", interface, "up")


def _namespace(undo: ExitStack, bridge: str, mark: str, host: str) -> Machine:
    number = host.rsplit(".", 1)[1]
    name, outside = f"gl{mark}n{number}", f"glv{mark}n{number}"
    _ip("netns", "add", name)
    undo.callback(_ip, "netns", "del", name)
    _ip("link", "add", outside, "type", "veth", "peer", "name", "eth0", "netns", name)
    _ip("link", "set", outside, "addrgenmode", "none")
    _ip("link", "set", outside, "master", bridge, "up")
    _ip("-n", name, "addr", "add", f"{host}/24", "dev", "eth0")
    _ip("-n", name, "link", "set", "eth0", "up")
    _ip("-n", name, "link", "set", "lo", "up")
    return Machine(host, ("ip", "netns", "exec", name), outside)


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, capture_output=True)
