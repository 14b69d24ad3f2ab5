"""The event logs. Each node stores its own log in a cluster setting, which all nodes can read.

Events that cannot be written are kept in memory and written later. This happens when most nodes are
down, which is exactly when there are events to record.
"""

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
        self._waiting: list[HealthEvent] = []

    def events(self) -> list[HealthEvent]:
        """Return the events of all nodes, in no particular order."""
        found = list(self._waiting)
        for stored in self._settings.with_prefix(PREFIX).values():
            found += read_events(stored)
        return found

    async def add(self, events: Sequence[HealthEvent]) -> None:
        """Record events. They are visible on this node on return, and on all nodes once a majority
        is reachable."""
        self._waiting = trim_log([*self._waiting, *events])
        if not self._waiting:
            return
        written = list(self._waiting)

        def joined(stored: Any) -> list[Any]:
            return [event.pack() for event in trim_log([*read_events(stored), *written])]

        try:
            await self._settings.change(self._name, joined)
        except NodeError as error:
            log.debug("events are written later: %s", error.message)
            return
        self._waiting = [event for event in self._waiting if event not in written]
