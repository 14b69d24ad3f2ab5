"""Checks the cluster's health periodically, records changes as events, and has alerts sent. The
same loop removes expired share links.

No alert waits for the metadata, whose disk may be the one that has failed. Work that needs it runs
in a task of its own, which is awaited only briefly and is not started again until it has ended.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError, NodeError
from garage_lite.core.health.conditions import Observations, conditions
from garage_lite.core.health.events import (
    HealthEvent,
    Transition,
    new_events,
    still_open,
    to_announce,
)
from garage_lite.core.tasks import cancel_and_wait, wait_for_event
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.alerts.operations import WithAlerts, destinations
from garage_lite.services.alerts.service import AlertService
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.full_quotas import recall_refusals
from garage_lite.web.admin.handlers.health_probes import observe
lazy from garage_lite.core.store.share_links import ShareLinks

log = logging.getLogger(__name__)


CHECK_INTERVAL_SECONDS: Final = 30.0
OBSERVE_SECONDS: Final = 10.0
WRITE_SECONDS: Final = 5.0
DISK_DELAY_SECONDS: Final = 3.0
"""The time from a change of a disk's state to the check. One fault often has several effects."""


class _SingleTask[T]:
    """Work that may hang, and of which at most one task exists."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._work = work
        self.task: asyncio.Task[T] | None = None

    async def result(self, seconds: float) -> T | None:
        """Return the result of a new task, or None if it, or an earlier one, does not end in time
        or fails."""
        if self.task is None or self.task.done():
            self.task = asyncio.create_task(self._work())
            self.task.add_done_callback(_log_failure)
            await asyncio.wait([self.task], timeout=seconds)
            if self.task.done() and self.task.exception() is None:
                return self.task.result()
        return None


def _log_failure(task: asyncio.Task[Any]) -> None:
    error = None if task.cancelled() else task.exception()
    if isinstance(error, GarageLiteError):
        log.warning("Can't check for problems: %s", error.message)
    elif error is not None:
        log.error("The check for problems failed", exc_info=error)


class HealthMonitor:
    """The periodic health check. Each node runs one."""

    def __init__(
        self, context: NodeContext[WithAlerts], interval_seconds: float = CHECK_INTERVAL_SECONDS
    ) -> None:
        self._context = context
        self._interval_seconds = interval_seconds
        self._log = EventLog(context.settings, context.facts.node.hex())
        # A node that does not run as a process has no such service yet.
        alerts = context.services.alerts or AlertService(context, Dispatcher(context.clock))
        self._dispatcher = alerts.dispatcher
        self._disk_wake: asyncio.TimerHandle | None = None
        self._observing: _SingleTask[Observations] = _SingleTask(lambda: observe(context))
        self._observe_seconds = OBSERVE_SECONDS
        self._recording = _SingleTask(self._record)
        self._cleaning = _SingleTask(self._remove_expired_links)
        self._reviewing = _SingleTask(self._review_quotas)
        recall_refusals(context, [*self._dispatcher.unrecorded(), *self._log.events()])

    async def run(self) -> None:
        """Check until cancelled."""
        losses_changed = self._context.workers.losses.tracker.changed
        self._context.disks.listeners.append(self._note_disk_change)
        try:
            while True:
                await wait_for_event(losses_changed, self._interval_seconds)
                losses_changed.clear()
                try:
                    try:
                        await self._detect()
                    finally:
                        self._dispatcher.send_due()
                except Exception:
                    log.exception("The check for problems failed")
                await self._record_briefly()
                await self._cleaning.result(0)
        finally:
            self._context.disks.listeners.remove(self._note_disk_change)
            work = self._observing, self._recording, self._cleaning, self._reviewing
            await cancel_and_wait(*(each.task for each in work))

    def _note_disk_change(self) -> None:
        """Check early, but only once per interval, because a disk's state can flap."""
        loop, last = asyncio.get_running_loop(), self._disk_wake
        if last is None or loop.time() >= last.when() + self._interval_seconds:
            self._disk_wake = loop.call_later(DISK_DELAY_SECONDS, self.wake)

    def wake(self) -> None:
        """Begin the next check now."""
        self._context.workers.losses.tracker.changed.set()

    async def check(self) -> list[HealthEvent]:
        """Run one check, wait for its alerts, and return the new events."""
        new = await self._detect()
        await asyncio.gather(self._dispatcher.deliver(), self._record_briefly())
        return new

    async def _detect(self) -> list[HealthEvent]:
        """Find the new events and queue their alerts."""
        context, dispatcher = self._context, self._dispatcher
        dispatcher.configure(destinations(context))
        if context.storage.quotas.refused:
            await self._reviewing.result(WRITE_SECONDS)
        complete = await self._observing.result(self._observe_seconds)
        self._observe_seconds = OBSERVE_SECONDS * (1 if complete else 6)  # It may just be slow.
        seen = complete or await observe(context, reads_metadata=False)
        events = [*dispatcher.unrecorded(), *self._log.events()]
        found = conditions(seen, set(still_open(events)))
        new = new_events(found, events, context.clock.now_ms(), seen)
        if complete is None:  # A problem that could not be observed has not ended.
            new = [event for event in new if event.turn is not Transition.ENDED]
        dispatcher.add(announce=to_announce(new, events), record=new)
        if new and dispatcher.destinations.channels:
            # An event that is in the log causes no alert after a restart, so its alert is saved
            # first.
            await dispatcher.save()
        return new

    async def _record_briefly(self) -> None:
        """Write the waiting events to the log, or go on trying in the background."""
        if self._dispatcher.unrecorded():
            await self._recording.result(WRITE_SECONDS)

    async def _record(self) -> None:
        events = self._dispatcher.unrecorded()
        # Without a metadata disk, only the peers store the events, and this node would repeat them.
        faults = [event for event in events if event.about.is_metadata_fault]
        if await self._log.add(events) and all(each in self._log.events() for each in faults):
            self._dispatcher.recorded(events)
        else:
            self._dispatcher.save_soon()

    async def _review_quotas(self) -> None:
        try:
            await self._context.storage.quotas.review_refusals(self._context.clock.now_ms())
        except NodeError as error:
            log.debug("Full quotas will be checked later: %s", error.message)

    async def _remove_expired_links(self) -> None:
        context = self._context
        links = ShareLinks(context.settings, context.catalog, context.facts.node)
        try:
            await links.clean_up(context.layout.history.nodes(), context.clock.now_ms())
        except NodeError as error:
            log.debug("Expired share links will be removed later: %s", error.message)
