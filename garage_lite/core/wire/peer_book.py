"""A node's address book of peers and its dial schedule, as pure state with time passed in.

For each node, a `PeerBook` holds the reported addresses and their freshness, the time of the next
dial, and when the node was last seen. Nodes exchange their books (`gossip`, `merge`). They send
ages instead of timestamps, so no clock has to be correct.

An address is as fresh as the last time that any node had a link to it or received it from its
owner. Only the freshest few are kept, and they are the same on every node. Two nodes that dial each
other simultaneously get two links, and `preferred_link` selects the one that both keep.

This module must not know about sockets or admission. Times are monotonic milliseconds.

    gossip = [ [node id, ms since it was seen, [[address, ms since it was good], ...]], ... ]
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.wire.address import Address, TcpAddress, parse_tcp_address
from garage_lite.core.wire.frames import WireDamaged

ADDRESSES_MAX: Final = 8
"""Maximum addresses per node, not counting configured ones. It covers LAN and public addresses,
IPv4, IPv6, a host name, and leftovers from the last address change."""
PEERS_MAX: Final = 256
"""The same as the maximum number of open links."""
HOST_CHARS_MAX: Final = 253
"""The longest DNS name."""
FORGET_MS: Final = 10 * 24 * 3_600_000
"""A node that no peer has seen for this long is forgotten, unless it is in the layout."""
DIAL_FIRST_MS: Final = 500
DIAL_MAX_MS: Final = 60_000
RELAYED_MS: Final = 120_000
"""Longest interval between direct dials of a node that is linked through a relay."""
RELAYED_PAIRS_MAX: Final = 32
"""Maximum number of relayed pairs that a node remembers or reports. They must fit into a ping."""
YIELD_MS: Final = 1_500
"""The node with the greater id waits this long before dialling, so that simultaneous dials are
rare."""


class AddressSource(IntEnum):
    """The origin of an address, most trusted first."""

    CONFIGURED = 0
    """From bootstrap_peers, `node connect` or discovery. Such addresses are kept forever."""
    FIRST_HAND = 1
    """Reported by the node itself, or used for a link to it."""
    GOSSIPED = 2
    """Reported by another node, or saved by this node before a restart."""


@dataclass(slots=True)
class AddressEntry:
    """The state of one address of a node."""

    source: AddressSource
    good_ms: int
    """When the address was last known to work."""
    failures: int = 0
    """Failed dials from this node since its last successful one."""


@dataclass(slots=True)
class PeerEntry:
    """The addresses and dial state of one peer."""

    addresses: dict[Address, AddressEntry] = field(default_factory=dict)
    seen_ms: int | None = None
    """When any node last had a link to this peer."""
    assumed_seen_ms: int | None = None
    """The value that `seen_ms` was given at the start, if the real time is earlier and unknown."""
    linked: frozenset[Address] | None = None
    """The addresses that the current link confirms, or None if there is no link."""
    relayed: bool = False
    """Whether the link goes through a relay. The peer is then still dialled occasionally."""
    last_reached: Address | None = None
    """The address of this node's last successful dial."""
    attempts: int = 0
    dial_at_ms: int = 0
    dialing: bool = False


