"""Anti-entropy: makes this node's rows and those of the other holders the same, again and again.

A round asks every connected peer for the digests of all places that both hold, and joins those
that differ. Rounds come every ROUND_SECONDS, at once when the layout changes or a peer comes back,
and soon again while the layout waits for this node's rows or it recovers. When a write quorum of
the newest holders has every place, the layout is told; places of which this node holds nothing
any more are dropped and never pushed again.

All rows of one place on this node at once: are there any, and drop them.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Iterable
from typing import Any, Final

from garage_lite.core.block.resync import ARRIVAL_US
from garage_lite.core.cluster.layout.ownership import (
    Pushes,
    enough,
    holders,
    holds,
    nodes_of,
    places_of,
)
from garage_lite.core.cluster.sync.anti_entropy import TableSync
from garage_lite.core.cluster.sync.exchange import Comparison
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import DamagedRow, Unavailable
from garage_lite.core.ids import PARTITIONS, NodeId
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.layout.trackers import Tracker
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.sync.digest import TABLES, Place, Realm
from garage_lite.core.tasks import together
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, Progress, Step

log = logging.getLogger("garage_lite.core.workers.sync")

_ALONG: Final = {
    Realm.EVERYWHERE: (),
    Realm.METADATA: (
        Table.INLINE,
        Table.COUNTER,
        Table.K2V_COUNTER,
        Table.BURIED,
        Table.BALLOT,
        Table.UNDECIDED,
    ),
    Realm.DATA: (),
}
"""Tables whose rows are partitioned alike and mean nothing without the others."""


def any_rows(store: MetadataStore, place: Place) -> bool:
    """Whether anything is left of the place. Raises StorageFailed."""
    for table in _tables(place):
        start = bytes((table, place.partition))
        end = ((table << 8) + place.partition + 1).to_bytes(2, "big")
        for keys, _ in store.scan(start, end):
            if keys:
                return True
    return False


async def drop_rows(store: MetadataStore, place: Place) -> None:
    """Drop the rows that are there now: at once for writers, durably on return. Raises DiskFull,
    StorageFailed."""
    await asyncio.gather(*(store.drop_partition(t, place.partition) for t in _tables(place)))


def _tables(place: Place) -> tuple[Table, ...]:
    return (*TABLES[place.realm], *_ALONG[place.realm])


ROUND_SECONDS: Final = 600.0
"""A fifth more or less, so that nodes don't meet at the same time for ever."""
RETRY_SECONDS: Final = 10.0
"""While something waits for this node's rows, or a peer failed in the middle."""
BATCH_PLACES: Final = 32
PASSES: Final = 3
"""Clients write meanwhile, so that two busy nodes may never be found equal."""
_RECALLED_AT_ONCE: Final = 16
JOINED_AT_ONCE: Final = 4
"""Places; each takes about a megabyte while it is joined."""


