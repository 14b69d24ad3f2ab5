"""Tracks whether this node may have lost rows that it once acknowledged.

The node's store may be new, restored from an older state or damaged, or the node may have been
offline during a tombstone collection. It then recovers shard by shard. Until it has merged a
shard's rows from enough other replicas, it accepts writes to the shard but serves no reads and
deletes no blocks.

Peers remember the node's store, and their reports determine whether rows were lost. After a start,
the node's state is unconfirmed until the first peer has reported.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from typing import Final

from blake3 import blake3

from garage_lite.core.cluster.layout.ownership import places_of, sources
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.sync.digest import Place, Realm, place_of
from garage_lite.core.sync.recovery import Recovery, recovered

log = logging.getLogger("garage_lite.core.cluster.recovering")

UNSURE_SECONDS: Final = 10.0
"""How long after a start the node waits for a peer's report before it serves reads without one.
This lets the survivor of a two-node cluster serve reads. A peer that connects later is waited for
again."""
WORD_SECONDS: Final = 1.0
"""How long a request waits for a peer's report."""
_STATE: Final = "recovering"
_DAMAGE: Final = "recovered damage"


class Recovering:
    """The recovery state of this node's shards."""

    def __init__(self, store: MetadataStore, state: NodeState, layout: ClusterLayout) -> None:
        self._store = store
        self._state = state
        self._layout = layout
        self._here = layout.node
        stored = state.get(_STATE)
        self._under_way = Recovery.decode(stored) if stored is not None else None
        self._whole: dict[Place, set[NodeId]] = {}
        self._partial: dict[Place, set[NodeId]] = {}
        self._round = 0
        self._told = asyncio.Event()
        self._sure_at = asyncio.get_running_loop().time() + UNSURE_SECONDS
        self._changing = asyncio.Lock()
        self.connected: Callable[[], Collection[NodeId]] = frozenset
        """Returns the connected peers, which may report on this node's store."""
        self.mute: set[NodeId] = set()
        """The connected peers whose hello request failed."""

    @property
    def round(self) -> int:
        """A counter incremented by each new loss. Merges from an earlier round do not count."""
        return self._round

    @property
    def sure(self) -> bool:
        """Whether a peer has reported on this node's store, or no peer is available to do so."""
        if self._told.is_set():
            return True
        late = asyncio.get_running_loop().time() >= self._sure_at
        return late and self.mute.issuperset(self.connected())

    def is_recovering(self, place: Place) -> bool:
        """Return whether the shard is known to be possibly missing acknowledged rows."""
        if self._under_way is None or place in self._under_way.done:
            return False
        lookup = self._layout.lookup
        return not lookup.ready or bool(sources(lookup, place, self._here).others)

    def may_answer(self, key: bytes) -> bool:
        """Return whether this node may serve a read of the row."""
        if self._under_way is None and self._told.is_set():
            return True
        place = _place_to_read(key)
        if place is None:
            return True
        if not self.sure:
            lookup = self._layout.lookup
            # A node that has lost its disk has also lost the layout.
            others = sources(lookup, place, self._here).others if lookup.ready else self.connected()
            if others:
                return False
        return not self.is_recovering(place)

    def knows_newest(self, key: bytes) -> bool:
        """Return whether this node can vouch that nothing newer than an object row was
        acknowledged.

        If one replica is enough to recover from (two copies), the other replica's response decides.
        """
        if self.may_answer(key):
            return True
        place = _place_to_read(key)
        return place is None or sources(self._layout.lookup, place, self._here).needed < 2

    def is_stale(self, place: Place) -> bool:
        """Return whether the shard may contain deleted rows for which no tombstone remains."""
        under_way = self._under_way
        return under_way is not None and under_way.hides(place) and self.is_recovering(place)

    def hides(self, place: Place) -> bool:
        """Return whether the shard's rows must be neither served nor pushed to peers."""
        return not self.sure or self.is_stale(place)

    def may_empty(self, place: Place, whole: set[NodeId], partial: set[NodeId]) -> bool | None:
        """Decide what to do with a stale shard's rows, given the peers that respond.

        Return True to drop them, because other replicas have everything that was acknowledged.
        Return False to keep them, because no replica has more. Return None to wait.
        """
        wanted = sources(self._layout.lookup, place, self._here)
        if len(wanted.others & whole) >= wanted.needed:
            return True
        return False if wanted.others <= whole | partial else None

    def any_data(self) -> bool:
        """Return whether any block references may be missing here."""
        return any(place.realm is Realm.DATA for place in self.left())

    def knows_references(self, block: BlockHash) -> bool:
        """Return whether this node has all its references to the block. If not, it keeps the
        block."""
        return self.sure and not self.is_recovering(Place(Realm.DATA, partition_of(block)))

    def left(self) -> list[Place]:
        """Return the shards that are not yet recovered."""
        if self._under_way is None:
            return []
        places = places_of(self._layout.lookup, self._here)
        return [place for place in places if self.is_recovering(place)]

    @property
    def why(self) -> str | None:
        """A description of the loss, or None if no recovery is in progress."""
        return None if self._under_way is None else self._under_way.why

    # --- state changes

    async def look_at_damage(self) -> None:
        """Begin a recovery at startup if the store has damage that no earlier recovery handled."""
        damage = "\n".join(self._store.status().damage)
        known = blake3(damage.encode()).digest()
        if damage and self._state.get(_DAMAGE) != known:
            # Treat the shards as stale so that they are emptied. That overwrites the unreadable
            # rows, and the content of a damaged shard is unknown anyway.
            await self.begin("metadata is damaged", stale=True)
            await self._state.set(_DAMAGE, known)

    def became_sure(self) -> None:
        self._told.set()

    async def was_told(self) -> bool:
        """If the store is unconfirmed, wait briefly for a peer's report. Return whether one
        arrived."""
        if self.sure:
            return False
        try:
            async with asyncio.timeout(WORD_SECONDS):
                return await self._told.wait()
        except TimeoutError:
            return False

    async def begin(self, why: str, *, stale: bool) -> None:
        """Begin a recovery, discarding any earlier progress. The state is durable on return.

        `stale` means that the store may also contain deleted rows.
        """
        async with self._changing:
            log.warning("This node gets back what it may have lost from its peers: %s.", why)
            stale = stale or (self._under_way is not None and self._under_way.stale)
            # This takes effect at once, even if the write below fails.
            self._under_way = Recovery(why, stale)
            self._round += 1
            self._whole.clear()
            self._partial.clear()
            await self._keep(self._under_way)

    async def merged(
        self, places: Iterable[Place], node: NodeId, begun: int, partial: Collection[Place]
    ) -> None:
        """Record that all rows of `shards` were merged from `node`.

        `begun` is the round in which the exchanges began. `partial` are the shards in which `node`
        was itself recovering.
        """
        async with self._changing:
            under_way = self._under_way
            if under_way is None or begun != self._round:
                return
            done = {place for place in places if self._is_recovered(place, node, partial)}
            if done:
                await self._keep(replace(under_way, done=under_way.done | done))

    def _is_recovered(self, place: Place, node: NodeId, partial: Collection[Place]) -> bool:
        if not self.is_recovering(place):
            return False
        met = self._partial if place in partial else self._whole
        met.setdefault(place, set()).add(node)
        wanted = sources(self._layout.lookup, place, self._here)
        return recovered(wanted, self._whole.get(place, ()), self._partial.get(place, ()))

    async def show(self, places: Collection[Place], begun: int) -> None:
        """Record that `shards` contain no stale rows any more, as of round `begun`."""
        async with self._changing:
            under_way = self._under_way
            if places and under_way is not None and begun == self._round:
                await self._keep(replace(under_way, shown=under_way.shown | set(places)))

    async def _keep(self, under_way: Recovery) -> None:
        await self._state.set(_STATE, under_way.encode())
        self._under_way = under_way

    async def end_if_done(self) -> None:
        """End the recovery if every shard of this node is recovered."""
        async with self._changing:
            if self._under_way is None or not self._layout.lookup.ready or self.left():
                return
            if self._store.status().damage:
                await self._store.forget_damage()
                damage = "\n".join(self._store.status().damage)
                await self._state.set(_DAMAGE, blake3(damage.encode()).digest())
            await self._state.set(_STATE, None)
            log.info("This node has got back all rows that its peers have.")
            self._under_way = None


def _place_to_read(key: bytes) -> Place | None:
    """Return the shard that a read depends on. Inline data and counters follow their versions."""
    place = place_of(key)
    if place is None and 0x10 <= key[0] < 0x20:
        return Place(Realm.METADATA, key[1])
    return place
