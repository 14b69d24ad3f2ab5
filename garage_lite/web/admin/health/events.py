"""Operations that report the cluster's health, its past events, and its current problems with
their remedies.
"""

from __future__ import annotations

import json
from typing import Any, Final

from garage_lite.core.health.conditions import FAILS_WRITES, LOSES_COPIES
from garage_lite.core.health.remedies import AdminCall, Problem, RemedyAction, Safety, problems_of
from garage_lite.web.admin.handlers.cluster import health
from garage_lite.web.admin.handlers.durability import durability_json, zone_warnings
from garage_lite.web.admin.health.alerts import cluster_settings
from garage_lite.web.admin.health.event_log import EventLog
from garage_lite.web.admin.health.messages import event_json
from garage_lite.web.admin.health.probes import safety, situation
from garage_lite.web.admin.health.reports import cluster_state
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.fields import AdminFields, format_date

EVENTS_SHOWN_MAX: Final = 500


async def list_events(context: AdminContext, fields: AdminFields) -> Any:
    """List the events of all nodes, newest first."""
    fields.end()
    found = EventLog(cluster_settings(context), context.facts.node.hex()).events()
    found.sort(key=lambda event: event.at_ms, reverse=True)
    return [event_json(event) for event in found[:EVENTS_SHOWN_MAX]]


async def get_health(context: AdminContext, fields: AdminFields) -> Any:
    """Return Garage's health fields.

    The status is also "degraded" if all nodes are up but one has a fault in its storage, or if this
    node lacks blocks. The search for missing blocks after a start does not count, because it can
    take hours and scripts wait for "healthy".
    """
    fields.end()
    state = await cluster_state(context, ask_peers=False)
    found = health(context)
    own = state.reports.get(context.facts.node.hex(), {})
    has_fault = any(problem.kind in LOSES_COPIES | FAILS_WRITES for problem, _ in state.problems)
    is_degraded = has_fault or own.get("fetching")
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


async def list_problems(context: AdminContext, fields: AdminFields) -> Any:
    """List the current problems of all nodes with their remedies, and the notices."""
    fields.end()
    state = await cluster_state(context, ask_peers=True)
    unsure = {
        node
        for node, report in state.reports.items()
        if report.get("fetching") or report.get("comparing")
    }
    found = safety(context, [problem for problem, _ in state.problems], unsure)
    problems = problems_of(state.problems, situation(context, found))
    current = context.layout.history.current
    return {
        "safety": _safety_json(found),
        "troubles": [_problem_json(problem) for problem in problems],
        "notices": [{"kind": each.kind.value, "names": list(each.names)} for each in state.notices],
        "durability": durability_json(current, context.layout.mode),
        "zoneWarnings": zone_warnings(current),
        "resyncQueueLens": {
            node: report["resyncQueueLen"]
            for node, report in state.reports.items()
            if isinstance(report.get("resyncQueueLen"), int)
        },
    }


def _safety_json(found: Safety) -> dict[str, Any]:
    return {
        "copies": found.copies,
        "leastCopies": found.least,
        "writable": found.writable,
        "readable": found.readable,
    }


def _problem_json(problem: Problem) -> dict[str, Any]:
    about = problem.condition
    return {
        "kind": about.kind.value,
        "node": about.node,
        "detail": about.detail,
        "since": format_date(problem.since_ms),
        "actions": [_action_json(action) for action in problem.actions],
    }


def _action_json(action: RemedyAction) -> dict[str, Any]:
    name, _, by = action.name.partition(":")
    return {
        "name": name,
        "by": by or None,
        "refusal": None if action.refusal is None else action.refusal.value,
        "isFinal": action.is_final,
        "asksFor": list(action.asks_for),
        "calls": [_call_json(call) for call in action.calls],
    }


def _call_json(call: AdminCall) -> dict[str, Any]:
    """Convert a call to the form of an HTTP request to the Admin API."""
    parameters = dict(call.parameters)
    query = {name: parameters.pop(name) for name in ("node",) if name in parameters}
    body = parameters.pop("body", parameters)
    if call.operation == "ConnectClusterNodes":
        body = parameters["nodes"]
    return {"operation": call.operation, "query": query, "body": json.dumps(body)}
