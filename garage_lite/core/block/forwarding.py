"""Decides whether a block is sent to all its replicas, or to one from which the others fetch it.

The decision follows from the transfers of earlier blocks. A transfer was *slow* if it spent
noticeably longer than a round trip on the network, while little data was moving to all peers
together. The time that the replica needed to store the block is not counted, so a slow disk is not
taken for a slow link. If two or more replicas of a block are slow to reach, this node's uplink is
taken to be the bottleneck. One of them then becomes the *source* of the block, and the others its
*followers*.

A wrong decision costs time but no copies, because a source that fails or is late is replaced by
direct sends. Times are in seconds and are passed as arguments.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import FORWARD_BACKLOG_BYTES, FORWARDED_BYTES_MIN, KIB, MIB

FAST_RATE: Final = 12_500_000
"""Bytes per second above which an uplink is not worth saving: 100 Mbps."""
SLOW_DELAY_SECONDS: Final = 0.12
"""The time on the network, beyond a round trip, from which a transfer is slow. It is halved for a
slow peer, since forwarding halves the load."""
NEAR_ROUND_TRIP_SECONDS: Final = 0.01
NEAR_SLOW_DELAY_SECONDS: Final = 1.0
"""The same for a peer with a shorter round trip, which is on the same network or on fibre. Shorter
delays there come from busy processors. Forwarding would add a sync for each block to their load."""
_SHORT_SHARE: Final = 3
"""A third of that time is enough if the rate during it was below a third of `FAST_RATE`."""
BULK_BYTES: Final = 256 * KIB
"""With less than this in flight, latency matters more than the uplink."""
LARGE_BYTES: Final = 512 * KIB
"""A peer is slow once this much more was sent slowly than quickly. One large block thus decides."""
EVIDENCE_BYTES_MAX: Final = 2 * MIB
RUN_BYTES: Final = 4 * MIB
"""The part of an upload that goes to one source. A source that has all of the last blocks can take
the version without another round trip (core/cluster/block/pipelined_commit.py)."""
RATE_BYTES: Final = 4 * MIB
"""About how many of the last bytes a peer's rate is measured over. Half of it is enough to compare
two peers."""
SLOWER_FACTOR: Final = 3
"""A peer is no source if another one takes data this much faster. Two that are sent to at the same
time already differ by half from one that is sent to alone."""
AVOID_SECONDS_MIN: Final = 30.0
AVOID_SECONDS_MAX: Final = 900.0
LATE_SECONDS_MIN: Final = 0.5
ROUND_TRIP_WINDOW_SECONDS: Final = 600.0


class Route(NamedTuple):
    """How one block reaches the replicas that do not get it directly."""

    source: NodeId
    followers: tuple[NodeId, ...]
    voters: tuple[NodeId, ...]
    """The followers without which the block has no write quorum."""


class _Run(NamedTuple):
    """Consecutive blocks of one upload that have the same source."""

    upload: bytes
    source: NodeId
    sent_bytes: int


@dataclass(frozen=True, slots=True)
class Transfer:
    node: NodeId
    size: int
    begun: float
    load: int
    """The bytes in flight to all peers when it began, its own included."""
    peer_load: int
    """The same for its peer alone."""


@dataclass(slots=True)
class _Peer:
    is_slow: bool = False
    is_measured_fast: bool = False
    evidence: int = 0
    """The bytes that were sent slowly, less those that were sent quickly."""
    in_flight: int = 0
    silent_since: float = 0.0
    """The time of its last response, or of the first transfer after a pause."""
    measured: float = 0.0
    """The bytes of the transfers from which its rate is known."""
    load_sum: float = 0.0
    seconds_sum: float = 0.0
    """Of those transfers. Bytes in flight divided by their time in flight are the rate."""
    round_trips: list[float] = field(default_factory=lambda: [math.inf, math.inf])
    """The shortest of the previous window and of this one. A busy uplink lengthens the others."""
    window: int = 0
    backlog: int | None = 0
    """The bytes that it has yet to fetch, or None if it can't store blocks."""
    failures: int = 0
    avoided_until: float = -math.inf
    chosen: int = 0
    """The number of the last run for which it was the source."""

    @property
    def round_trip(self) -> float:
        shortest = min(self.round_trips)
        return shortest if math.isfinite(shortest) else 0.0

    @property
    def slow_delay(self) -> float:
        """The time on the network from which a transfer to this peer is slow."""
        is_near = min(self.round_trips) < NEAR_ROUND_TRIP_SECONDS
        seconds = NEAR_SLOW_DELAY_SECONDS if is_near else SLOW_DELAY_SECONDS
        return seconds / 2 if self.is_slow else seconds

    @property
    def rate(self) -> float:
        """The bytes per second that it takes, or 0 if unknown."""
        return self.load_sum / self.seconds_sum if self.seconds_sum else 0.0


