"""Declares the health conditions of the node and the cluster, and derives all current conditions
from one node's observations. No I/O.

Each node evaluates its own disks and clock. Conditions that a node cannot record itself are
recorded by the *reporter*, the live node of the layout with the lowest id, so that each is reported
exactly once. This applies to nodes that are down and to nodes that suspend writes because their
clock is wrong.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.core.health import absent_holders
from garage_lite.core.health.disks import (
    TAKES_WRITES,
    UNAVAILABLE,
    Cause,
    DiskRole,
    DiskState,
    DiskStatus,
)
from garage_lite.core.health.kinds import (
    FINDERS,
    REFUSES_WRITES,
    ConditionKind,
    Detail,
    HealthCondition,
)
from garage_lite.core.health.losses import METADATA_KINDS, Loss, LossKind, RepairStatus
from garage_lite.core.health.remedies import (
    AdminCall,
    RemedyAction,
    Situation,
    for_offline_node,
    for_split,
    replacements,
    restoration,
)
from garage_lite.core.text.message import code_of, joined, shortened, value_of

AWAY_SECONDS: Final = 300
"""Time after which a node counts as down. A node or a router restarts faster than this."""
LONG_ABSENCE_DAYS: Final = 7
"""After this long, the owner is also told what the absence costs, and how to end it."""
LOW_PERCENT: Final = 10
FULL_PERCENT: Final = 5
"""Percentage of free space at which a disk is about to stop accepting data."""
HYSTERESIS_PERCENT: Final = 2
"""Additional percentage that must be free before a disk space condition clears."""
INODES_FREE_MIN: Final = 1000
"""Number of free inodes below which a disk is about to stop accepting files. A small file system
uses 2 % of its inodes instead."""
SKEW_SECONDS: Final = 60
"""Clock skew that raises a condition, well below the 15 minutes at which S3 rejects requests."""
STEADY_VOLTAGE_SECONDS: Final = 3 * 24 * 3600
"""How long the voltage must be right before its condition clears. A weak supply may fail only
during the nightly backup."""
OBJECTS_SHOWN_MAX: Final = 50
"""Number of names in the condition of a loss. ListLosses has more."""
IS_BACK: Final = "isBack"
"""The detail of an ended outage that says whether the node came back or was removed."""
MAY_BE_ON: Final = "mayBeOn"
"""The detail of an outage of a node that was reached only through nodes that are down."""
IS_RETIRED: Final = "isRetired"
"""The detail of a disk's condition that has ended because the node no longer uses the disk."""
WENT_BACK: Final = "wentBack"
"""The detail of a clock that no other clock contradicts, but that is behind the node's data. It
may have been ahead before, and be right now."""


@dataclass(frozen=True, slots=True)
class NodeObservation:
    """One node of the layout, as seen by this node."""

    id: str
    name: str
    is_up: bool
    away_seconds: float | None = None
    """Time since the last contact, or None if there was none since this node started."""
    clock_ahead_seconds: float | None = None
    """Clock offset from this node, for a peer that suspends writes because it distrusts its
    clock."""
    is_cut_off: bool = False
    """Whether it was reached only through nodes that are down."""
    silent_seconds: float = 0
    """Wall clock time since its last message to this run of the node, or 0 if there was none."""
    is_removed: bool = False
    """Whether it belongs only to layout versions that are being replaced."""
    is_gateway: bool = False


@dataclass(frozen=True, slots=True)
class LimitStatus:
    """A node's storage limit and the bytes left under it."""

    limit: int
    left: int
    is_reached: bool