class PeerBook:
    """Everything that the node `me` knows about its peers."""

    def __init__(self, me: NodeId) -> None:
        self._me = me
        self.nodes: dict[NodeId, PeerEntry] = {}
        self.layout_nodes: Callable[[], Collection[NodeId]] = tuple
        """Returns the nodes that are dialled however long they have been away."""
        self.relayed: dict[NodeId, int | None] = {}
        """The nodes whose last link went through a relay, with its start, or None if it is down."""

    # --- learning addresses

    def learn(
        self, node: NodeId, address: Address, source: AddressSource, now_ms: int, age_ms: int = 0
    ) -> bool:
        """Record that `node` was reachable at `address` `age_ms` ago. Return whether the address is
        new.

        A new address schedules a dial soon. Addresses of this node itself are ignored. At most
        PEERS_MAX peers are kept, unless they are configured.
        """
        if node == self._me:
            return False
        known = self.nodes.get(node) or self._add_peer(node, source)
        if known is None:
            return False
        good_ms = now_ms - age_ms
        entry = known.addresses.get(address)
        if entry is not None:
            entry.source = min(entry.source, source)
            entry.good_ms = max(entry.good_ms, good_ms)
            return False
        if source is not AddressSource.CONFIGURED and not _make_room_for_address(known, good_ms):
            return False
        known.addresses[address] = AddressEntry(source, good_ms)
        if known.linked is None or known.relayed:
            yielding = YIELD_MS if self._me > node and source is not AddressSource.CONFIGURED else 0
            known.attempts = 0
            known.dial_at_ms = now_ms + yielding
        return True

    def _add_peer(self, node: NodeId, source: AddressSource) -> PeerEntry | None:
        if len(self.nodes) >= PEERS_MAX and not self._make_room(source):
            return None
        known = self.nodes[node] = PeerEntry()
        return known

    def _make_room(self, source: AddressSource) -> bool:
        """Evict the unlinked node that has gone unseen the longest. Return whether a node may be
        added."""
        droppable = [
            (known.seen_ms if known.seen_ms is not None else -1, node)
            for node, known in self.nodes.items()
            if known.linked is None and not _is_configured(known)
        ]
        if not droppable:
            return source is AddressSource.CONFIGURED
        del self.nodes[min(droppable)[1]]
        return True

    def linked(
        self, node: NodeId, addresses: Iterable[Address], now_ms: int, relayed: bool = False
    ) -> None:
        """Record that a link to `node` is up and confirms these addresses."""
        known = self.nodes.setdefault(node, PeerEntry())
        known.linked = frozenset(addresses)
        if relayed and not known.relayed:
            # The node that opened the link could not dial, but the other one may be able to.
            known.dial_at_ms = now_ms + DIAL_FIRST_MS
            self.relayed[node] = now_ms
            if len(self.relayed) > RELAYED_PAIRS_MAX:
                del self.relayed[next(iter(self.relayed))]
        elif not relayed:
            self.relayed.pop(node, None)
        known.relayed = relayed
        known.seen_ms, known.attempts = now_ms, 0
        for address in known.linked:
            if address in known.addresses:
                known.addresses[address].good_ms = now_ms

    def lost(self, node: NodeId, now_ms: int, fraction: float) -> None:
        """Record that the last link to `node` closed. `fraction` (random, 0 to 1) adds jitter to
        the first dial."""
        known = self.nodes.get(node)
        if known is None or known.linked is None:
            return
        self._refresh(known, now_ms)
        known.linked = None
        known.relayed = False
        if node in self.relayed:
            self.relayed[node] = None
        known.attempts = 0
        yielding = YIELD_MS if self._me > node else 0
        known.dial_at_ms = now_ms + yielding + int(DIAL_FIRST_MS * fraction)

    def _refresh(self, known: PeerEntry, now_ms: int) -> None:
        if known.linked is not None:
            known.seen_ms = now_ms
            for address in known.linked:
                if address in known.addresses:
                    known.addresses[address].good_ms = now_ms

    # --- dialling

    def due(self, now_ms: int) -> list[NodeId]:
        """Return the nodes to dial now."""
        return [
            node
            for node, known in self.nodes.items()
            if self._needs_dial(known) and known.dial_at_ms <= now_ms
        ]

    def next_due_ms(self) -> int | None:
        """Return the time of the next scheduled dial, if any."""
        return min((k.dial_at_ms for k in self.nodes.values() if self._needs_dial(k)), default=None)

    @staticmethod
    def _needs_dial(known: PeerEntry) -> bool:
        """Return whether a peer needs a dial. One without a known address may still be reachable
        through a relay."""
        if known.linked is not None:
            return known.relayed and not known.dialing and bool(known.addresses)
        return not known.dialing

    def has_tried_all(self) -> bool:
        """Return whether every known node is linked or has had a failed dial."""
        return all(known.linked is not None or known.attempts for known in self.nodes.values())

    def addresses(self, node: NodeId) -> list[Address]:
        """Return a node's addresses in dial order: fewest failures first, then the one that was
        reached last, then most recently working."""
        known = self.nodes.get(node)
        if known is None:
            return []
        ranked = sorted(
            known.addresses.items(),
            key=lambda item: (
                item[1].failures,
                item[0] != known.last_reached,
                -item[1].good_ms,
                item[1].source,
                str(item[0]),
            ),
        )
        return [address for address, _ in ranked]

    def dialing(self, node: NodeId) -> None:
        self.nodes[node].dialing = True

    def reached(self, node: NodeId, address: Address) -> None:
        """Record a successful dial to `address`."""
        known = self.nodes.get(node)
        if known is not None:
            known.dialing = False
            known.last_reached = address
            if address in known.addresses:
                known.addresses[address].failures = 0

    def failed(
        self, node: NodeId, tried: Collection[Address] | None, now_ms: int, fraction: float
    ) -> None:
        """Record a failed dial and schedule the next one with exponential backoff.

        `tried` holds the addresses that failed, or is None if the node was reached but rejected the
        link. `fraction` (random, 0 to 1) selects a point in the second half of the backoff
        interval. The delay is short if a new address was learned in the meantime.
        """
        known = self.nodes.get(node)
        if known is None:
            return
        known.dialing = False
        for address in tried or ():
            if address in known.addresses:
                known.addresses[address].failures += 1
        known.attempts += 1
        pause = backoff(known.attempts, DIAL_FIRST_MS, RELAYED_MS if known.relayed else DIAL_MAX_MS)
        if tried is not None and not known.addresses.keys() <= set(tried):
            pause = DIAL_FIRST_MS
        known.dial_at_ms = now_ms + int(pause * (0.5 + fraction / 2))

    # --- gossip

    def gossip(self, now_ms: int, only: Collection[NodeId] | None = None) -> list[Any]:
        """Return the gossip for peers: the nodes that have been seen, with their addresses.

        If `only` is given, other nodes are left out.
        """
        entries = []
        for node in sorted(self.nodes if only is None else self.nodes.keys() & set(only)):
            known = self.nodes[node]
            self._refresh(known, now_ms)
            if known.seen_ms is None or self._is_expired(node, now_ms - known.seen_ms):
                continue
            aged_addresses = [
                [str(address), max(now_ms - entry.good_ms, 0)]
                for address, entry in known.addresses.items()
                if isinstance(address, TcpAddress)
            ]
            freshest = sorted(aged_addresses, key=lambda entry: (entry[1], entry[0]))[
                :ADDRESSES_MAX
            ]
            entries.append([node, max(now_ms - known.seen_ms, 0), freshest])
        return entries

    def merge(self, gossip: Any, now_ms: int, is_allowed: Callable[[NodeId], bool]) -> set[NodeId]:
        """Merge a peer's gossip about the nodes for which `is_allowed` is true.

        Return the nodes with new information, which should be gossiped on. Raises WireDamaged if
        the gossip is invalid or too large, in which case nothing is merged.
        """
        updated: set[NodeId] = set()
        for node, seen_age_ms, aged_addresses in read_gossip(gossip):
            if node == self._me or not is_allowed(node) or self._is_expired(node, seen_age_ms):
                continue
            for address, age_ms in aged_addresses:
                if self.learn(node, address, AddressSource.GOSSIPED, now_ms, age_ms):
                    updated.add(node)
            known = self.nodes.get(node) or self._add_peer(node, AddressSource.GOSSIPED)
            if known is not None:
                seen_ms = now_ms - seen_age_ms
                if known.seen_ms is None:
                    updated.add(node)
                known.seen_ms = seen_ms if known.seen_ms is None else max(known.seen_ms, seen_ms)
        return updated

    # --- expiry

    def forget(self, node: NodeId) -> None:
        """Drop a node that was removed from the cluster."""
        self.nodes.pop(node, None)
        self.relayed.pop(node, None)

    def _is_expired(self, node: NodeId, unseen_ms: int) -> bool:
        return unseen_ms > FORGET_MS and node not in self.layout_nodes()

    def expire(self, now_ms: int) -> list[NodeId]:
        """Drop and return the nodes that have gone unseen for FORGET_MS, except those of the layout
        and configured ones.

        A node that was never seen is dropped after many failed dials.
        """
        gone = []
        for node, known in self.nodes.items():
            if known.linked is not None or node in self.layout_nodes() or _is_configured(known):
                continue
            never = known.seen_ms is None and known.attempts >= 20
            if never or (known.seen_ms is not None and now_ms - known.seen_ms > FORGET_MS):
                gone.append(node)
        for node in gone:
            del self.nodes[node]
        return gone


