"""Each node's report of its own health, and the state of the cluster that follows from them.

The event logs are up to half a minute old, so the nodes are asked directly. The event log stands in
for a node that is down or does not answer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from garage_lite.context.node import NodeContext
from garage_lite.core.disk.fs.mounts import storage_of
from garage_lite.core.health import file_systems
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.health.conditions import (
    BLOCKS_MISSING,
    DISK_FULL,
    LIMIT_REACHED,
    Observations,
    conditions,
)
from garage_lite.core.health.disks import Cause, DiskRole, DiskState
from garage_lite.core.health.events import HealthEvent, still_open
from garage_lite.core.health.file_systems import Risk
from garage_lite.core.health.kinds import REFUSES_WRITES, HealthCondition, kind_named
from garage_lite.core.health.notices import NodeProgress, Notice, notices
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.membership import Membership
from garage_lite.core.text.message import unpack_templates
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
from garage_lite.web.admin.handlers.old_nodes import too_old_ids
from garage_lite.web.admin.protocol.operation import reads
lazy from garage_lite.web.admin.api.health import FileSystemWarning, LocalGetNodeHealthResponse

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
async def get_node_health(context: NodeContext, request: None) -> LocalGetNodeHealthResponse:
    """Return what this node knows about its own disks, blocks and clock."""
    seen = await observe(context)
    return _report(context, seen, conditions(seen, _open_events(context)))


def _report(
    context: NodeContext, seen: Observations, found: list[HealthCondition]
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


def _backups_beside_files(context: NodeContext) -> Iterator[file_systems.FileSystemWarning]:
    """Yield a warning if one disk's failure would destroy files and all their copies.

    This uses the last measurements of the disks, and asks none of them.
    """
    layout = context.layout.history.current
    backups = context.services.backups
    if backups is None or min(layout.copies, layout.data_copies, len(layout.roles)) > 1:
        return
    node_disks: set[str] = set()
    backup_disks: dict[str, set[str]] = {}
    for disk in context.disks:
        if not disk.space.total or disk.state is DiskState.EMPTIED:
            continue
        physical_disks = storage_of(context.disks.files, disk.path, disk.space.device)
        if disk.role is DiskRole.BACKUP:
            backup_disks[disk.path] = physical_disks
        else:
            node_disks |= physical_disks
    for addresses in _destinations_of_buckets(backups.record.destinations):
        # A destination without a disk is off-site or unplugged, and so shares none.
        disks_of_each = [backup_disks.get(address, set()) for address in addresses]
        if addresses and node_disks.intersection(*disks_of_each):
            yield file_systems.FileSystemWarning(addresses, "", Risk.ONLY_BACKUP)
            return


def _destinations_of_buckets(scheduled: Sequence[BackupSchedule]) -> Iterator[tuple[str, ...]]:
    """Yield the addresses that back up an ordinary bucket, and then each bucket that is left out.

    A destination without a good backup protects nothing yet. It counts only if all are like that.
    """
    counted = [each for each in scheduled if each.good_ms] or scheduled
    yield tuple(each.address for each in counted)
    for bucket in sorted({bucket for each in counted for bucket in each.left_out}):
        yield tuple(each.address for each in counted if bucket not in each.left_out)


def backlog_bytes(report: LocalGetNodeHealthResponse) -> int:
    """Return what a node has yet to fetch of the blocks that were forwarded to it."""
    found = report.get("forwardBacklogBytes")
    return found if isinstance(found, int) else 0


def file_system_warnings(context: NodeContext, state: ClusterState) -> list[FileSystemWarning]:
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


def _open_events(context: NodeContext) -> dict[str, HealthEvent]:
    return still_open(EventLog(context.settings, context.facts.node.hex()).events())


async def cluster_state(context: NodeContext, *, ask_peers: bool) -> ClusterState:
    """Return the current problems and notices. Without `ask_peers`, no request is sent."""
    open_events = _open_events(context)
    seen = await observe(context)
    observed = conditions(seen, open_events, to_show=True)
    # A node that its cluster has excluded can speak only for itself.
    is_excluded = seen.is_banned or seen.me in seen.outdated_nodes
    if is_excluded:
        members = {seen.me}
    else:
        members = {node.id for node in seen.nodes} - seen.other_group.keys()
    answers = await _ask_nodes(context, members if ask_peers else (), seen, observed)

    # Of several sources for one condition, the first counts: this node, a report, the event log.
    ongoing = {condition.key: condition for condition in observed}
    for node, report in answers.reports.items():
        for condition in _reported_conditions(node, report):
            ongoing.setdefault(condition.key, condition)
    unreported = members - answers.reports.keys()
    for key, event in open_events.items():
        if _stands_in_for_report(event.about, unreported):
            ongoing.setdefault(key, _as_of_now(context, event.about))

    problems = _dated_problems(ongoing, seen, open_events, context.clock.now_ms())
    unexplained = members - too_old_ids(context)
    pending = [] if is_excluded else _notices(context, seen, unexplained, answers, ongoing)
    return ClusterState(problems, pending, answers.reports, answers.silent)


class _Answers(NamedTuple):
    """The fields of `ClusterState` with the same names."""

    reports: dict[str, LocalGetNodeHealthResponse]
    silent: set[str]


async def _ask_nodes(
    context: NodeContext,
    peers: Collection[str],
    seen: Observations,
    observed: list[HealthCondition],
) -> _Answers:
    """Collect the reports of those peers that are up. This node's is made from what it has seen."""

    async def own_report() -> LocalGetNodeHealthResponse:
        return _report(context, seen, observed)

    asked = [node for node in context.up if node.hex() in peers]
    targets = sorted({context.facts.node, *asked})
    responses = await on_nodes(context, ops.GetNodeHealth, targets, own_report, {}, REPORT_SECONDS)
    reports = {node: each for node, each in responses["success"].items() if _is_object(each)}
    return _Answers(reports, set(responses["error"]))


