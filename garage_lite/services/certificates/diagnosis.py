"""Decides what is missing before a domain leads to this machine. No I/O.

The machine can only test from inside its own network. Many routers do not send such a connection
back in (NAT loopback), and some answer it with their own page. A failed connection to the router's
address therefore proves nothing, and the verdict says so.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from garage_lite.core.home_network import is_shared_address

_PRIVATE: Final = tuple(
    ip_network(text)
    for text in (
        *("0.0.0.0/8", "10.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12"),
        *("192.0.0.0/24", "192.168.0.0/16", "224.0.0.0/3", "::/8", "fc00::/7", "fe80::/9"),
        "ff00::/8",
    )
)
FORWARDING_HELPS: Final = frozenset(
    {"not_forwarded", "other_device", "router_untested", "other_server", "no_answer"}
)
"""The findings that a port mapping on the router may resolve."""


class Reply(StrEnum):
    """What a connection to one port of one address led to."""

    HERE = "here"
    OTHER = "other"
    """A server accepted the connection, but did not send this machine's token."""
    NONE = "none"
    UNTESTED = "untested"
    """This machine can't listen on the port, so it could not recognize itself."""
    PEER = "peer"
    """Another node of the cluster received the token."""


class Level(StrEnum):
    """The weight of a finding, from the lowest to the highest."""

    OK = "ok"
    NOTE = "note"
    """Something is missing, but the domain itself can work."""
    UNKNOWN = "unknown"
    PROBLEM = "problem"


@dataclass(frozen=True, slots=True)
class Observations:
    domain: str
    uses_dns_challenge: bool
    addresses: Sequence[str] | None
    """The domain's A and AAAA records, or None if the resolver failed."""
    wildcard_addresses: Sequence[str] | None
    """The same for a random name directly below the domain."""
    replies: Mapping[str, Mapping[int, Reply]]
    """By address and port, the HTTP port first."""
    own_addresses: Sequence[str]
    """The addresses of this machine's interfaces, the one towards the router first."""
    router_address: str | None = None
    """The router's external IPv4 address, if it tells it."""
    has_ipv6_failed: bool = False
    """Whether the resolver gave the A record but failed on the AAAA record."""

    @property
    def lan_address(self) -> str | None:
        return next((each for each in self.own_addresses if ":" not in each), None)

    @property
    def public_ipv4(self) -> str | None:
        """The address for the A record, if it is known."""
        here = (each for each in self.replies if Reply.HERE in self.replies[each].values())
        known = (self.router_address, *here, *self.own_addresses)
        return next((each for each in known if each and ":" not in each and is_public(each)), None)

    @property
    def public_ipv6(self) -> str | None:
        """The address for the AAAA record, if this machine has one."""
        own = [each for each in self.own_addresses if ":" in each and is_public(each)]
        return next(
            (each for each in own if each in (self.addresses or ())), own[0] if own else None
        )


@dataclass(frozen=True, slots=True)
class DomainFinding:
    code: str
    """The suffix of the text that explains it."""
    level: Level
    address: str = ""
    ports: tuple[int, ...] = ()
    expected: str = ""
    """The address that the record should have."""


class DnsRecord(NamedTuple):
    name: str
    type: str
    value: str | None
    """None if the machine does not know its public address."""
    optional: bool


def is_public(address: str) -> bool:
    found = ip_address(address)
    return not (is_shared_address(str(found)) or any(found in network for network in _PRIVATE))


def verdict(findings: Sequence[DomainFinding]) -> Level:
    return max((each.level for each in findings), key=list(Level).index)


def diagnose(seen: Observations) -> list[DomainFinding]:
    """Return at least one finding, the most serious first."""
    if seen.addresses is None:
        return [DomainFinding("resolver_failed", Level.UNKNOWN)]
    found = [] if seen.addresses else [DomainFinding("no_record", Level.PROBLEM)]
    for address in seen.addresses:
        found += _of_address(seen, address)
    if seen.addresses:
        found += _of_names(seen, seen.addresses)
    elif _is_behind_second_nat(seen):
        found.append(_second_nat(seen))
    return sorted(dict.fromkeys(found), key=lambda each: -list(Level).index(each.level))


def _of_names(seen: Observations, addresses: Sequence[str]) -> Iterator[DomainFinding]:
    if all(":" in address for address in addresses):
        yield DomainFinding("ipv6_only", Level.NOTE)
    if seen.has_ipv6_failed:
        yield DomainFinding("ipv6_unresolved", Level.UNKNOWN)
    if seen.wildcard_addresses is None:
        return
    if not seen.wildcard_addresses:
        yield DomainFinding("no_wildcard", Level.NOTE)
    elif others := [each for each in seen.wildcard_addresses if each not in addresses]:
        yield DomainFinding("other_wildcard", Level.NOTE, others[0])


