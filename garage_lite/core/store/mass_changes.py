"""Shares the bursts of core/model/mass_changes.py, and the answers to them.

    mass-changes:NODE    {"bursts": [the fields of a Burst], "answered": [id of a burst]}

Only that node writes its setting, so no change is lost. An answer stays for as long as some
setting has its burst.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.limits import SHARED_SETTING_BYTES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.lifecycle import DAY_MS, shortest_period
from garage_lite.core.model.mass_changes import PAUSE_MS, Burst, Recent, fitted, mass_changes
from garage_lite.core.model.rowkeys import counter_row
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.restore_plan import emptied_ms
from garage_lite.core.store.settings import SharedSettings

log = logging.getLogger(__name__)

PREFIX: Final = "mass-changes:"
_UNSHARED_MAX: Final = 256


class Hold(NamedTuple):
    """Says which generations of a backup have the files of a mass change."""

    bucket: str
    before_ms: int
    until_ms: int | None
    """When the bucket's own versions begin to expire, if ever."""
    is_unsure: bool
    """Whether they may have gone at another time."""


def _unanswered(settings: Mapping[str, Any], node: str | None = None) -> list[Burst]:
    answered = {id_ for each in settings.values() for id_ in each["answered"]}
    rows = (row for name in settings if node in (name, None) for row in settings[name]["bursts"])
    return [each for row in rows if (each := _burst(row)).id not in answered]


def _burst(row: list[Any]) -> Burst:
    return Burst(*row[: len(Burst._fields)])


def open_changes(settings: Mapping[str, Any], buckets: Iterable[Bucket]) -> dict[Burst, Hold]:
    """Return the unanswered mass changes, newest first, given the settings with PREFIX."""
    found = sorted(mass_changes(_unanswered(settings)), key=lambda each: each.id, reverse=True)
    by_id = {each.id.hex(): each for each in buckets if not each.deleted} if found else {}
    return {each: _hold(each, by_id.get(each.bucket)) for each in found}


def _hold(change: Burst, bucket: Bucket | None) -> Hold:
    before_ms, folder = change.first_ms - 1, change.folder
    if bucket is None or not change.has_versions:
        return Hold(
            change.bucket, before_ms, before_ms, not bucket or bool(bucket.versioning.value)
        )
    period, removed_ms = shortest_period(bucket.lifecycle.value, folder), emptied_ms(bucket)
    ends = [before_ms + period[0] * DAY_MS] if period else []
    ends += [removed_ms] * (removed_ms > before_ms)
    is_unsure = max(removed_ms, bucket.lifecycle.timestamp_us // 1000) > before_ms
    return Hold(change.bucket, before_ms, min(ends, default=None), is_unsure)


class MassChanges:
    def __init__(self, tables: TableCoordinator, catalog: CatalogCache, node: NodeId) -> None:
        self._tables, self._catalog, self._name = tables, catalog, PREFIX + node.hex()[:16]
        self.copied, self._counted = Recent(), Recent()
        self._latest: dict[tuple[str, str], Burst] = {}
        self._unshared: dict[str, Burst] = {}
        self._answered: set[str] = set()
        self._changed, self._writing = asyncio.Event(), asyncio.Lock()

    def count(self, change: Burst, names: Collection[bytes]) -> None:
        """Add the change of one file, which has had these names."""
        self._forget_answered()
        subject, now_ms = change.subject, change.last_ms
        counted_ms = max(self._counted.within_day((subject, name), now_ms) for name in names)
        burst, latest = change._replace(distinct=int(not counted_ms)), self._latest.get(subject)
        if latest is not None and abs(now_ms - latest.last_ms) <= PAUSE_MS:
            if counted_ms >= latest.first_ms:
                return
            burst = latest.joined(burst)
        for name in names:
            self._counted.add((subject, name), now_ms)
        self._latest[subject] = burst
        if burst.distinct and (burst.id in self._unshared or len(self._unshared) < _UNSHARED_MAX):
            self._unshared[burst.id] = burst
            self._changed.set()

    def _forget_answered(self) -> None:
        """What a device does after an answer is counted from zero."""
        settings = self._catalog.settings(PREFIX).values()
        answered = {id_ for each in settings for id_ in each["answered"]}
        if new := answered - self._answered:
            self._counted.clear()
            self._latest = {at: each for at, each in self._latest.items() if each.id not in new}
            self._unshared = {at: each for at, each in self._unshared.items() if at not in new}
        self._answered = answered

    async def run(self) -> None:
        """Share what is counted. On a full disk, that must not use up the owner's reserve."""
        while await self._changed.wait():
            await asyncio.sleep(0.2)  # More files usually follow.
            await self.share(60)
            await asyncio.sleep(300 if self._tables.replica.is_low else 0.8)

    async def share(self, seconds: float = 2) -> None:
        """Wait until all nodes know what this one has counted. `run` repeats a failure."""
        self._changed.clear()
        try:
            if self._unshared:
                await asyncio.wait_for(self._write(), seconds)
        except (GarageLiteError, TimeoutError) as error:
            log.debug("The count of changed files is saved later: %r", error)
        finally:
            if self._unshared:
                self._changed.set()

    def open(self) -> dict[Burst, Hold]:
        return open_changes(self._catalog.settings(PREFIX), self._catalog.buckets())

    async def latest(self) -> dict[Burst, Hold]:
        await self.share()
        return self.open()

    async def answer(self, change_id: str) -> bool:
        """End a mass change on all nodes, if it is open. Raises like `SharedSettings.set`."""
        for change, ids in mass_changes(_unanswered(self._catalog.settings(PREFIX))).items():
            if change.id == change_id:
                await self._write(ids)
                return True
        return False

    async def _write(self, answers: Collection[str] = ()) -> None:
        async with self._writing:
            await self._catalog.ensure_fresh()
            self._forget_answered()
            settings, new = self._catalog.settings(PREFIX), {} if answers else {**self._unshared}
            own = {each.id: each for each in _unanswered(settings, self._name)}
            reported = {id_ for ids in mass_changes(_unanswered(settings)).values() for id_ in ids}
            for each in new.values():
                if each.id in reported and each.id in own:  # New files must not end the alert.
                    files = own[each.id].files
                else:
                    row = await self._tables.get(counter_row(BucketId(bytes.fromhex(each.bucket))))
                    files = (Counters.decode(row).objects if row else 0) + each.deleted
                own[each.id] = each._replace(files=files)
            oldest_ms = min((each.first_ms for each in new.values()), default=0) - DAY_MS
            kept = [
                each for each in own.values() if each.id in reported or each.last_ms > oldest_ms
            ]
            known = {_burst(row).id for each in settings.values() for row in each["bursts"]}
            document = {
                "bursts": [*map(list, fitted(kept, SHARED_SETTING_BYTES_MAX // 2))],
                "answered": sorted(known & {*self._answered, *answers}),
            }
            await SharedSettings(self._tables, self._catalog).set(self._name, document)
            self._unshared = {at: e for at, e in self._unshared.items() if e is not new.get(at)}
            self._latest = {at: e for at, e in self._latest.items() if e.last_ms > oldest_ms}
