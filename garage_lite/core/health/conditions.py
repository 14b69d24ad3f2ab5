"""Derives the current health conditions from one node's observations. No I/O.

Each node evaluates its own disks and clock. Conditions that a node cannot record itself are
recorded by the *reporter*, the live node of the layout with the lowest id, so that each is reported
exactly once. This applies to nodes that are down and to nodes that suspend writes because their
clock is wrong.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, Final

from garage_lite.core.health.backups import INCOMPLETE
from garage_lite.core.health.disks import (
    TAKES_WRITES,
    UNAVAILABLE,
    Cause,
    DiskRole,
    DiskState,
    DiskStatus,
)
from garage_lite.core.health.losses import METADATA_KINDS, Loss, LossKind
from garage_lite.core.text.coded import code_of, value_of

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
NOTIFICATION_LAG_SECONDS: Final = 300
"""Age of a queued event notification that raises a condition."""
OUTAGE_SECONDS: Final = 3600
"""How long a router or an import's source may fail before that raises a condition."""
SKEW_SECONDS: Final = 60
"""Clock skew that raises a condition, well below the 15 minutes at which S3 rejects requests."""
STEADY_VOLTAGE_SECONDS: Final = 3 * 24 * 3600
"""How long the voltage must be right before its condition clears. A weak supply may fail only
during the nightly backup."""
OBJECTS_SHOWN_MAX: Final = 50
"""Number of names in the condition of a loss. ListLosses has more."""


class ConditionKind(Enum):
    NODE_OFF = "node_off"
    DISK_FAILED = "disk_failed"
    """A disk is missing or not responding, or its writes fail. The detail `state` says which."""
    DISK_FAILING = "disk_failing"
    DISK_REMOUNTED = "disk_remounted"
    """This and the next two are outcomes of an appliance's check of a file system that failed."""
    DISK_CHECK_FAILED = "disk_check_failed"
    DISK_GIVEN_UP = "disk_given_up"
    METADATA_FAILED = "metadata_failed"
    METADATA_DAMAGED = "metadata_damaged"
    DATA_RECOVERED = "data_recovered"
    DISK_EMPTIED = "disk_emptied"
    """The peers or a backup have restored the metadata or the blocks that the node had lost."""
    METADATA_OLDER = "metadata_older"
    WRITES_DISCARDED = "writes_discarded"
    WAL_DAMAGED = "wal_damaged"
    ROWS_LOST = "rows_lost"
    OBJECTS_UNREADABLE = "objects_unreadable"
    """Listed objects lack their content or their block lists, after an accepted loss."""
    LOSS_RECORD_DAMAGED = "loss_record_damaged"
    BAD_DATA_REPAIRED = "bad_data_repaired"
    DISK_LOW = "disk_low"
    DISK_FULL = "disk_full"
    LIMIT_NEAR = "limit_near"
    LIMIT_REACHED = "limit_reached"
    """The storage limit leaves no room for another block."""
    DISK_READ_ONLY = "disk_read_only"
    NO_INODES = "no_inodes"
    CLOCK_WRONG = "clock_wrong"
    UNDERVOLTAGE = "undervoltage"
    LAYOUT_STUCK = "layout_stuck"
    BLOCKS_DAMAGED = "blocks_damaged"
    """A scrub found corrupt blocks. They are repaired from other replicas where possible."""
    BLOCKS_MISSING = "blocks_missing"
    """This node lacks blocks that it should store, and could not fetch them."""
    BACKUP_FAILED = "backup_failed"
    BACKUP_OVERDUE = "backup_overdue"
    BACKUP_PASSPHRASE_UNCONFIRMED = "backup_passphrase_unconfirmed"
    BACKUP_HISTORY_DAMAGED = "backup_history_damaged"
    """Older generations have lost data that the node no longer has."""
    MIRROR_BEHIND = "mirror_behind"
    HTTPS_FAILED = "https_failed"
    DYNAMIC_DNS_FAILED = "dynamic_dns_failed"
    ROUTER_PORT_CLOSED = "router_port_closed"
    IMPORT_WAITING = "import_waiting"
    WEBHOOK_FAILED = "webhook_failed"
    MAIL_FAILED = "mail_failed"
    HEARTBEAT_FAILED = "heartbeat_failed"
    START_FAILED = "start_failed"
    """This and the next three are outages that an appliance reports about its own node."""
    START_SLOW = "start_slow"
    NODE_CRASHING = "node_crashing"
    NODE_STALLED = "node_stalled"
    UPDATE_AVAILABLE = "update_available"
    UPDATE_FAILED = "update_failed"
    SYSTEM_OUTDATED = "system_outdated"
    RESTART_OVERDUE = "restart_overdue"
    KERNEL_FAILED = "kernel_failed"
    KERNEL_NOT_READY = "kernel_not_ready"
    SYSTEM_SUPPORT = "system_support"
    NOTIFICATIONS_LATE = "notifications_late"
    NOTIFICATIONS_DROPPED = "notifications_dropped"
    CLUSTER_KEY_UNSAVED = "cluster_key_unsaved"
    CLUSTER_KEY_MISSING = "cluster_key_missing"
    CLUSTER_KEY_FILE = "cluster_key_file"


