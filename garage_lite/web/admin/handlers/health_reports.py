"""Each node's report of its own health, and the state of the cluster that follows from them.

The event logs are up to half a minute old, so the nodes are asked directly. The event log stands in
for a node that is down or runs a release without GetNodeHealth.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from garage_lite.core.disk.fs.mounts import storage_of
from garage_lite.core.health import file_systems
from garage_lite.core.health.conditions import (
    BLOCKS_MISSING,
    DISK_FULL,
    LIMIT_REACHED,
    Observations,
    conditions,
)
from garage_lite.core.health.disks import Cause, DiskRole, DiskState
from garage_lite.core.health.events import HealthEvent, read_detail, still_open
from garage_lite.core.health.file_systems import Risk
from garage_lite.core.health.kinds import REFUSES_WRITES, HealthCondition, kind_named
from garage_lite.core.health.notices import NodeProgress, Notice, notices
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.membership import Membership
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.fan_out import on_nodes
from garage_lite.web.admin.handlers.cluster import (
    is_catching_up,
    peer_alarms,
    quorum_nodes,
    reports_no_space,
    still_holds_blocks,
)
from garage_lite.web.admin.handlers.durability import file_system_json
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.event_messages import detail_json
from garage_lite.web.admin.handlers.health_probes import display_name, observe
from garage_lite.web.admin.protocol.context import BACKUP_SCHEDULES, AdminContext
from garage_lite.web.admin.protocol.operation import reads

if TYPE_CHECKING:
    from garage_lite.web.admin.api.health import FileSystemWarning, LocalGetNodeHealthResponse

REPORT_SECONDS: Final = 3.0
"""How long a connected node has to report."""
_RISKS: Final = {risk.value for risk in Risk}


class ClusterState(NamedTuple):
    problems: list[tuple[HealthCondition, int]]
    """The ongoing conditions, each with the time in milliseconds at which it began."""
    notices: list[Notice]
    reports: Mapping[str, LocalGetNodeHealthResponse]
    """The response of each node that reported, by hex id. A peer may run another release, so
    readers do not rely on a field being present."""
    silent: Collection[str]
    """The connected nodes that did not report in time."""


@reads(ops.GetNodeHealth, refresh=False, peer_seconds=REPORT_SECONDS)
async def get_node_health(context: AdminContext, request: None) -> LocalGetNodeHealthResponse:
    """Return what this node knows about its own disks, blocks and clock."""
    seen = await observe(context)
    return _report(context, seen, conditions(seen, _open_events(context)))


def _report(
    context: AdminContext, seen: Observations, found: list[HealthCondition]
) -> LocalGetNodeHealthResponse:
    return {
        "troubles": [
            {"kind": each.kind.name, "detail": detail_json(each)}
            for each in found
            if each.node == seen.me and not each.kind.is_momentary
        ],
        "checking": seen.is_checking,
        "comparing": context.workers.sync.has_uncompared_shards(),
        "awaitsAbsentNodes": context.workers.awaits_absent_nodes(),
        "fetching": seen.is_fetching,
        "forwardBacklogBytes": sum(context.workers.resync.forwarded.values()),
        "gaining": context.workers.block_moves.has_unchecked_partitions(),
        "emptying": any(Cause.EMPTYING in disk.health.causes for disk in seen.disks),
        "alarms": peer_alarms(context),
        "compactionError": seen.compaction_error,
        "resyncQueueLen": context.workers.resync.length,
        "fileSystemWarnings": [
            file_system_json(each)
            for each in (*context.facts.file_system_warnings, *_backups_beside_files(context))
        ],
    }


def _backups_beside_files(context: AdminContext) -> Iterator[file_systems.FileSystemWarning]:
    """Yield a warning if one disk's failure would destroy files and all their copies.

    This uses the last measurements of the disks, and asks none of them.
    """
    layout, backups = context.layout.history.current, context.services.find(BACKUP_SCHEDULES)
    if backups is None or min(layout.copies, layout.data_copies, len(layout.roles)) > 1:
        return
    scheduled = backups.record.destinations
    counted = [each for each in scheduled if each.good_ms] or scheduled
    present = [d for d in context.disks if d.space.total and d.state is not DiskState.EMPTIED]
    places = {
        disk: storage_of(context.disks.files, disk.path, disk.space.device) for disk in present
    }
    folders = {d.path: places[d] for d in present if d.role is DiskRole.BACKUP}
    own = [places[disk] for disk in present if disk.role is not DiskRole.BACKUP]
    # None stands for the buckets that no destination leaves out.
    for bucket in (None, *sorted({one for each in counted for one in each.left_out})):
        paths = tuple(each.address for each in counted if bucket not in each.left_out)
        if paths and all(path in folders for path in paths):  # Others are off-site or unplugged.
            shared = set.intersection(*(folders[path] for path in paths))
            if any(shared & each for each in own):
                yield file_systems.FileSystemWarning(paths, "", Risk.ONLY_BACKUP)
                return


def backlog_bytes(report: LocalGetNodeHealthResponse) -> int:
    """Return what a node has yet to fetch of the blocks that were forwarded to it."""
    found = report.get("forwardBacklogBytes")
    return found if isinstance(found, int) else 0


def file_system_warnings(context: AdminContext, state: ClusterState) -> list[FileSystemWarning]:
    """Return the warnings in the nodes' reports, without the risks that a newer release adds."""
    found: list[FileSystemWarning] = []
    for node, report in sorted(state.reports.items()):
        for each in report.get("fileSystemWarnings") or ():
            match each:
                case {"paths": list(paths), "fileSystem": str(kind), "risk": str(r)} if r in _RISKS:
                    name = display_name(context, NodeId(bytes.fromhex(node))) or node[:16]
                    found.append(
                        {
                            "node": node,
                            "name": name,
                            "paths": list(map(str, paths)),
                            "fileSystem": kind,
                            "risk": r,
                        }
                    )
    return found


