"""Anti-entropy: repeatedly reconciles this node's rows with those of the other replicas.

Each round requests the digests of all shared shards from every connected peer, and exchanges rows
for the shards that differ. A round runs every ROUND_SECONDS, and immediately when the layout
changes or a peer reconnects. Rounds repeat sooner while a layout transition waits for this node's
rows or this node is recovering.

When every shard is on a write quorum of its newest replicas, the worker reports that to the layout.
The rows of shards that this node no longer owns are dropped and never pushed again.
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
"""Auxiliary tables of each table group. They are partitioned like the group's tables and are
meaningless without them."""


def any_rows(store: MetadataStore, place: Place) -> bool:
    """Return whether this node has any row of the shard. Raises StorageFailed."""
    for table in _tables(place):
        start = bytes((table, place.partition))
        end = ((table << 8) + place.partition + 1).to_bytes(2, "big")
        for keys, _ in store.scan(start, end):
            if keys:
                return True
    return False


async def drop_rows(store: MetadataStore, place: Place) -> None:
    """Drop all current rows of the shard.

    Writers see the drop immediately, and it is durable on return. Raises DiskFull or StorageFailed.
    """
    await asyncio.gather(*(store.drop_partition(t, place.partition) for t in _tables(place)))


def _tables(place: Place) -> tuple[Table, ...]:
    return (*TABLES[place.realm], *_ALONG[place.realm])


ROUND_SECONDS: Final = 600.0
"""Interval between rounds. It is jittered by up to 20% either way, so that nodes do not stay in
lockstep."""
RETRY_SECONDS: Final = 10.0
"""Interval between rounds while this node's rows are awaited, or after a peer failed in
mid-round."""
BATCH_PLACES: Final = 32
PASSES: Final = 3
"""Maximum comparisons per batch. Clients keep writing, so two busy nodes may never compare
equal."""
_RECALLED_AT_ONCE: Final = 16
JOINED_AT_ONCE: Final = 4
"""Shards reconciled concurrently. Each needs about a megabyte of memory."""


class SyncWorker:
    """The anti-entropy worker. Each step reconciles a batch of shards with one peer."""

    name = "Table sync worker"

    def __init__(self, sync: TableSync, *, consistent: bool) -> None:
        """`consistent` says whether reads and writes use quorums.

        If they do not, a write may exist only on this node, so rows are pushed to other nodes
        before they are dropped.
        """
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
        """Peers to sync with as soon as possible."""
        self._retry_us = 0
        self._round_us = 0
        """Monotonic time at which the next round is due. 0 means immediately."""
        self._layout_known: tuple[Any, ...] = ()
        self._tidied: object = None
        """The layout versions and round of the last check for stray rows. None can have arrived
        while these are unchanged."""
        self._wake = asyncio.Event()
        self._synced = -1
        """The layout version for which this node remembers having handed over its rows. This does
        not include versions that an operator marked as synced on its behalf."""
        self._asked: dict[Place, tuple[set[NodeId], set[NodeId]]] = {}
        """For each stale shard, the peers that responded: those with a complete copy, and the
        others."""
        self._compared: set[Place] = set()
        """Shards that were synced with a peer since startup and since they were assigned to this
        node."""
        self._behind_until_us = 0.0
        sync.layout.on_change(self._look_at_layout)
        sync.peers.on_met(self._met)

    # --- triggers and status

    def everything_now(self) -> None:
        """Start syncing all shards with all peers now."""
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
        """Whether this node is still catching up on a shard that differed at its first comparison.

        This is true while the shard's rows are arriving, or the blocks that they refer to are about
        to.
        """
        return self._now_us() < self._behind_until_us

    def _caught_up(self) -> None:
        self._behind_until_us = min(self._behind_until_us, self._now_us() + 2 * ARRIVAL_US)

    @property
    def places_left(self) -> int:
        """Number of queued shards, summed over all peers."""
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
        """Wait until the next round is due or is triggered."""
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
        """Return whether a layout transition waits for this node's rows, or this node is
        recovering."""
        lookup = self._layout.lookup
        pushing = len(lookup.versions) > 1 and self._pushes.any_left(lookup, self._here)
        return pushing or self._recovering.why is not None

    def _plan(self) -> None:
        """Queue the work that is due, unless a round is in progress."""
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
        """Settle the Paxos registers that the peer knows of, in shards where this node may have
        lost its Paxos state.

        Return whether there was such a shard. This must run before rows are exchanged, so that the
        exchange includes the values chosen here.
        """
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
        """Drop the local rows of stale shards, once enough peers have all acknowledged writes."""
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
        """Report the progress made to the layout and to the recovery state."""
        await self._recovering.end_if_done()
        history, lookup = self._layout.history, self._layout.lookup
        number = self._pushes.number
        if number != lookup.ack_floor or number <= history.floor:
            return
        reached = history.trackers.get(Tracker.SYNC, self._here, history.floor)
        if reached < number and not self._pushes.any_left(lookup, self._here):
            # A value accepted here may have been chosen without the new replicas knowing of it.
            await self._registers.settle_left_behind()
            await self._layout.synced(number)
            self._synced = number

    async def _drop_strays(self) -> None:
        """Drop the rows of shards that this node owns in no active layout version.

        This check runs after each change of the layout versions, and once per round.
        """
        lookup = self._layout.lookup
        tidied = (lookup.versions, self._round_us)
        if self._tidied == tidied:
            return
        held = set(places_of(lookup, self._here))
        for place in _all_places():
            if place in held:
                continue
            # the shard may have been assigned here in the meantime
            if not self._holds(place) and any_rows(self._store, place):
                if not (self._may_drop(lookup) or await self._given_up(place)):
                    self._wanted.update(nodes_of(lookup, place))
                    return
                await drop_rows(self._store, place)
                log.info("Dropped the rows of partition %d: it is held elsewhere.", place.partition)
            await asyncio.sleep(0)
        self._digests.forget(lambda place: not self._holds(place))
        self._tidied = tidied

    def _may_drop(self, lookup: Lookup) -> bool:
        """Return whether rows that this node no longer owns can be dropped without consulting
        peers.

        That is the case if it has handed them over, or was offline for so long that no peer may
        accept them.
        """
        handed_over = self._consistent and self._synced >= lookup.versions[0]
        return handed_over or self._recovering.why is not None

    async def _given_up(self, place: Place) -> bool:
        """Push a shard that this node no longer owns to its replicas. Return whether enough of them
        have it."""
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
