"""Delivers the queued event notifications of this node, at least once and in order for each target.

Each target that has events gets a task of its own, so one that is down delays no other. An event
leaves its queue only after the target has accepted it. This module does not know HTTP.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model.notifications.events import Event
from garage_lite.core.model.notifications.rules import TARGETS
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.notifications import RECORD_EVENTS, EventQueues
from garage_lite.core.tasks import TaskSet

log = logging.getLogger(__name__)

FIRST_RETRY_SECONDS: Final = 1.0
RETRY_SECONDS_MAX: Final = 60.0
_BATCH_US: Final = 1_000_000
"""Delivered events are removed together after this time. A crash repeats those of one batch."""

Send = Callable[[Mapping[str, Any], Event], Awaitable[None]]
"""Sends an event to the target with the given definition. Raises a GarageLiteError on failure."""


def retry_seconds(failures: int) -> float:
    """Return the pause after the given number of consecutive failures, which is at least 1."""
    return backoff(failures, FIRST_RETRY_SECONDS, RETRY_SECONDS_MAX)


class EventDelivery:
    def __init__(self, queues: EventQueues, catalog: CatalogCache, clock: Clock, send: Send):
        self._queues = queues
        self._catalog = catalog
        self._clock = clock
        self._send = send
        self._active: set[str] = set()

    async def run(self) -> None:
        """Deliver events until cancelled."""
        tasks = TaskSet()
        try:
            while True:
                self._queues.added.clear()
                try:
                    waiting = self._queues.state().spans.keys()
                except GarageLiteError as error:
                    log.error("Can't read the notification queues: %s", error.message)
                else:
                    for target in sorted(waiting - self._active):
                        self._active.add(target)
                        tasks.spawn(self._drain(target))
                await self._queues.added.wait()
        finally:
            await tasks.cancel()

    def _definition(self, target: str) -> Mapping[str, Any] | None:
        return (self._catalog.setting(TARGETS) or {}).get(target)

    async def _drain(self, target: str) -> None:
        queues, failures = self._queues, 0
        while True:
            definition, delivered = self._definition(target), queues.delivered[target]
            try:
                span = queues.state().spans.get(target)
                if span is None:
                    self._active.remove(target)
                    return
                if definition is None:
                    await self._discard(target, span[1] - span[0])
                else:
                    await self._deliver(target, definition, range(*span)[:RECORD_EVENTS])
            except Exception as error:
                failures = failures + 1 if queues.delivered[target] == delivered else 1
                self._record_failure(target, error)
                await self._pause(target, definition, retry_seconds(failures))
            else:
                failures = 0

    def _record_failure(self, target: str, error: Exception) -> None:
        reason = error.message if isinstance(error, GarageLiteError) else repr(error)
        if self._queues.errors.get(target) != reason:
            trace = None if isinstance(error, GarageLiteError) else error
            log.warning("Can't deliver events to %s: %s", target, reason, exc_info=trace)
        self._queues.errors[target] = reason
        self._queues.failed[target] += 1

    async def _pause(self, target: str, tried: Mapping[str, Any] | None, seconds: float) -> None:
        """Wait for `seconds`, or until the administrator changes the target."""
        while seconds > 0 and self._definition(target) == tried:
            await asyncio.sleep(FIRST_RETRY_SECONDS)
            seconds -= FIRST_RETRY_SECONDS

    async def _deliver(self, target: str, definition: Mapping[str, Any], positions: range) -> None:
        queues, done, lost = self._queues, 0, 0
        end_us = self._clock.monotonic_us() + _BATCH_US
        try:
            for position in positions:
                event = queues.event_at(target, position)
                if event is None:
                    lost += 1
                else:
                    await self._send(definition, event)
                    queues.delivered[target] += 1
                    queues.errors.pop(target, None)
                done += 1
                if self._clock.monotonic_us() >= end_us or self._definition(target) != definition:
                    break
        finally:
            if done:
                await queues.remove(target, done, lost)

    async def _discard(self, target: str, length: int) -> None:
        """Drop events whose target was deleted."""
        await self._catalog.fetch_latest()
        if self._definition(target) is None:
            count = min(length, RECORD_EVENTS)
            await self._queues.remove(target, count, count)
            self._queues.errors.pop(target, None)
            if count == length:
                log.warning("Dropped the events for the deleted notification target %s.", target)
