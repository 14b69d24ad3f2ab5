"""Tracks each node's progress from one layout version to the next.

Each node has three trackers, and each tracker is a layout version number. A node raises only its
own trackers, unless an operator skips a node that is down. Copies merge by maximum.

    ack        none of the node's in-flight writes began under an older version
    sync       the node has pushed its rows of older versions to their new replicas
    sync_ack   the node reads from this version or a newer one, and awaits no handover to it

No layout change waits for the sync_ack of a node without a role. The operator raises it to tell all
nodes that this node's data is given up.

This module must not know connections. The caller decides which node may set which tracker.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from garage_lite.core.ids import NodeId


class Tracker(Enum):
    ACK = "ack"
    SYNC = "sync"
    SYNC_ACK = "sync_ack"


@dataclass(frozen=True, slots=True)
class Trackers:
    """The trackers of all nodes. A node that is not listed is at the oldest active version."""

    ack: Mapping[NodeId, int] = field(default_factory=dict)
    sync: Mapping[NodeId, int] = field(default_factory=dict)
    sync_ack: Mapping[NodeId, int] = field(default_factory=dict)

    def of(self, tracker: Tracker) -> Mapping[NodeId, int]:
        return {Tracker.ACK: self.ack, Tracker.SYNC: self.sync, Tracker.SYNC_ACK: self.sync_ack}[
            tracker
        ]

    def get(self, tracker: Tracker, node: NodeId, floor: int) -> int:
        return max(self.of(tracker).get(node, floor), floor)

    def least(self, tracker: Tracker, nodes: Iterable[NodeId], floor: int) -> int:
        """Return the minimum of a tracker over `nodes`, or `floor` if there are no nodes."""
        return min((self.get(tracker, node, floor) for node in nodes), default=floor)

    def raised(self, tracker: Tracker, node: NodeId, version: int) -> Trackers:
        """Return the trackers with the node's value raised to at least `version`."""
        values = self.of(tracker)
        if values.get(node, -1) >= version:
            return self
        return replace(self, **{tracker.value: {**values, node: version}})

    def restricted_to(self, nodes: Iterable[NodeId], floor: int) -> Trackers:
        """Return the trackers of `nodes` only, with every value raised to at least `floor`."""
        kept = tuple(nodes)
        return Trackers(
            *({node: self.get(tracker, node, floor) for node in kept} for tracker in Tracker)
        )

    def merge(self, other: Trackers) -> Trackers:
        return Trackers(*(_greatest(self.of(t), other.of(t)) for t in Tracker))

    def pack(self) -> list[Any]:
        return [[[node, of[node]] for node in sorted(of)] for of in map(self.of, Tracker)]

    @classmethod
    def unpack(cls, data: list[Any]) -> Trackers:
        ack, sync, sync_ack = data
        return cls(*({NodeId(n): number for n, number in of} for of in (ack, sync, sync_ack)))


def _greatest(mine: Mapping[NodeId, int], theirs: Mapping[NodeId, int]) -> dict[NodeId, int]:
    merged = dict(mine)
    for node, number in theirs.items():
        merged[node] = max(number, merged.get(node, number))
    return merged