MOMENTARY: Final = frozenset(
    {
        ConditionKind.BACKUP_HISTORY_DAMAGED,
        ConditionKind.BLOCKS_DAMAGED,
        ConditionKind.DATA_RECOVERED,
        ConditionKind.DISK_EMPTIED,
        ConditionKind.DISK_CHECK_FAILED,
        ConditionKind.DISK_GIVEN_UP,
        ConditionKind.DISK_REMOUNTED,
        ConditionKind.NOTIFICATIONS_DROPPED,
        ConditionKind.UPDATE_AVAILABLE,
    }
)
"""Kinds that are reported as single events and have no duration."""
REPORTER_KINDS: Final = frozenset({ConditionKind.NODE_OFF, ConditionKind.LAYOUT_STUCK})
"""Kinds that the reporter records on behalf of other nodes."""
BACKUP_KINDS: Final = frozenset(
    {
        ConditionKind.BACKUP_FAILED,
        ConditionKind.BACKUP_HISTORY_DAMAGED,
        ConditionKind.BACKUP_OVERDUE,
        ConditionKind.BACKUP_PASSPHRASE_UNCONFIRMED,
    }
)
"""Kinds that are about one scheduled destination."""
DISK_KINDS: Final = frozenset(
    {ConditionKind.DISK_FAILED, ConditionKind.DISK_FAILING, ConditionKind.DISK_READ_ONLY}
)
"""Kinds that are about the state of one disk."""
SYSTEM_KINDS: Final = (
    ConditionKind.SYSTEM_OUTDATED,
    ConditionKind.RESTART_OVERDUE,
    ConditionKind.KERNEL_FAILED,
    ConditionKind.KERNEL_NOT_READY,
    ConditionKind.SYSTEM_SUPPORT,
)
"""Kinds that are about Debian on a flashed box."""
LOSES_COPIES: Final = frozenset(
    {
        ConditionKind.DISK_FAILED,
        ConditionKind.BLOCKS_MISSING,
        ConditionKind.METADATA_DAMAGED,
        ConditionKind.OBJECTS_UNREADABLE,
    }
)
"""Kinds with which a node is not a complete replica. See `HealthCondition.loses_copies`."""
FAILS_WRITES: Final = frozenset(
    {
        ConditionKind.DISK_FAILED,
        ConditionKind.DISK_READ_ONLY,
        ConditionKind.NO_INODES,
        ConditionKind.LIMIT_REACHED,
        ConditionKind.METADATA_FAILED,
    }
)
"""Kinds with which writes to a node can fail, unless another disk takes them. See
`HealthCondition.fails_writes`."""
KIND_OF_LOSS: Final = {
    LossKind.DAMAGED_WAL: ConditionKind.WAL_DAMAGED,
    LossKind.DAMAGED_METADATA: ConditionKind.METADATA_DAMAGED,
    LossKind.ROWS_LOST: ConditionKind.ROWS_LOST,
    LossKind.OLDER_METADATA: ConditionKind.METADATA_OLDER,
    LossKind.WRITES_DISCARDED: ConditionKind.WRITES_DISCARDED,
    LossKind.MISSING_BLOCKS: ConditionKind.BLOCKS_MISSING,
    LossKind.UNREADABLE_RECORD: ConditionKind.LOSS_RECORD_DAMAGED,
    LossKind.REPAIRED: ConditionKind.BAD_DATA_REPAIRED,
}
REFUSES_WRITES: Final = "refusesWrites"
"""The detail that says whether a disk or a wrong clock makes the node refuse writes now."""
TURNED_OFF: Final = "turnedOff"
"""The detail of a backup's condition that has ended because its schedule was removed."""
IS_BACK: Final = "isBack"
"""The detail of an ended outage that says whether the node came back or was removed."""
MAY_BE_ON: Final = "mayBeOn"
"""The detail of an outage of a node that was reached only through nodes that are down."""
IS_RETIRED: Final = "isRetired"
"""The detail of a disk's condition that has ended because the node no longer uses the disk."""
SUPPORT_HAS_ENDED: Final = "hasEnded"
"""The detail that says whether Debian's updates have ended, or only will within a year."""
WENT_BACK: Final = "wentBack"
"""The detail of a clock that no other clock contradicts, but that is behind the node's data. It
may have been ahead before, and be right now."""


