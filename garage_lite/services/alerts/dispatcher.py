"""Queues and sends alerts, and keeps events until the event log has them.

It knows nothing of the node, so it works while the metadata has failed or the node can't start.
Each channel has its own thread and event loop while it sends, and any thread may call the methods
that are not coroutines.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from typing import Any, Final

from garage_lite.core.health.events import HealthEvent, read_events, still_open, trim_log
from garage_lite.core.health.kinds import ConditionKind
from garage_lite.core.ports import Clock, Files
from garage_lite.core.records import pack
from garage_lite.services.alerts.destinations import CHANNELS, Destinations
from garage_lite.services.alerts.outbox import Outbox
from garage_lite.services.alerts.state_files import StateFile
from garage_lite.services.alerts.threads import OnDemandThread, wait_for_runs
from garage_lite.services.alerts.webhook import SEND_SECONDS, MessageRejected, NotSent, PartlySent
from garage_lite.web.admin.handlers.event_messages import message_of

log = logging.getLogger(__name__)

QUEUE_NAME: Final = "alert-queue.json"
CHANNELS_NAME: Final = "alert-channels.json"
SAVE_SECONDS: Final = 2.0
"""How long a caller waits for the files, whose disk may hang."""
_SAVE_RETRY_SECONDS: Final = 30
FAILURE_KINDS: Final = {
    "webhook": ConditionKind("webhook_failed", "check_webhook", "settings/alerts"),
    "mail": ConditionKind("mail_failed", "check_mail", "settings/alerts"),
}


class Dispatcher:
    """The alerts of one process. Without `load`, it keeps them only in memory."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self.destinations = Destinations()
        self._unrecorded: list[HealthEvent] = []
        self._outboxes = {channel: Outbox() for channel in CHANNELS}
        self._senders = {
            channel: OnDemandThread(f"alert-{channel}", partial(self._send_due, channel))
            for channel in CHANNELS
        }
        self._saver = OnDemandThread("alert-files", self.save_now)
        self._metadata_faults: list[HealthEvent] = []
        """The active failures of the metadata and its disk that were announced."""
        self._save_again_s = 0.0
        self._queue_file: StateFile | None = None
        self._channels_file: StateFile | None = None

    def load(self, files: Files, directory: str, *, keeps_channels: bool) -> None:
        """Restore the state from `directory`, and save it there from now on. This blocks.

        With `keeps_channels`, the destinations are saved too.
        """
        self._queue_file = StateFile(files, directory, QUEUE_NAME)
        stored = self._queue_file.load()
        self._unrecorded = trim_log(read_events(stored.get("unrecorded")))
        self._metadata_faults = read_events(stored.get("metadataFaults"))
        for channel, outbox in self._outboxes.items():
            is_refused = stored.get(f"{channel}IsRefused") is True
            now = self._now_s(), self._clock.now_ms()
            outbox.restore(stored.get(channel), *now, is_refused=is_refused)
        if keeps_channels:
            self._channels_file = StateFile(files, directory, CHANNELS_NAME)
            self.destinations = Destinations.restored(
                self._channels_file.load().get("destinations")
            )
            for channel in self.destinations.channels:
                self._outboxes[channel].configure(self.destinations.revision(channel))

    def configure(self, destinations: Destinations) -> None:
        """Use the current settings. A channel that has changed gets its rejected alerts again."""
        with self._lock:
            if destinations == self.destinations:
                return
            self.destinations = destinations
            for channel, outbox in self._outboxes.items():
                outbox.configure(destinations.revision(channel))
        self.save_soon()

    def forget(self) -> None:
        """Drop the destinations and all alerts and events, for a machine that is set up anew."""
        with self._lock:
            self.destinations, self._unrecorded, self._metadata_faults = Destinations(), [], []
            self._outboxes = {channel: Outbox() for channel in CHANNELS}
        self.save_soon()

    # --- events

    def add(self, *, announce: Sequence[HealthEvent], record: Sequence[HealthEvent]) -> None:
        """Queue the alerts for `announce`, and keep `record` until `recorded` is called."""
        for event in announce:
            log.warning("%s", message_of(event, "en", "").text.splitlines()[0])
        with self._lock:
            self._unrecorded = trim_log([*self._unrecorded, *record])
            faults = [*self._metadata_faults, *(e for e in record if e.about.is_metadata_fault)]
            is_told = bool(self.destinations.channels)
            self._metadata_faults = list(still_open(faults).values()) if is_told else []
            for channel, outbox in self._outboxes.items():
                # A channel's own failure is told only on the other one.
                told = [each for each in announce if each.about.kind is not FAILURE_KINDS[channel]]
                outbox.add(told, self._now_s())

    def has_announced_metadata_fault(self, within_ms: int) -> bool:
        """Return whether an alert has recently said that the metadata or its disk has failed."""
        now_ms = self._clock.now_ms()
        return any(abs(now_ms - each.at_ms) <= within_ms for each in self._metadata_faults)

    def unrecorded(self) -> list[HealthEvent]:
        """Return the events that the event log lacks. One without a node is about this node."""
        with self._lock:
            node = self.destinations.node
            self._unrecorded = [
                each if each.about.node else replace(each, about=replace(each.about, node=node))
                for each in self._unrecorded
            ]
            return list(self._unrecorded)

    def recorded(self, events: Sequence[HealthEvent]) -> None:
        with self._lock:
            self._unrecorded = [each for each in self._unrecorded if each not in events]
        self.save_soon()

    # --- sending

    def send_due(self) -> list[Future[None]]:
        """Start sending the alerts that are due, and return a future for each channel's run."""
        return [sender.request() for sender in self._due_senders()]

    def _due_senders(self) -> list[OnDemandThread]:
        with self._lock:
            return [
                self._senders[channel]
                for channel in self.destinations.channels
                if self._outboxes[channel].due(self._now_s()) is not None
            ]

    async def deliver(self) -> None:
        """Send the alerts that are due, and wait a limited time for the outcome."""
        await wait_for_runs(self.send_due(), SEND_SECONDS + SAVE_SECONDS)

    def retry_due(self) -> None:
        """Like `send_due`, for a periodic caller: it leaves a busy channel alone."""
        for sender in self._due_senders():
            if not sender.is_running:
                sender.request()
        is_behind = any(file and file.is_behind for file in (self._queue_file, self._channels_file))
        if is_behind and self._now_s() >= self._save_again_s:
            self._save_again_s = self._now_s() + _SAVE_RETRY_SECONDS
            self.save_soon()

    def _send_due(self, channel: str) -> None:
        """Send a channel's due alerts in order, until one fails."""
        while True:
            with self._lock:
                destinations, outbox = self.destinations, self._outboxes[channel]
                event = outbox.due(self._now_s())
                if event is None or channel not in destinations.channels:
                    return
                only_to = outbox.recipients(event)
            error = _attempt(destinations, channel, event, only_to)
            is_sent = error is None or isinstance(error, PartlySent)
            with self._lock:
                if outbox.revision == destinations.revision(channel):
                    _note_outcome(outbox, event, error, self._now_s())
                elif is_sent:
                    outbox.sent(event)
            self.save_soon()
            if not is_sent:
                return

    def note_test(self, channel: str, error: NotSent | None) -> None:
        """Take note of the outcome of a test alert."""
        with self._lock:
            outbox = self._outboxes[channel]
            if error is None:
                outbox.retry()
            elif isinstance(error, MessageRejected | PartlySent) and outbox.revision:
                outbox.problem = error.message
        self.save_soon()

    def failures(self) -> list[tuple[ConditionKind, str]]:
        """Return the condition and the reason of each channel that is on and failing."""
        with self._lock:
            return [
                (FAILURE_KINDS[channel], problem)
                for channel in self.destinations.channels
                if (problem := self._outboxes[channel].problem)
            ]

    # --- the files

    def save_soon(self) -> None:
        if self._queue_file is not None:
            self._saver.request()

    async def save(self) -> None:
        """Save the state, but wait only briefly for the disk."""
        if self._queue_file is not None:
            await wait_for_runs([self._saver.request()], SAVE_SECONDS)

    def save_now(self) -> None:
        """Save the state in the calling thread."""
        if self._channels_file is not None:
            self._channels_file.save(self._channels_document)
        if self._queue_file is not None:
            self._queue_file.save(self._queue_document)

    def _channels_document(self) -> dict[str, Any]:
        destinations = self.destinations
        return {"destinations": pack(destinations) if destinations.channels else None}

    def _queue_document(self) -> dict[str, Any]:
        with self._lock:
            queues = {channel: outbox.pack() for channel, outbox in self._outboxes.items()}
            return {
                **queues,
                **{f"{name}IsRefused": each.is_refused for name, each in self._outboxes.items()},
                "unrecorded": [each.pack() for each in self._unrecorded],
                "metadataFaults": [each.pack() for each in self._metadata_faults],
            }

    def _now_s(self) -> float:
        return self._clock.monotonic_us() / 1e6


def _note_outcome(outbox: Outbox, event: HealthEvent, error: NotSent | None, now_s: float) -> None:
    if error is None:
        outbox.sent(event)
    elif isinstance(error, PartlySent) and error.deferred:
        outbox.defer(event, error.message, now_s, error.deferred)
    elif isinstance(error, PartlySent):
        outbox.sent(event, error.message)
    else:
        outbox.failed(
            event,
            error.message,
            now_s,
            is_permanent=isinstance(error, MessageRejected) and error.is_final,
            is_rejected=isinstance(error, MessageRejected),
            retry_after_s=error.retry_after_s,
        )


def _attempt(
    destinations: Destinations, channel: str, event: HealthEvent, only_to: tuple[str, ...]
) -> NotSent | None:
    try:
        message = message_of(event, destinations.language, destinations.cluster)
        asyncio.run(destinations.send(channel, message, only_to))
    except PartlySent as error:
        log.warning("An alert did not reach every recipient: %s", error.message)
        return error
    except NotSent as error:
        log.warning("An alert could not be sent: %s", error.message)
        return error
    except Exception:
        log.exception("An alert could not be sent")
        return MessageRejected("The alert could not be sent. The log has the details.")
    return None
