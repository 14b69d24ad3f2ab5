"""Remedies for health problems, as data that the console or the CLI shows and executes. No I/O.

The declaration of a condition names its actions. This module has those that change the layout. An
action lists the Admin API operations that perform it, in order, with their parameters. `"$name"` in
a parameter is a placeholder that the user fills in. An action that is currently unavailable gives
the reason. Removing anything is always a separate action, never a step of another.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, NamedTuple


class AdminCall(NamedTuple):
    """A call of an Admin API operation."""

    operation: str
    parameters: dict[str, Any]


class UnavailableReason(Enum):
    """The reason why an action is currently unavailable."""

    TOO_FEW_NODES = "too_few_nodes"
    """Fewer storage nodes than the replication factor would remain."""
    NO_OTHER_NODE = "no_other_node"
    """No connected node without a role is available as a replacement."""
    CHANGE_RUNNING = "change_running"
    """The previous layout change has not finished."""
    LAST_COPY = "last_copy"
    """Some data has no complete copy on a running node."""


@dataclass(frozen=True, slots=True)
class RemedyAction:
    name: str
    """Its text is `action.NAME`."""
    calls: tuple[AdminCall, ...] = ()
    """Empty for a manual action, which is explained by its text."""
    asks_for: tuple[str, ...] = ()
    """Names of the placeholders that the user fills in."""
    refusal: UnavailableReason | None = None
    is_final: bool = False
    """Whether the action is irreversible."""
    page: str | None = None
    """The console's page for a manual action, such as "settings/alerts"."""


class Safety(NamedTuple):
    """The current redundancy and availability of the stored data."""

    copies: int
    """Required number of replicas, of blocks or of metadata, whichever is lower."""
    least: int
    """Lowest number of live replicas of any data."""
    writable: bool
    readable: bool


class NodeRoleStatus(NamedTuple):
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
    roles: tuple[NodeRoleStatus, ...]
    spare: tuple[tuple[str, str], ...]
    """(id, name) of the nodes that are connected and have no role."""
    layout_version: int
    change_running: bool
    """Whether more than one version of the layout is active."""
    nodes_needed: int = 0
    """The higher of the replication factors of blocks and of metadata, if they differ."""
    to_skip: Collection[str] = ()
    """The nodes that are down and have not acknowledged the newest layout version."""
    to_give_up: Collection[str] = ()
    """The nodes that are down, and whose data the layout change needs."""
    is_factor_automatic: bool = False
    """Whether the replication factor follows the number of storage nodes."""
    cut_off: Collection[str] = ()
    """The nodes that may well be running, but were reached only through nodes that are down. Their
    owners see the same outage, and two sides that each go on alone would be two clusters."""
    other_group: Collection[str] = ()
    """The running nodes that follow another layout, or that refuse this node."""
    me: str = ""
    """The node whose owner is asking."""


def for_split(situation: Situation) -> Iterator[RemedyAction]:
    """Yield the ways to end a split: this group goes on without the other one, or joins it."""
    if any(role.node in situation.other_group for role in situation.roles):
        yield RemedyAction("keep_this_group", page="nodes/gone")
        yield RemedyAction("join_other_group", page="nodes/membership")
        return
    yield RemedyAction("join_other_group", page="nodes/membership")
    yield RemedyAction("invite_other_group", page="nodes")
    bans = tuple(AdminCall("RemoveClusterNode", {"id": node}) for node in situation.other_group)
    yield RemedyAction("shut_out_group", bans)


def for_offline_node(
    node: str, situation: Situation, *, is_blocking: bool
) -> Iterator[RemedyAction]:
    """Yield the remedies for a node that is down, or for the layout change that it blocks."""
    if node in situation.cut_off:
        yield _new_address(node)
    else:
        remedy = _layout_stuck if is_blocking else _node_off
        yield from remedy(node, _ignoring_running_change(situation))


def _ignoring_running_change(situation: Situation) -> Situation:
    """Return the situation with any running layout change ignored, for a node that is down.

    A layout change that involves this node cannot finish until the node is removed from the layout,
    so waiting for the change would block forever.
    """
    return replace(situation, change_running=False)