def _is_configured(known: PeerEntry) -> bool:
    return any(entry.source is AddressSource.CONFIGURED for entry in known.addresses.values())


def _make_room_for_address(known: PeerEntry, good_ms: int) -> bool:
    """Make room for one more address by evicting the stalest one, if that is older. Return whether
    there is room."""
    others = [
        (entry.good_ms, str(address), address)
        for address, entry in known.addresses.items()
        if entry.source is not AddressSource.CONFIGURED
    ]
    if len(others) < ADDRESSES_MAX:
        return True
    stalest_ms, _, stalest = min(others, key=lambda other: other[:2])
    if stalest_ms >= good_ms:
        return False
    del known.addresses[stalest]
    return True


def read_gossip(gossip: Any) -> list[tuple[NodeId, int, list[tuple[TcpAddress, int]]]]:
    """Parse a gossip message. Raises WireDamaged."""
    if not isinstance(gossip, list) or len(gossip) > 2 * PEERS_MAX:
        raise WireDamaged("a peer's gossip is malformed or too long")
    return [_read_node(each) for each in gossip]


def _read_node(raw: Any) -> tuple[NodeId, int, list[tuple[TcpAddress, int]]]:
    match raw:
        case [bytes() as node, int() as age_ms, list() as aged_addresses] if (
            len(node) == NODE_ID_BYTES and age_ms >= 0 and len(aged_addresses) <= ADDRESSES_MAX
        ):
            return NodeId(node), age_ms, [_read_aged_address(entry) for entry in aged_addresses]
    raise WireDamaged("a peer's gossip has a malformed node")