@dataclass(frozen=True, slots=True)
class HealthCondition:
    kind: ConditionKind
    node: str
    """Hex id of the affected node."""
    detail: dict[str, Any] = field(default_factory=dict)
    """Values to insert into the human-readable message."""

    @property
    def key(self) -> str:
        """Identifies the condition. Each disk, certificate, recovery and destination has its
        own."""
        names = ("path",) if self.kind in DISK_KINDS else ("certificate", "at", "destination")
        own = "".join(f":{self.detail[by]}" for by in names if by in self.detail)
        return f"{self.kind.value}:{self.node}{own}"

    @property
    def topic(self) -> str:
        """The name of the texts that describe the condition."""
        if self.kind is ConditionKind.DATA_RECOVERED and "backup" in self.detail:
            return "data_healed"
        if self.kind is ConditionKind.DISK_EMPTIED:
            return f"disk_emptied_{self.detail.get('outcome')}"
        if IS_BACK in self.detail:
            return "node_back" if self.detail[IS_BACK] else "node_removed"
        if self.detail.get(MAY_BE_ON):
            return "node_cut_off"
        if self.detail.get(IS_RETIRED):
            return "disk_retired"
        if self.kind is ConditionKind.DISK_FAILED and self._is_unavailable_disk:
            return f"disk_{self.detail['state']}"
        if self.kind is ConditionKind.DISK_FAILING and self.detail.get("role") == "backup":
            return "backup_disk_failing"
        if self.detail.get(SUPPORT_HAS_ENDED):
            return "system_unsupported"
        if self.detail.get(WENT_BACK):
            return "clock_went_back"
        if self.detail.get(TURNED_OFF):
            return "backup_off_at" if "path" in self.detail else "backup_off"
        if self.kind is ConditionKind.BACKUP_OVERDUE and "because" in self.detail:
            return f"backup_overdue_{self.detail['because']}"
        has_own_texts = self.kind in (ConditionKind.BACKUP_FAILED, ConditionKind.BACKUP_OVERDUE)
        is_named = has_own_texts and "destination" in self.detail
        return f"{self.kind.value}_at" if is_named else self.kind.value

    @property
    def fails_writes(self) -> bool:
        """Whether writes to the node can fail."""
        # An older release does not say so, and keeps the last 1 % of a disk free.
        is_full = self.kind is ConditionKind.DISK_FULL and self.detail.get("percent", 0) <= 1
        return bool(self.detail.get(REFUSES_WRITES, is_full or self.kind in FAILS_WRITES))

    @property
    def is_full(self) -> bool:
        """Whether the node refuses writes for lack of space."""
        kinds = ConditionKind.DISK_FULL, ConditionKind.LIMIT_REACHED, ConditionKind.NO_INODES
        return self.kind in kinds and self.fails_writes

    @property
    def is_metadata_fault(self) -> bool:
        """Whether the metadata, or the disk that holds it, is out of order."""
        is_disk_fault = self.kind in (ConditionKind.DISK_FAILED, ConditionKind.DISK_READ_ONLY)
        return self.kind is ConditionKind.METADATA_FAILED or (
            is_disk_fault and self.detail.get("role") == DiskRole.METADATA.value
        )

    @property
    def _is_unavailable_disk(self) -> bool:
        return self.detail.get("state") in {state.value for state in UNAVAILABLE}

    @property
    def loses_copies(self) -> bool:
        """Whether the node can't supply all its data. A disk whose writes fail is still read."""
        if self.kind is ConditionKind.DISK_FAILED and "state" in self.detail:
            return self._is_unavailable_disk
        return self.kind in LOSES_COPIES

    @property
    def fails_reads(self) -> bool:
        """Whether data is lost that no other node supplies, so that reads of it fail."""
        return self.kind is ConditionKind.ROWS_LOST or bool(self.detail.get("objectCount"))

    @property
    def is_fault(self) -> bool:
        """Whether the node can't be called healthy."""
        return self.kind in FAILS_WRITES or self.fails_writes or self.may_lack_data

    @property
    def may_lack_data(self) -> bool:
        """Whether the node can't be relied on to have what it has acknowledged."""
        is_loss = self.detail.get("loss") not in (None, LossKind.REPAIRED.value)
        return is_loss or self.kind in LOSES_COPIES or self.kind is ConditionKind.METADATA_FAILED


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
class BackupObservation:
    """One scheduled destination."""

    address: str
    error: str | None = None
    """The reason why its last run failed."""
    is_overdue: bool = False
    is_unconfirmed: bool = False
    """Whether the owner has yet to type its generated passphrase back."""
    overdue_because: str | None = None
    """Either "paused", or "running" if a long run is making progress."""
    damaged_ms: int | None = None
    """When older generations were found to have lost data, if that was recently."""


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
    is_fetching: bool = False
    """Whether this node lacks blocks that it has yet to get from other nodes."""
    is_checking: bool = False
    """Whether this node does not know yet if it has all of its blocks."""
    compaction_error: str | None = None
    backups: tuple[BackupObservation, ...] = ()
    https_errors: tuple[tuple[str, str], ...] = ()
    """Each failed certificate's name, "dns" for the domain or "" for the port, with the reason."""
    mirrors_behind: tuple[tuple[str, str], ...] = ()
    """The name of each mirror that is behind, and the reason."""
    dynamic_dns_error: str | None = None
    outages: tuple[tuple[ConditionKind, float, str], ...] = ()
    """The jobs that wait for another machine, each with the seconds so far and the reason."""
    alert_failures: tuple[tuple[ConditionKind, str], ...] = ()
    """The condition of each alert channel or heartbeat that fails, and the reason."""
    new_version: str | None = None
    update_error: str | None = None
    failed_version: str | None = None
    system_problems: tuple[tuple[ConditionKind, dict[str, Any]], ...] = ()
    """The conditions of a flashed box's system updates, with their details."""
    notification_lags: tuple[tuple[str, int], ...] = ()
    """Each target that has queued events, and the age of its oldest one in seconds."""
    dropped_notifications: int = 0
    """Total over the lifetime of this node."""
    unsaved_keys: tuple[str, ...] = ()
    """The cluster keys in use that exist only on this node."""
    missing_keys: tuple[str, ...] = ()
    """The cluster keys in use that this node lacks."""
    key_file_error: str | None = None
    blocking_nodes: tuple[str, ...] = ()
    """Nodes that are down and block a layout change."""
    layout_version: int = 0
    down_after_seconds: float = AWAY_SECONDS
    """How long a node may be unreachable before it is reported."""

    def name_of(self, node: str) -> str:
        return next((seen.name for seen in self.nodes if seen.id == node), "") or node[:16]

    def with_start(self, condition: HealthCondition, now_ms: int) -> HealthCondition:
        """Add the time of the last contact to an outage, which is reported only later."""
        seen = next((seen for seen in self.nodes if seen.id == condition.node), None)
        away = seen and max(seen.away_seconds or 0, seen.silent_seconds)
        if condition.kind is not ConditionKind.NODE_OFF or not away:
            return condition
        return replace(condition, detail=condition.detail | {"since": now_ms - int(away * 1000)})

    def with_long_absence(self, condition: HealthCondition, lasted_ms: int) -> HealthCondition:
        """Add the days of a storage node's long outage. A node that reaches few others may itself
        be away, and must not advise their removal."""
        days, up = lasted_ms // 86_400_000, sum(seen.is_up for seen in self.nodes)
        stores = any(seen.id == condition.node and not seen.is_gateway for seen in self.nodes)
        is_long = condition.kind is ConditionKind.NODE_OFF and stores and days >= LONG_ABSENCE_DAYS
        if not is_long or 2 * up < len(self.nodes) or MAY_BE_ON in condition.detail:
            return condition
        return replace(condition, detail=condition.detail | {"awayDays": days})

    @property
    def reported_by_peers(self) -> Collection[ConditionKind]:
        """The kinds that this node cannot record itself and that its peers can observe."""
        others = any(seen.is_up and seen.id != self.me for seen in self.nodes)
        return {ConditionKind.CLOCK_WRONG} if self.clock_holds_writes and others else set()

    @property
    def is_reporter(self) -> bool:
        return self.me == min((seen.id for seen in self.nodes if seen.is_up), default=self.me)