def _node_off(node: str, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction("wait")
    yield _new_address(node)
    stores = any(role.node == node and role.capacity is not None for role in situation.roles)
    if stores:
        yield restoration(situation)
    shrinking = _shrinking(situation) if stores else ()
    changes = (*replacements(node, situation), *_removal(node, situation), *shrinking)
    for action in () if situation.cut_off else changes:
        if stores and not situation.safety.least and action.refusal is None:
            yield replace(action, calls=(), refusal=UnavailableReason.LAST_COPY)
        else:
            yield action
    yield RemedyAction("shut_out", (AdminCall("RemoveClusterNode", {"id": node}),), is_final=True)


def _new_address(node: str) -> RemedyAction:
    call = AdminCall("ConnectClusterNodes", {"nodes": [f"{node}@$address"]})
    return RemedyAction("new_address", (call,), asks_for=("address",))


def restoration(situation: Situation) -> RemedyAction:
    """Return the way to rebuild a node. A recovery kit helps only if other nodes have copies."""
    return RemedyAction("restore_kit" if situation.safety.copies > 1 else "restore_backup")


def _removal(node: str, situation: Situation) -> Iterator[RemedyAction]:
    """Yield the action that removes the node from the layout, unless it has no role."""
    if all(role.node != node for role in situation.roles):
        return
    storing = [role for role in situation.roles if role.capacity is not None]
    left = sum(role.node != node for role in storing)
    needed = max(situation.nodes_needed, situation.safety.copies)
    refusal = None
    if any(role.node == node for role in storing) and left < needed:
        refusal = UnavailableReason.TOO_FEW_NODES
    yield _layout_change("remove_node", [{"id": node, "remove": True}], situation, refusal)


def _shrinking(situation: Situation) -> Iterator[RemedyAction]:
    """Yield the action that goes on with fewer copies, if too few storage nodes are running.

    It removes all offline storage nodes at once, because those that stay must vote on the change.
    """
    storing = [role for role in situation.roles if role.capacity is not None]
    changes = [{"id": role.node, "remove": True} for role in storing if not role.is_up]
    left = len(storing) - len(changes)
    if situation.is_factor_automatic and changes and 0 < left < situation.safety.copies:
        yield _layout_change("fewer_copies", changes, situation, None)


def replacements(node: str, situation: Situation) -> Iterator[RemedyAction]:
    """Yield the actions that give this node's role, zone and capacity to another node."""
    old = next((role for role in situation.roles if role.node == node), None)
    if old is None:
        return
    others = sum(
        role.is_up and role.capacity is not None for role in situation.roles if role is not old
    )
    if not situation.spare and others < max(situation.nodes_needed, situation.safety.copies):
        yield RemedyAction("other_node", refusal=UnavailableReason.NO_OTHER_NODE)
    for spare, name in situation.spare:
        changes: list[dict[str, Any]] = [
            {"id": spare, "zone": old.zone, "capacity": old.capacity, "tags": list(old.tags)},
            {"id": node, "remove": True},
        ]
        yield _layout_change("replace_node", changes, situation, None, by=name or spare[:16])


def _layout_change(
    name: str,
    changes: list[dict[str, Any]],
    situation: Situation,
    refusal: UnavailableReason | None,
    by: str = "",
) -> RemedyAction:
    """Return an action that stages a layout change, previews it for the user, and applies it."""
    if refusal is None and situation.change_running:
        refusal = UnavailableReason.CHANGE_RUNNING
    calls = (
        AdminCall("UpdateClusterLayout", {"roles": changes}),
        AdminCall("PreviewClusterLayoutChanges", {}),
        AdminCall("ApplyClusterLayout", {"version": situation.layout_version + 1}),
    )
    return RemedyAction(
        f"{name}:{by}" if by else name, calls if refusal is None else (), (), refusal
    )


def _layout_stuck(node: str, situation: Situation) -> Iterator[RemedyAction]:
    """Yield the remedies for a node that blocks a layout change.

    Skipping a dead node ends the change only if the node has no role in the newest layout. Giving
    up its data is offered only if skipping it was not enough.
    """
    removal = tuple(_removal(node, situation))
    if removal:
        yield RemedyAction("switch_on")
    if situation.cut_off:
        return
    yield from removal
    allow = node in situation.to_give_up
    if not removal and (allow or node in situation.to_skip):
        body = {"version": situation.layout_version, "allowMissingData": allow}
        call = AdminCall("ClusterLayoutSkipDeadNodes", body)
        yield RemedyAction("give_up_data" if allow else "skip_dead", (call,), is_final=True)