@dataclass(frozen=True, slots=True)
class Observations:
    """All the observations from which a node derives its conditions."""

    me: str
    uptime_seconds: float
    nodes: tuple[NodeObservation, ...]
    """The nodes of the layout, including this one."""
    disks: tuple[DiskStatus, ...] = ()
    limit: LimitStatus | None = None
    is_disk_full: bool = False
    """Whether the node refuses writes because a disk has no room."""
    freeing_minutes: int = 0
    """If deleted data is about to be removed, the time within which its space comes back."""
    metadata_failed: str | None = None
    metadata_damaged: str | None = None
    losses: tuple[Loss, ...] = ()
    """The losses that the owner has yet to accept, and that no peer restores."""
    unreadable: tuple[int, tuple[str, ...]] = (0, ())
    """The number of listed objects whose rows are lost, and the first names."""
    kept_bytes: int | None = None
    """The size of the blocks that are kept until the losses are accepted, if known."""
    recovery: tuple[int, str] | None = None
    """The time and the reason of a recent recovery from the peers."""
    emptied_disks: tuple[tuple[int, str, str, int], ...] = ()
    """The time, path, outcome and number of lost files of each disk that was emptied recently."""
    skew_seconds: float = 0
    """How far this node's clock is ahead of the others'."""
    clock_holds_writes: bool = False
    seconds_since_undervoltage: float | None = None
    """None if there was none since the node started."""
    damaged_blocks: int = 0
    """Total found over the lifetime of this node."""
    missing_blocks: int = 0
    """Blocks that this node needs and cannot fetch from any node."""
    holders_off: Mapping[str, str] = field(default_factory=dict)
    """The names, by id, of the former storage nodes that are down and may have those blocks."""
    repair: RepairStatus = field(default_factory=RepairStatus)
    is_fetching: bool = False
    """Whether this node lacks blocks that it has yet to get from other nodes."""
    is_checking: bool = False
    """Whether this node does not know yet if it has all of its blocks."""
    compaction_error: str | None = None
    unsaved_keys: tuple[str, ...] = ()
    """The cluster keys in use that exist only on this node."""
    missing_keys: tuple[str, ...] = ()
    """The cluster keys in use that this node lacks."""
    key_file_error: str | None = None
    blocking_nodes: tuple[str, ...] = ()
    """Nodes that are down and block a layout change."""
    outdated_nodes: Mapping[str, str] = field(default_factory=dict)
    """The names of the running nodes that were removed without their handover, by id."""
    is_banned: bool = False
    """Whether this node is refused by others, and serves nothing."""
    other_group: Mapping[str, str] = field(default_factory=dict)
    """The names of the running nodes that follow another layout or refuse this node, by id."""
    layout_version: int = 0
    down_after_seconds: float = AWAY_SECONDS
    """How long a node may be unreachable before it is reported."""
    context: Any = None
    """The NodeContext, through which the services' declarations read their own state."""

    def name_of(self, node: str) -> str:
        return next((seen.name for seen in self.nodes if seen.id == node), "") or node[:16]

    def own(self, kind: ConditionKind, /, **detail: Any) -> HealthCondition:
        """Return a condition of this node."""
        return HealthCondition(kind, self.me, {"name": self.name_of(self.me), **detail})

    def with_start(self, condition: HealthCondition, now_ms: int) -> HealthCondition:
        """Add the time of the last contact to an outage, which is reported only later."""
        seen = next((seen for seen in self.nodes if seen.id == condition.node), None)
        away = seen and max(seen.away_seconds or 0, seen.silent_seconds)
        if condition.kind is not NODE_OFF or not away:
            return condition
        return replace(condition, detail=condition.detail | {"since": now_ms - int(away * 1000)})

    def with_long_absence(self, condition: HealthCondition, lasted_ms: int) -> HealthCondition:
        """Add the days of a storage node's long outage. A node that reaches few others may itself
        be away, and must not advise their removal."""
        days, up = lasted_ms // 86_400_000, sum(seen.is_up for seen in self.nodes)
        stores = any(seen.id == condition.node and not seen.is_gateway for seen in self.nodes)
        is_long = condition.kind is NODE_OFF and stores and days >= LONG_ABSENCE_DAYS
        if not is_long or 2 * up < len(self.nodes) or MAY_BE_ON in condition.detail:
            return condition
        return replace(condition, detail=condition.detail | {"awayDays": days})

    @property
    def reported_by_peers(self) -> Collection[ConditionKind]:
        """The kinds that this node cannot record itself and that its peers can observe."""
        others = any(seen.is_up and seen.id != self.me for seen in self.nodes)
        return {CLOCK_WRONG} if self.clock_holds_writes and others else set()

    @property
    def is_reporter(self) -> bool:
        up = {seen.id for seen in self.nodes if seen.is_up} - self.outdated_nodes.keys()
        return self.me == min(up - self.other_group.keys(), default=self.me)