def conditions(
    observed: Observations, open_keys: Collection[str] = (), *, to_show: bool = False
) -> list[HealthCondition]:
    """Return all current conditions.

    `open_keys` are the keys of the conditions that are already active; these clear with hysteresis.
    `to_show` includes the conditions that only the reporter records.
    """
    own = {each.key: each for each in _local_conditions(observed, open_keys)}
    for each in _loss_conditions(observed):
        live = own[each.key].detail if each.key in own else {}
        own[each.key] = replace(each, detail=each.detail | live)
    found = [*own.values(), *_key_conditions(observed)]
    if to_show or observed.is_reporter:
        found += _peer_conditions(observed, open_keys)
    return found


def _peer_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    for seen in observed.nodes:
        away = observed.uptime_seconds
        if seen.away_seconds is not None:
            # all nodes may be starting together after an outage
            away = min(away, seen.away_seconds)
        off = HealthCondition(ConditionKind.NODE_OFF, seen.id, {"name": observed.name_of(seen.id)})
        # An active condition lasts until the node responds, even if the reporter restarts or
        # changes.
        is_due = max(away, seen.silent_seconds) >= observed.down_after_seconds
        if not (seen.is_up or seen.is_removed) and (is_due or off.key in open_keys):
            yield replace(off, detail=off.detail | {MAY_BE_ON: True}) if seen.is_cut_off else off
        if seen.is_up and seen.clock_ahead_seconds is not None:
            detail = {"name": observed.name_of(seen.id), "seconds": round(seen.clock_ahead_seconds)}
            if abs(seen.clock_ahead_seconds) <= SKEW_SECONDS:
                detail[WENT_BACK] = True
            yield HealthCondition(
                ConditionKind.CLOCK_WRONG, seen.id, detail | {REFUSES_WRITES: True}
            )
    for node in observed.blocking_nodes:
        detail = {"name": observed.name_of(node), "version": observed.layout_version}
        yield HealthCondition(ConditionKind.LAYOUT_STUCK, node, detail)


