"""Operations that report the cluster's health, its past events, and its current problems with
their remedies.
"""

from __future__ import annotations

import asyncio
import json
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.sync.losses import reportable
from garage_lite.core.errors import NodeError
from garage_lite.core.health.conditions import NODE_OFF, loss_condition
from garage_lite.core.health.events import HealthEvent, Transition, newest_first, still_open
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.health.notices import Notice, NoticeKind
from garage_lite.core.health.remedies import AdminCall, RemedyAction, Safety, Situation
from garage_lite.core.text.message import coded
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.cluster import health, reports_no_space
from garage_lite.web.admin.handlers.durability import durability_json, links_of, zone_warnings
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.event_messages import detail_json, event_json
from garage_lite.web.admin.handlers.health_probes import display_name, safety, situation
from garage_lite.web.admin.handlers.health_reports import (
    backlog_bytes,
    cluster_state,
    file_system_warnings,
)
from garage_lite.web.admin.handlers.old_nodes import too_old_ids
from garage_lite.web.admin.protocol.auth import TokenCheck
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.health import (
    ClusterNotice,
    ClusterSafety,
    ClusterTrouble,
    GetClusterHealthResponse,
    ListClusterEventsResponse,
    ListClusterTroublesResponse,
    LocalAcknowledgeUndervoltageResponse,
    PreviewLostNodeRemovalResponse,
    ProblemParameters,
    RemoveLostNodesRequest,
    TroubleAction,
    TroubleCall,
)
lazy from garage_lite.web.admin.handlers.lost_nodes import preview, remove

EVENTS_SHOWN_MAX: Final = 500
_PROBE_US: Final = 1_000_000


@reads(ops.ListClusterEvents, refresh=False)
async def list_events(
    context: NodeContext, request: ProblemParameters
) -> ListClusterEventsResponse:
    """List the events of all nodes, newest first."""
    me = context.facts.node
    found = EventLog(context.settings, me.hex()).events()
    # The log can't be written without a quorum or with failed metadata, but a loss is durable.
    logged, name = still_open(found), display_name(context, me) or me.hex()[:16]
    for loss in reportable(context.workers.losses.tracker.record.open):
        if (about := loss_condition(loss, me.hex(), name)).key not in logged:
            found.append(HealthEvent(loss.at_ms, Transition.BEGUN, about))
    return [event_json(event) for event in newest_first(found)[:EVENTS_SHOWN_MAX]]


async def has_fault(context: NodeContext) -> bool:
    """Return whether a node has a fault in its storage, refuses writes, or has an unaccepted loss.

    The search for missing blocks after a start does not count, because it can take hours and
    scripts wait for "healthy". No request is sent to other nodes.
    """
    state = await cluster_state(context, ask_peers=False)
    own = state.reports.get(context.facts.node.hex())
    storing = context.up.intersection(context.layout.history.storage_nodes())
    return (
        any(problem.is_fault for problem, _ in state.problems)
        or any(reports_no_space(context, node) for node in storing)
        or (own is not None and own["fetching"])
    )


class FaultProbe:
    """Answers frequent callers from a recent `has_fault`, and never waits long for a disk."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._probe: asyncio.Task[bool] | None = None
        self._begun_us = 0

    async def any(self) -> bool:
        """A node that can't examine itself in time has a fault too."""
        now_us = self._context.clock.monotonic_us()
        if self._probe is None or (self._probe.done() and now_us - self._begun_us >= _PROBE_US):
            self._probe, self._begun_us = asyncio.create_task(self._run()), now_us
        probe = self._probe
        await asyncio.wait([probe], timeout=_PROBE_US / 1e6)
        return not probe.done() or probe.result()

    async def _run(self) -> bool:
        try:
            return await has_fault(self._context)
        except NodeError:
            return True


@reads(ops.GetClusterHealth, refresh=False, token=TokenCheck.CACHED)
async def get_health(context: NodeContext, request: None) -> GetClusterHealthResponse:
    """Return Garage's health fields. The status is also "degraded" if `has_fault` is true."""
    is_degraded = await has_fault(context)
    found = health(context)
    return {
        "status": "degraded" if found.status == "healthy" and is_degraded else found.status,
        "knownNodes": found.known_nodes,
        "connectedNodes": found.connected_nodes,
        "storageNodes": found.storage_nodes,
        "storageNodesUp": found.storage_nodes_up,
        "partitions": found.partitions,
        "partitionsQuorum": found.partitions_quorum,
        "partitionsAllOk": found.partitions_all_ok,
    }


