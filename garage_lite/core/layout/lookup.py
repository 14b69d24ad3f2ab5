"""Finds the replicas and quorum sizes for reads and writes in a layout history.

A lookup is built once per layout change and queried often. It must not know which nodes are up.
Where order matters, the caller supplies a distance function.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.assign import Assignment
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.quorum import Consistency, quorums


class NodeSet(NamedTuple):
    """A replica set in one layout version, and the number of responses that make a quorum."""

    version: int
    nodes: tuple[NodeId, ...]
    needed: int

    def without(self, gone: Collection[NodeId]) -> NodeSet:
        """Return the set without these nodes. If too few are left for a quorum, all are needed."""
        left = tuple(node for node in self.nodes if node not in gone)
        return NodeSet(self.version, left, min(self.needed, len(left)))


class _VersionReplicas(NamedTuple):
    """The metadata and data replicas of each partition in one version, as node ids."""

    version: LayoutVersion
    metadata: tuple[tuple[NodeId, ...], ...]
    data: tuple[tuple[NodeId, ...], ...]


class Lookup:
    """Replica lookups for one layout history and one consistency mode."""

    def __init__(self, history: LayoutHistory, mode: Consistency) -> None:
        self._mode = mode
        self.quorums_overlap = mode is Consistency.CONSISTENT
        ready = [version for version in history.active if version.ready]
        self._active = [_unpacked(version) for version in ready]
        self._retired = [_unpacked(version) for version in history.retired]
        read = history.read_version()
        self._read = next((h for h in self._active if h.version.number == read), None)
        self.ready = bool(self._active)
        """False until the first layout is applied, because no replicas exist before then."""
        self.versions = tuple(version.number for version in ready)
        """The numbers of the active versions, which quorum requests carry."""
        self.ack_floor = history.ack_floor()
        """A replica rejects writes that began under a version older than this."""
        self.nodes = history.nodes()
        self.given_up = history.given_up()
        self._sets: dict[tuple[int, bool], list[NodeSet]] = {}
        """Cache for `write_sets`, which every small request calls."""
        self._read_sets: dict[tuple[int, bool], NodeSet] = {}
        self._partitions: dict[tuple[NodeId, bool], Sequence[int]] = {}
        """Cache for `partitions_of`, which anti-entropy calls repeatedly for the local node."""

    def write_sets(self, partition: int, *, data: bool = False) -> Sequence[NodeSet]:
        """Return the replica sets for a write, which needs `needed` responses from each set.

        `data` selects the assignment for blocks and block references instead of the one for other
        rows.
        """
        known = self._sets.get((partition, data))
        if known is None:
            known = [self._set(replicas, partition, data, write=True) for replicas in self._active]
            self._sets[partition, data] = known
        return known

    def read_set(self, partition: int, *, data: bool = False) -> NodeSet | None:
        """Return the replica set for a read, which needs `needed` responses, or None if there is no
        layout yet."""
        known = self._read_sets.get((partition, data))
        if known is None and self._active:
            known = self._set(self._read or self._active[-1], partition, data, write=False)
            self._read_sets[partition, data] = known
        return known

    def catalog_write_sets(self) -> list[NodeSet]:
        """Return the write sets for catalog rows, which every node stores."""
        return [
            NodeSet(held.version.number, nodes, quorums(len(nodes), self._mode).write)
            for held in self._active
            for nodes in (tuple(sorted(held.version.roles)),)
        ]

    def catalog_read_sets(self) -> list[NodeSet]:
        """Return the read sets for catalog rows. A quorum of each set together has all of these
        rows."""
        return [
            held._replace(needed=quorums(len(held.nodes), self._mode).read)
            for held in self.catalog_write_sets()
        ]

    def catalog_strict_sets(self) -> list[NodeSet]:
        """Return read sets that overlap every write quorum of the catalog, in any consistency mode.

        One of two nodes is not enough, because the other may have changed the layout without it.
        """
        return [
            NodeSet(version, nodes, max(len(nodes) - written + 1, min(len(nodes), 2)))
            for version, nodes, written in self.catalog_write_sets()
        ]

    def holds(self, node: NodeId, partition: int, *, data: bool = False) -> bool:
        """Return whether `node` is a replica of the partition in any active version."""
        for held in self._active:
            if node in (held.data if data else held.metadata)[partition]:
                return True
        return False

    def partitions_of(self, node: NodeId, *, data: bool = False) -> Sequence[int]:
        """Return the partitions that `node` stores in any active version."""
        known = self._partitions.get((node, data))
        if known is None:
            owned = {
                partition
                for held in self._active
                for partition, nodes in enumerate(held.data if data else held.metadata)
                if node in nodes
            }
            known = sorted(owned)
            self._partitions[node, data] = known
        return known

    def block_writers(self, partition: int) -> tuple[NodeId, ...]:
        """Return the nodes that store new blocks, which are the replicas in the newest version.

        The layout trackers do not cover blocks.
        """
        return self._active[-1].data[partition] if self._active else ()

    def block_readers(self, partition: int, distance: Callable[[NodeId], float]) -> list[NodeId]:
        """Return the nodes that may have a block, best candidate first.

        The order is Garage's. It starts with the nearest replica of each active version, oldest
        version first, then the second nearest of each, and so on. The replicas of retired versions
        follow, newest version first.
        """
        ranked = [sorted(held.data[partition], key=distance) for held in self._active]
        deepest = max((len(nodes) for nodes in ranked), default=0)
        order = [nodes[rank] for rank in range(deepest) for nodes in ranked if rank < len(nodes)]
        for held in reversed(self._retired):
            order += sorted(held.data[partition], key=distance)
        return list(dict.fromkeys(order))

    def _set(self, held: _VersionReplicas, partition: int, data: bool, *, write: bool) -> NodeSet:
        nodes = (held.data if data else held.metadata)[partition]
        sizes = quorums(len(nodes), self._mode)
        return NodeSet(held.version.number, nodes, sizes.write if write else sizes.read)


def _unpacked(version: LayoutVersion) -> _VersionReplicas:
    names = version.storage_nodes

    def named(assignment: Assignment | None) -> tuple[tuple[NodeId, ...], ...]:
        assert assignment is not None
        nodes = {held: tuple(names[index] for index in held) for held in set(assignment.replicas)}
        return tuple(map(nodes.__getitem__, assignment.replicas))

    metadata = named(version.metadata)
    data = metadata if version.data_only is None else named(version.data_only)
    return _VersionReplicas(version, metadata, data)
