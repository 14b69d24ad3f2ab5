"""Announcing this node and discovering others on the LAN by multicast DNS (RFC 6762, 6763).

A node claims the host name `garage.local`, or `garage-2.local` and so on if that is taken. It
advertises the service `_garage-lite._tcp` with a few public attributes. Claiming a name is a state
machine:

    PROBING      sends three probes, 250 ms apart; on a conflict, tries the next name
    ANNOUNCING   sends two announcements, one second apart
    SETTLED      responds to queries; on a conflict, returns to PROBING

This module does no I/O. It receives messages and the time, and returns messages to send.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from ipaddress import ip_address
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.wire.discovery.dns import (
    AAAA,
    ANY,
    NSEC,
    PTR,
    SRV,
    TXT,
    A,
    DnsMessage,
    DnsQuestion,
    DnsRecord,
    Name,
    address_record,
    host_of,
    name_bytes,
    nsec_record,
    same_name,
    srv_data,
    target_of,
    txt_data,
    txt_of,
)
from garage_lite.core.wire.interfaces import LocalLink

SERVICE: Final[Name] = ("_garage-lite", "_tcp", "local")
_ALL_SERVICES: Final[Name] = ("_services", "_dns-sd", "_udp", "local")
PROBES: Final = 3
PROBE_MS: Final = 250
ANNOUNCEMENTS: Final = 2
SECOND_MS: Final = 1000
HOST_TTL_S: Final = 120
OTHER_TTL_S: Final = 4500
LEGACY_TTL_S: Final = 10
"""TTL for legacy queriers, which send from another port and are not notified of changes."""
NAMES_MAX: Final = 99
NEIGHBOURS_MAX: Final = 64


class MdnsPhase(Enum):
    PROBING = "probing"
    ANNOUNCING = "telling"
    SETTLED = "settled"


@dataclass(frozen=True, slots=True)
class ServiceInfo:
    """The service data that a node advertises. It includes no secret and no cluster name."""

    instance: str
    """Service instance name, unique to this node."""
    port: int
    """Port of the console."""
    facts: dict[str, str]
    hosts: tuple[str, ...]
    """IP addresses."""
    links: tuple[LocalLink, ...] = ()
    """The networks that these addresses are on. Empty if the system does not report them."""

    def hosts_seen_from(self, source: str) -> tuple[str, ...]:
        """Return the addresses that are valid on the network of the address `source` (RFC
        6762, section 6.2), or all addresses if that network is unknown."""
        found = [host for link in self.links if link.includes(source) for host in link.hosts]
        return tuple(dict.fromkeys(found)) or self.hosts

    def is_on_link(self, source: str) -> bool:
        """Return whether the address `source` is on one of this machine's networks."""
        address = ip_address(source)
        if address.is_loopback or address.is_link_local or source in self.hosts:
            return True
        return any(link.includes(source) for link in self.links)


class MdnsResponse(NamedTuple):
    """A response, sent only to the querier if `unicast` is set and multicast otherwise."""

    message: DnsMessage
    unicast: bool = False


