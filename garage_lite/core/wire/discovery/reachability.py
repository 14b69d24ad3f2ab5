"""Tells which addresses work from other networks, and turns the results of dial-back tests into
advice on ports and routers. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum
from typing import NamedTuple

from garage_lite.core.home_network import HomeNetwork, Reach, is_shared_address, parse_ip
from garage_lite.core.wire.address import TcpAddress


class ReachableAddresses(NamedTuple):
    """The addresses that a node gives to a machine that has never connected to it."""

    addresses: tuple[TcpAddress, ...]
    is_local_only: bool
    """Whether none of them works from another network, except through a VPN."""

    @classmethod
    def of(cls, addresses: tuple[TcpAddress, ...]) -> ReachableAddresses:
        return cls(addresses, are_local(addresses))

    @property
    def scope(self) -> str:
        """Who can use them: "local", "ipv6" for networks that have IPv6, or "public"."""
        if self.is_local_only:
            return "local"
        return "ipv6" if are_local(a for a in self.addresses if ":" not in a.host) else "public"


class DialAttempt(NamedTuple):
    address: str
    reached: bool
    why_not: str


class DialBackResult(NamedTuple):
    """The result of one peer's attempts to connect to this node."""

    peer: str
    tried: tuple[DialAttempt, ...]
    seen: str | None
    """Source address of this node's outgoing connections, as seen by the peer."""


class ReachabilityStatus(Enum):
    REACHABLE = "reachable"
    """Reachable from the Internet."""
    REACHABLE_AT_HOME = "reachable_at_home"
    """Reachable from the local network. No peer was available to test from outside."""
    NOT_REACHABLE = "not_reachable"
    ALONE = "alone"
    """No peer was available for the test."""


class Advice(Enum):
    """The possible remedies, in the order in which to try them."""

    ALLOW_IPV6 = "allow_ipv6"
    """The machine has a public IPv6 address. It needs a firewall rule but no port forwarding."""
    FORWARD_PORT = "forward_port"
    SHARED_ADDRESS = "shared_address"
    """The provider shares one IPv4 address among customers, so port forwarding cannot work."""
    SET_PUBLIC_ADDRESS = "set_public_address"
    """Outgoing connections come from an address that the node does not advertise."""
    RELAY = "relay"
    """The cluster works anyway, because peers use the connections that this node opens."""


class Reachability(NamedTuple):
    verdict: ReachabilityStatus
    advice: tuple[Advice, ...]
    public_host: str | None
    """Public source address of the network's outgoing connections."""


def assess_reachability(
    own_hosts: Sequence[str], results: Sequence[DialBackResult], router_host: str | None = None
) -> Reachability:
    """Return the node's reachability and the applicable advice.

    `own_hosts` are the machine's IP addresses. `router_host` is the external address that the
    router reported, if it was queried.
    """
    if not results:
        return Reachability(ReachabilityStatus.ALONE, (), None)
    outside = [result for result in results if result.seen and is_public(result.seen)]
    seen = next((result.seen for result in outside), None)
    if any(tried.reached for result in outside for tried in result.tried):
        return Reachability(ReachabilityStatus.REACHABLE, (), seen)
    if not outside and any(tried.reached for result in results for tried in result.tried):
        return Reachability(ReachabilityStatus.REACHABLE_AT_HOME, (), None)
    return Reachability(
        ReachabilityStatus.NOT_REACHABLE, _advice(own_hosts, results, seen, router_host), seen
    )


def _advice(
    own_hosts: Sequence[str],
    results: Sequence[DialBackResult],
    seen: str | None,
    router_host: str | None,
) -> tuple[Advice, ...]:
    found = []
    if public_ipv6(own_hosts) is not None:
        found.append(Advice.ALLOW_IPV6)
    is_shared = any(is_shared_address(host) for host in own_hosts) or (
        router_host is not None and (not is_public(router_host) or router_host != (seen or ""))
    )
    found.append(Advice.SHARED_ADDRESS if is_shared else Advice.FORWARD_PORT)
    advertised = {
        tried.address.rpartition(":")[0].strip("[]") for a in results for tried in a.tried
    }
    if seen is not None and not is_shared and seen not in advertised:
        found.append(Advice.SET_PUBLIC_ADDRESS)
    return (*found, Advice.RELAY)


def is_public(host: str) -> bool:
    """Return whether the IP address is globally routable."""
    address = parse_ip(host)
    return address is not None and address.is_global


def is_local(host: str) -> bool:
    """Return whether an IP address or a host name has a meaning only in a private network."""
    if parse_ip(host) is not None:
        return not is_public(host)
    return HomeNetwork().reach(host) is not Reach.ANYWHERE


def are_local(addresses: Iterable[TcpAddress]) -> bool:
    return all(is_local(address.host) for address in addresses)


def public_ipv6(hosts: Iterable[str]) -> str | None:
    """Return the first globally routable IPv6 address."""
    return next((host for host in hosts if ":" in host and is_public(host)), None)
