"""Remedies for health problems, as data that the console or the CLI shows and executes. No I/O.

Each problem states what happened, how safe the data is, and which actions are available. An action
lists the Admin API operations that perform it, in order, with their parameters. `"$name"` in a
parameter is a placeholder that the user fills in. An action that is currently unavailable gives the
reason. Removing anything is always a separate action, never a step of another.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, Final, NamedTuple

from garage_lite.core.health.backups import INCOMPLETE, problem_codes
from garage_lite.core.health.conditions import (
    BACKUP_KINDS,
    KIND_OF_LOSS,
    LOSES_COPIES,
    WENT_BACK,
    ConditionKind,
    HealthCondition,
)
from garage_lite.core.health.losses import LossKind
from garage_lite.core.text.coded import code_of

_UPDATE_ACTIONS: Final = {
    ConditionKind.UPDATE_FAILED: "check_update",
    ConditionKind.SYSTEM_OUTDATED: "check_update",
    ConditionKind.KERNEL_NOT_READY: "check_update",
    ConditionKind.KERNEL_FAILED: "await_kernel",
    ConditionKind.RESTART_OVERDUE: "restart_for_update",
    ConditionKind.SYSTEM_SUPPORT: "flash_new_card",
}

_EROFS: Final = "read-only file system"
"""The system's words for that error."""
_BACKUP_ACTIONS: Final = {
    "backup.key_unreadable": "import_cluster_key",
    "backup.own_loss": "backup_after_loss",
    "backup.member_loss": "backup_after_loss",
    "backup.too_few_nodes": "backup_with_all_nodes",
    "backup.blocks_unreachable": "backup_with_all_nodes",
}
"""The remedy for each problem of an incomplete backup. The first that applies is offered."""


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
    calls: tuple[AdminCall, ...] = ()
    """Empty for a manual action, which is explained by its text."""
    asks_for: tuple[str, ...] = ()
    """Names of the placeholders that the user fills in."""
    refusal: UnavailableReason | None = None
    is_final: bool = False
    """Whether the action is irreversible."""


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


@dataclass(frozen=True, slots=True)
class Problem:
    condition: HealthCondition
    since_ms: int
    safety: Safety
    actions: tuple[RemedyAction, ...] = field(default=())


def problems_of(
    open_now: Sequence[tuple[HealthCondition, int]], situation: Situation
) -> list[Problem]:
    """Return a problem with its remedies for each active condition, given with its start time."""
    return [
        Problem(each, since_ms, situation.safety, (*_actions(each, situation), *_after_loss(each)))
        for each, since_ms in open_now
    ]


def _after_loss(condition: HealthCondition) -> Iterator[RemedyAction]:
    """Yield the ways to get lost objects back, and the action that accepts their loss."""
    if condition.detail.get("keepsBlocks"):
        yield RemedyAction("accept_for_space")
    kind = next((k.value for k, shown in KIND_OF_LOSS.items() if shown is condition.kind), None)
    # Missing blocks and damaged metadata are also reported while they are no unaccepted loss.
    if kind is None or (condition.kind in LOSES_COPIES and "loss" not in condition.detail):
        return
    accept = (AdminCall("AcceptLosses", {"node": condition.node, "body": {"kinds": [kind]}}),)
    if kind == LossKind.REPAIRED.value:
        yield RemedyAction("check_disk")
        yield RemedyAction("acknowledge", accept)
        return
    yield RemedyAction("recover_from_backup")
    if kind == LossKind.MISSING_BLOCKS.value:
        yield RemedyAction("accept_missing", accept, is_final=True)
    else:
        yield RemedyAction("upload_again")
        yield RemedyAction("accept_loss", accept, is_final=True)