def _stands_in_for_report(logged: HealthCondition, unreported: Collection[str]) -> bool:
    """Return whether an open event is the only source for a condition.

    This node sees outages and the conditions of the whole cluster for itself.
    """
    return logged.node in unreported and not (logged.kind.is_outage or logged.kind.is_shared)


def _dated_problems(
    ongoing: Mapping[str, HealthCondition],
    seen: Observations,
    open_events: Mapping[str, HealthEvent],
    now_ms: int,
) -> list[tuple[HealthCondition, int]]:
    """Return the lasting conditions in the order of their keys, each with the time of its start."""
    problems = []
    for key, condition in sorted(ongoing.items()):
        if not condition.kind.is_momentary:
            since_ms = _since_ms(seen.with_start(condition, now_ms), open_events.get(key), now_ms)
            problems.append((seen.with_long_absence(condition, now_ms - since_ms), since_ms))
    return problems


def _notices(
    context: NodeContext,
    seen: Observations,
    members: Collection[str],
    answers: _Answers,
    ongoing: Mapping[str, HealthCondition],
) -> list[Notice]:
    """Return the notices about the members, and about former ones that still hold blocks."""
    cut_off = {node.id for node in seen.nodes if node.is_cut_off}
    progress = []
    for node in context.known:
        takes_part = node.hex() in members or still_holds_blocks(context, node)
        if takes_part and node.hex() not in seen.outdated_nodes:
            progress.append(_progress(context, node, answers, ongoing, cut_off))
    is_changing = len(context.layout.history.active) > 1
    return notices(progress, has_layout=context.layout.ready, is_changing=is_changing)


def _is_object(response: object) -> bool:
    return isinstance(response, dict)


def _as_of_now(context: NodeContext, logged: HealthCondition) -> HealthCondition:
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
                found.append(HealthCondition(kind_named(kind), node, unpack_templates(detail)))
    return found


def _progress(
    context: NodeContext,
    node: NodeId,
    answers: _Answers,
    ongoing: Mapping[str, HealthCondition],
    cut_off: Collection[str],
) -> NodeProgress:
    """Collect the facts about one node from which `notices` chooses what to say."""
    report = answers.reports.get(node.hex())

    def reports(field: str) -> bool:
        return report is not None and bool(report.get(field))

    history = context.layout.history
    stores_now = node in history.current.storage_nodes
    stores_by_version = [node in each.storage_nodes for each in history.active if each.ready]
    # Once its missing blocks are a problem, the node no longer counts as fetching them.
    has_given_up = HealthCondition(BLOCKS_MISSING, node.hex()).key in ongoing
    is_fetching = reports("fetching") and not has_given_up
    problems = [each for each in ongoing.values() if each.node == node.hex()]
    return NodeProgress(
        display_name(context, node) or node.hex()[:16],
        is_up=node in context.up,
        is_cut_off=node.hex() in cut_off,
        is_removed=node not in history.current.roles,
        is_joining=stores_now and not all(stores_by_version),
        is_retiring=not stores_now
        and (any(stores_by_version) or still_holds_blocks(context, node)),
        is_recovering=node not in quorum_nodes(context),
        is_copying=is_fetching or is_catching_up(context, node),
        backlog_bytes=backlog_bytes(report) if report else 0,
        is_checking=reports("checking") or reports("comparing"),
        is_stalled=node == context.facts.node and context.membership.state is Membership.STALLED,
        is_silent=node.hex() in answers.silent,
        has_alarm=reports("alarms"),
        has_stopped_compacting=reports("compactionError"),
        is_emptying_disk=reports("emptying"),
        refuses_blocks=any(map(_refuses_blocks, problems)),
        refuses_rows=stores_now and any(map(_refuses_rows, problems)),
        lacks_disk=any(map(_lacks_disk, problems)),
    )


def _refuses_blocks(problem: HealthCondition) -> bool:
    is_about_storage = problem.kind.is_about_disk or problem.kind in (DISK_FULL, LIMIT_REACHED)
    return is_about_storage and problem.fails_writes


def _refuses_rows(problem: HealthCondition) -> bool:
    return problem.is_full or problem.is_metadata_fault


def _lacks_disk(problem: HealthCondition) -> bool:
    return problem.kind.is_about_disk and problem.loses_copies
