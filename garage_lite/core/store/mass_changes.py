"""The open alerts about mass changes (core/model/mass_changes.py), and how they end.

An alert ends when somebody answers that the change was intended, or when its files are back. Its
end lets backups drop those files, so they are back only if all of this holds:

1. At least as many files have come back as the alert has counted. This needs no scan.
2. An Undo has nothing left to restore. Only an alert with versions can be asked that.
3. The bucket has the lost contents. An Undo can't miss a version that was removed for good.

If the author has made earlier changes that nobody has decided about, the alert stays open, and is
marked as back. core/workers/alert_checks.py decides when to test conditions 2 and 3.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from math import ceil
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.model.authors import Period, author_of
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.changes.bursts import Burst, Subject, fingerprint
from garage_lite.core.model.changes.copies import RecentCopies
from garage_lite.core.model.changes.counting import Recent
from garage_lite.core.model.changes.record import Decision, Record
from garage_lite.core.model.mass_changes import (
    Alert,
    Hold,
    alerts_of,
    hold_for,
    may_have_lost_versions,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.change_records import ChangeRecords
from garage_lite.core.store.listing.contents import has_contents
from garage_lite.core.store.listing.service import Listing
lazy from garage_lite.core.store.restore_checks import history_start_ms

log = logging.getLogger(__name__)

_NOTE_UNDO_SECONDS: Final = 0.5


class UndoState(NamedTuple):
    """What an Undo of an alert would find."""

    has_missing: bool
    has_earlier: bool
    finished: Period | None = None
    """That of an Undo which has just ended, and has left nothing out."""


AskUndo = Callable[[Burst, Bucket], Awaitable[UndoState]]


def open_changes(settings: Mapping[str, Any], buckets: Iterable[Bucket]) -> dict[Burst, Hold]:
    """Return what `MassChanges.open` would, from the rows of a stopped node."""
    return _with_holds(alerts_of(Record.of_all(settings).unanswered()), buckets)


def _with_holds(alerts: Collection[Alert], buckets: Iterable[Bucket]) -> dict[Burst, Hold]:
    by_id = {each.id.hex(): each for each in buckets if not each.deleted} if alerts else {}
    return {each.change: hold_for(each.change, by_id.get(each.change.bucket)) for each in alerts}


class MassChanges:
    """A `bucket` is given by its id in hexadecimal."""

    def __init__(
        self, tables: TableCoordinator, catalog: CatalogCache, clock: Clock, node: NodeId
    ) -> None:
        self._catalog = catalog
        self._clock = clock
        self._listing = Listing(tables)
        self.records = ChangeRecords(tables, catalog, node)
        self.copies = RecentCopies()
        self._returned_keys = Recent()
        self._checking = asyncio.Lock()
        self._unchanged: Subject | None = None
        """The subject of the alert that is being checked, until it loses another file."""

    # --- the state

    def alerts(self) -> list[Alert]:
        return self.records.snapshot().alerts

    def open(self) -> dict[Burst, Hold]:
        """Return the change and the hold of each open alert, newest first."""
        return _with_holds(self.alerts(), self._catalog.buckets())

    async def latest(self) -> dict[Burst, Hold]:
        """Like `open`, but first share what this node has counted."""
        await self.records.share()
        return self.open()

    def is_back(self, change: Burst) -> bool:
        """Return whether an alert is open only because of earlier changes."""
        alert = self._alert(change.id)
        back = self.records.snapshot().shared.back
        return alert is not None and all(each.id in back for each in alert.bursts)

    def alerted(self, bucket: str) -> list[Period]:
        """Return the periods of the open alerts."""
        return [each.change.period for each in self.alerts() if each.change.bucket == bucket]

    def undone(self, bucket: str) -> list[Period]:
        """Return the periods of confirmed Undos, and of the alerts whose files came back."""
        accepted = self.records.snapshot().shared.accepted  # An answer may cross such an end.
        undone = (each for each in self.records.undone() if each not in accepted)
        return [each.period for each in undone if each.bucket == bucket]

    def accepted_until(self, bucket: str, by: str) -> int:
        """Return up to when an author's changes were answered as intended, or 0."""
        accepted = self.records.snapshot().shared.accepted
        periods = [each.period for each in accepted if each.bucket == bucket]
        return max((each.until_ms for each in periods if each.by == by), default=0)

    def expired_since(self, change: Burst, finished: Period | None = None) -> int | None:
        """Return the start of the undecided changes before an alert that have left the bin."""
        buckets = (each for each in self._catalog.buckets() if each.id.hex() == change.bucket)
        bucket = next(buckets, None)
        if bucket is None or not change.has_versions:
            return None
        start_ms = history_start_ms(bucket, self._clock.now_ms())
        return self.records.snapshot().shared.undecided_since(change, start_ms, finished)

    def _alert(self, change_id: str) -> Alert | None:
        return next((each for each in self.alerts() if each.change.id == change_id), None)

    # --- files that are lost, and files that come back

    def count(self, change: Burst, names: Collection[bytes]) -> None:
        """Add the loss of one file, which has had these names."""
        if change.subject == self._unchanged:
            self._unchanged = None
        self.records.add_loss(change, names)

    def note_restored(self, bucket: str, key: bytes) -> None:
        """Count a file that came back from the bin, an old version or a backup."""
        if bursts := self.records.bursts_in(bucket):
            covering = [each for each in bursts if key.startswith(each.folder.encode())]
            for burst in self._to_credit(covering, key):
                self.records.add_returned(burst, 1)
            self.records.on_return(bucket)

    def note_stored(self, bucket: str, key: bytes, etag: bytes) -> None:
        """Count an upload or a copy as a file that came back, if it has a lost content."""
        bursts = self.records.bursts_in(bucket)
        content = fingerprint(etag)
        if matching := [each for each in bursts if each.has_content(content)]:
            for burst in self._to_credit(matching, key):
                self.records.add_returned(burst, _files_per_content(burst))
        if matching or any(self._awaits_unsampled(each, key) for each in bursts):
            self.records.on_return(bucket)

    def _awaits_unsampled(self, burst: Burst, key: bytes) -> bool:
        """Once a sample is back, any upload into its folder may be the last missing file."""
        if burst.has_all_contents:
            return False
        return self._is_returned(burst) and key.startswith(burst.folder.encode())

    def _to_credit(self, bursts: Iterable[Burst], key: bytes) -> list[Burst]:
        """Choose the bursts for which a returned file counts. It counts only once for an alert,
        and there for the burst with the narrowest folder that still lacks files."""
        alert_ids = {each.id: alert.change.id for alert in self.alerts() for each in alert.bursts}
        now_ms = self._clock.now_ms()
        chosen: dict[tuple[bool, str], Burst] = {}
        for burst in sorted(bursts, key=lambda each: len(each.folder), reverse=True):
            is_repeated = self._returned_keys.within_day((burst.id, key), now_ms)
            if not is_repeated and not self._is_returned(burst):
                group = burst.id in alert_ids, alert_ids.get(burst.id, burst.id)
                chosen.setdefault(group, burst)
        for burst in chosen.values():
            self._returned_keys.add((burst.id, key), now_ms)
        return list(chosen.values())

    def _is_returned(self, burst: Burst) -> bool:
        return self.records.returned(burst) >= burst.lost

    def is_repair(self, bucket: str, old: ObjectVersion, new: ObjectVersion) -> bool:
        """Return whether a write puts a lost content in the place of an alert's damage."""
        for change in (each.change for each in self.alerts() if each.change.bucket == bucket):
            author = author_of(old.attributes)
            if not change.period.covers(author or change.by, old.mtime_ms):
                continue
            may_be_unsampled = author is not None and not change.has_all_contents
            if may_be_unsampled or change.has_content(fingerprint(new.etag)):
                return True
        return False

    # --- the end of an alert

    async def answer(self, change_id: str) -> bool:
        """End an alert as intended, if it is open. Raises like `SharedSettings.set`."""
        alert = self._alert(change_id)
        if alert is None:
            return False
        change = alert.change
        # A clock that was ahead must not accept what the author has yet to do.
        period = change.period._replace(until_ms=min(change.last_ms, self._clock.now_ms()))
        accepted = Decision(change.bucket, period)
        await self.records.write(Record(answered=alert.ids, accepted=(accepted,)))
        return True

    async def note_undo(self, bucket: str, period: Period) -> None:
        """Record that an Undo starts. If that can't be stored at once, it is stored later."""
        self.records.add_undone(Decision(bucket, period))
        await self.records.share(_NOTE_UNDO_SECONDS)

    async def undo_finished(
        self, bucket: str, period: Period, *, files_back: int, has_earlier: bool
    ) -> None:
        """End the alerts within an Undo that left nothing out. A failure is retried later.

        `files_back` is what the Undo restored, and what it found back already.
        """

        async def ask_undo(change: Burst, bucket: Bucket) -> UndoState:
            return UndoState(has_missing=False, has_earlier=has_earlier, finished=period)

        await self.records.share()
        for alert in self.alerts():
            change = alert.change
            # An alert begins with a request, which can be just before its first change is dated.
            is_within = period.covers(change.by, change.last_ms)
            if change.bucket != bucket or not is_within or files_back < change.lost:
                continue
            files_back -= change.lost
            for burst in alert.bursts:
                self.records.add_returned(burst, burst.lost)
            try:
                await self.end_if_back(alert, ask_undo)
            except GarageLiteError as error:
                log.debug("An alert is ended later: %r", error)
                self.records.on_return(bucket)

    def has_enough_returns(self, alert: Alert) -> bool:
        """Test condition 1."""
        return all(map(self._is_returned, alert.bursts))

    async def end_if_back(self, alert: Alert, ask_undo: AskUndo) -> None:
        """Test conditions 2 and 3, which may read the whole bucket, and act on the result.

        Raises NoSuchBucket, and the errors of a listing and of `SharedSettings.set`.
        """
        change = alert.change
        async with self._checking:
            self._unchanged = change.subject
            bucket = await self._catalog.confirmed_bucket(BucketId(bytes.fromhex(change.bucket)))
            undo = UndoState(has_missing=False, has_earlier=False)
            if change.has_versions:
                undo = await ask_undo(change, bucket)
            if undo.has_missing or not await self._has_contents(alert, bucket):
                return
            await self.records.share()
            if self._has_grown(alert):
                self.records.on_return(change.bucket)
                return
            undone = (Decision(change.bucket, change.period),)
            if not undo.has_earlier and self.expired_since(change, undo.finished) is None:
                await self.records.write(Record(answered=alert.ids, undone=undone))
            elif not self.is_back(change):
                await self.records.write(Record(back=alert.ids, undone=undone))

    async def _has_contents(self, alert: Alert, bucket: Bucket) -> bool:
        """Version 0.5.0 recorded no contents, so its alerts need a bin that has kept everything."""
        is_recorded = all(each.contents for each in alert.bursts)
        if not is_recorded and may_have_lost_versions(alert.change, bucket, self._clock.now_ms()):
            return False
        return await has_contents(self._listing, bucket.id, alert.change)

    def _has_grown(self, alert: Alert) -> bool:
        """Return whether the author has changed files that the check may have missed."""
        if self._unchanged is None or self._alert(alert.change.id) != alert:
            return True
        return not alert.ids.isdisjoint(self.records.counter.unshared)


def _files_per_content(burst: Burst) -> int:
    """A content of a sample stands for several files, if the plan of an Undo can check the rest."""
    if burst.has_all_contents or not burst.has_versions:
        return 1
    return ceil(burst.lost / len(burst.contents))
