"""Operations that list past events, and current problems with their remedies."""

from __future__ import annotations

import json
from typing import Any, Final

from garage_lite.core.health.conditions import MOMENTARY, REPORTER_KINDS, conditions
from garage_lite.core.health.events import still_open
from garage_lite.core.health.remedies import AdminCall, Problem, RemedyAction, Safety, problems_of
from garage_lite.web.admin.health.alerts import cluster_settings
from garage_lite.web.admin.health.event_log import EventLog
from garage_lite.web.admin.health.messages import event_json
from garage_lite.web.admin.health.probes import observe, safety, situation
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.fields import AdminFields, format_date

EVENTS_SHOWN_MAX: Final = 500


async def list_events(context: AdminContext, fields: AdminFields) -> Any:
    """List the events of all nodes, newest first."""
    fields.end()
    found = EventLog(cluster_settings(context), context.facts.node.hex()).events()
    found.sort(key=lambda event: event.at_ms, reverse=True)
    return [event_json(event) for event in found[:EVENTS_SHOWN_MAX]]


async def list_problems(context: AdminContext, fields: AdminFields) -> Any:
    """List the current problems with their remedies, as observed by this node or recorded by
    others."""
    fields.end()
    opened = still_open(EventLog(cluster_settings(context), context.facts.node.hex()).events())
    seen = await observe(context)
    found = conditions(seen, set(opened), to_show=True)
    present = {condition.key: condition for condition in found}
    for key, event in opened.items():
        # Other nodes know more about their own disks and clocks. This node observes everything else
        # itself.
        if event.about.node != seen.me and event.about.kind not in REPORTER_KINDS:
            present.setdefault(key, event.about)
    since = {key: event.at_ms for key, event in opened.items()}
    ongoing = [
        (condition, since.get(key, context.now_ms()))
        for key, condition in sorted(present.items())
        if condition.kind not in MOMENTARY
    ]
    return {
        "safety": _safety_json(safety(context)),
        "troubles": [
            _problem_json(problem) for problem in problems_of(ongoing, situation(context))
        ],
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
