"""Decides from the states of the nodes how many copies a replica set has, and what it can serve.

It does no I/O. `health_probes.safety` collects the states, and asks about every partition.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import NodeSet


class NodeStates(NamedTuple):
    up: set[NodeId]
    """The nodes that count in quorums. The other fields are subsets of these."""
    intact: set[NodeId]
    """Those without a problem that loses copies."""
    accepting_writes: set[NodeId]
    behind: set[NodeId]
    """Those that may lack any row or block."""
    fetching: set[NodeId]
    """Those that are known to lack blocks."""
    receiving: set[NodeId]
    """Those with a backlog of forwarded blocks."""


def have_quorums(replica_sets: Sequence[NodeSet], nodes: set[NodeId]) -> bool:
    """Return whether the nodes make a quorum in every replica set."""
    return all(len(nodes.intersection(each.nodes)) >= each.needed for each in replica_sets)


def can_read(replicas: NodeSet | None, states: NodeStates) -> bool:
    """Return whether a read finds a quorum of these replicas, and its data on one of them."""
    if replicas is None or not have_quorums([replicas], states.up):
        return False
    sources = states.intact.intersection(replicas.nodes)
    if not states.up.issuperset(replicas.nodes):
        # The blocks that every running replica lacks may be on a node that is down.
        sources -= states.fetching
    return bool(sources)


def can_read_forwarded_blocks(write_sets: Sequence[NodeSet], states: NodeStates) -> bool:
    """Return whether each block that is still being forwarded is surely on an intact node."""
    if not states.receiving:
        return True
    return all(
        live_copies(each, states.intact, behind=set(), receiving=states.receiving) > 0
        for each in write_sets
    )


def live_copies(
    replicas: NodeSet, intact: set[NodeId], behind: set[NodeId], receiving: set[NodeId]
) -> int:
    """Return the fewest copies that any data of these replicas has on the `intact` nodes.

    Nodes that are `behind` may lack anything. Those that are `receiving` lack forwarded blocks, but
    not the same ones, since a write quorum has each.
    """
    nodes = intact.intersection(replicas.nodes)
    caught_up = nodes - behind
    if not caught_up:
        # Each replica gets its missing data from another, so together they count as one copy.
        return min(len(nodes), 1)
    outside_quorum = len(replicas.nodes) - replicas.needed
    lacking = min(len(caught_up & receiving), outside_quorum)
    return len(caught_up) - lacking