class Announcer:
    """The mDNS state machine that claims a name and responds to queries. A node has one."""

    def __init__(self, wanted: str, offer: ServiceInfo, now_ms: int) -> None:
        """`wanted` is the preferred host name, without `.local`."""
        self.offer = offer
        self.phase = MdnsPhase.PROBING
        self.due_ms = now_ms
        """Time at which `tick` next has a message to send. Unused in the SETTLED phase."""
        self._wanted = wanted
        self._number = 1
        self._sent = 0
        """Number of messages sent in the current phase."""
        self._answered_ms = now_ms - SECOND_MS

    @property
    def host(self) -> Name:
        suffix = "" if self._number == 1 else f"-{self._number}"
        return (f"{self._wanted}{suffix}", "local")

    def tick(self, now_ms: int) -> list[DnsMessage]:
        """Return the messages to multicast now."""
        if self.phase is MdnsPhase.SETTLED or now_ms < self.due_ms:
            return []
        self._sent += 1
        if self.phase is MdnsPhase.PROBING and self._sent <= PROBES:
            self.due_ms = now_ms + PROBE_MS
            probe = DnsQuestion(self.host, ANY, unicast=self._sent == 1)
            return [DnsMessage(questions=(probe,), authority=tuple(self._addresses()))]
        if self.phase is MdnsPhase.PROBING:
            self.phase, self._sent = MdnsPhase.ANNOUNCING, 1
        if self._sent >= ANNOUNCEMENTS:
            self.phase = MdnsPhase.SETTLED
        self.due_ms = now_ms + SECOND_MS
        return [self._announcement()]

    def goodbye(self) -> list[DnsMessage]:
        """Return the messages that withdraw this node's records from other hosts' caches."""
        if self.phase is MdnsPhase.PROBING:
            return []
        gone = tuple(replace(record, ttl=0) for record in self._records())
        return [DnsMessage(answers=gone, is_response=True)]

    def changed(self, offer: ServiceInfo, now_ms: int) -> None:
        """Announce new service data. If the addresses have changed, probe for the name again."""
        moved = offer.hosts != self.offer.hosts
        self.offer = offer
        if moved:
            self._restart_probing(now_ms)
        elif self.phase is not MdnsPhase.PROBING:
            self.phase, self._sent, self.due_ms = MdnsPhase.ANNOUNCING, 0, now_ms

    def received(
        self, message: DnsMessage, now_ms: int, *, legacy: bool = False, source: str | None = None
    ) -> list[MdnsResponse]:
        """Return the responses to a message from the address `source`.

        `legacy` means that it did not come from the mDNS port. Such a query is answered by unicast,
        and therefore only on the machine's own networks (RFC 6762, section 5.5).
        """
        if legacy and source is not None and not self.offer.is_on_link(source):
            return []
        if message.is_response:
            if self.is_conflict(message):
                if self.phase is MdnsPhase.PROBING:
                    self._number = self._number % NAMES_MAX + 1
                self._restart_probing(now_ms)
            return []
        if self.phase is MdnsPhase.PROBING:
            self._break_tie(message, now_ms, source)
            return []
        wanted = [record for record in self._records() if _is_wanted(record, message)]
        absent = _absent_types(self.host, self.offer.hosts)
        present = {ANY, *(record.type for record in self._addresses())}
        if any(same_name(q.name, self.host) and q.type not in present for q in message.questions):
            wanted += absent
        if not wanted:
            return []
        if legacy:
            records = tuple(replace(each, unique=False, ttl=LEGACY_TTL_S) for each in wanted)
            response = DnsMessage(message.questions, records, (), (), True, message.id)
            return [MdnsResponse(response, True)]
        if not message.authority and now_ms - self._answered_ms < SECOND_MS:
            return []  # all hosts have just received the response
        self._answered_ms = now_ms
        additional = tuple(record for record in (*self._records(), *absent) if record not in wanted)
        return [
            MdnsResponse(DnsMessage(answers=tuple(wanted), additional=additional, is_response=True))
        ]

    def for_network(self, message: DnsMessage, source: str) -> DnsMessage:
        """Return one of this node's messages as it is sent on the network of the address `source`:
        without the addresses of other networks, such as a container bridge or a VPN."""
        hosts = self.offer.hosts_seen_from(source)
        if hosts == self.offer.hosts:
            return message

        def valid(records: Iterable[DnsRecord]) -> Iterator[DnsRecord]:
            for record in records:
                if record.type == NSEC:
                    yield replace(record, data=_absent_types(record.name, hosts)[0].data)
                elif host_of(record) in (None, *hosts):
                    yield record

        return replace(
            message,
            answers=tuple(valid(message.answers)),
            authority=tuple(valid(message.authority)),
            additional=tuple(valid(message.additional)),
        )

    def is_conflict(self, message: DnsMessage) -> bool:
        """Return whether the message maps this node's host name to a foreign address."""
        own = {record.data for record in self._addresses()}
        return any(
            record.ttl and host_of(record) and record.data not in own
            for record in (*message.answers, *message.additional)
            if same_name(record.name, self.host)
        )

    def _restart_probing(self, now_ms: int) -> None:
        self.phase, self._sent, self.due_ms = MdnsPhase.PROBING, 0, now_ms + PROBE_MS

    def _break_tie(self, message: DnsMessage, now_ms: int, source: str | None) -> None:
        """Break the tie between simultaneous probes for one name (RFC 6762, 8.2).

        The host with the greater addresses wins. The loser probes again after one second and then
        receives a conflicting response.
        """
        theirs = [record for record in message.authority if same_name(record.name, self.host)]
        if all(host_of(record) in self.offer.hosts for record in theirs):
            return  # no probe for this name, or this node's own
        # Both hosts must compare the same records: those that were sent on their network.
        hosts = self.offer.hosts if source is None else self.offer.hosts_seen_from(source)
        if _order(theirs) > _order(address_record(self.host, each, HOST_TTL_S) for each in hosts):
            self._sent, self.due_ms = 0, now_ms + SECOND_MS

    def _announcement(self) -> DnsMessage:
        return DnsMessage(answers=tuple(self._records()), is_response=True)

    def _addresses(self) -> Iterator[DnsRecord]:
        for host in self.offer.hosts:
            yield address_record(self.host, host, HOST_TTL_S)

    def _records(self) -> Iterator[DnsRecord]:
        instance = (self.offer.instance, *SERVICE)
        yield DnsRecord(SERVICE, PTR, name_bytes(instance), OTHER_TTL_S)
        yield DnsRecord(_ALL_SERVICES, PTR, name_bytes(SERVICE), OTHER_TTL_S)
        yield DnsRecord(
            instance, SRV, srv_data(self.offer.port, self.host), HOST_TTL_S, unique=True
        )
        yield DnsRecord(instance, TXT, txt_data(self.offer.facts), OTHER_TTL_S, unique=True)
        yield from self._addresses()


