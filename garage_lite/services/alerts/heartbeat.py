"""Requests an address of the owner's choice every minute, so that a monitoring service notices when
the requests stop. It is imported only if a heartbeat is set.

One node sends it for the whole cluster, and only while every node of the layout is connected, so no
node's requests hide the death of another. A heartbeat is a plain GET, which both Healthchecks and
all versions of Uptime Kuma accept.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.disks import UNAVAILABLE, DiskRole
from garage_lite.core.health.events import still_open
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.services.alerts.operations import (
    HEARTBEAT_FAILED,
    HEARTBEAT_SECONDS,
    heartbeat_sender,
)
from garage_lite.services.alerts.threads import OnDemandThread
from garage_lite.services.alerts.webhook import MessageRejected, NotSent, ping
from garage_lite.web.admin.handlers.event_log import EventLog

log = logging.getLogger(__name__)

FAILURES_MAX: Final = 5
"""After this many consecutive failures, the heartbeat counts as failing. A router restarts
faster."""
RETRY_AFTER_SECONDS_MAX: Final = 300
"""The monitoring service takes a longer silence for an outage."""


class Heartbeat:
    """The heartbeat to one address. Call `tick` about once a second."""

    def __init__(self, context: NodeContext, url: str, *, is_new: bool) -> None:
        """Unless the address `is_new`, the node has just started. It then waits one interval, so
        that a node that keeps crashing stays silent, and continues the failure that it reported."""
        self.url, self._context = url, context
        self.problem: str | None = None
        self._failures = 0
        self._due_us = context.clock.monotonic_us()
        self._thread = OnDemandThread("heartbeat", self._send)
        if not is_new:
            self._due_us += HEARTBEAT_SECONDS * 1_000_000
            me = context.facts.node.hex()
            key = HealthCondition(HEARTBEAT_FAILED, me).key
            if begun := still_open(EventLog(context.settings, me).events()).get(key):
                self.problem = begun.about.detail.get("reason")

    @property
    def is_sending(self) -> bool:
        return self._thread.is_running

    def tick(self) -> None:
        context, now_us = self._context, self._context.clock.monotonic_us()
        if now_us < self._due_us or self.is_sending:
            return
        if heartbeat_sender(context) != context.facts.node:
            self.problem, self._failures = None, 0
        elif self._is_all_running():
            self._due_us = now_us + HEARTBEAT_SECONDS * 1_000_000
            self._thread.request()

    def _is_all_running(self) -> bool:
        context = self._context
        if not context.up.issuperset(context.layout.history.current.roles):
            return False
        disks = (disk for disk in context.disks if disk.role is DiskRole.METADATA)
        return not (context.metadata.status().failed or any(d.state in UNAVAILABLE for d in disks))

    def _send(self) -> None:
        try:
            asyncio.run(ping(self.url))
        except NotSent as error:
            if not self._failures:
                log.warning("The heartbeat could not be sent: %s", error.message)
            wait_us = min(error.retry_after_s, RETRY_AFTER_SECONDS_MAX) * 1_000_000
            self._due_us = max(self._due_us, self._context.clock.monotonic_us() + wait_us)
            self.note(error)
        except Exception:
            if not self._failures:
                log.exception("The heartbeat could not be sent")
            self.note(NotSent("An internal error occurred. See the node's log for details."))
        else:
            self.note(None)

    def note(self, error: NotSent | None) -> None:
        """Take note of the outcome of a heartbeat."""
        self._failures = 0 if error is None else self._failures + 1
        if error is None:
            self.problem = None
        elif isinstance(error, MessageRejected) or self._failures >= FAILURES_MAX:
            self.problem = error.message
