"""The logs of events: one of each node among the cluster's settings, read by all.

What can't be written now (most nodes are off: just then there is something to tell) is kept in
memory and written once it can be.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.errors import NodeError
from garage_lite.core.health.events import Event, kept, read_events
from garage_lite.core.store.settings import SharedSettings

log = logging.getLogger("garage_lite.web.watch.event_log")

PREFIX: Final = "events:"


class EventLog:
    """This node's, and what the others have written."""

    def __init__(self, settings: SharedSettings, me: str) -> None:
        """`me`: this node's id in hex."""
        self._settings = settings
        self._name = PREFIX + me[:16]
        self._waiting: list[Event] = []

    def events(self) -> list[Event]:
        """Of all nodes, in no order."""
        found = list(self._waiting)
        for stored in self._settings.named(PREFIX).values():
            found += read_events(stored)
        return found

    async def add(self, events: Sequence[Event]) -> None:
        """Known here on return, and to all nodes as soon as most of them answer."""
        self._waiting = kept([*self._waiting, *events])
        if not self._waiting:
            return
        written = list(self._waiting)

        def joined(stored: Any) -> list[Any]:
            return [event.told() for event in kept([*read_events(stored), *written])]

        try:
            await self._settings.change(self._name, joined)
        except NodeError as error:
            log.debug("events are written later: %s", error.message)
            return
        self._waiting = [event for event in self._waiting if event not in written]
