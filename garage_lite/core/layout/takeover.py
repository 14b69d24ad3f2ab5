"""Transfers the layout of a single node to a new node id, for metadata restored without its key."""

from __future__ import annotations

from dataclasses import replace

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import LayoutHistory


def is_alone(history: LayoutHistory, node: NodeId) -> bool:
    """Return whether a layout has been applied, and no active version names another node.

    Only then is it certain that no other node knows this one's rows under its id.
    """
    return history.current.ready and history.nodes() == (node,)


def taken_over(history: LayoutHistory, old: NodeId, new: NodeId, now_us: int) -> LayoutHistory:
    """Return the history with `new` in the role of `old`, which must be alone.

    Older versions and staged changes are dropped, because they name the old id.
    """
    assert is_alone(history, old)
    current = replace(history.current, roles={new: history.current.roles[old]})
    return LayoutHistory((current,), history.staging.emptied(current.parameters, now_us))
