"""Parses this machine's IP addresses and selects those to advertise to peers. No I/O.

Linux lists the addresses in two files. /proc/net/fib_trie has IPv4 addresses as a leaf line
`|-- a.b.c.d` followed by `/32 host LOCAL`. /proc/net/if_inet6 has IPv6 addresses as 32 hex digits
followed by interface, prefix length, scope and flags.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Sequence
from typing import Final, NamedTuple

from garage_lite.core.home_network import HomeNetwork, Reach, is_shared_address
from garage_lite.core.wire.address import Address, TcpAddress
from garage_lite.core.wire.peer_book import ADDRESSES_MAX

WILDCARDS: Final = ("::", "0.0.0.0")
_GLOBAL_SCOPE: Final = "00"
_UNSTABLE_FLAGS: Final = 0x01 | 0x08 | 0x20 | 0x40
"""The kernel's flags of a temporary, duplicate, deprecated and tentative IPv6 address."""
_BRIDGES: Final = ("docker", "br-", "virbr", "lxcbr", "lxdbr", "incusbr", "podman", "cni")
"""How the names of the interfaces for containers and virtual machines begin."""


def machine_hosts(fib_trie: str, if_inet6: str) -> list[str]:
    """Return the machine's IP addresses, except loopback and link-local ones. Unparsable lines are
    skipped."""
    hosts: list[str] = []
    leaf = ""
    for line in fib_trie.splitlines():
        text = line.strip()
        if text.startswith("|-- "):
            leaf = text.removeprefix("|-- ")
        elif text == "/32 host LOCAL" and leaf not in hosts:
            hosts.append(leaf)
    for line in if_inet6.splitlines():
        fields = line.split()
        if len(fields) >= 6 and fields[3] == _GLOBAL_SCOPE and len(fields[0]) == 32:
            hosts.append(str(ipaddress.IPv6Address(bytes.fromhex(fields[0]))))
    return [host for host in hosts if not ipaddress.ip_address(host).is_loopback]


def stable_hosts(fib_trie: str, if_inet6: str) -> list[str]:
    """Like `machine_hosts`, but without the IPv6 addresses that will soon be gone, and with the
    others in an order that does not depend on when they were assigned."""
    lines = []
    for line in sorted(if_inet6.splitlines()):
        with contextlib.suppress(IndexError, ValueError):
            if not int(line.split()[4], 16) & _UNSTABLE_FLAGS:
                lines.append(line)
    return machine_hosts(fib_trie, "\n".join(lines))


class LocalLink(NamedTuple):
    """The addresses of one interface, and the subnets that it reaches without a gateway."""

    name: str
    hosts: tuple[str, ...]
    subnets: tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...]
    link_local: tuple[str, ...] = ()

    def includes(self, host: str) -> bool:
        if "%" in host:
            return host.partition("%")[2] == self.name
        return any(ipaddress.ip_address(host) in subnet for subnet in self.subnets)


def local_links(hosts: Sequence[str], route_table: str, if_inet6: str) -> tuple[LocalLink, ...]:
    """Group the machine's addresses by interface, given the text of /proc/net/route and if_inet6.

    Two interfaces in one subnet both get all IPv4 addresses of that subnet.
    """
    subnets: dict[str, list[ipaddress.IPv4Network]] = {}
    for fields in map(str.split, route_table.splitlines()[1:]):
        if len(fields) >= 8 and fields[2] == "00000000" and fields[7] != "00000000":
            try:
                base, mask = (ipaddress.IPv4Address(bytes.fromhex(fields[n])[::-1]) for n in (1, 7))
                subnet = ipaddress.IPv4Network(f"{base}/{mask}")
            except ValueError:
                continue
            subnets.setdefault(fields[0], []).append(subnet)
    ipv6: dict[str, list[ipaddress.IPv6Address]] = {}
    for fields in map(str.split, if_inet6.splitlines()):
        if len(fields) >= 6 and len(fields[0]) == 32 and fields[5] != "lo":
            ipv6.setdefault(fields[5], []).append(ipaddress.IPv6Address(bytes.fromhex(fields[0])))
    links = []
    for name in subnets | ipv6:
        link, addresses = LocalLink(name, (), tuple(subnets.get(name, ()))), ipv6.get(name, [])
        own = tuple(host for host in hosts if host in map(str, addresses) or link.includes(host))
        prefixes = (ipaddress.IPv6Network((each, 64), strict=False) for each in own if ":" in each)
        link_local = tuple(str(each) for each in addresses if each.is_link_local)
        links.append(LocalLink(name, own, (*link.subnets, *prefixes), link_local))
    return tuple(links)


def home_network(
    hosts: Sequence[str], links: Sequence[LocalLink], tunnels: Sequence[str], routers: Sequence[str]
) -> HomeNetwork:
    """Find the VPN's addresses among the machine's `hosts`, and put the home network's first.

    `tunnels` names the interfaces that look like a VPN's. One that leads to a router is not, since
    mobile modems look the same. An IPv6 router has its interface as the scope.
    """
    uplinks = {link.name for link in links if any(map(link.includes, routers))}
    names = {host: link.name for link in links for host in link.hosts}

    def is_vpn(host: str) -> bool:
        if HomeNetwork().reach(host) is Reach.ANYWHERE or names.get(host) in uplinks:
            return False
        # The kernel's files do not tell the interface of an IPv4 address that has no subnet.
        is_tunnel = names[host] in tunnels if host in names else bool(tunnels)
        return is_tunnel or is_shared_address(host)

    def rank(host: str) -> tuple[bool, ...]:
        name = names.get(host, "")
        return is_vpn(host), name not in uplinks, name.startswith(_BRIDGES)

    ordered = tuple(sorted(hosts, key=rank))
    bare = tuple(router.partition("%")[0] for router in routers)
    return HomeNetwork(ordered, tuple(filter(is_vpn, ordered)), bare)


def advertised_addresses(
    public: TcpAddress | None,
    bound: Address | None,
    subnet: str | None,
    machine: Sequence[str],
    link_host: str | None,
) -> tuple[TcpAddress, ...]:
    """Return the addresses at which peers should dial this node.

    The first of these that applies is used:

    - the configured `public` address
    - the bound address, unless it is a wildcard
    - the machine's addresses within `subnet`
    - the local address of the link to the peer (`link_host`)
    """
    if public is not None:
        return (public,)
    if not isinstance(bound, TcpAddress):
        return ()
    if bound.host not in WILDCARDS:
        return (bound,)
    if subnet is not None:
        network = ipaddress.ip_network(subnet, strict=False)
        hosts = [host for host in machine if ipaddress.ip_address(host) in network]
        return tuple(TcpAddress(host, bound.port) for host in hosts[:ADDRESSES_MAX])
    if link_host is None or link_host.startswith("fe80:"):
        return ()
    return (TcpAddress(link_host, bound.port),)
