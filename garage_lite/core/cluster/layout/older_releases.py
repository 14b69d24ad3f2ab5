"""What a removed node that runs an older release may be told. No I/O.

Releases up to 0.4.0 keep no handover record. They adopt a layout that has gone on without them,
and then erase their data. Release 0.5.0 keeps its data, but stops serving even in a majority.
"""

from __future__ import annotations

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.groups import is_storage_majority, left_out_by
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.trackers import Tracker
from garage_lite.core.wire.features import Feature


def must_withhold(mine: LayoutHistory, theirs: LayoutHistory, peer: NodeId, level: int) -> bool:
    """Return whether a peer with this feature level and history must not be sent `mine`."""
    if level >= Feature.JOINING_AGAIN.level:
        return False
    handed_over = theirs.trackers.get(Tracker.SYNC, peer, theirs.floor)
    if not theirs.misses_handover(peer, handed_over, mine):
        return False
    if level >= Feature.HANDOVER_RECORD.level:
        return is_storage_majority(theirs.current, left_out_by(theirs, mine))
    return peer not in mine.nodes()  # It gets a role only once it has no rows.


def may_still_serve(mine: LayoutHistory, theirs: LayoutHistory) -> bool:
    """Return whether the nodes that `mine` has left out of `theirs` are a read quorum there."""
    return 2 * len(left_out_by(theirs, mine)) >= len(theirs.current.storage_nodes)