def _absent_types(name: Name, hosts: Sequence[str]) -> list[DnsRecord]:
    """Return the NSEC record that lets a querier stop waiting for a type that the host lacks."""
    types = {AAAA if ":" in host else A for host in hosts}
    return [nsec_record(name, types, HOST_TTL_S)] if types else []


def _is_wanted(record: DnsRecord, message: DnsMessage) -> bool:
    """Return whether the message queries the record and does not list it as a known answer."""
    asked = any(
        question.type in (record.type, ANY) and same_name(question.name, record.name)
        for question in message.questions
    )
    return asked and not any(
        known.data == record.data
        and known.ttl * 2 >= record.ttl
        and known.type == record.type
        and same_name(known.name, record.name)
        for known in message.answers
    )


def _order(records: Iterable[DnsRecord]) -> list[tuple[int, bytes]]:
    return sorted((record.type, record.data) for record in records)


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A node that was discovered on the local network. None of its data is authenticated."""

    instance: str
    name: str
    """Host name, without `.local`."""
    port: int
    hosts: tuple[str, ...]
    facts: dict[str, str]
    until_ms: int = field(compare=False)


class Neighbours:
    """A cache of discovered nodes. It is bounded, so a flood of names can only evict entries."""

    def __init__(self) -> None:
        self._entries: dict[str, Neighbour] = {}

    @staticmethod
    def question() -> DnsMessage:
        return DnsMessage(questions=(DnsQuestion(SERVICE, PTR),))

    def received(self, message: DnsMessage, now_ms: int, source: str | None = None) -> None:
        """Update the cache from the service records of a response. Never raises.

        If a node lists the address `source` that the response came from, it is put first.
        """
        if not message.is_response:
            return
        records = (*message.answers, *message.additional)
        for record in records:
            if record.type == SRV and same_name(record.name[1:], SERVICE):
                try:
                    self._update(record, records, now_ms, source)
                except GarageLiteError:
                    continue

    def _update(
        self, record: DnsRecord, records: Sequence[DnsRecord], now_ms: int, source: str | None
    ) -> None:
        instance = record.name[0]
        if record.ttl == 0:
            self._entries.pop(instance, None)
            return
        port, target = target_of(record)
        hosts = [host_of(each) for each in records if same_name(each.name, target)]
        hosts.sort(key=lambda host: host != source)
        facts: dict[str, str] = {}
        for each in records:
            if each.type == TXT and same_name(each.name, record.name):
                facts = txt_of(each)
        until_ms = now_ms + 1000 * min(record.ttl, HOST_TTL_S)
        self._entries.pop(instance, None)
        self._entries[instance] = Neighbour(
            instance, target[0] if target else "", port, tuple(filter(None, hosts)), facts, until_ms
        )
        if len(self._entries) > NEIGHBOURS_MAX:
            del self._entries[next(iter(self._entries))]

    def now(self, now_ms: int) -> list[Neighbour]:
        """Return the unexpired entries, sorted by name."""
        living = [each for each in self._entries.values() if each.until_ms > now_ms]
        return sorted(living, key=lambda each: (each.name, each.instance))
