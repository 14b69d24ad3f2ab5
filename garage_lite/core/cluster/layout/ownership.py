"""Which nodes store which shards under the layout, for anti-entropy and recovery. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.quorum import Consistency, quorums
from garage_lite.core.sync.digest import SHARDS, Shard
from garage_lite.core.sync.recovery import RecoverySources
from garage_lite.core.table.specs import TableGroup


def replica_sets(lookup: Lookup, shard: Shard) -> Sequence[NodeSet]:
    """Return the shard's write set in each active layout version, oldest first."""
    if shard.group is TableGroup.CATALOG:
        return lookup.catalog_write_sets()
    return lookup.write_sets(shard.partition, data=shard.group is TableGroup.DATA)


def nodes_of(lookup: Lookup, shard: Shard) -> list[NodeId]:
    """Return the shard's replicas in all active layout versions."""
    return list(dict.fromkeys(node for one in replica_sets(lookup, shard) for node in one.nodes))


def is_replica(lookup: Lookup, node: NodeId, shard: Shard) -> bool:
    """Return whether the node is a replica of the shard in any active layout version."""
    if shard.group is TableGroup.CATALOG:
        return node in nodes_of(lookup, shard)
    return lookup.holds(node, shard.partition, data=shard.group is TableGroup.DATA)


def shards_of(lookup: Lookup, node: NodeId) -> list[Shard]:
    """Return the shards that the node stores in any active layout version."""
    found = [Shard(TableGroup.CATALOG, 0)] if node in lookup.nodes else []
    for group in (TableGroup.METADATA, TableGroup.DATA):
        partitions = lookup.partitions_of(node, data=group is TableGroup.DATA)
        found += map(SHARDS[group].__getitem__, partitions)
    return found


def recovery_sources(lookup: Lookup, shard: Shard, here: NodeId) -> RecoverySources:
    """Return the replicas to recover the shard from, under the layout version used for reads.

    A shard that no other node stores needs no source.
    """
    if shard.group is TableGroup.CATALOG:
        sets = replica_sets(lookup, shard)
        readers = sets[-1] if sets else None
    else:
        readers = lookup.read_set(shard.partition, data=shard.group is TableGroup.DATA)
    if readers is None:
        return RecoverySources(frozenset(), 0)
    others = frozenset(readers.nodes) - {here}
    count = len(readers.nodes)
    needed = count - handoff_quorum(readers.nodes) + 1
    return RecoverySources(others, min(needed, len(others)))


def handoff_quorum(nodes: Collection[NodeId]) -> int:
    """Return how many replicas must have a shard's rows before another node may drop them.

    This is a write quorum that intersects every read quorum, even if the consistency mode lets
    writers use a smaller one.
    """
    return quorums(len(nodes), Consistency.CONSISTENT).write


class PushTracker:
    """Tracks which peers have received this node's rows during a layout change.

    The rows in question are those stored when the last write under a version older than `number`,
    the ack floor, ended. Tracking starts over with each new ack floor and after a restart.
    """

    def __init__(self) -> None:
        self.number = -1
        self._done: dict[Shard, set[NodeId]] = {}

    def begin(self, number: int) -> None:
        if number != self.number:
            self.number = number
            self._done = {}

    def pushed(self, number: int, shard: Shard, node: NodeId) -> None:
        """Record a completed exchange with `node` that began at ack floor `number`."""
        if number == self.number:
            self._done.setdefault(shard, set()).add(node)

    def remaining(self, lookup: Lookup, here: NodeId) -> list[Shard]:
        """Return the shards that have not yet reached a write quorum of version `number`.

        A quorum is enough, so one dead node does not block a layout change.
        """
        return [shard for shard in shards_of(lookup, here) if self._lacks(lookup, here, shard)]

    def any_remaining(self, lookup: Lookup, here: NodeId) -> bool:
        """Return whether `remaining` would return any shard."""
        return any(self._lacks(lookup, here, shard) for shard in shards_of(lookup, here))

    def _lacks(self, lookup: Lookup, here: NodeId, shard: Shard) -> bool:
        have = self._done.get(shard, set()) | {here}
        for one in replica_sets(lookup, shard):
            if one.version == self.number:
                return len(have.intersection(one.nodes)) < handoff_quorum(one.nodes)
        return False