class SyncWorker:
    """One step is some places with one peer."""

    name = "Table sync worker"

    def __init__(self, sync: TableSync, *, consistent: bool) -> None:
        """`consistent`: whether reads and writes have quorums; else what was written may be here
        alone, and is given to others before it is dropped."""
        self._exchange = sync.exchange
        self._digests = sync.digests
        self._store = sync.store
        self._layout = sync.layout
        self._recovering = sync.recovering
        self._peers = sync.peers
        self._cluster = sync.cluster
        self._here = sync.cluster.node
        self._registers = sync.tables.registers
        self._clock = sync.tables.clock
        self._entropy = sync.tables.entropy
        self._consistent = consistent
        self._pushes = Pushes()
        self._queue: deque[tuple[NodeId, list[Place]]] = deque()
        self._wanted: set[NodeId] = set()
        """Peers to sync with as soon as may be."""
        self._retry_us = 0
        self._round_us = 0
        """When the next round is due (monotonic); 0: at once."""
        self._layout_known: tuple[Any, ...] = ()
        self._tidied: object = None
        """Since when no stray rows can have come: the round, and the layout's versions."""
        self._wake = asyncio.Event()
        self._synced = -1
        """The version for which this node has handed over what it had, as far as it remembers:
        not where an operator has said so for it."""
        self._asked: dict[Place, tuple[set[NodeId], set[NodeId]]] = {}
        """Of stale places: the peers that answered, whole ones and others."""
        self._compared: set[Place] = set()
        """Places that were synced with a peer since the start, and since they came here."""
        self._behind_until_us = 0.0
        sync.layout.on_change(self._look_at_layout)
        sync.peers.on_met(self._met)

    # --- what others want

    def everything_now(self) -> None:
        """Sync all places with all peers, beginning now."""
        self._round_us = 0
        self._wake.set()

    def _met(self, node: NodeId) -> None:
        self._wanted.add(node)
        self._wake.set()

    def _look_at_layout(self) -> None:
        lookup = self._layout.lookup
        known = (lookup.versions, lookup.ack_floor)
        if known != self._layout_known:
            self._layout_known = known
            self._compared.intersection_update(places_of(lookup, self._here))
            self.everything_now()

    @property
    def is_behind(self) -> bool:
        """Whether a place differed when it was first compared, and its rows are still coming, or
        the blocks that they name are about to."""
        return self._now_us() < self._behind_until_us

    def _caught_up(self) -> None:
        self._behind_until_us = min(self._behind_until_us, self._now_us() + 2 * ARRIVAL_US)

    @property
    def places_left(self) -> int:
        """Of all peers together."""
        return sum(len(places) for _, places in self._queue)

    def progress(self) -> Progress:
        lines = [f"{self._exchange.moved} rows exchanged since the start"]
        lookup = self._layout.lookup
        if len(lookup.versions) > 1 and (waiting := len(self._pushes.left(lookup, self._here))):
            lines.append(f"{waiting} partitions to push for layout version {self._pushes.number}")
        if self._recovering.why is not None:
            lines.append(
                f"recovering {len(self._recovering.left())} partitions: {self._recovering.why}"
            )
        return Progress(queue_length=self.places_left, freeform=tuple(lines))

    # --- steps

    async def work(self) -> Step:
        lookup = self._layout.lookup
        if not lookup.ready or lookup.nodes == (self._here,):
            self._caught_up()
            self._next_round()
            self._pushes.begin(lookup.ack_floor)
            await self._conclude()
            return IDLE
        if not self._recovering.sure:
            return IDLE
        self._plan()
        if not self._queue:
            self._caught_up()
            await self._drop_strays()
            await self._conclude()
            return IDLE
        peer, places = self._queue.popleft()
        try:
            await self._sync(peer, places)
        except (Unavailable, PeerFailed) as error:
            log.debug("sync with node %s: %s", peer.hex()[:16], error)
            self._queue = deque(one for one in self._queue if one[0] != peer)
            self._wanted.add(peer)
            self._retry_us = self._now_us() + int(RETRY_SECONDS * 1_000_000)
        except DamagedRow:
            if self._recovering.why is not None:
                raise
            await self._recovering.begin("metadata is damaged", stale=True)
        await self._conclude()
        return BUSY

    async def wait(self) -> None:
        """Until the next round, or a reason for one."""
        due_us = self._round_us
        if self._wanted or self._is_needed():
            due_us = min(due_us, self._retry_us)
        seconds = max(0.1, (due_us - self._now_us()) / 1_000_000)
        try:
            async with asyncio.timeout(seconds):
                await self._wake.wait()
        except TimeoutError:
            return
        self._wake.clear()
        self._retry_us = 0

    def _is_needed(self) -> bool:
        """Whether something waits for this node's rows, or it for others'."""
        lookup = self._layout.lookup
        pushing = len(lookup.versions) > 1 and self._pushes.any_left(lookup, self._here)
        return pushing or self._recovering.why is not None

    def _plan(self) -> None:
        """Queue what is due, unless a round is under way."""
        lookup, now_us = self._layout.lookup, self._now_us()
        self._pushes.begin(lookup.ack_floor)
        connected = self._peers.met & set(self._cluster.peers.connected())
        if now_us >= self._round_us:
            self._next_round()
            self._queue.clear()
            wanted = connected
        elif not self._queue and now_us >= self._retry_us and (self._wanted or self._is_needed()):
            self._retry_us = now_us + int(RETRY_SECONDS * 1_000_000)
            wanted = connected if self._is_needed() else connected & self._wanted
        else:
            return
        self._wanted -= wanted
        mine = places_of(lookup, self._here)
        for peer in sorted(wanted):
            theirs = set(places_of(lookup, peer))
            shared = [place for place in mine if place in theirs]
            for at in range(0, len(shared), BATCH_PLACES):
                self._queue.append((peer, shared[at : at + BATCH_PLACES]))

    def _next_round(self) -> None:
        share = int.from_bytes(self._entropy.token(2), "big") / 0xFFFF
        self._round_us = self._now_us() + int(ROUND_SECONDS * (0.8 + 0.4 * share) * 1_000_000)

    async def _sync(self, peer: NodeId, places: list[Place]) -> None:
        number, begun = self._layout.lookup.ack_floor, self._recovering.round
        for _ in range(PASSES):
            found = await self._exchange.compare(peer, places, self._recovering.is_stale)
            await self._reveal(peer, found, places, begun)
            shown = [place for place in places if not self._recovering.is_stale(place)]
            if await self._recall(peer, shown):
                found = await self._exchange.compare(peer, shown)
            joins = [(p, found.differing[p]) for p in shown if p in found.differing]
            if any(p not in self._compared and p.realm is not Realm.EVERYWHERE for p, _ in joins):
                self._behind_until_us = math.inf
            for at in range(0, len(joins), JOINED_AT_ONCE):
                some = joins[at : at + JOINED_AT_ONCE]
                await together(self._exchange.join(peer, place, theirs) for place, theirs in some)
            same = [place for place in shown if place not in found.unknown]
            self._compared.update(same)
            for place in same:
                self._pushes.pushed(number, place, peer)
            await self._recovering.merged(same, peer, begun, found.recovering)
            if not joins:
                break
            places = [place for place, _ in joins]
        if found.unknown:
            self._wanted.add(peer)

    async def _recall(self, peer: NodeId, places: Iterable[Place]) -> bool:
        """Where ballots may have been forgotten here, settle what the peer knows of; whether
        there was such a place. Before rows are joined: those that are chosen now are among them."""
        lost = {
            place.partition
            for place in places
            if place.realm is not Realm.DATA and self._recovering.is_recovering(place)
        }
        order = sorted(lost)
        for at in range(0, len(order), _RECALLED_AT_ONCE):
            some = order[at : at + _RECALLED_AT_ONCE]
            await together(self._registers.recall(peer, each) for each in some)
        return bool(lost)

    async def _reveal(
        self, peer: NodeId, found: Comparison, places: Iterable[Place], begun: int
    ) -> None:
        """Empty what is stale here, once enough others have all that was acknowledged."""
        fresh = []
        for place in filter(self._recovering.is_stale, places):
            whole, partial = self._asked.setdefault(place, (set(), set()))
            (partial if place in found.recovering else whole).add(peer)
            empties = self._recovering.may_empty(place, whole, partial)
            if empties is None:
                continue
            if empties and place.realm is not Realm.EVERYWHERE:
                await drop_rows(self._store, place)
            fresh.append(place)
            del self._asked[place]
        if fresh:
            await self._recovering.show(fresh, begun)
            self.everything_now()

    async def _conclude(self) -> None:
        """Tell the layout, and the recovery, of what is reached."""
        await self._recovering.end_if_done()
        history, lookup = self._layout.history, self._layout.lookup
        number = self._pushes.number
        if number != lookup.ack_floor or number <= history.floor:
            return
        reached = history.trackers.get(Tracker.SYNC, self._here, history.floor)
        if reached < number and not self._pushes.any_left(lookup, self._here):
            # What was accepted here may be chosen, and the new owners have not heard of it.
            await self._registers.settle_left_behind()
            await self._layout.synced(number)
            self._synced = number

    async def _drop_strays(self) -> None:
        """Drop the rows of places that this node holds in no active version: looked for after
        each change of the versions, and once a round."""
        lookup = self._layout.lookup
        tidied = (lookup.versions, self._round_us)
        if self._tidied == tidied:
            return
        held = set(places_of(lookup, self._here))
        for place in _all_places():
            if place in held:
                continue
            if not self._holds(place) and any_rows(self._store, place):  # it may have come since
                if not (self._may_drop(lookup) or await self._given_up(place)):
                    self._wanted.update(nodes_of(lookup, place))
                    return
                await drop_rows(self._store, place)
                log.info("Dropped the rows of partition %d: it is held elsewhere.", place.partition)
            await asyncio.sleep(0)
        self._digests.forget(lambda place: not self._holds(place))
        self._tidied = tidied

    def _may_drop(self, lookup: Lookup) -> bool:
        """Whether nobody needs to be asked for what is no longer held here: this node has handed
        it over, or was away for so long that nobody may take it any more."""
        handed_over = self._consistent and self._synced >= lookup.versions[0]
        return handed_over or self._recovering.why is not None

    async def _given_up(self, place: Place) -> bool:
        """Whether enough holders have the rows of a place that is no longer held here."""
        peers = holders(self._layout.lookup, place)[-1].nodes
        have = 0
        for peer in set(peers) & set(self._cluster.peers.connected()):
            try:
                found = await self._exchange.compare(peer, [place])
                for theirs in found.differing.values():
                    await self._exchange.join(peer, place, theirs)
            except (Unavailable, PeerFailed) as error:
                log.debug("giving rows to node %s: %s", peer.hex()[:16], error)
                continue
            have += not found.unknown
        return have >= enough(peers)

    def _holds(self, place: Place) -> bool:
        return holds(self._layout.lookup, self._here, place)

    def _now_us(self) -> int:
        return self._clock.monotonic_us()


def _all_places() -> Iterable[Place]:
    for realm in (Realm.METADATA, Realm.DATA):
        for partition in range(PARTITIONS):
            yield Place(realm, partition)