def conditions(
    observed: Observations, open_keys: Collection[str] = (), *, to_show: bool = False
) -> list[HealthCondition]:
    """Return all current conditions.

    `open_keys` are the keys of the conditions that are already active; these clear with hysteresis.
    `to_show` includes the conditions that only the reporter records.
    """
    if observed.me in observed.outdated_nodes:  # What it knows of the cluster is no longer true.
        return [observed.own(NODE_OUTDATED)]
    own = {each.key: each for each in _local_conditions(observed, open_keys)}
    for each in _loss_conditions(observed):
        live = own[each.key].detail if each.key in own else {}
        own[each.key] = replace(each, detail=each.detail | live)
    found = [*own.values(), *_key_conditions(observed)]
    for kind, find in FINDERS.items() if observed.context is not None else ():
        if to_show or not kind.is_shared or observed.is_reporter:
            details = find(observed.context, observed.own(kind).key in open_keys)
            found += (observed.own(kind, **detail) for detail in details)
    if observed.is_banned:
        found.append(observed.own(NODE_BANNED))
    elif to_show or observed.is_reporter:
        found += _peer_conditions(observed, open_keys)
    return found


def _local_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield the conditions of this node's own disks, clock, power supply and blocks."""
    if observed.metadata_failed is not None:
        yield observed.own(METADATA_FAILED, reason=observed.metadata_failed)
    if observed.metadata_damaged is not None:
        yield observed.own(METADATA_DAMAGED, reason=observed.metadata_damaged)
    for disk in observed.disks:
        yield from _disk_conditions(observed, disk, open_keys)
    yield from _shortage_conditions(observed, open_keys)
    yield from _clock_conditions(observed)
    yield from _voltage_conditions(observed, open_keys)
    if observed.damaged_blocks:
        yield observed.own(BLOCKS_DAMAGED, count=observed.damaged_blocks)
    yield from _missing_block_conditions(observed, open_keys)


def _shortage_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield each lack of inodes or space, with what delays the return of deleted files' space."""
    freeing: dict[str, Any] = {}
    if observed.freeing_minutes:
        freeing["freeingMinutes"] = observed.freeing_minutes
    if any(loss.kind in METADATA_KINDS for loss in observed.losses):
        freeing["keepsBlocks"] = True
    for find in (_inode_conditions, _space_conditions, _limit_conditions):
        for condition in find(observed, open_keys):
            yield replace(condition, detail=condition.detail | freeing)


def _clock_conditions(observed: Observations) -> Iterator[HealthCondition]:
    """Yield a condition if this node's clock differs from the others', or holds writes back."""
    is_skewed = abs(observed.skew_seconds) > SKEW_SECONDS
    if not is_skewed and not observed.clock_holds_writes:
        return
    detail: dict[str, Any] = {"seconds": round(observed.skew_seconds)}
    if not is_skewed:  # A clock that agrees with the others holds writes because it went back.
        detail[WENT_BACK] = True
    if observed.clock_holds_writes:
        detail[REFUSES_WRITES] = True
    yield observed.own(CLOCK_WRONG, **detail)