def _local_conditions(
    observed: Observations, open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    me = observed.me
    name = {"name": observed.name_of(me)}
    if observed.metadata_failed is not None:
        yield HealthCondition(
            ConditionKind.METADATA_FAILED, me, {**name, "reason": observed.metadata_failed}
        )
    if observed.metadata_damaged is not None:
        yield HealthCondition(
            ConditionKind.METADATA_DAMAGED, me, {**name, "reason": observed.metadata_damaged}
        )
    for disk in observed.disks:
        yield from _disk_conditions(observed, disk, name, open_keys)
    freeing = {"freeingMinutes": observed.freeing_minutes} if observed.freeing_minutes else {}
    if any(loss.kind in METADATA_KINDS for loss in observed.losses):
        freeing["keepsBlocks"] = True
    for lacking in (_inode_conditions, _space_conditions, _limit_conditions):
        for condition in lacking(observed, name, open_keys):
            yield replace(condition, detail=condition.detail | freeing)
    if observed.clock_holds_writes or abs(observed.skew_seconds) > SKEW_SECONDS:
        skew: dict[str, Any] = {**name, "seconds": round(observed.skew_seconds)}
        holds = {REFUSES_WRITES: True} if observed.clock_holds_writes else {}
        if abs(observed.skew_seconds) <= SKEW_SECONDS:
            skew[WENT_BACK] = True
        yield HealthCondition(ConditionKind.CLOCK_WRONG, me, skew | holds)
    yield from _voltage_conditions(observed, name, open_keys)
    yield from _backup_conditions(observed, name, open_keys)
    for certificate, reason in observed.https_errors:
        detail = {**name, "certificate": certificate, "reason": reason}
        yield HealthCondition(ConditionKind.HTTPS_FAILED, me, detail)
    if observed.mirrors_behind:
        names, reasons = zip(*observed.mirrors_behind, strict=True)
        detail = {**name, "targets": ", ".join(names), "reason": reasons[0][:300]}
        yield HealthCondition(ConditionKind.MIRROR_BEHIND, me, detail)
    if observed.dynamic_dns_error is not None:
        detail = {**name, "reason": observed.dynamic_dns_error}
        yield HealthCondition(ConditionKind.DYNAMIC_DNS_FAILED, me, detail)
    for kind, seconds, reason in observed.outages:
        outage = HealthCondition(kind, me, {**name, "reason": reason[:300]})
        if seconds >= OUTAGE_SECONDS or outage.key in open_keys:  # A restart does not end it.
            yield outage
    for kind, reason in observed.alert_failures:
        yield HealthCondition(kind, me, {**name, "reason": reason[:400]})
    yield from _update_conditions(observed, name)
    yield from _notification_conditions(observed, name)
    if observed.damaged_blocks:
        yield HealthCondition(
            ConditionKind.BLOCKS_DAMAGED, me, {**name, "count": observed.damaged_blocks}
        )
    missing = HealthCondition(
        ConditionKind.BLOCKS_MISSING, me, {**name, "count": observed.missing_blocks}
    )
    # A node that is down may have the blocks, so report only that node while it is down.
    all_up = all(seen.is_up or seen.is_removed for seen in observed.nodes)
    if observed.missing_blocks and (all_up or missing.key in open_keys):
        yield missing


def _disk_conditions(
    observed: Observations, disk: DiskStatus, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    """Yield the disk's most severe condition. It also remains failing if it was reported so."""
    if disk.health.state is DiskState.EMPTIED:
        return
    role = DiskRole.METADATA if DiskRole.METADATA in disk.roles else disk.roles[0]
    detail: dict[str, Any] = {**name, "path": disk.path, "disk": disk.id, "role": role.value}
    is_explained = role is DiskRole.METADATA and observed.metadata_failed is not None
    fault = disk.health.without(Cause.EMPTYING, Cause.NO_SPACE, Cause.IO_ERRORS, Cause.SMART)
    if role is not DiskRole.BACKUP and fault.evidence is not None:  # a backup reports its own
        others = (each for each in observed.disks if DiskRole.DATA in each.roles)
        has_other = any(each.gets_writes and each.health.state in TAKES_WRITES for each in others)
        is_read_only = fault.state is DiskState.READ_ONLY
        kind = ConditionKind.DISK_READ_ONLY if is_read_only else ConditionKind.DISK_FAILED
        more = {
            "state": fault.state.value,
            "reason": fault.evidence.reason,
            "since": fault.evidence.since_ms,
            REFUSES_WRITES: role is DiskRole.METADATA or not has_other,
        }
        found = HealthCondition(kind, observed.me, detail | more)
        if not is_explained or fault.state in UNAVAILABLE or found.key in open_keys:
            yield found
        is_explained = True
    if signs := disk.health.failure_signs:
        smart = disk.health.causes.get(Cause.SMART)
        more = {"reason": signs, "smart": smart.reason if smart else ""}
        found = HealthCondition(ConditionKind.DISK_FAILING, observed.me, detail | more)
        if not is_explained or found.key in open_keys:
            yield found


def loss_condition(loss: Loss, node: str, name: str) -> HealthCondition:
    """Return the condition that reports a loss of the node with this hex id and display name."""
    detail = {
        "name": name,
        "loss": loss.kind.value,
        "reason": "; ".join(loss.details[:2]),
        "objects": list(loss.objects[:OBJECTS_SHOWN_MAX]),
        "objectCount": loss.object_count,
        "since": loss.at_ms,
    }
    if loss.kind is LossKind.MISSING_BLOCKS:
        detail["count"] = loss.block_count
    return HealthCondition(KIND_OF_LOSS[loss.kind], node, detail)


def _loss_conditions(observed: Observations) -> Iterator[HealthCondition]:
    me, name = observed.me, observed.name_of(observed.me)
    for loss in observed.losses:
        condition = loss_condition(loss, me, name)
        if loss.kind in METADATA_KINDS and observed.kept_bytes is not None:
            condition.detail["keptBytes"] = observed.kept_bytes
        yield condition
    count, names = observed.unreadable
    if count and not any(loss.kind in METADATA_KINDS and loss.objects for loss in observed.losses):
        listed = {"name": name, "objects": list(names), "objectCount": count}
        yield HealthCondition(ConditionKind.OBJECTS_UNREADABLE, me, listed)
    if observed.recovery is not None:
        detail = {"name": name, "at": observed.recovery[0], "reason": observed.recovery[1]}
        if code_of(observed.recovery[1]) == "recovery.from_backup":
            detail["backup"] = value_of(observed.recovery[1], "address")
        yield HealthCondition(ConditionKind.DATA_RECOVERED, me, detail)
    lacks_rows = any(loss.kind in METADATA_KINDS for loss in observed.losses)
    for at_ms, path, outcome, count in observed.emptied_disks:
        word = "incomplete" if lacks_rows and not count else outcome
        detail = {"name": name, "at": at_ms, "path": path, "outcome": word, "count": count}
        yield HealthCondition(ConditionKind.DISK_EMPTIED, me, detail)


def _backup_conditions(
    observed: Observations, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    for at, backup in enumerate(observed.backups):
        cause = {"because": backup.overdue_because} if backup.overdue_because else {}
        if backup.error is not None and code_of(backup.error) == INCOMPLETE:
            cause["reason"] = backup.error
        for kind, is_active, more in (
            (ConditionKind.BACKUP_FAILED, backup.error is not None, {"reason": backup.error}),
            (ConditionKind.BACKUP_OVERDUE, backup.is_overdue, cause),
            (ConditionKind.BACKUP_PASSPHRASE_UNCONFIRMED, backup.is_unconfirmed, {}),
        ):
            if is_active:
                found = HealthCondition(kind, observed.me, {**name, "path": backup.address, **more})
                # A condition that a release with a single folder began continues under its key.
                if at or found.key not in open_keys:
                    found = replace(found, detail=found.detail | {"destination": backup.address})
                yield found
        if backup.damaged_ms is not None:
            where = {"path": backup.address, "destination": backup.address}
            detail = {**name, **where, "at": backup.damaged_ms}
            yield HealthCondition(ConditionKind.BACKUP_HISTORY_DAMAGED, observed.me, detail)


def _update_conditions(observed: Observations, name: dict[str, str]) -> Iterator[HealthCondition]:
    if observed.new_version is not None:
        detail = {**name, "version": observed.new_version}
        yield HealthCondition(ConditionKind.UPDATE_AVAILABLE, observed.me, detail)
    if observed.update_error is not None:
        detail = {**name, "reason": observed.update_error[:400]}
        detail |= {"version": observed.failed_version} if observed.failed_version else {}
        yield HealthCondition(ConditionKind.UPDATE_FAILED, observed.me, detail)
    for kind, more in observed.system_problems:
        yield HealthCondition(kind, observed.me, {**name, **more})


def _notification_conditions(
    observed: Observations, name: dict[str, str]
) -> Iterator[HealthCondition]:
    late = [target for target, lag in observed.notification_lags if lag >= NOTIFICATION_LAG_SECONDS]
    if late:
        detail = {**name, "targets": ", ".join(late)}
        yield HealthCondition(ConditionKind.NOTIFICATIONS_LATE, observed.me, detail)
    if observed.dropped_notifications:
        counted = {**name, "count": observed.dropped_notifications}
        yield HealthCondition(ConditionKind.NOTIFICATIONS_DROPPED, observed.me, counted)


def _key_conditions(observed: Observations) -> Iterator[HealthCondition]:
    me = observed.me
    name = {"name": observed.name_of(me)}
    if observed.unsaved_keys:
        yield HealthCondition(ConditionKind.CLUSTER_KEY_UNSAVED, me, name)
    if observed.missing_keys:
        detail = {**name, "id": observed.missing_keys[-1]}
        yield HealthCondition(ConditionKind.CLUSTER_KEY_MISSING, me, detail)
    if observed.key_file_error is not None:
        detail = {**name, "reason": observed.key_file_error}
        yield HealthCondition(ConditionKind.CLUSTER_KEY_FILE, me, detail)


def _inode_conditions(
    observed: Observations, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    for disk in (each for each in observed.disks if each.gets_writes):
        detail = {**name, "path": disk.path, "count": disk.free_inodes}
        condition = HealthCondition(ConditionKind.NO_INODES, observed.me, detail)
        # One block can need three inodes: its file and two directories.
        limit = max(3, min(INODES_FREE_MIN, disk.total_inodes // 50))
        if disk.total_inodes and disk.free_inodes < limit * (1 + (condition.key in open_keys)):
            yield condition
            return


def _voltage_conditions(
    observed: Observations, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    low = HealthCondition(ConditionKind.UNDERVOLTAGE, observed.me, name)
    seconds = observed.seconds_since_undervoltage
    if seconds is None and low.key in open_keys:  # The low voltage may have caused the restart.
        seconds = observed.uptime_seconds
    if seconds is not None and seconds < STEADY_VOLTAGE_SECONDS:
        yield low


def _limit_conditions(
    observed: Observations, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[HealthCondition]:
    if observed.limit is None:
        return
    percent = 100 * observed.limit.left / observed.limit.limit
    near = HealthCondition(ConditionKind.LIMIT_NEAR, observed.me, {**name, "percent": int(percent)})
    if observed.limit.is_reached:
        yield replace(near, kind=ConditionKind.LIMIT_REACHED)
    elif percent <= LOW_PERCENT + (HYSTERESIS_PERCENT if near.key in open_keys else 0):
        yield near


def _space_conditions(
    observed: Observations, name: dict[str, str], open_keys: Collection[str]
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
    for kind, limit in (
        (ConditionKind.DISK_FULL, FULL_PERCENT),
        (ConditionKind.DISK_LOW, LOW_PERCENT),
    ):
        detail = {**name, "path": fullest.path, "percent": int(percent)}
        if kind is ConditionKind.DISK_FULL:
            detail[REFUSES_WRITES] = observed.is_disk_full
        condition = HealthCondition(kind, observed.me, detail)
        limit += HYSTERESIS_PERCENT if condition.key in open_keys else 0
        if observed.is_disk_full or refusing or percent <= limit:
            yield condition
            return
