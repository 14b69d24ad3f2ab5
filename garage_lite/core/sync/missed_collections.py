"""Judges the peers' reports that this node has missed a tombstone collection. Pure.

The reports come from stored records. Releases up to 0.3.0 wrote one when they collected tombstones
without a replica that had been silent for ten days. Such a replica may have deleted rows. But a
node that was itself cut off has the same record about all its peers, so a report counts only if
most replicas of a shard agree.

A replica that is down can't be asked. It agrees if the reporting peer was in contact with it long
after this node, because those two were then the majority.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Final

from garage_lite.core.ids import NodeId

LATER_MS_MIN: Final = 86_400_000
"""What counts as long after. It is far more than clocks may differ, and less than the ten days."""


class CollectionReports:
    """What each peer has said in its last hello. `others` are the other replicas of a shard."""

    def __init__(self) -> None:
        self.reporters: set[NodeId] = set()
        """The peers whose report has yet to be judged."""
        self._later: dict[NodeId, Set[NodeId]] = {}
        self._heard_ms: dict[NodeId, int] = {}
        """The peers that have spoken so recently that their word still holds."""

    def hear(self, peer: NodeId, now_ms: int, *, has_missed: bool, later: Set[NodeId]) -> None:
        """`later` are the nodes that are down, and that the peer heard from long after this one."""
        self._later[peer] = later
        heard = {**self._heard_ms, peer: now_ms}
        self._heard_ms = {node: at for node, at in heard.items() if now_ms - at < LATER_MS_MIN}
        if has_missed:
            self.reporters.add(peer)
        else:
            self.reporters.discard(peer)

    def represented_by(self, peers: Set[NodeId]) -> set[NodeId]:
        """Return the nodes that are down, and for which one of `peers` can speak."""
        return {node for peer in peers for node in self._later.get(peer, ())}

    def is_proven(self, others: Set[NodeId]) -> bool:
        silent = self.represented_by(self.reporters & others) - self._heard_ms.keys()
        return _is_majority(self.reporters | silent, others)

    def is_possible(self, others: Set[NodeId], gone: Set[NodeId]) -> bool:
        """Return whether a report is proven, or the replicas that have not spoken can prove it."""
        silent = others - self._heard_ms.keys() - gone
        return bool(self.reporters & others) and _is_majority(self.reporters | silent, others)


def _is_majority(nodes: Set[NodeId], others: Set[NodeId]) -> bool:
    return 2 * len(nodes & others) > len(others) + 1