def _read_aged_address(raw: Any) -> tuple[TcpAddress, int]:
    match raw:
        case [str() as text, int() as age_ms] if age_ms >= 0:
            return read_address(text), age_ms
    raise WireDamaged("a peer's gossip has a malformed address")


def read_address(text: Any) -> TcpAddress:
    """Parse an address received from a peer. Raises WireDamaged."""
    if not isinstance(text, str) or len(text) > HOST_CHARS_MAX + 8:
        raise WireDamaged("a peer sent an address that is malformed or too long")
    try:
        address = parse_tcp_address(text)
    except ValueError as error:
        raise WireDamaged(f"a peer sent an invalid address: {error}") from error
    if address.port == 0 or not address.host.isprintable():
        raise WireDamaged(f"a peer sent an invalid address: {text!r}")
    return address


class LinkId(NamedTuple):
    """The identity of a link, which is the same at both ends."""

    relayed: bool
    opener: NodeId
    serial: int
    """The number of links that the opener has opened since it started."""


def preferred_link(links: Sequence[LinkId]) -> LinkId:
    """Select which of several live links between two nodes carries their calls.

    Prefer a direct link, then one opened by the node with the smaller id, then the newest.
    """
    return min(links, key=lambda link: (link.relayed, link.opener, -link.serial))
