"""What follows from the pairs of nodes that have no direct link. No I/O.

Such a pair needs a relay: a third node with a direct link to both, since relays are not chained.
Every other pair counts as direct, so a node that is merely off changes nothing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Set
from typing import Final, NamedTuple

from garage_lite.core.ids import NodeId

Pair = frozenset[NodeId]
Reports = Mapping[NodeId, Mapping[Pair, int]]
"""For this node and each connected one, the relayed pairs that it belongs to or relays for. Each
has the age of its link in milliseconds, or 0 if the link is down."""

SETTLE_MS: Final = 30_000
"""After this long on a relayed link, both ends have tried each other's addresses."""


class Links(NamedTuple):
    places: Mapping[NodeId, str]
    """The place of every node that counts, whether it runs or not."""
    reports: Reports

    def relays(self) -> dict[Pair, set[NodeId]]:
        """Return the nodes that can relay for each pair that has no direct link."""
        pairs, unlinked = self._ages(), defaultdict[NodeId, set[NodeId]](set)
        for pair in pairs:
            for node in pair:
                unlinked[node] |= pair
        return {
            pair: set(self.places).difference(*(unlinked[node] for node in pair)) for pair in pairs
        }

    def only_paths(self) -> set[NodeId]:
        """Return the nodes that, alone or with the rest of their place, are the only path between
        two others. Links that are still being set up are left out."""
        found, ages = set[NodeId](), self._ages()
        for pair, relays in self.relays().items():
            places = self._places_of(relays)
            is_one_other_place = len(places) == 1 and places.isdisjoint(self._places_of(pair))
            if ages[pair] >= SETTLE_MS and (len(relays) == 1 or is_one_other_place):
                found |= relays
        return found

    def cut_off(self, up: Set[NodeId]) -> set[NodeId]:
        """Return the nodes that are not `up`, but may well be running: no node of `up` had a direct
        link to them."""
        pairs, seeing = self._ages(), up & self.places.keys()
        return {
            node
            for node in self.places.keys() - up
            if seeing and all(frozenset((node, other)) in pairs for other in seeing)
        }

    def _ages(self) -> dict[Pair, int]:
        ages: dict[Pair, int] = {}
        for reporter, pairs in self.reports.items():
            for pair, age_ms in pairs.items():
                # A relay does not know when its link has been replaced, so the ends know better.
                is_best = reporter in pair or pair.isdisjoint(self.reports)
                if is_best and pair <= self.places.keys():
                    ages[pair] = min(age_ms, ages.get(pair, age_ms))
        return ages

    def _places_of(self, nodes: Iterable[NodeId]) -> set[str]:
        return {self.places[node] for node in nodes}
