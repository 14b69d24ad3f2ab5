"""Remedies for health problems, as data that the console or the CLI shows and executes. No I/O.

Each problem states what happened, how safe the data is, and which actions are available. An action
lists the Admin API operations that perform it, in order, with their parameters. `"$name"` in a
parameter is a placeholder that the user fills in. An action that is currently unavailable gives the
reason. Removing anything is always a separate action, never a step of another.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, NamedTuple

from garage_lite.core.health.conditions import Condition, Kind


class Call(NamedTuple):
    """A call of an Admin API operation."""

    operation: str
    parameters: dict[str, Any]


class Refusal(Enum):
    """The reason why an action is currently unavailable."""

    TOO_FEW_NODES = "too_few_nodes"
    """Fewer storage nodes than the replication factor would remain."""
    NO_OTHER_NODE = "no_other_node"
    """No connected node without a role is available as a replacement."""
    CHANGE_RUNNING = "change_running"
    """The previous layout change has not finished."""


@dataclass(frozen=True, slots=True)
class Action:
    name: str
    calls: tuple[Call, ...] = ()
    """Empty for a manual action, which is explained by its text."""
    asks_for: tuple[str, ...] = ()
    """Names of the placeholders that the user fills in."""
    refusal: Refusal | None = None
    is_final: bool = False
    """Whether the action is irreversible."""


class Safety(NamedTuple):
    """The current redundancy and availability of the stored data."""

    copies: int
    """Required number of replicas."""
    least: int
    """Lowest number of live replicas of any data."""
    writable: bool
    readable: bool


class RoleOf(NamedTuple):
    """A node's role in the layout."""

    node: str
    name: str
    zone: str
    capacity: int | None
    tags: tuple[str, ...]
    is_up: bool


@dataclass(frozen=True, slots=True)
class Situation:
    """The cluster state that determines which actions are offered."""

    safety: Safety
    roles: tuple[RoleOf, ...]
    spare: tuple[tuple[str, str], ...]
    """(id, name) of the nodes that are connected and have no role."""
    layout_version: int
    change_running: bool
    """Whether more than one version of the layout is active."""


@dataclass(frozen=True, slots=True)
class Trouble:
    condition: Condition
    since_ms: int
    safety: Safety
    actions: tuple[Action, ...] = field(default=())


def troubles(open_now: Sequence[tuple[Condition, int]], situation: Situation) -> list[Trouble]:
    """Return a problem with its remedies for each active condition, given with its start time."""
    return [
        Trouble(condition, since_ms, situation.safety, tuple(_actions(condition, situation)))
        for condition, since_ms in open_now
    ]


def _actions(condition: Condition, situation: Situation) -> Iterator[Action]:
    match condition.kind:
        case Kind.NODE_OFF:
            yield from _node_off(condition.node, _unhindered(situation))
        case Kind.LAYOUT_STUCK:
            yield from _layout_stuck(condition.node, _unhindered(situation))
        case Kind.DISK_FAILED:
            repair = Call(
                "LaunchRepairOperation", {"node": condition.node, "body": {"repairType": "blocks"}}
            )
            yield Action("restart")
            yield Action("replace_disk")
            yield Action("fetch_blocks", (repair,))
        case Kind.METADATA_FAILED:
            yield Action("restart")
            yield Action("restore_kit")
            yield from _replacements(condition.node, situation)
        case Kind.METADATA_DAMAGED:
            yield Action("doctor")
        case Kind.BLOCKS_MISSING:
            yield Action("bring_back")
            yield Action("see_hurt_files")
            yield Action("store_again")
        case Kind.DISK_LOW | Kind.DISK_FULL:
            yield Action("see_buckets")
            yield Action("set_quota")
            yield Action("expire_old")
            yield Action("add_node")
        case Kind.CLOCK_WRONG:
            yield Action("set_clock")


def _unhindered(situation: Situation) -> Situation:
    """Return the situation with any running layout change ignored, for a node that is down.

    A layout change that involves this node cannot finish until the node is removed from the layout,
    so waiting for the change would block forever.
    """
    return replace(situation, change_running=False)


def _node_off(node: str, situation: Situation) -> Iterator[Action]:
    yield Action("wait")
    yield Action(
        "new_address",
        (Call("ConnectClusterNodes", {"nodes": [f"{node}@$address"]}),),
        asks_for=("address",),
    )
    yield Action("restore_kit")
    yield from _replacements(node, situation)
    yield from _removal(node, situation)
    yield Action("shut_out", (Call("RemoveClusterNode", {"id": node}),), is_final=True)


def _removal(node: str, situation: Situation) -> Iterator[Action]:
    """Yield the action that removes the node from the layout, unless it has no role."""
    if all(role.node != node for role in situation.roles):
        return
    storing = [role for role in situation.roles if role.capacity is not None]
    left = sum(role.node != node for role in storing)
    refusal = None
    if any(role.node == node for role in storing) and left < situation.safety.copies:
        refusal = Refusal.TOO_FEW_NODES
    yield _changing("remove_node", [{"id": node, "remove": True}], situation, refusal)


def _replacements(node: str, situation: Situation) -> Iterator[Action]:
    """Yield the actions that give this node's role, zone and capacity to another node."""
    old = next((role for role in situation.roles if role.node == node), None)
    if old is None:
        return
    if not situation.spare:
        yield Action("other_node", refusal=Refusal.NO_OTHER_NODE)
    for spare, name in situation.spare:
        changes: list[dict[str, Any]] = [
            {"id": spare, "zone": old.zone, "capacity": old.capacity, "tags": list(old.tags)},
            {"id": node, "remove": True},
        ]
        yield _changing("replace_node", changes, situation, None, by=name or spare[:16])


def _changing(
    name: str,
    changes: list[dict[str, Any]],
    situation: Situation,
    refusal: Refusal | None,
    by: str = "",
) -> Action:
    """Return an action that stages a layout change, previews it for the user, and applies it."""
    if refusal is None and situation.change_running:
        refusal = Refusal.CHANGE_RUNNING
    calls = (
        Call("UpdateClusterLayout", {"roles": changes}),
        Call("PreviewClusterLayoutChanges", {}),
        Call("ApplyClusterLayout", {"version": situation.layout_version + 1}),
    )
    return Action(f"{name}:{by}" if by else name, calls if refusal is None else (), (), refusal)


def _layout_stuck(node: str, situation: Situation) -> Iterator[Action]:
    """Yield the remedies for a node that blocks a layout change.

    Skipping a dead node helps only once it has no role in the newest layout.
    """
    yield Action("wait")
    removal = tuple(_removal(node, situation))
    yield from removal
    ways = {"give_up_data": True} if removal else {"skip_dead": False, "give_up_data": True}
    for name, allow in ways.items():
        body = {"version": situation.layout_version, "allowMissingData": allow}
        yield Action(name, (Call("ClusterLayoutSkipDeadNodes", body),), is_final=True)
