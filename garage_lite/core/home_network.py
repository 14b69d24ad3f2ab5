"""Defines the home network: which clients belong to it, and from where an address works. No I/O.

It consists of the private address ranges, and of the /64 of each of the machine's IPv6 addresses.
The peers of the machine's VPN have the same rights. None of this replaces a password or the setup
code, because a hosted server may share its networks with strangers.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final, NamedTuple

_PRIVATE: Final = tuple(
    ip_network(text)
    for text in (
        *("127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "169.254.0.0/16"),
        *("::1/128", "fc00::/7", "fe80::/10"),
    )
)
_SHARED: Final = ip_network("100.64.0.0/10")
HOME_DOMAINS: Final = (
    *(".local", ".localhost", ".localdomain", ".lan", ".home", ".home.arpa", ".internal"),
    ".fritz.box",
)
"""The domains of mDNS and of home routers. The console accepts the machine's name below them, so
they must not include one whose users set the addresses, such as a dynamic DNS domain."""
VPN_DOMAIN: Final = ".ts.net"


class Reach(StrEnum):
    """From where an address works."""

    HOME = "home"
    VPN = "vpn"
    ANYWHERE = "anywhere"


class HomeNetwork(NamedTuple):
    """What a machine knows about its networks at one moment."""

    hosts: tuple[str, ...] = ()
    """The machine's addresses, with those that other devices at home reach first."""
    vpn_hosts: tuple[str, ...] = ()
    """Those of them that belong to a VPN."""
    routers: tuple[str, ...] = ()

    def reach(self, host: str) -> Reach:
        """Return from where an IP address or a host name works, as far as its form tells."""
        address = parse_ip(host)
        if address is None:
            name = host.lower().removesuffix(".")
            if "." not in name or name.endswith(HOME_DOMAINS):
                return Reach.HOME
            return Reach.VPN if name.endswith(VPN_DOMAIN) else Reach.ANYWHERE
        if str(address) in self.vpn_hosts or address in _SHARED:
            return Reach.VPN
        prefixes = (ip_network(f"{own}/64", strict=False) for own in self.hosts if ":" in own)
        is_home = any(address in network for network in (*_PRIVATE, *prefixes))
        return Reach.HOME if is_home else Reach.ANYWHERE

    def includes(self, client: str | None, own: str = "") -> bool:
        """Return whether the IP address `client` is at home or a peer of the machine's VPN.

        `own` is the address to which it has connected. An address of 100.64.0.0/10 counts only if
        that is in the same range. Otherwise it may be another customer of the provider.
        """
        if client is None or parse_ip(client) is None:
            return False
        if is_shared_address(client):
            return is_shared_address(own)
        network = self._replace(hosts=(*self.hosts, str(parse_ip(own) or "")))
        return network.reach(client) is not Reach.ANYWHERE


def is_proxied(headers: Iterable[str]) -> bool:
    """Return whether the names of a request's headers show that the real client is elsewhere."""
    return any(
        name.lower() == "forwarded" or name.lower().startswith("x-forwarded-") for name in headers
    )


def is_shared_address(host: str) -> bool:
    """Return whether an address is in the range of carrier-grade NAT, which Tailscale uses too."""
    address = parse_ip(host)
    return address is not None and address in _SHARED


def parse_ip(host: str | None) -> IPv4Address | IPv6Address | None:
    """Return an IP address without its scope and IPv4 mapping, or None for anything else."""
    try:
        found = ip_address((host or "").partition("%")[0])
    except ValueError:
        return None
    return (found.ipv4_mapped or found) if isinstance(found, IPv6Address) else found
