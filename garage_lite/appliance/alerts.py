"""Alerts that an appliance sends by itself, also while its node does not run.

    <directory>/alert-channels.json    a copy of the alert channels, the language and the names
    <directory>/alert-queue.json       the alerts and events that are still to be sent or recorded
    <directory>/outage.json            the outage that was reported, and the number of crashes

The node is watched from a thread, because a hung disk can block the event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from garage_lite.appliance.outages import CRASHES_MAX, START_FAILED, Availability, Phase
from garage_lite.core.health.events import HealthEvent, Transition, read_events
from garage_lite.core.health.kinds import ConditionKind, HealthCondition
from garage_lite.core.ports import Clock, Files
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import shortened
from garage_lite.services.alerts.dispatcher import SAVE_SECONDS, Dispatcher
from garage_lite.services.alerts.state_files import StateFile
from garage_lite.services.alerts.threads import OnDemandThread, wait_for_runs

log = logging.getLogger(__name__)

OUTAGE_NAME: Final = "outage.json"
TICK_SECONDS: Final = 2.0
SAME_OUTAGE_MS: Final = 10 * 60_000
"""A node that stops this soon after the alert about its metadata disk causes no second alert."""
_REASON_CHARACTERS_MAX: Final = 400


class ApplianceAlerts:
    """Tells the owner about outages of the node, and whatever else the appliance has to say."""

    def __init__(self, files: Files, directory: str, clock: Clock, hostname: str) -> None:
        """Load the state from the appliance's directory. This blocks."""
        self.dispatcher = Dispatcher(clock)
        self.dispatcher.load(files, directory, keeps_channels=True)
        self.status: Callable[[], tuple[Phase, str]] = lambda: (Phase.STARTING, "")
        """Returns the node's phase, and why it failed. It is called from the watching thread."""
        self._clock, self._hostname = clock, hostname
        self._file = StateFile(files, directory, OUTAGE_NAME)
        self._saver = OnDemandThread("outage-file", self._save)
        stored = self._file.load()
        starts = stored.get("starts")
        self._availability = Availability(starts if isinstance(starts, int) else 0)
        self._outage = next(iter(read_events(stored.get("outage"))), None)
        self._is_silent = stored.get("isSilent") is True
        """Whether the node's own alert about its disk stands for the outage, and for its end."""
        self._stopping, self._is_stop_requested = threading.Event(), False

    async def tell(self, kind: ConditionKind, **detail: Any) -> None:
        """Send an alert now, and record it as an event as soon as the node runs.

        `kind` is momentary, and has the texts `alert.KIND.text` and `alert.KIND.safe`.
        `detail` fills their placeholders, beside `name`. On return the alert is saved, so that it
        is sent even if the process exits. This waits neither for the node nor for its disks.
        """
        event = self._event(Transition.NOTICED, kind, detail)
        self.dispatcher.add(announce=[event], record=[event])
        await self.dispatcher.save()
        self.dispatcher.send_due()

    @contextlib.asynccontextmanager
    async def watching(self, stopping: asyncio.Event) -> AsyncIterator[None]:
        """Watch the node until `stopping` is set. A process that ends otherwise has crashed."""
        if self._availability.crashes >= CRASHES_MAX:
            # This process may not live long either, so it sends before it starts the node.
            self.tick(0, is_responsive=True)
            await self.dispatcher.deliver()
        await self.flush()
        loop = asyncio.get_running_loop()
        threading.Thread(target=self._watch, args=(loop,), name="outages", daemon=True).start()
        try:
            async with in_background(self._stop_on(stopping)):  # the start may hang
                yield
            if stopping.is_set():
                await self._stop_on(stopping)
        finally:
            self._stopping.set()

    async def _stop_on(self, stopping: asyncio.Event) -> None:
        await stopping.wait()
        self._is_stop_requested = True
        self._stopping.set()
        await self.flush()

    async def flush(self) -> None:
        """Save the state, but wait only briefly for the card."""
        await wait_for_runs([self._saver.request()], SAVE_SECONDS)

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        responded = threading.Event()
        responded.set()
        while not self._stopping.wait(TICK_SECONDS):
            try:
                if is_responsive := responded.is_set():
                    responded.clear()
                    loop.call_soon_threadsafe(responded.set)
                self.tick(TICK_SECONDS, is_responsive=is_responsive)
            except Exception:
                log.exception("The check for an outage failed")

    def tick(self, seconds: float, *, is_responsive: bool) -> None:
        """Account for the time since the last call, and report what has changed."""
        (phase, reason), seen, before = self.status(), self._availability, self._document()
        seen.advance(phase, seconds, is_responsive=is_responsive)
        if phase is Phase.NOT_SET_UP:
            self._outage = None
            if self.dispatcher.destinations.node:
                self.dispatcher.forget()
        elif self._outage is not None:
            if seen.has_ended(self._outage.about.kind):
                self._end(self._outage)
        elif (kind := seen.outage()) is not None:
            is_failure = kind is START_FAILED
            detail = {"reason": shortened(reason, _REASON_CHARACTERS_MAX)} if is_failure else {}
            self._outage = self._event(Transition.BEGUN, kind, detail)
            self._is_silent = self.dispatcher.has_announced_metadata_fault(SAME_OUTAGE_MS)
            self.dispatcher.add(announce=[] if self._is_silent else [self._outage], record=[])
        if self._document() != before or self._file.is_behind:
            self._saver.request()
        self.dispatcher.retry_due()

    def _end(self, begun: HealthEvent) -> None:
        """Record both events together, so that the node's own check finds no open condition."""
        at_ms = max(self._clock.now_ms(), begun.at_ms + 1)
        ended = HealthEvent(at_ms, Transition.ENDED, begun.about)
        self.dispatcher.add(announce=[] if self._is_silent else [ended], record=[begun, ended])
        self._outage, self._availability.crashes = None, 0

    def _event(self, turn: Transition, kind: ConditionKind, detail: dict[str, Any]) -> HealthEvent:
        known = self.dispatcher.destinations
        about = HealthCondition(kind, known.node, {"name": known.name or self._hostname, **detail})
        return HealthEvent(self._clock.now_ms(), turn, about)

    def _save(self) -> None:
        """Save the queue first: a crash in between then repeats an alert instead of losing it."""
        document = self._document()
        self.dispatcher.save_now()
        self._file.save(lambda: document)

    def _document(self) -> dict[str, Any]:
        seen, outage = self._availability, self._outage
        is_settled = seen.is_steady or seen.phase is Phase.NOT_SET_UP or self._is_stop_requested
        starts = 0 if is_settled else min(seen.crashes + 1, CRASHES_MAX)
        is_silent = bool(outage) and self._is_silent
        return {"starts": starts, "outage": outage and [outage.pack()], "isSilent": is_silent}
