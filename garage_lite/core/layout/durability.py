"""Determines what a layout version survives, from its assignment of partitions and the links.

The result holds once every node is up and has received its copies. This module must not know
whether that is so.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.layout.zones import place_of
from garage_lite.core.quorum import Consistency, quorums
lazy from garage_lite.core.layout.links import Links


class Survival(Enum):
    """The worst effect that the loss of one place has on any data."""

    NO_LAYOUT = "no_layout"
    ONE_COPY = "one_copy"
    ONE_PLACE = "one_place"
    """Some data has several copies, but all of them in one place."""
    DATA_ONLY = "data_only"
    """A copy remains, but reads and writes can fail."""
    READS = "reads"
    READS_AND_WRITES = "reads_and_writes"


class Durability(NamedTuple):
    survival: Survival
    copies: int
    """The number of copies of blocks or of metadata, whichever is lower."""
    places: int
    """The lowest number of places that hold any partition."""
    may_lose_recent_writes: bool = False
    """Whether the nodes of one place can acknowledge a write before another place has it."""


def durability(version: LayoutVersion, mode: Consistency, links: Links | None = None) -> Durability:
    """Without `links`, all nodes are taken to reach each other directly."""
    if not version.ready:
        return Durability(Survival.NO_LAYOUT, 0, 0)
    links = links or Links(places_of(version), {})
    replica_sets = set(_replica_sets(version))
    spreads = [Counter(links.places[node] for node in each) for each in replica_sets]
    copies, places = min(version.copies, version.data_copies), min(map(len, spreads))
    if copies == 1 or places == 1:
        return Durability(Survival.ONE_COPY if copies == 1 else Survival.ONE_PLACE, copies, 1)
    # Every request also needs a read quorum of the catalog, which all nodes store, even gateways.
    read_sets, outages = {*replica_sets, frozenset(version.roles)}, set(_outages(links))
    reads = all(len(s - out) >= quorums(len(s), mode).read for s in read_sets for out in outages)
    writes = all(
        len(s - out) >= quorums(len(s), mode).write for s in replica_sets for out in outages
    )
    may_lose_recent = any(max(s.values()) >= quorums(s.total(), mode).write for s in spreads)
    survival = Survival.READS_AND_WRITES if writes else Survival.READS
    return Durability(survival if reads else Survival.DATA_ONLY, copies, places, may_lose_recent)


def places_of(version: LayoutVersion) -> dict[NodeId, str]:
    return {node: place_of(role.zone) for node, role in version.roles.items()}


def _outages(links: Links) -> Iterator[frozenset[NodeId]]:
    """Yield the nodes that a survivor can't reach, for each lost place and each survivor."""
    relays = links.relays()
    for place in set(links.places.values()):
        lost = frozenset(node for node, its in links.places.items() if its == place)
        parted = [pair for pair in relays if relays[pair] <= lost and not pair & lost]
        yield lost
        for node in set[NodeId]().union(*parted):
            yield lost.union(*(pair - {node} for pair in parted if node in pair))


def _replica_sets(version: LayoutVersion) -> Iterator[frozenset[NodeId]]:
    for assignment in (version.metadata, version.data_only):
        for replicas in set(assignment.replicas) if assignment else ():
            yield frozenset(version.storage_nodes[index] for index in replicas)
