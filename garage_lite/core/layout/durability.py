"""Determines what a layout version survives, from its actual assignment of partitions.

The result holds once every node is up and has received its copies. This module must not know
whether that is so.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.layout.zones import place_of
from garage_lite.core.quorum import Consistency, quorums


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


def durability(version: LayoutVersion, mode: Consistency) -> Durability:
    if not version.ready:
        return Durability(Survival.NO_LAYOUT, 0, 0)
    copies, places = min(version.copies, version.data_copies), min(map(len, _spreads(version)))
    if copies == 1 or places == 1:
        return Durability(Survival.ONE_COPY if copies == 1 else Survival.ONE_PLACE, copies, 1)
    reads = writes = True
    may_lose_recent = False
    for spread in _spreads(version):
        needed, lost = quorums(spread.total(), mode), max(spread.values())
        reads &= spread.total() - lost >= needed.read
        writes &= spread.total() - lost >= needed.write
        may_lose_recent |= lost >= needed.write
    # Every request also needs a read quorum of the catalog, which all nodes store, even gateways.
    catalog = Counter(place_of(role.zone) for role in version.roles.values())
    reads &= catalog.total() - max(catalog.values()) >= quorums(catalog.total(), mode).read
    survival = Survival.READS_AND_WRITES if writes else Survival.READS
    return Durability(survival if reads else Survival.DATA_ONLY, copies, places, may_lose_recent)


def _spreads(version: LayoutVersion) -> Iterator[Counter[str]]:
    """Yield the number of replicas per place, for each distinct replica set."""
    places = [place_of(version.roles[node].zone) for node in version.storage_nodes]
    for assignment in (version.metadata, version.data_only):
        for replicas in set(assignment.replicas) if assignment else ():
            yield Counter(places[index] for index in replicas)
