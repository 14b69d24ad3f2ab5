"""Which nodes store which shards under the layout, for anti-entropy and recovery. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.quorum import Consistency, quorums
from garage_lite.core.sync.digest import Place, Realm
from garage_lite.core.sync.recovery import Sources


def holders(lookup: Lookup, place: Place) -> Sequence[NodeSet]:
    """Return the shard's write set in each active layout version, oldest first."""
    if place.realm is Realm.EVERYWHERE:
        return lookup.everywhere_sets()
    return lookup.write_sets(place.partition, data=place.realm is Realm.DATA)


def nodes_of(lookup: Lookup, place: Place) -> list[NodeId]:
    """Return the shard's replicas in all active layout versions."""
    return list(dict.fromkeys(node for one in holders(lookup, place) for node in one.nodes))


def holds(lookup: Lookup, node: NodeId, place: Place) -> bool:
    """Return whether the node is a replica of the shard in any active layout version."""
    return any(node in one.nodes for one in holders(lookup, place))


def places_of(lookup: Lookup, node: NodeId) -> list[Place]:
    """Return the shards that the node stores in any active layout version."""
    found = [Place(Realm.EVERYWHERE, 0)] if node in lookup.nodes else []
    for realm in (Realm.METADATA, Realm.DATA):
        partitions = lookup.partitions_of(node, data=realm is Realm.DATA)
        found += [Place(realm, partition) for partition in partitions]
    return found


def sources(lookup: Lookup, place: Place, here: NodeId) -> Sources:
    """Return the replicas to recover the shard from, under the layout version used for reads.

    A shard that no other node stores needs no source.
    """
    if place.realm is Realm.EVERYWHERE:
        sets = holders(lookup, place)
        readers = sets[-1] if sets else None
    else:
        readers = lookup.read_set(place.partition, data=place.realm is Realm.DATA)
    if readers is None:
        return Sources(frozenset(), 0)
    others = frozenset(readers.nodes) - {here}
    count = len(readers.nodes)
    needed = count - enough(readers.nodes) + 1
    return Sources(others, min(needed, len(others)))


def enough(nodes: Collection[NodeId]) -> int:
    """Return how many replicas must have a shard's rows before another node may drop them.

    This is a write quorum that intersects every read quorum, even if the consistency mode lets
    writers use a smaller one.
    """
    return quorums(len(nodes), Consistency.CONSISTENT).write


class Pushes:
    """Tracks which peers have received this node's rows during a layout change.

    The rows in question are those stored when the last write under a version older than `number`,
    the ack floor, ended. Tracking starts over with each new ack floor and after a restart.
    """

    def __init__(self) -> None:
        self.number = -1
        self._done: dict[Place, set[NodeId]] = {}

    def begin(self, number: int) -> None:
        if number != self.number:
            self.number = number
            self._done = {}

    def pushed(self, number: int, place: Place, node: NodeId) -> None:
        """Record a completed exchange with `node` that began at ack floor `number`."""
        if number == self.number:
            self._done.setdefault(place, set()).add(node)

    def left(self, lookup: Lookup, here: NodeId) -> list[Place]:
        """Return the shards that have not yet reached a write quorum of version `number`.

        A quorum is enough, so one dead node does not block a layout change.
        """
        return [place for place in places_of(lookup, here) if self._lacks(lookup, here, place)]

    def any_left(self, lookup: Lookup, here: NodeId) -> bool:
        """Return whether `remaining` would return any shard."""
        return any(self._lacks(lookup, here, place) for place in places_of(lookup, here))

    def _lacks(self, lookup: Lookup, here: NodeId, place: Place) -> bool:
        have = self._done.get(place, set()) | {here}
        return any(
            one.version == self.number and len(have & set(one.nodes)) < enough(one.nodes)
            for one in holders(lookup, place)
        )
