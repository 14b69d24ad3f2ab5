"""Decides when to check whether the files of an alert are back (core/store/mass_changes.py).

A check may read a whole bucket. It therefore runs only after a file has come back through this
node, and only once as many have come back as the alert has counted. If the alert stays open, its
next check waits for a multiple of the time that all its checks have taken.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError, NoSuchBucket
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.mass_changes import Alert
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.mass_changes import UndoState
from garage_lite.core.store.objects.service import Objects
lazy from garage_lite.core.store.versions.undo_check import check_undo

log = logging.getLogger(__name__)

_GATHER_SECONDS: Final = 0.25
_PAUSE_FACTOR: Final = 10
_RETRY_MS: Final = 30_000


class _Effort(NamedTuple):
    spent_ms: int = 0
    next_ms: int = 0
    """The earliest time of the next check, on the monotonic clock."""


class AlertChecks:
    def __init__(self, listing: Listing, objects: Objects) -> None:
        self._listing = listing
        self._objects = objects
        self._clock = objects.storage.clock
        self._changes = objects.storage.mass_changes
        self._buckets: set[str] = set()
        """The buckets in which a file has come back since the last round."""
        self._due: set[str] = set()
        self._efforts: dict[str, _Effort] = {}
        """Like `_due`, this has only the ids of open alerts."""
        self._wanted = asyncio.Event()
        self._changes.records.on_return = self._note_return

    def _note_return(self, bucket: str) -> None:
        self._buckets.add(bucket)
        self._wanted.set()

    async def run(self) -> None:
        for change in self._changes.open():  # A restart may have interrupted a check.
            if not self._changes.is_back(change):
                self._note_return(change.bucket)
        while await self._wanted.wait():
            await asyncio.sleep(_GATHER_SECONDS)
            self._wanted.clear()
            for alert in self._due_alerts():
                await self._check(alert)
            if self._due:
                self._wanted.set()

    def _due_alerts(self) -> list[Alert]:
        """Return the alerts to check now, oldest first: an open one can keep a later one open."""
        alerts = {each.change.id: each for each in reversed(self._changes.alerts())}
        ready = {id_ for id_, each in alerts.items() if self._changes.has_enough_returns(each)}
        self._due |= {id_ for id_ in ready if alerts[id_].change.bucket in self._buckets}
        self._due &= ready
        self._buckets.clear()
        self._efforts = {id_: self._efforts.get(id_, _Effort()) for id_ in alerts}
        now_ms = self._clock.monotonic_ms()
        due = [id_ for id_ in alerts if id_ in self._due]
        return [alerts[id_] for id_ in due if self._efforts[id_].next_ms <= now_ms]

    async def _check(self, alert: Alert) -> None:
        id_ = alert.change.id
        self._due.discard(id_)
        begun_ms = self._clock.monotonic_ms()
        retry_ms = 0
        try:
            await self._changes.end_if_back(alert, self._ask_undo)
        except NoSuchBucket:
            return
        except GarageLiteError as error:
            log.debug("An alert is checked again later: %r", error)
            self._due.add(id_)
            retry_ms = _RETRY_MS
        ended_ms = self._clock.monotonic_ms()
        spent_ms = self._efforts[id_].spent_ms + ended_ms - begun_ms
        self._efforts[id_] = _Effort(spent_ms, ended_ms + max(_PAUSE_FACTOR * spent_ms, retry_ms))

    async def _ask_undo(self, change: Burst, bucket: Bucket) -> UndoState:
        found = await check_undo(
            self._listing,
            self._objects,
            bucket,
            by=change.by,
            since_ms=change.period.since_ms,
            folder=change.folder.encode(),
            changes=self._changes,
            now_ms=self._clock.now_ms(),
        )
        return UndoState(found.has_missing, found.has_earlier)
