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
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.wire.discovery.dns import (
    ANY,
    PTR,
    SRV,
    TXT,
    DnsMessage,
    DnsQuestion,
    DnsRecord,
    Name,
    address_record,
    host_of,
    name_bytes,
    same_name,
    srv_data,
    target_of,
    txt_data,
    txt_of,
)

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
        self, message: DnsMessage, now_ms: int, *, legacy: bool = False
    ) -> list[MdnsResponse]:
        """Return the responses to a message. `legacy` means that its source was not the mDNS
        port."""
        if message.is_response:
            if self.is_conflict(message):
                if self.phase is MdnsPhase.PROBING:
                    self._number = self._number % NAMES_MAX + 1
                self._restart_probing(now_ms)
            return []
        if self.phase is MdnsPhase.PROBING:
            self._break_tie(message, now_ms)
            return []
        wanted = [record for record in self._records() if _is_wanted(record, message)]
        if not wanted:
            return []
        if legacy:
            records = tuple(replace(each, unique=False, ttl=LEGACY_TTL_S) for each in wanted)
            return [
                MdnsResponse(DnsMessage(message.questions, records, (), (), True, message.id), True)
            ]
        if not message.authority and now_ms - self._answered_ms < SECOND_MS:
            return []  # all hosts have just received the response
        self._answered_ms = now_ms
        additional = tuple(record for record in self._records() if record not in wanted)
        return [
            MdnsResponse(DnsMessage(answers=tuple(wanted), additional=additional, is_response=True))
        ]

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

    def _break_tie(self, message: DnsMessage, now_ms: int) -> None:
        """Break the tie between simultaneous probes for one name (RFC 6762, 8.2).

        The host with the greater addresses wins. The loser probes again after one second and then
        receives a conflicting response.
        """
        theirs = [record for record in message.authority if same_name(record.name, self.host)]
        if theirs and _order(theirs) > _order(self._addresses()):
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

    def received(self, message: DnsMessage, now_ms: int) -> None:
        """Update the cache from the service records of a response. Never raises."""
        if not message.is_response:
            return
        records = (*message.answers, *message.additional)
        for record in records:
            if record.type == SRV and same_name(record.name[1:], SERVICE):
                try:
                    self._update(record, records, now_ms)
                except GarageLiteError:
                    continue

    def _update(self, record: DnsRecord, records: Sequence[DnsRecord], now_ms: int) -> None:
        instance = record.name[0]
        if record.ttl == 0:
            self._entries.pop(instance, None)
            return
        port, target = target_of(record)
        hosts = [host_of(each) for each in records if same_name(each.name, target)]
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