def _missing_block_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield the progress of a repair from a backup, or else the number of missing blocks."""
    repair = observed.repair
    if repair:
        obstacle = {"reason": shortened(repair.obstacle, 300)} if repair.obstacle else {}
        total = max(repair.total, repair.done)
        left = total - repair.done
        yield observed.own(BLOCKS_MISSING, count=left, done=repair.done, total=total, **obstacle)
    elif observed.missing_blocks:
        holders = absent_holders.detail_of(observed.holders_off)
        missing = observed.own(BLOCKS_MISSING, count=observed.missing_blocks, **holders)
        # A node that is down may have the blocks, so report only that node while it is down.
        all_up = all(seen.is_up or seen.is_removed for seen in observed.nodes)
        may_be_found = repair.is_pending or not all_up
        if missing.key in open_keys or not may_be_found:
            yield missing


# --- other nodes, and clocks


def _outage_topic(detail: Detail) -> str | None:
    if IS_BACK in detail:
        return "node_back" if detail[IS_BACK] else "node_removed"
    return "node_cut_off" if detail.get(MAY_BE_ON) else None


def _clock_remedy(condition: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    name = "check_clock" if condition.detail.get(WENT_BACK) else "set_clock"
    yield RemedyAction(name, page="settings/system")


NODE_OFF: Final = ConditionKind(
    "node_off",
    lambda off, situation: for_offline_node(off.node, situation, is_blocking=False),
    topic=_outage_topic,
    is_outage=True,
)
LAYOUT_STUCK: Final = ConditionKind(
    "layout_stuck",
    lambda off, situation: for_offline_node(off.node, situation, is_blocking=True),
    is_outage=True,
)
_WAY_OUT: Final = RemedyAction("choose_way_out", page="nodes/membership")


def _outdated_remedy(outdated: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield _WAY_OUT if outdated.node == situation.me else RemedyAction("invite_again", page="nodes")
    yield RemedyAction("rescue_files")


NODE_OUTDATED: Final = ConditionKind("node_outdated", _outdated_remedy)
"""Such a node can't write events, so the reporter records it."""
NODE_BANNED: Final = ConditionKind("node_banned", lambda *_: (_WAY_OUT, RemedyAction("admit")))
CLUSTER_SPLIT: Final = ConditionKind(
    "cluster_split", lambda _, situation: for_split(situation), is_shared=True
)
CLOCK_WRONG: Final = ConditionKind(
    "clock_wrong", _clock_remedy, topic=lambda detail: detail.get(WENT_BACK) and "clock_went_back"
)


def _peer_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    if observed.other_group:
        names = sorted(name or node[:16] for node, name in observed.other_group.items())
        yield observed.own(CLUSTER_SPLIT, others=shortened(", ".join(names), 300))
    for seen in (one for one in observed.nodes if one.id not in observed.other_group):
        away = observed.uptime_seconds
        if seen.away_seconds is not None:
            # all nodes may be starting together after an outage
            away = min(away, seen.away_seconds)
        off = HealthCondition(NODE_OFF, seen.id, {"name": observed.name_of(seen.id)})
        # An active condition lasts until the node responds, even if the reporter restarts or
        # changes.
        is_due = max(away, seen.silent_seconds) >= observed.down_after_seconds
        if not (seen.is_up or seen.is_removed) and (is_due or off.key in open_keys):
            yield replace(off, detail=off.detail | {MAY_BE_ON: True}) if seen.is_cut_off else off
        if seen.is_up and seen.clock_ahead_seconds is not None:
            detail = {"name": observed.name_of(seen.id), "seconds": round(seen.clock_ahead_seconds)}
            if abs(seen.clock_ahead_seconds) <= SKEW_SECONDS:
                detail[WENT_BACK] = True
            yield HealthCondition(CLOCK_WRONG, seen.id, detail | {REFUSES_WRITES: True})
    for node, name in observed.outdated_nodes.items():
        yield HealthCondition(NODE_OUTDATED, node, {"name": f"{name} ({node[:16]})".strip()})
    for node in observed.blocking_nodes:
        detail = {"name": observed.name_of(node), "version": observed.layout_version}
        yield HealthCondition(LAYOUT_STUCK, node, detail)


# --- disks and the metadata

_REPLACE_DISK: Final = RemedyAction("replace_disk", page="settings/disks")
_EROFS: Final = "read-only file system"
"""The system's words for that error."""