@reads(ops.ListClusterTroubles, refresh=False)
async def list_problems(
    context: NodeContext, request: ProblemParameters
) -> ListClusterTroublesResponse:
    """List the current problems of all nodes with their remedies, and the notices."""
    state = await cluster_state(context, ask_peers=True)
    behind = {
        node
        for node, report in state.reports.items()
        if report.get("fetching") or report.get("comparing")
    }.union(state.silent)
    fetching = {node for node, report in state.reports.items() if report.get("fetching")}
    receiving = {node for node, report in state.reports.items() if backlog_bytes(report)}
    conditions = [problem for problem, _ in state.problems]
    found = safety(context, conditions, behind, fetching, receiving)
    now = situation(context, found)
    current = context.layout.history.current
    too_old = too_old_ids(context)
    return {
        "safety": _safety_json(found),
        "troubles": [
            _problem_json(problem, since_ms, now)
            for problem, since_ms in state.problems
            if not (problem.kind is NODE_OFF and problem.node in too_old)
        ],
        "notices": [_notice_json(each) for each in state.notices],
        "durability": durability_json(context, current),
        "onlyPaths": sorted(
            display_name(context, node) or node.hex()[:16]
            for node in links_of(context, current).only_paths()
        ),
        "zoneWarnings": zone_warnings(current),
        "fileSystemWarnings": file_system_warnings(context, state),
        "resyncQueueLens": {
            node: report["resyncQueueLen"]
            for node, report in state.reports.items()
            if isinstance(report.get("resyncQueueLen"), int)
        },
    }


@reads(ops.PreviewLostNodeRemoval, refresh=False)
async def preview_lost_node_removal(
    context: NodeContext, request: None
) -> PreviewLostNodeRemovalResponse:
    return await preview(context)


@changes(ops.RemoveLostNodes, password=True, refresh=False)
async def remove_lost_nodes(context: NodeContext, request: RemoveLostNodesRequest) -> None:
    await remove(context, request)


@changes(ops.AcknowledgeUndervoltage, body=Body.NONE, password=False, refresh=False)
async def acknowledge_undervoltage(
    context: NodeContext, request: None
) -> LocalAcknowledgeUndervoltageResponse:
    if (voltage := context.services.voltage) is None:
        raise bad_request(coded("health.no_voltage", "This node does not watch its voltage."))
    await voltage.acknowledge()
    return {}


def _notice_json(notice: Notice) -> ClusterNotice:
    shown: ClusterNotice = {"kind": notice.kind.value, "names": list(notice.names)}
    if notice.kind is NoticeKind.CUT_OFF:  # The API reports this as a form of `offline`.
        shown |= {"kind": NoticeKind.OFFLINE.value, "mayBeOn": True}
    if notice.megabytes:
        shown["megabytes"] = notice.megabytes
    return shown


def _safety_json(found: Safety) -> ClusterSafety:
    return {
        "copies": found.copies,
        "leastCopies": found.least,
        "writable": found.writable,
        "readable": found.readable,
    }


def _problem_json(about: HealthCondition, since_ms: int, now: Situation) -> ClusterTrouble:
    return {
        "kind": about.kind.name,
        "node": about.node,
        "detail": detail_json(about),
        "since": format_date(since_ms),
        "actions": [_action_json(action) for action in about.actions(now)],
        "topic": about.topic,
        "isOutage": about.kind.is_outage,
    }


def _action_json(action: RemedyAction) -> TroubleAction:
    name, _, by = action.name.partition(":")
    return {
        "name": name,
        "by": by or None,
        "refusal": None if action.refusal is None else action.refusal.value,
        "isFinal": action.is_final,
        "asksFor": list(action.asks_for),
        "calls": [_call_json(call) for call in action.calls],
        "page": action.page,
    }


def _call_json(call: AdminCall) -> TroubleCall:
    """Convert a call to the form of an HTTP request to the Admin API."""
    parameters = dict(call.parameters)
    query = {name: parameters.pop(name) for name in ("node",) if name in parameters}
    body = parameters.pop("body", parameters)
    if call.operation == "ConnectClusterNodes":
        body = parameters["nodes"]
    return {"operation": call.operation, "query": query, "body": json.dumps(body)}
