"""Describes missing blocks that a former storage node may have, while that node is down. No I/O.

They are reported as `blocks_missing`, but with their own texts and remedies. Nothing is lost yet,
so accepting a loss is not among those.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from garage_lite.core.health.kinds import Detail, HealthCondition
from garage_lite.core.health.remedies import AdminCall, RemedyAction

_NAMES: Final = "holderNames"


def detail_of(names: Mapping[str, str]) -> Detail:
    """Return what the condition says about the nodes with these names, which are by hex id."""
    return {"holders": ", ".join(names.values()), _NAMES: dict(names)} if names else {}


def topic_of(detail: Detail) -> str | None:
    return "blocks_on_old_node" if isinstance(detail.get(_NAMES), dict) else None


def remedies(missing: HealthCondition) -> Iterator[RemedyAction]:
    """Yield the actions for a condition that has this topic."""
    yield RemedyAction("switch_on_holder")
    yield RemedyAction("see_hurt_files", page=f"nodes/missing/{missing.node}")
    for node, name in missing.detail[_NAMES].items():
        ban = AdminCall("RemoveClusterNode", {"id": node})
        yield RemedyAction(f"holder_gone:{name}", (ban,), is_final=True)