def _of_address(seen: Observations, address: str) -> Iterator[DomainFinding]:
    replies = seen.replies[address]
    if untested := _ports(replies, Reply.UNTESTED):
        level = Level.NOTE if _are_optional(seen, address, untested) else Level.PROBLEM
        yield DomainFinding("port_unavailable", level, ports=untested)
        if len(untested) == len(replies):
            return
    is_here = address in seen.own_addresses or Reply.HERE in replies.values()
    if (shared := _ports(replies, Reply.PEER)) and (is_public(address) or seen.uses_dns_challenge):
        is_complete = not (failed := _ports(replies, Reply.NONE, Reply.OTHER))
        level = Level.OK if is_complete or _are_optional(seen, address, failed) else Level.UNKNOWN
        yield DomainFinding("other_node", level, address, shared)
    elif not is_public(address):
        yield _of_private_address(seen, address, is_here)
    elif ":" in address and not is_here:
        expected = seen.public_ipv6 or ""
        code = "stale_ipv6" if expected else "needless_ipv6"
        yield DomainFinding(code, Level.PROBLEM, address, expected=expected)
    elif address in seen.own_addresses:
        if failed := _ports(replies, Reply.NONE, Reply.OTHER):
            yield DomainFinding("blocked_here", Level.PROBLEM, address, failed)
        elif not untested:
            yield DomainFinding("own_address", Level.OK, address, tuple(replies))
    elif is_here:
        yield from _of_router_with_loopback(seen, address)
    else:
        yield _of_unconfirmed_address(seen, address)


def _of_private_address(seen: Observations, address: str, is_here: bool) -> DomainFinding:
    if not seen.uses_dns_challenge:
        code = "shared_address" if is_shared_address(address) else "private_address"
        return DomainFinding(code, Level.PROBLEM, address)
    if is_here:
        return DomainFinding("private_here", Level.OK, address)
    return DomainFinding("private_elsewhere", Level.PROBLEM, address)


def _of_router_with_loopback(seen: Observations, address: str) -> Iterator[DomainFinding]:
    """One port leads here, so the router has NAT loopback and silence on the other one is real."""
    replies = seen.replies[address]
    if reached := _ports(replies, Reply.HERE):
        yield DomainFinding("reached", Level.OK, address, reached)
    for reply, code, level in (
        (Reply.NONE, "not_forwarded", Level.PROBLEM),
        (Reply.OTHER, "other_device", Level.UNKNOWN),
    ):
        if ports := _ports(replies, reply):
            is_optional = _are_optional(seen, address, ports)
            yield DomainFinding(code, Level.NOTE if is_optional else level, address, ports)


def _of_unconfirmed_address(seen: Observations, address: str) -> DomainFinding:
    """A public IPv4 address that is not on an interface, and on which no port leads here."""
    replies = seen.replies[address]
    ports = tuple(replies)
    if address == seen.router_address:
        return DomainFinding("router_untested", Level.UNKNOWN, address, ports)
    if seen.public_ipv4 is not None:
        return DomainFinding("elsewhere", Level.PROBLEM, address, expected=seen.public_ipv4)
    if _is_behind_second_nat(seen):
        return _second_nat(seen)
    code = "other_server" if Reply.OTHER in replies.values() else "no_answer"
    return DomainFinding(code, Level.UNKNOWN, address, ports)


def _are_optional(seen: Observations, address: str, ports: tuple[int, ...]) -> bool:
    """With DNS-01, the HTTP port only redirects."""
    return seen.uses_dns_challenge and ports == tuple(seen.replies[address])[:1]


def _is_behind_second_nat(seen: Observations) -> bool:
    return seen.router_address is not None and not is_public(seen.router_address)


def _second_nat(seen: Observations) -> DomainFinding:
    address = seen.router_address or ""
    if is_shared_address(address):
        return DomainFinding("carrier_nat", Level.PROBLEM, address)
    return DomainFinding("double_nat", Level.UNKNOWN, address)


def _ports(replies: Mapping[int, Reply], *wanted: Reply) -> tuple[int, ...]:
    return tuple(port for port, reply in replies.items() if reply in wanted)


def records(seen: Observations) -> list[DnsRecord]:
    """Return the DNS records that the domain should have."""
    ipv4 = seen.public_ipv4
    if seen.uses_dns_challenge:
        private = (each.address for each in diagnose(seen) if each.code == "private_here")
        fallback = seen.lan_address if _is_behind_second_nat(seen) else None
        ipv4 = next((each for each in private if ":" not in each), ipv4 or fallback)
    names = (seen.domain, f"*.{seen.domain}")
    found = [DnsRecord(name, "A", ipv4, False) for name in names]
    if seen.public_ipv6 is not None:
        found += [DnsRecord(name, "AAAA", seen.public_ipv6, True) for name in names]
    return found
