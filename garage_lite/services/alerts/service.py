"""Keeps a running node's dispatcher and heartbeat in step with the cluster's settings."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.alerts.operations import (
    HEARTBEAT_FAILED,
    WithAlerts,
    destinations,
    heartbeat_url,
)
from garage_lite.services.alerts.webhook import NotSent
lazy from garage_lite.services.alerts.heartbeat import Heartbeat

log = logging.getLogger(__name__)

FOLLOW_SECONDS: Final = 1.0
AFTER_ERROR_SECONDS: Final = 30.0


class AlertService:
    """Registers itself in the context. It reads only what the node has in memory."""

    def __init__(self, context: NodeContext[WithAlerts], dispatcher: Dispatcher) -> None:
        self._context, self.dispatcher = context, dispatcher
        self.heartbeat: Heartbeat | None = None
        context.services.alerts = self
        self._configure(is_starting=True)

    def failures(self) -> list[tuple[ConditionKind, str]]:
        found, heartbeat = self.dispatcher.failures(), self.heartbeat
        if heartbeat and heartbeat.url == heartbeat_url(self._context) and heartbeat.problem:
            found.append((HEARTBEAT_FAILED, heartbeat.problem))
        return found

    async def run(self, check_now: Callable[[], None]) -> None:
        """Keep calling `tick`, until cancelled. `check_now` is called when a failure has begun or
        ended, or the appliance has added an event."""
        failing: set[ConditionKind] = set()
        newest = None
        while True:
            try:
                self.tick()
            except Exception:  # A thread may fail to start while memory is short.
                log.exception("Alerts and the heartbeat are delayed")
                await asyncio.sleep(AFTER_ERROR_SECONDS)
            was_failing, failing = failing, {kind for kind, _ in self.failures()}
            was_newest, newest = newest, next(reversed(self.dispatcher.unrecorded()), None)
            if failing != was_failing or newest not in (None, was_newest):
                check_now()
            await asyncio.sleep(FOLLOW_SECONDS)

    def tick(self) -> None:
        """Take over changed settings, and begin to send what is due."""
        self._configure()
        self.dispatcher.retry_due()
        if self.heartbeat is not None:
            self.heartbeat.tick()

    def _configure(self, *, is_starting: bool = False) -> None:
        wanted, url = destinations(self._context), heartbeat_url(self._context)
        if self._context.facts.is_trial_restore:  # Its heartbeat would hide the original's outage.
            wanted, url = replace(wanted, channels={}), None
        self.dispatcher.configure(wanted)
        if url is None:
            self.heartbeat = None
        elif self.heartbeat is None or self.heartbeat.url != url:
            self.heartbeat = Heartbeat(self._context, url, is_new=not is_starting)

    def note_heartbeat(self, url: str, error: NotSent | None) -> None:
        self._configure()
        if self.heartbeat is not None and self.heartbeat.url == url:
            self.heartbeat.note(error)