def _open_events(context: AdminContext) -> dict[str, HealthEvent]:
    return still_open(EventLog(context.settings, context.facts.node.hex()).events())


async def cluster_state(context: AdminContext, *, ask_peers: bool) -> ClusterState:
    """Return the current problems and notices. Without `ask_peers`, no request is sent."""
    opened, seen = _open_events(context), await observe(context)
    found = conditions(seen, opened, to_show=True)
    is_out = seen.is_banned or seen.me in seen.outdated_nodes
    members = {seen.me} if is_out else {node.id for node in seen.nodes} - seen.other_group.keys()

    async def own_report() -> LocalGetNodeHealthResponse:
        return _report(context, seen, found)

    asked = [node for node in context.up if node.hex() in members and ask_peers]
    targets = sorted({context.facts.node, *asked})
    responses = await on_nodes(context, ops.GetNodeHealth, targets, own_report, {}, REPORT_SECONDS)
    reports = {node: each for node, each in responses["success"].items() if _is_object(each)}
    silent = {node for node, error in responses["error"].items() if "NoSuchEndpoint" not in error}

    present = {condition.key: condition for condition in found}
    for node, report in reports.items():
        for condition in _reported_conditions(node, report):
            present.setdefault(condition.key, condition)
    for key, event in opened.items():
        about, kind = event.about, event.about.kind
        if about.node in members - reports.keys() and not (kind.is_outage or kind.is_shared):
            present.setdefault(key, _as_of_now(context, about))
    now_ms = context.clock.now_ms()
    problems = [
        (seen.with_long_absence(condition, now_ms - since_ms), since_ms)
        for key, condition in sorted(present.items())
        if not condition.kind.is_momentary
        for since_ms in [_since_ms(seen.with_start(condition, now_ms), opened.get(key), now_ms)]
    ]
    cut_off = {node.id for node in seen.nodes if node.is_cut_off}
    progress = [
        _progress(context, node, reports.get(node.hex()), present, node.hex() in silent, cut_off)
        for node in context.known
        if node.hex() in members or still_holds_blocks(context, node)
        if node.hex() not in seen.outdated_nodes
    ]
    is_changing = len(context.layout.history.active) > 1
    pending = notices(progress, has_layout=context.layout.ready, is_changing=is_changing)
    return ClusterState(problems, [] if is_out else pending, reports, silent)


def _is_object(response: object) -> bool:
    return isinstance(response, dict)


def _as_of_now(context: AdminContext, logged: HealthCondition) -> HealthCondition:
    """Add whether a full disk refuses writes, which changes without an event."""
    if logged.kind is not DISK_FULL:
        return logged
    refuses = reports_no_space(context, NodeId(bytes.fromhex(logged.node)))
    if refuses is None:
        return logged
    return replace(logged, detail=logged.detail | {REFUSES_WRITES: refuses})


def _since_ms(condition: HealthCondition, begun: HealthEvent | None, now_ms: int) -> int:
    match condition.detail:
        case {"since": int(at_ms)} if at_ms > 0:
            return at_ms
    return now_ms if begun is None else _since_ms(begun.about, None, begun.at_ms)


def _reported_conditions(node: str, report: LocalGetNodeHealthResponse) -> list[HealthCondition]:
    """Return the conditions in a report, also of the kinds that only a newer release knows."""
    found = []
    for each in report.get("troubles") or ():
        match each:
            case {"kind": str(kind), "detail": dict(detail)}:
                found.append(HealthCondition(kind_named(kind), node, read_detail(detail)))
    return found


def _progress(
    context: AdminContext,
    node: NodeId,
    report: LocalGetNodeHealthResponse | None,
    present: Mapping[str, HealthCondition],
    is_silent: bool,
    cut_off: Collection[str],
) -> NodeProgress:
    history = context.layout.history
    stores = node in history.current.storage_nodes
    stored = [node in version.storage_nodes for version in history.active if version.ready]
    has_given_up = HealthCondition(BLOCKS_MISSING, node.hex()).key in present
    is_fetching = bool(report and report.get("fetching")) and not has_given_up
    own = [each for each in present.values() if each.node == node.hex()]
    of_storage = [e for e in own if e.kind.is_about_disk or e.kind in (DISK_FULL, LIMIT_REACHED)]
    return NodeProgress(
        display_name(context, node) or node.hex()[:16],
        is_up=node in context.up,
        is_cut_off=node.hex() in cut_off,
        is_removed=node not in history.current.roles,
        is_joining=stores and not all(stored),
        is_retiring=not stores and (any(stored) or still_holds_blocks(context, node)),
        is_recovering=node not in quorum_nodes(context),
        is_copying=is_fetching or is_catching_up(context, node),
        backlog_bytes=backlog_bytes(report) if report else 0,
        is_checking=bool(report and (report.get("checking") or report.get("comparing"))),
        is_stalled=node == context.facts.node and context.membership.state is Membership.STALLED,
        is_silent=is_silent,
        has_alarm=bool(report and report.get("alarms")),
        has_stopped_compacting=bool(report and report.get("compactionError")),
        is_emptying_disk=bool(report and report.get("emptying")),
        refuses_blocks=any(each.fails_writes for each in of_storage),
        refuses_rows=stores and any(each.is_full or each.is_metadata_fault for each in own),
        lacks_disk=any(each.kind.is_about_disk and each.loses_copies for each in own),
    )
