"""Reads the machine's IP addresses and default gateway from the Linux /proc file system."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.home_network import HomeNetwork
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.wire import interfaces
from garage_lite.core.wire.discovery.port_mapping import gateway_of, ipv6_gateway_of

_READ_BYTES_MAX: Final = MIB
NETWORK: Final = "/proc/self/net"
"""Target of the /proc/net link, which is hidden from a service that may see only its own
processes."""
_TUNNEL_TYPE: Final = "65534"
"""ARPHRD_NONE, the type of WireGuard's interfaces and of TUN devices."""
_TUNNEL_NAMES: Final = ("zt", "tap", "tun", "wg", "tailscale", "nebula")
"""For VPNs that emulate Ethernet, such as ZeroTier, and for systems that hide /sys."""


def machine_hosts(files: Files) -> list[str]:
    """Return the machine's IP addresses, except loopback and link-local ones.

    The list is empty if the system does not report them.
    """
    return interfaces.machine_hosts(
        _text(files, f"{NETWORK}/fib_trie"), _text(files, f"{NETWORK}/if_inet6")
    )


def stable_hosts(files: Files) -> list[str]:
    """Return the addresses of `machine_hosts` that last long enough to give them to peers."""
    return interfaces.stable_hosts(
        _text(files, f"{NETWORK}/fib_trie"), _text(files, f"{NETWORK}/if_inet6")
    )


def local_links(files: Files, hosts: Sequence[str]) -> tuple[interfaces.LocalLink, ...]:
    """Group the machine's addresses `hosts` by interface."""
    return interfaces.local_links(
        hosts, _text(files, f"{NETWORK}/route"), _text(files, f"{NETWORK}/if_inet6")
    )


def home_network(files: Files) -> HomeNetwork:
    """Return the machine's current view of its home network and its VPN."""
    hosts, ipv6_router = machine_hosts(files), ipv6_gateway(files)
    links = local_links(files, hosts)
    tunnels = [
        link.name
        for link in links
        if link.name.startswith(_TUNNEL_NAMES)
        or _text(files, f"/sys/class/net/{link.name}/type").strip() == _TUNNEL_TYPE
    ]
    routers = filter(None, (gateway(files), ipv6_router and "%".join(ipv6_router)))
    return interfaces.home_network(hosts, links, tunnels, list(routers))


def gateway(files: Files) -> str | None:
    """Return the IPv4 address of the default gateway, or None if there is none."""
    return gateway_of(_text(files, f"{NETWORK}/route"))


def ipv6_gateway(files: Files) -> tuple[str, str] | None:
    """Return the IPv6 address and the interface of the default gateway, if there is one."""
    return ipv6_gateway_of(_text(files, f"{NETWORK}/ipv6_route"))


def _text(files: Files, path: str) -> str:
    try:
        file = files.open(path, OpenMode.READ)
        try:
            return file.read_at(0, _READ_BYTES_MAX).decode("ascii", "replace")
        finally:
            file.close()
    except OSError:
        return ""