class Uplink:
    """What one node has measured of the paths to its peers."""

    def __init__(self) -> None:
        self.in_flight = 0
        """The bytes of the transfers that have begun and not ended."""
        self._peers: dict[NodeId, _Peer] = defaultdict(_Peer)
        self._runs = 0
        self._run: _Run | None = None
        """The run that the next block may continue."""

    # --- measuring

    def begin(self, node: NodeId, size: int, round_trip: float, now: float) -> Transfer:
        peer = self._peers[node]
        if (window := int(now // ROUND_TRIP_WINDOW_SECONDS)) != peer.window:
            peer.window, peer.round_trips = window, [peer.round_trips[1], math.inf]
        peer.round_trips[1] = min(peer.round_trips[1], round_trip)
        if not peer.in_flight:
            peer.silent_since = now
        peer.in_flight += size
        self.in_flight += size
        return Transfer(node, size, now, self.in_flight, peer.in_flight)

    def end(self, transfer: Transfer, storing_seconds: float | None, now: float) -> None:
        """End a transfer. `storing_seconds` is the time that the peer took after the last byte, or
        None if it has not responded."""
        peer, size = self._peers[transfer.node], transfer.size
        load, elapsed = max(transfer.load, self.in_flight), now - transfer.begun
        peer.in_flight -= size
        self.in_flight -= size
        delay = elapsed - peer.round_trip - (storing_seconds or 0.0)
        limit = peer.slow_delay
        is_long = delay >= limit and load < FAST_RATE * elapsed
        if is_long or (delay * _SHORT_SHARE >= limit and load * _SHORT_SHARE < FAST_RATE * delay):
            peer.evidence = min(peer.evidence + size, EVIDENCE_BYTES_MAX)
            peer.is_slow |= peer.evidence >= LARGE_BYTES
            peer.is_measured_fast = False
        elif storing_seconds is not None and 2 * load >= FAST_RATE * delay:
            peer.evidence = max(peer.evidence - size, 0)
            peer.is_slow &= peer.evidence > 0
            peer.is_measured_fast |= size >= LARGE_BYTES and not peer.is_slow
        if storing_seconds is not None:
            if load >= BULK_BYTES:
                self._measure_rate(transfer, now)
            peer.silent_since = now

    def _measure_rate(self, transfer: Transfer, now: float) -> None:
        peer = self._peers[transfer.node]
        kept = max(1 - transfer.size / RATE_BYTES, 0)
        peer.measured = peer.measured * kept + transfer.size
        load = max(transfer.peer_load, peer.in_flight + transfer.size)
        peer.load_sum = peer.load_sum * kept + load
        peer.seconds_sum = peer.seconds_sum * kept + now - transfer.begun
        if not peer.is_slow or 2 * peer.measured < RATE_BYTES:
            return
        if peer.rate * SLOWER_FACTOR < self._best_rate():
            self.avoid(transfer.node, now)
        elif now > peer.avoided_until + AVOID_SECONDS_MAX:
            peer.failures = 0

    def _best_rate(self) -> float:
        return max((peer.rate for peer in self._peers.values() if peer.is_slow), default=0.0)

    def _seconds_for(self, size: int) -> float:
        """Return how long the fastest of the slow peers takes for `size` bytes, if known."""
        rate = self._best_rate()
        return size / rate if rate else math.inf

    def note_backlog(self, node: NodeId, backlog: int | None) -> None:
        """Record the bytes that a peer has yet to fetch, or None if it can't store blocks."""
        self._peers[node].backlog = backlog

    def avoid(self, node: NodeId, now: float) -> None:
        """Use another source for a while, which is longer each time."""
        peer = self._peers[node]
        if now >= peer.avoided_until:
            peer.failures += 1
            peer.avoided_until = now + backoff(peer.failures, AVOID_SECONDS_MIN, AVOID_SECONDS_MAX)
            peer.measured = peer.load_sum = peer.seconds_sum = 0.0

    # --- deciding

    def route(
        self, upload: bytes, size: int, peers: Sequence[NodeId], needed: int, now: float
    ) -> Route | None:
        """Return the route of a block, or None to send it to every replica.

        `peers` are its connected replicas other than this node, of which `needed` must store it.
        """
        if size < FORWARDED_BYTES_MIN:
            return None
        slow = {node: self._peers[node] for node in peers if self._peers[node].is_slow}
        if len(slow) < 2:
            if size >= LARGE_BYTES and len(peers) > 1:
                self._presume_slow(peers)
            return None
        is_bulk = self.in_flight + size >= BULK_BYTES
        sources = self._possible_sources(slow, size, now, is_bulk=is_bulk)
        if not sources:
            return None
        run = self._next_run(upload, sources)
        route = _route_through(run.source, slow, size, now, spare_votes=len(peers) - needed)
        if route is None:
            return None
        if route.voters and not is_bulk:
            return None  # The client would wait for a second transfer, and the uplink is not busy.
        self._record_route(route, run, size)
        return route

    def _presume_slow(self, nodes: Sequence[NodeId]) -> None:
        """Treat the peers as slow, unless they were measured as fast.

        The large block that is about to be sent will measure them. Until then, the next blocks are
        not sent twice.
        """
        for node in nodes:
            peer = self._peers[node]
            if not peer.is_measured_fast:
                peer.is_slow = True

    def _possible_sources(
        self, slow: Mapping[NodeId, _Peer], size: int, now: float, *, is_bulk: bool
    ) -> list[NodeId]:
        """Return the slow peers that may be a source: only near ones, unless the uplink is busy."""
        usable = [node for node, peer in slow.items() if _is_usable(peer, now)]
        if is_bulk:
            return usable
        # A farther source may cost half of the time that the second copy would take.
        rate = self._best_rate() or FAST_RATE / _SHORT_SHARE
        nearest = _nearest(slow, slack=size / rate / 2)
        return [node for node in usable if node in nearest]

    def _next_run(self, upload: bytes, sources: Sequence[NodeId]) -> _Run:
        """Return the current run if a block of `upload` can continue it, or else a new one.

        The replicas take turns. One that is far behind goes first, so that its backlog shrinks.
        """
        run = self._run
        if run is not None and run.upload == upload and run.source in sources:
            return run

        def rank(node: NodeId) -> tuple[int, int]:
            peer = self._peers[node]
            return -((peer.backlog or 0) // (2 * RUN_BYTES)), peer.chosen

        return _Run(upload, min(sources, key=rank), sent_bytes=0)

    def _record_route(self, route: Route, run: _Run, size: int) -> None:
        """Add a block to its run, and to the backlogs of its followers."""
        if run.sent_bytes == 0:
            self._runs += 1
        self._peers[route.source].chosen = self._runs
        run = run._replace(sent_bytes=run.sent_bytes + size)
        # A source with several followers would fall behind during a run.
        may_continue = len(route.followers) == 1 and run.sent_bytes < RUN_BYTES
        self._run = run if may_continue else None
        for node in route.followers:
            peer = self._peers[node]
            if peer.backlog is not None:
                peer.backlog += size

    def is_slow(self, node: NodeId) -> bool:
        return self._peers[node].is_slow

    def still_holds(self, route: Route, now: float) -> bool:
        """Return whether a route would still be chosen."""
        source = self._peers[route.source]
        has_slow_follower = any(self._peers[node].is_slow for node in route.followers)
        return source.is_slow and has_slow_follower and now >= source.avoided_until

    def is_late(self, node: NodeId, now: float) -> bool:
        """Return whether a peer has been silent for longer than the data in flight explains."""
        peer = self._peers[node]
        expected = peer.round_trip + self._seconds_for(self.in_flight)
        return peer.in_flight > 0 and now - peer.silent_since > LATE_SECONDS_MIN + 3 * expected

    def quorum_seconds(self, route: Route, size: int) -> float:
        """Return how long a block's quorum may take once its source has it."""
        if not route.voters:
            return 2 * LATE_SECONDS_MIN
        trip = max(self._peers[node].round_trip for node in route.voters)
        # The source and the voter may still be busy with the previous blocks.
        sending = self._seconds_for(3 * size * len(route.followers))
        return 2 * LATE_SECONDS_MIN + 4 * trip + sending


def _route_through(
    source: NodeId, slow: Mapping[NodeId, _Peer], size: int, now: float, *, spare_votes: int
) -> Route | None:
    """Return the route by which the other slow peers fetch a block from `source`.

    The write quorum can do without `spare_votes` replicas, so any further followers must vote.
    Return None if no peer can follow, or if too few can vote.
    """
    followers = [node for node, peer in slow.items() if node != source and _has_room(peer, size)]
    if not followers:
        return None
    votes_needed = max(len(followers) - spare_votes, 0)
    # A peer without evidence is only presumed to be slow.
    voters = [node for node in followers if _is_usable(slow[node], now) and slow[node].evidence]
    if len(voters) < votes_needed:
        return None
    voters.sort(key=lambda node: (slow[node].backlog or 0, slow[node].chosen))
    return Route(source, tuple(followers), tuple(voters[:votes_needed]))


def _is_usable(peer: _Peer, now: float) -> bool:
    return peer.backlog is not None and now >= peer.avoided_until


def _has_room(peer: _Peer, size: int) -> bool:
    """A peer that can't store blocks gets only their references, and no block is sent in vain."""
    return not peer.backlog or peer.backlog + size <= FORWARD_BACKLOG_BYTES


def _nearest(peers: Mapping[NodeId, _Peer], slack: float) -> Collection[NodeId]:
    """Return the peers whose round trip is at most `slack` longer than the shortest."""
    shortest = min(peer.round_trip for peer in peers.values())
    return [node for node, peer in peers.items() if peer.round_trip <= shortest + slack]