def _actions(condition: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if minutes := condition.detail.get("freeingMinutes"):
        yield RemedyAction("wait_for_space" if minutes == 1 else "wait_longer_for_space")
    match condition.kind:
        case ConditionKind.NODE_OFF | ConditionKind.LAYOUT_STUCK if (
            condition.node in situation.cut_off
        ):
            yield _new_address(condition.node)
        case ConditionKind.NODE_OFF:
            yield from _node_off(condition.node, _ignoring_running_change(situation))
        case ConditionKind.LAYOUT_STUCK:
            yield from _layout_stuck(condition.node, _ignoring_running_change(situation))
        case ConditionKind.DISK_FAILED | ConditionKind.DISK_FAILING | ConditionKind.DISK_READ_ONLY:
            yield from _disk_actions(condition, situation)
        case ConditionKind.NO_INODES:
            yield RemedyAction("free_inodes")
        case ConditionKind.METADATA_FAILED:
            reason = condition.detail.get("reason", "")
            is_read_only = code_of(reason) == "metadata.read_only" or _EROFS in reason.lower()
            yield RemedyAction("check_mount" if is_read_only else "restart")
            yield RemedyAction("replace_disk")
            yield _restoration(situation)
            if len(situation.roles) > 1:  # A new node needs another one to get its data from.
                yield from _replacements(condition.node, situation)
        case ConditionKind.METADATA_DAMAGED:
            yield RemedyAction("doctor")
        case ConditionKind.OBJECTS_UNREADABLE:
            yield RemedyAction("recover_from_backup")
            yield RemedyAction("replace_or_delete")
        case ConditionKind.BLOCKS_MISSING:
            yield RemedyAction("bring_back")
            yield RemedyAction("see_hurt_files")
            yield RemedyAction("store_again")
        case ConditionKind.DISK_LOW | ConditionKind.DISK_FULL:
            yield RemedyAction("see_buckets")
            yield RemedyAction("set_quota")
            yield RemedyAction("expire_old")
            yield RemedyAction("add_node")
        case kind if kind in BACKUP_KINDS:
            yield RemedyAction(_backup_action(condition))
        case ConditionKind.UNDERVOLTAGE:
            yield RemedyAction("replace_power_supply")
        case ConditionKind.MIRROR_BEHIND:
            yield RemedyAction("check_mirror")
        case ConditionKind.HTTPS_FAILED:
            yield RemedyAction("check_domain")
        case kind if kind in _UPDATE_ACTIONS:
            yield RemedyAction(_UPDATE_ACTIONS[kind])
        case kind if kind in _OUTSIDE_ACTIONS:
            yield RemedyAction(_OUTSIDE_ACTIONS[kind])
        case ConditionKind.START_FAILED | ConditionKind.START_SLOW:
            yield RemedyAction("check_box")
        case ConditionKind.NODE_CRASHING | ConditionKind.NODE_STALLED:
            yield RemedyAction("check_box")
        case ConditionKind.LIMIT_NEAR | ConditionKind.LIMIT_REACHED:
            yield RemedyAction("raise_limit")
            yield RemedyAction("see_buckets")
            yield RemedyAction("expire_old")
        case ConditionKind.NOTIFICATIONS_LATE | ConditionKind.NOTIFICATIONS_DROPPED:
            yield RemedyAction("check_target")
        case ConditionKind.CLUSTER_KEY_UNSAVED:
            yield RemedyAction("save_cluster_key")
        case ConditionKind.CLUSTER_KEY_MISSING:
            yield RemedyAction("import_cluster_key")
        case ConditionKind.CLUSTER_KEY_FILE:
            yield RemedyAction("repair_key_file")
        case ConditionKind.CLOCK_WRONG:
            yield RemedyAction("check_clock" if condition.detail.get(WENT_BACK) else "set_clock")


_OUTSIDE_ACTIONS: Final = {
    ConditionKind.DYNAMIC_DNS_FAILED: "check_dynamic_dns",
    ConditionKind.ROUTER_PORT_CLOSED: "check_router_port",
    ConditionKind.IMPORT_WAITING: "check_import",
    ConditionKind.WEBHOOK_FAILED: "check_webhook",
    ConditionKind.MAIL_FAILED: "check_mail",
    ConditionKind.HEARTBEAT_FAILED: "check_heartbeat",
}


def _disk_actions(condition: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if condition.kind is ConditionKind.DISK_FAILING:
        is_backup = condition.detail.get("role") == "backup"
        yield RemedyAction("replace_backup_disk" if is_backup else "replace_disk")
        if is_backup and not condition.detail.get("smart"):
            yield RemedyAction("verify_backup_disk")
        body = {"disk": condition.detail.get("disk", "")}
        call = AdminCall("AcknowledgeDisk", {"node": condition.node, "body": body})
        yield RemedyAction("acknowledge_disk", (call,))
    elif condition.kind is ConditionKind.DISK_READ_ONLY:
        if not condition.detail.get("reason"):
            yield RemedyAction("check_permissions")
        is_data = condition.detail.get("role") == "data"
        yield RemedyAction("check_data_mount" if is_data else "check_mount")
        yield RemedyAction("replace_disk")
    else:
        yield RemedyAction("restart" if "state" not in condition.detail else "check_cable")
        yield RemedyAction("replace_disk")
        if situation.safety.copies > 1:
            body = {"repairType": "blocks"}
            call = AdminCall("LaunchRepairOperation", {"node": condition.node, "body": body})
            yield RemedyAction("fetch_blocks", (call,))
        else:
            yield RemedyAction("restore_backup")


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
        yield _restoration(situation)
    shrinking = _shrinking(situation) if stores else ()
    changes = (*_replacements(node, situation), *_removal(node, situation), *shrinking)
    for action in () if situation.cut_off else changes:
        if stores and not situation.safety.least and action.refusal is None:
            yield replace(action, calls=(), refusal=UnavailableReason.LAST_COPY)
        else:
            yield action
    yield RemedyAction("shut_out", (AdminCall("RemoveClusterNode", {"id": node}),), is_final=True)


def _new_address(node: str) -> RemedyAction:
    call = AdminCall("ConnectClusterNodes", {"nodes": [f"{node}@$address"]})
    return RemedyAction("new_address", (call,), asks_for=("address",))


def _restoration(situation: Situation) -> RemedyAction:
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


def _replacements(node: str, situation: Situation) -> Iterator[RemedyAction]:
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


def _backup_action(condition: HealthCondition) -> str:
    if condition.kind is ConditionKind.BACKUP_PASSPHRASE_UNCONFIRMED:
        return "confirm_passphrase"
    if condition.kind is ConditionKind.BACKUP_HISTORY_DAMAGED:
        return "see_damaged_generations"
    if cause := condition.detail.get("because"):
        return "resume_backup" if cause == "paused" else "follow_backup"
    if code_of(reason := condition.detail.get("reason", "")) == INCOMPLETE:
        found = (
            action for code, action in _BACKUP_ACTIONS.items() if code in problem_codes(reason)
        )
        return next(found, "backup_after_repair")
    is_folder = condition.detail.get("path", "/").startswith("/")
    return "check_backup" if is_folder else "check_offsite_backup"
