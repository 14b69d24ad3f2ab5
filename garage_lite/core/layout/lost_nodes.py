"""Decides whether the running nodes have every file, if the others never come back. No I/O.

An acknowledged write is on a write quorum of its replicas. It is therefore certain to survive if
fewer replicas than that are lost or incomplete. During a layout change this must hold in every
active version, because the new replicas may not have received anything yet. The replicas of the
oldest version keep their data until the change ends. Losing all replicas of a newer version can
therefore lose only what was written since the change began.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from enum import Enum

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.quorum import Consistency, quorums


class Verdict(Enum):
    """From best to worst. The values appear in the Admin API."""

    SAFE = "safe"
    RECENT_WRITES = "recent_writes"
    """A copy of everything remains, but the lost nodes could acknowledge writes without it."""
    UNSURE = "unsure"
    """The answer depends on a running node that may be incomplete."""
    NO_COPY = "no_copy"
    """All replicas of some data are lost."""

    @property
    def severity(self) -> int:
        return list(Verdict).index(self)


def verdict(
    history: LayoutHistory, mode: Consistency, lost: Set[NodeId], incomplete: Set[NodeId]
) -> Verdict:
    """Return the verdict of the worst partition. `incomplete` nodes run, but may lack data."""
    if any(replicas <= lost for replicas in _replica_sets(history.active[0])):
        return Verdict.NO_COPY
    found = {Verdict.SAFE}
    for version in history.active:
        for replicas in _replica_sets(version):
            doubtful = replicas & (lost | incomplete)
            if len(doubtful) >= quorums(len(replicas), mode).write:
                found.add(Verdict.UNSURE if doubtful - lost else Verdict.RECENT_WRITES)
    return max(found, key=lambda each: each.severity)


def _replica_sets(version: LayoutVersion) -> Iterator[set[NodeId]]:
    for assignment in (version.metadata, version.data_only):
        for replicas in set(assignment.replicas) if assignment else ():
            yield {version.storage_nodes[index] for index in replicas}
