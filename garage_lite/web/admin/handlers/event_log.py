"""The event logs. Each node stores its own log in a cluster setting, which all nodes can read."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.errors import NodeError
from garage_lite.core.health.events import HealthEvent, read_events, trim_log
from garage_lite.core.store.settings import SharedSettings

log = logging.getLogger(__name__)

PREFIX: Final = "events:"


class EventLog:
    """Appends to this node's event log and reads the logs of all nodes."""

    def __init__(self, settings: SharedSettings, me: str) -> None:
        """`me` is this node's id in hex."""
        self._settings = settings
        self._name = PREFIX + me[:16]

    def events(self) -> list[HealthEvent]:
        """Return the events of all nodes, in no particular order."""
        logs = self._settings.with_prefix(PREFIX).values()
        return [event for stored in logs for event in read_events(stored)]

    async def add(self, events: Sequence[HealthEvent]) -> bool:
        """Record the events that the log lacks, and return whether that succeeded. It fails without
        a quorum or a working disk, which is exactly when there are events to record."""

        def joined(stored: Any) -> list[Any]:
            logged = read_events(stored)
            new = [event for event in events if event not in logged]
            return [event.pack() for event in trim_log([*logged, *new])]

        try:
            await self._settings.change(self._name, joined)
        except NodeError as error:
            log.debug("events are written later: %s", error.message)
            return False
        return True