def _disk_topic(detail: Detail) -> str | None:
    if detail.get(IS_RETIRED):
        return "disk_retired"
    is_unavailable = detail.get("state") in [state.value for state in UNAVAILABLE]
    return f"disk_{detail['state']}" if is_unavailable else None


def _failing_topic(detail: Detail) -> str | None:
    is_backup = detail.get("role") == "backup"
    return _disk_topic(detail) or ("backup_disk_failing" if is_backup else None)


def _failed_remedy(disk: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction("restart" if "state" not in disk.detail else "check_cable")
    yield _REPLACE_DISK
    if situation.safety.copies > 1:
        body = {"repairType": "blocks"}
        call = AdminCall("LaunchRepairOperation", {"node": disk.node, "body": body})
        yield RemedyAction("fetch_blocks", (call,))
    else:
        yield RemedyAction("restore_backup")


def _read_only_remedy(disk: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if not disk.detail.get("reason"):
        yield RemedyAction("check_permissions")
    yield RemedyAction("check_data_mount" if disk.detail.get("role") == "data" else "check_mount")
    yield _REPLACE_DISK


def _failing_remedy(disk: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    is_backup = disk.detail.get("role") == "backup"
    yield RemedyAction("replace_backup_disk") if is_backup else _REPLACE_DISK
    if is_backup and not disk.detail.get("smart"):
        yield RemedyAction("verify_backup_disk")
    body = {"disk": disk.detail.get("disk", "")}
    call = AdminCall("AcknowledgeDisk", {"node": disk.node, "body": body})
    yield RemedyAction("acknowledge_disk", (call,))


def _metadata_remedy(failure: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    reason = failure.detail.get("reason", "")
    is_read_only = code_of(reason) == "metadata.read_only" or _EROFS in reason.lower()
    yield RemedyAction("check_mount" if is_read_only else "restart")
    yield _REPLACE_DISK
    yield restoration(situation)
    if len(situation.roles) > 1:  # A new node needs another one to get its data from.
        yield from replacements(failure.node, situation)


def has_only_errors(disk: HealthCondition, **detail: Any) -> bool:
    """Return whether a disk with this detail is failing only because of its I/O errors."""
    is_meant = disk.kind is DISK_FAILING and detail.items() <= disk.detail.items()
    return is_meant and not disk.detail.get("smart")


BLOCKS_DAMAGED: Final = ConditionKind("blocks_damaged", is_momentary=True)
"""A scrub found corrupt blocks. They are repaired from other replicas where possible."""
DISK_FAILED: Final = ConditionKind(
    "disk_failed",
    _failed_remedy,
    topic=_disk_topic,
    is_about_disk=True,
    fails_writes=True,
    loses_copies=True,
)
"""A disk is missing or not responding, or its writes fail. The detail `state` says which."""
DISK_READ_ONLY: Final = ConditionKind(
    "disk_read_only", _read_only_remedy, topic=_disk_topic, is_about_disk=True, fails_writes=True
)
DISK_FAILING: Final = ConditionKind(
    "disk_failing",
    _failing_remedy,
    topic=_failing_topic,
    is_news=lambda detail, told: detail.get("smart") not in ("", told.get("smart")),
    covers=lambda _, other: other.kind is BLOCKS_DAMAGED,
    is_about_disk=True,
)
METADATA_FAILED: Final = ConditionKind(
    "metadata_failed",
    _metadata_remedy,
    covers=lambda _, other: has_only_errors(other, role=DiskRole.METADATA.value),
    fails_writes=True,
    fails_metadata=True,
)


def _disk_conditions(
    observed: Observations, disk: DiskStatus, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield the disk's most severe condition. It also remains failing if it was reported so."""
    if disk.health.state is DiskState.EMPTIED:
        return
    role = DiskRole.METADATA if DiskRole.METADATA in disk.roles else disk.roles[0]
    detail: dict[str, Any] = {"path": disk.path, "disk": disk.id, "role": role.value}
    is_explained = role is DiskRole.METADATA and observed.metadata_failed is not None
    fault = disk.health.without(Cause.EMPTYING, Cause.NO_SPACE, Cause.IO_ERRORS, Cause.SMART)
    if role is not DiskRole.BACKUP and fault.evidence is not None:  # a backup reports its own
        others = (each for each in observed.disks if DiskRole.DATA in each.roles)
        has_other = any(each.gets_writes and each.health.state in TAKES_WRITES for each in others)
        is_read_only = fault.state is DiskState.READ_ONLY
        kind = DISK_READ_ONLY if is_read_only else DISK_FAILED
        more = {
            "state": fault.state.value,
            "reason": fault.evidence.reason,
            "since": fault.evidence.since_ms,
            REFUSES_WRITES: role is DiskRole.METADATA or not has_other,
        }
        found = observed.own(kind, **detail | more)
        if not is_explained or fault.state in UNAVAILABLE or found.key in open_keys:
            yield found
        is_explained = True
    if signs := disk.health.failure_signs:
        smart = disk.health.causes.get(Cause.SMART)
        more = {"reason": signs, "smart": smart.reason if smart else ""}
        found = observed.own(DISK_FAILING, **detail | more)
        if not is_explained or found.key in open_keys:
            yield found


# --- losses

_AWAIT_REPAIR: Final = RemedyAction("await_repair")


def _missing_topic(detail: Detail) -> str | None:
    if "total" not in detail:
        return absent_holders.topic_of(detail)
    return "blocks_restoring_waits" if "reason" in detail else "blocks_restoring"


def _has_news_of_blocks(detail: Detail, told: Detail) -> bool:
    """The names of lost objects may be found after the loss has been reported."""
    is_other = _missing_topic(detail) not in (_missing_topic(told), "blocks_restoring")
    return is_other or bool(detail.get("objects") and not told.get("objects"))


def _loss_remedy(loss: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    """Yield the ways to get lost objects back, and the action that accepts their loss."""
    if "total" in loss.detail:
        reason = loss.detail.get("reason")
        if code_of(reason) == "repair.not_stored":
            yield RemedyAction("disk_for_repair", page="settings/disks")
        else:
            yield RemedyAction("help_repair", page="settings") if reason else _AWAIT_REPAIR
        return
    if absent_holders.topic_of(loss.detail):
        yield from absent_holders.remedies(loss)
        return
    kind = next(kind for kind, shown in KIND_OF_LOSS.items() if shown is loss.kind)
    if kind is LossKind.DAMAGED_METADATA:
        yield RemedyAction("doctor")
    elif kind is LossKind.MISSING_BLOCKS:
        yield RemedyAction("bring_back", page=f"nodes/missing/{loss.node}")
        yield RemedyAction("see_hurt_files", page=f"nodes/missing/{loss.node}")
        yield RemedyAction("store_again")
    if loss.kind.loses_copies and "loss" not in loss.detail:
        return  # These two kinds are also reported while they are no unaccepted loss.
    accept = (AdminCall("AcceptLosses", {"node": loss.node, "body": {"kinds": [kind.value]}}),)
    if kind is LossKind.REPAIRED:
        yield RemedyAction("check_disk")
        yield RemedyAction("acknowledge", accept)
        return
    yield RemedyAction("recover_from_backup")
    if kind is LossKind.MISSING_BLOCKS:
        yield RemedyAction("accept_missing", accept, is_final=True)
    else:
        yield RemedyAction("upload_again")
        yield RemedyAction("accept_loss", accept, is_final=True)


METADATA_DAMAGED: Final = ConditionKind("metadata_damaged", _loss_remedy, loses_copies=True)
BLOCKS_MISSING: Final = ConditionKind(
    "blocks_missing",
    _loss_remedy,
    topic=_missing_topic,
    is_news=_has_news_of_blocks,
    loses_copies=True,
)
"""This node lacks blocks that it should store, and that no peer has. While it restores them from a
backup, the detail has their `total`."""
KIND_OF_LOSS: Final[dict[LossKind, ConditionKind]] = {
    LossKind.DAMAGED_WAL: ConditionKind("wal_damaged", _loss_remedy),
    LossKind.DAMAGED_METADATA: METADATA_DAMAGED,
    LossKind.ROWS_LOST: ConditionKind("rows_lost", _loss_remedy, fails_reads=True),
    LossKind.OLDER_METADATA: ConditionKind("metadata_older", _loss_remedy),
    LossKind.WRITES_DISCARDED: ConditionKind("writes_discarded", _loss_remedy),
    LossKind.MISSING_BLOCKS: BLOCKS_MISSING,
    LossKind.UNREADABLE_RECORD: ConditionKind("loss_record_damaged", _loss_remedy),
    LossKind.REPAIRED: ConditionKind("bad_data_repaired", _loss_remedy),
}
OBJECTS_UNREADABLE: Final = ConditionKind(
    "objects_unreadable",
    lambda *_: [RemedyAction("recover_from_backup"), RemedyAction("replace_or_delete")],
    loses_copies=True,
)
"""Listed objects lack their content or their block lists, after an accepted loss."""
DATA_RECOVERED: Final = ConditionKind(
    "data_recovered",
    topic=lambda detail: "data_healed" if "backup" in detail else None,
    is_momentary=True,
)
"""The peers or a backup have restored the metadata or the blocks that the node had lost."""
DISK_EMPTIED: Final = ConditionKind(
    "disk_emptied", topic=lambda detail: f"disk_emptied_{detail.get('outcome')}", is_momentary=True
)


def loss_condition(loss: Loss, node: str, name: str) -> HealthCondition:
    """Return the condition that reports a loss of the node with this hex id and display name."""
    detail = {
        "name": name,
        "loss": loss.kind.value,
        "reason": joined(loss.details[:2], "; "),
        "objects": list(loss.objects[:OBJECTS_SHOWN_MAX]),
        "objectCount": loss.object_count,
        "since": loss.at_ms,
    }
    if loss.kind is LossKind.MISSING_BLOCKS:
        detail["count"] = loss.block_count
    return HealthCondition(KIND_OF_LOSS[loss.kind], node, detail)


def _loss_conditions(observed: Observations) -> Iterator[HealthCondition]:
    for loss in observed.losses:
        if loss.kind is LossKind.MISSING_BLOCKS and observed.repair:
            continue
        condition = loss_condition(loss, observed.me, observed.name_of(observed.me))
        if loss.kind in METADATA_KINDS and observed.kept_bytes is not None:
            condition.detail["keptBytes"] = observed.kept_bytes
        yield condition
    count, names = observed.unreadable
    if count and not any(loss.kind in METADATA_KINDS and loss.objects for loss in observed.losses):
        yield observed.own(OBJECTS_UNREADABLE, objects=list(names), objectCount=count)
    if observed.recovery is not None:
        detail: Detail = {"at": observed.recovery[0], "reason": observed.recovery[1]}
        if code_of(observed.recovery[1]) == "recovery.from_backup":
            detail["backup"] = value_of(observed.recovery[1], "address")
        yield observed.own(DATA_RECOVERED, **detail)
    lacks_rows = any(loss.kind in METADATA_KINDS for loss in observed.losses)
    for at_ms, path, outcome, count in observed.emptied_disks:
        word = "incomplete" if lacks_rows and not count else outcome
        yield observed.own(DISK_EMPTIED, at=at_ms, path=path, outcome=word, count=count)


# --- cluster keys

CLUSTER_KEY_UNSAVED: Final = ConditionKind("cluster_key_unsaved", "save_cluster_key", "settings")
CLUSTER_KEY_MISSING: Final = ConditionKind(
    "cluster_key_missing", "import_cluster_key", "settings/security"
)
CLUSTER_KEY_FILE: Final = ConditionKind("cluster_key_file", "repair_key_file")


def _key_conditions(observed: Observations) -> Iterator[HealthCondition]:
    if observed.unsaved_keys:
        yield observed.own(CLUSTER_KEY_UNSAVED)
    if observed.missing_keys:
        yield observed.own(CLUSTER_KEY_MISSING, id=observed.missing_keys[-1])
    if observed.key_file_error is not None:
        yield observed.own(CLUSTER_KEY_FILE, reason=observed.key_file_error)


# --- the power supply


def _voltage_remedy(low: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction("replace_power_supply")
    call = AdminCall("AcknowledgeUndervoltage", {"node": low.node})
    yield RemedyAction("acknowledge_undervoltage", (call,))


UNDERVOLTAGE: Final = ConditionKind("undervoltage", _voltage_remedy)


def _voltage_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    low = observed.own(UNDERVOLTAGE)
    seconds = observed.seconds_since_undervoltage
    if seconds is None and low.key in open_keys:  # The low voltage may have caused the restart.
        seconds = observed.uptime_seconds
    if seconds is not None and seconds < STEADY_VOLTAGE_SECONDS:
        yield low


# --- free space

SEE_SPACE: Final = RemedyAction("see_buckets", page="buckets/space")


def _space_remedy(condition: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if condition.detail.get("freeingMinutes"):
        yield RemedyAction("wait_for_space")
    if condition.kind is NO_INODES:
        yield RemedyAction("free_inodes")
        yield SEE_SPACE
    elif condition.kind in (LIMIT_NEAR, LIMIT_REACHED):
        yield RemedyAction("raise_limit", page="nodes")
        yield SEE_SPACE
    else:
        yield SEE_SPACE
        yield RemedyAction("add_node", page="settings/disks")
    if condition.detail.get("keepsBlocks"):
        yield RemedyAction("accept_for_space")


NO_INODES: Final = ConditionKind("no_inodes", _space_remedy, fails_writes=True, lacks_space=True)
LIMIT_NEAR: Final = ConditionKind("limit_near", _space_remedy)
LIMIT_REACHED: Final = ConditionKind(
    "limit_reached", _space_remedy, fails_writes=True, lacks_space=True
)
"""The storage limit leaves no room for another block."""
DISK_LOW: Final = ConditionKind("disk_low", _space_remedy)
DISK_FULL: Final = ConditionKind("disk_full", _space_remedy, lacks_space=True)


def _inode_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    for disk in (each for each in observed.disks if each.gets_writes):
        condition = observed.own(NO_INODES, path=disk.path, count=disk.free_inodes)
        # One block can need three inodes: its file and two directories.
        limit = max(3, min(INODES_FREE_MIN, disk.total_inodes // 50))
        if disk.total_inodes and disk.free_inodes < limit * (1 + (condition.key in open_keys)):
            yield condition
            return


def _limit_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    if observed.limit is None:
        return
    percent = 100 * observed.limit.left / observed.limit.limit
    near = observed.own(LIMIT_NEAR, percent=int(percent))
    if observed.limit.is_reached:
        yield replace(near, kind=LIMIT_REACHED)
    elif percent <= LOW_PERCENT + (HYSTERESIS_PERCENT if near.key in open_keys else 0):
        yield near


def _space_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield the most severe space condition of the fullest disk."""
    living = [
        disk
        for disk in observed.disks
        if disk.gets_writes
        and disk.total > 0
        and disk.health.state not in (*UNAVAILABLE, DiskState.FAILED)
    ]
    if not living:
        return
    # A disk can refuse writes although it reports free space, as with a quota or mergerfs.
    refusing = [disk for disk in living if Cause.NO_SPACE in disk.health.causes]
    fullest = min(refusing or living, key=lambda disk: disk.free / disk.total)
    percent = 100 * fullest.free / fullest.total
    for kind, limit in ((DISK_FULL, FULL_PERCENT), (DISK_LOW, LOW_PERCENT)):
        detail: Detail = {"path": fullest.path, "percent": int(percent)}
        if kind is DISK_FULL:
            detail[REFUSES_WRITES] = observed.is_disk_full
        condition = observed.own(kind, **detail)
        limit += HYSTERESIS_PERCENT if condition.key in open_keys else 0
        if observed.is_disk_full or refusing or percent <= limit:
            yield condition
            return
