"""Posts event notifications to their targets, and reports those that are late or dropped."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

import aiohttp

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.model.notifications.events import Event
from garage_lite.core.model.notifications.messages import event_message, trial_message
from garage_lite.core.workers.notifications import (
    EventDelivery,
    EventInvalid,
    EventRejected,
    TargetBusy,
)
from garage_lite.services.alerts.webhook import NotSent, post_body, webhook_session

_INVALID: Final = (400, 413, 422)
_UNAVAILABLE: Final = (408, 425, 429, 502, 503, 504)
"""Statuses that say nothing about the event."""
LAG_SECONDS: Final = 300
"""Age of a queued event that raises a condition."""


async def deliver_events(context: NodeContext) -> None:
    """Deliver this node's queued events until cancelled."""
    async with webhook_session() as session:

        async def send(target: Mapping[str, Any], event: Event) -> None:
            message = event_message(event, context.facts.region, context.facts.node.hex()[:16])
            try:
                await _post(session, target, message)
            except NotSent as error:
                if error.retry_after_s:
                    raise TargetBusy(error.message, error.retry_after_s) from error
                if error.http_status < 400 or error.http_status in _UNAVAILABLE:
                    raise
                kind = EventInvalid if error.http_status in _INVALID else EventRejected
                raise kind(error.message) from error

        await EventDelivery(context.storage.events, context.catalog, context.clock, send).run()


async def send_test(context: NodeContext, target: Mapping[str, Any]) -> None:
    """Send a test message, bypassing the queue. Raises NotSent."""
    async with webhook_session() as session:
        await _post(
            session, target, trial_message(context.clock.now_ms(), context.facts.node.hex()[:16])
        )


async def _post(session: aiohttp.ClientSession, target: Mapping[str, Any], message: Any) -> None:
    headers = {"Content-Type": "application/json"}
    if target["token"]:
        headers["Authorization"] = f"Bearer {target['token']}"
    await post_body(session, target["url"], json.dumps(message).encode(), headers)


@finds(ConditionKind("notifications_late", "check_target", "settings/alerts"))
def _late(context: NodeContext, is_reported: bool) -> Details:
    queues, _ = context.storage.events.summary()
    if late := [each.target for each in queues if each.lag_seconds >= LAG_SECONDS]:
        yield {"targets": ", ".join(late)}


@finds(ConditionKind("notifications_dropped", "check_target", is_momentary=True))
def _dropped(context: NodeContext, is_reported: bool) -> Details:
    _, count = context.storage.events.summary()
    if count:
        yield {"count": count}
