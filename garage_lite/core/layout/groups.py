"""Rules for nodes that have come to follow different layouts. No I/O.

Any owner can remove the nodes that they can't reach, because those may be dead. If they were only
cut off, there are then two groups. Their rows are never merged: each group has collected tombstones
and changed rights without the other. A majority of a layout's storage nodes is a group of its own,
whatever the others have decided.
"""

from __future__ import annotations

from collections.abc import Collection

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import RETIRED_MAX, LayoutHistory
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.version import LayoutVersion, compute
lazy from garage_lite.core.layout.election import is_majority


def is_storage_majority(version: LayoutVersion, nodes: Collection[NodeId]) -> bool:
    """Return whether `nodes` are more than half of the storage nodes of a version."""
    return is_majority(version.storage_nodes, nodes)


def left_out_by(old: LayoutHistory, new: LayoutHistory) -> set[NodeId]:
    """Return the storage nodes of `old` that some later version of `new` lacks."""
    later = [one for one in (*new.retired, *new.active) if one.number > old.current.number]
    return {node for node in old.current.storage_nodes for one in later if node not in one.roles}


def leads_on(old: LayoutHistory, new: LayoutHistory, node: NodeId, handed_over: int) -> bool:
    """Return whether `node`, which has the history `old`, can take its rows into the group that
    has `new`. `handed_over` is from its `HandoverRecord`."""
    is_fork = bool(old.forks(new) or old.forks(new, retired=True))
    has_gone_on_without_them = new.current.number < old.current.number
    return not (is_fork or has_gone_on_without_them or old.misses_handover(node, handed_over, new))


def abandoned_versions(
    left: LayoutHistory, own: LayoutHistory, other: LayoutHistory
) -> tuple[int, ...]:
    """Return the numbers of the versions in `other` that a node gave up when it went from the
    history `left` to `own`. They look like ordinary successors, and would lead it back."""
    theirs = (*other.retired, *other.active)
    later = (one for one in (*left.retired, *left.active) if one.number > own.current.number)
    return tuple(one.number for one in later if one in theirs)


def counts_on(group: LayoutHistory, node: NodeId, own: LayoutHistory) -> bool:
    """Return whether `node`, which has the history `own`, may have acknowledged writes under a
    version that is still active in `group`. It has not under a version that it never saw."""
    return any(node in one.roles and one.number <= own.current.number for one in group.active)


def last_role(history: LayoutHistory, node: NodeId) -> NodeRole | None:
    """Return the newest role of a node that the history remembers."""
    versions = reversed((*history.retired, *history.active))
    return next((one.roles[node] for one in versions if node in one.roles), None)


def gone_alone(history: LayoutHistory, node: NodeId, role: NodeRole, now_us: int) -> LayoutHistory:
    """Return the history in which `node` stores everything, and no other node has a role.

    All older versions are retired at once. A node that got this history with one of them still
    active would take it for an ordinary layout change, and hand its data over.
    """
    parameters = Parameters(replication_factor=1)
    version = compute(history.current.number + 1, parameters, {node: role}, None)
    retired = [one for one in (*history.retired, *history.active) if one.ready]
    staging = history.staging.emptied(parameters, now_us)
    return LayoutHistory((version,), staging, tuple(retired[-RETIRED_MAX:]))
