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

from garage_lite.core.wire.address import Address, TcpAddress
from garage_lite.core.wire.peer_book import ADDRESSES_MAX

WILDCARDS: Final = ("::", "0.0.0.0")
_GLOBAL_SCOPE: Final = "00"
_UNSTABLE_FLAGS: Final = 0x01 | 0x08 | 0x20 | 0x40
"""The kernel's flags of a temporary, duplicate, deprecated and tentative IPv6 address."""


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
    """The addresses of one interface, and the IPv4 subnets that it reaches without a gateway."""

    hosts: tuple[str, ...]
    subnets: tuple[ipaddress.IPv4Network, ...]

    def includes(self, host: str) -> bool:
        return any(ipaddress.ip_address(host) in subnet for subnet in self.subnets)


def local_links(hosts: Sequence[str], route_table: str, if_inet6: str) -> tuple[LocalLink, ...]:
    """Group the machine's addresses by interface, given the text of /proc/net/route and if_inet6.

    Two interfaces in one subnet both get all IPv4 addresses of that subnet. An interface without an
    IPv4 subnet is left out.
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
    links = []
    for name, found in subnets.items():
        lines = [line for line in if_inet6.splitlines() if line.split()[-1:] == [name]]
        ipv6, link = machine_hosts("", "\n".join(lines)), LocalLink((), tuple(found))
        own = tuple(host for host in hosts if host in ipv6 or link.includes(host))
        links.append(link._replace(hosts=own))
    return tuple(link for link in links if link.hosts)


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
