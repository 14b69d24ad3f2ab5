"""Keeps the jobs of different nodes from working in the same place. A single node stores nothing.

Each node announces its jobs in a setting that only it writes:

    "folder-jobs:NODE"   {"renewed": ms, "jobs": {id: [timestamp, places]}, "overruled": [id, ...]}

A job is announced before it reads the other announcements, so at least one of two jobs sees the
other. The later one then gives way, and the earlier one waits briefly for that.

An announcement that has not been renewed lapses. A new job in its place overrules its job, which
looks for that before each step and then stops. So a wrong clock can only stop a job too early.

A job on one file respects the announcements, but makes none.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, OperationAborted, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.store.files.following import end_moves
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.workers.folders.places import Places
from garage_lite.core.workers.folders.record import Kind, Record, Request
from garage_lite.core.workers.folders.tasks import FolderServices

log = logging.getLogger(__name__)

_PREFIX: Final = "folder-jobs:"
RENEW_MS: Final = 180_000
LAPSE_MS: Final = 600_000
_TIE_SECONDS: Final = 0.25
_TIE_ROUNDS: Final = 20
_OVERRULED_MAX: Final = 256


class _Claim(NamedTuple):
    order: tuple[int, str]
    """The job's timestamp and id."""
    node: str
    places: Places
    is_held: bool


class Claims:
    def __init__(self, services: FolderServices) -> None:
        self._sharing, self._tables = services.sharing, services.storage.tables
        self._catalog, self._clock = self._sharing.catalog, self._sharing.clock
        self._settings = SharedSettings(self._tables, self._catalog)
        self._name = _PREFIX + self._sharing.node.hex()[:16]
        self._own: dict[str, list[Any]] = {}
        self._granted: set[str] = set()
        self._renewed_ms = 0

    def is_taken(self, request: Request) -> bool:
        """Return whether a job of another node is known to be in the way."""
        return any(each.is_held for each in self._in_the_way(request))

    def is_overruled(self, job: str) -> bool:
        return any(job in each["overruled"] for each in self._catalog.settings(_PREFIX).values())

    def _in_the_way(self, request: Request) -> Iterator[_Claim]:
        """The same job may continue that of a node that is down before its announcement lapses."""
        if self._tables.single_node:
            return
        places, now_ms = Places.of(request), self._clock.now_ms()
        for name, document in self._catalog.settings(_PREFIX).items():
            node, age_ms = name.removeprefix(_PREFIX), abs(now_ms - document["renewed"])
            for job, (stamp, packed) in document["jobs"].items() if name != self._name else ():
                if (other := Places.unpack(packed)).excludes(places) and not self.is_overruled(job):
                    is_continued = packed == places.pack() and not self._is_up(node)
                    yield _Claim((stamp, job), node, other, age_ms < LAPSE_MS and not is_continued)

    def _is_up(self, node: str) -> bool:
        return any(each.hex().startswith(node) for each in self._tables.connected_nodes())

    def add(self, record: Record) -> None:
        """Include a job in the next announcement."""
        first, *others = record.request.chosen.items
        if first.is_folder or others:
            self._own[record.id] = [record.created_clock, Places.of(record.request).pack()]

    async def hold(self, record: Record, *, renew: bool = True) -> bool:
        """Announce a job, or renew that if it is due. Return whether the job may take its next
        step. Raises Unavailable or OperationAborted."""
        if self._tables.single_node:
            return True
        await self._catalog.ensure_fresh()
        if record.id not in self._granted:
            if self.is_overruled(record.id) or not await self._claim(record):
                return False
            self._granted.add(record.id)
        elif renew and self._own and abs(self._clock.now_ms() - self._renewed_ms) >= RENEW_MS:
            await self._announce(record, [])
        return not self.is_overruled(record.id)

    async def _claim(self, record: Record) -> bool:
        request = record.request
        found = list(self._in_the_way(request))
        if record.id not in self._own or (not record.was_interrupted and self.is_taken(request)):
            return not self.is_taken(request)
        lapsed = [each for each in found if not each.is_held]
        await self._announce(record, [each.order[1] for each in lapsed])
        for each in lapsed:
            bucket, names = each.places.source
            await end_moves(self._sharing, each.node, BucketId(bucket), names)
        for _ in range(_TIE_ROUNDS):
            await self._catalog.ensure_fresh()
            others = [each.order for each in self._in_the_way(request) if each not in lapsed]
            if not others or min(others) < (record.created_clock, record.id):
                return not others
            await asyncio.sleep(_TIE_SECONDS)
        return False

    async def _announce(self, record: Record, overruled: list[str]) -> None:
        """A deletion must run on full disks too, since it makes room."""
        try:
            await self._store(overruled)
        except (Unavailable, InvalidArgument) as error:
            if isinstance(error, Unavailable) and record.request.kind is not Kind.DELETE:
                raise
            log.warning("The folder job %s can't be announced: %s", record.id, error)
        self._renewed_ms = self._clock.now_ms()

    async def withdraw(self, record: Record) -> None:
        """Take back an announcement. If that fails, it lapses or goes with the next one."""
        self._granted.discard(record.id)
        if self._own.pop(record.id, None) is None or self._tables.single_node:
            return
        try:
            await self._store([])
        except (Unavailable, OperationAborted, InvalidArgument) as error:
            log.warning("The end of the folder job %s can't be announced: %s", record.id, error)

    async def _store(self, overruled: list[str]) -> None:
        def changed(old: Any) -> Any:
            known = {job for one in self._catalog.settings(_PREFIX).values() for job in one["jobs"]}
            ids = dict.fromkeys([*(old["overruled"] if old else ()), *overruled])
            kept = [job for job in ids if job in known][-_OVERRULED_MAX:]
            return {"renewed": now_ms, "jobs": jobs, "overruled": kept} if jobs or kept else None

        async with self._catalog.setting_lock(self._name):
            now_ms, jobs = self._clock.now_ms(), dict(self._own)
            await self._settings.change(self._name, changed)
