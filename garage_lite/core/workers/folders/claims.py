"""Keeps the jobs of different nodes from working in the same place. A single node stores nothing.

Each node announces its jobs in a setting that only it writes:

    "folder-jobs:NODE"   {"renewed": ms, "jobs": {id: [timestamp, places]}, "overruled": [id, ...]}

A job is announced before it reads the other announcements, so at least one of two jobs sees the
other. The later one then gives way, and the earlier one waits briefly for that.

An announcement that has not been renewed lapses. A new job in the same place then lists the old job
as overruled. Every job looks for its id in those lists before each step, and stops if it is there.
So a wrong clock can only stop a job too early.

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


class _Order(NamedTuple):
    """Of two jobs in one place, the one with the lower value goes on."""

    timestamp: int
    job: str


class _Claim(NamedTuple):
    """A job that another node has announced."""

    order: _Order
    node: str
    places: Places
    is_held: bool
    """False if the job may be overruled."""


class Claims:
    def __init__(self, services: FolderServices) -> None:
        self._sharing = services.sharing
        self._tables = services.storage.tables
        self._catalog = services.sharing.catalog
        self._clock = services.sharing.clock
        self._settings = SharedSettings(self._tables, self._catalog)
        self._setting_name = _PREFIX + self._sharing.node.hex()[:16]
        self._local_jobs: dict[str, list[Any]] = {}
        """The field "jobs" of this node's next announcement."""
        self._admitted: set[str] = set()
        """The ids of this node's jobs that have found their places free."""
        self._renewed_ms = 0

    def is_taken(self, request: Request) -> bool:
        """Return whether a job of another node is known to be in the way."""
        return any(claim.is_held for claim in self._in_the_way(request))

    def is_overruled(self, job: str) -> bool:
        return any(job in each["overruled"] for each in self._catalog.settings(_PREFIX).values())

    def _in_the_way(self, request: Request) -> Iterator[_Claim]:
        """Yield the other nodes' jobs that exclude this request and have not been overruled."""
        if self._tables.single_node:
            return
        places = Places.of(request)
        now_ms = self._clock.now_ms()
        for name, announcement in self._catalog.settings(_PREFIX).items():
            if name == self._setting_name:
                continue
            node = name.removeprefix(_PREFIX)
            has_lapsed = abs(now_ms - announcement["renewed"]) >= LAPSE_MS
            for job, (timestamp, packed) in announcement["jobs"].items():
                other = Places.unpack(packed)
                if not other.excludes(places) or self.is_overruled(job):
                    continue
                # The same request may continue the job of a node that is down, without waiting.
                is_continued = packed == places.pack() and not self._is_up(node)
                is_held = not has_lapsed and not is_continued
                yield _Claim(_Order(timestamp, job), node, other, is_held)

    def _is_up(self, node: str) -> bool:
        return any(each.hex().startswith(node) for each in self._tables.connected_nodes())

    def add(self, record: Record) -> None:
        """Include a job in the next announcement, unless it concerns only one file."""
        request = record.request
        if request.has_folders or len(request.chosen.items) > 1:
            self._local_jobs[record.id] = [record.created_clock, Places.of(request).pack()]

    async def hold(self, record: Record, *, renew: bool = True) -> bool:
        """Return whether a job may take its next step.

        The first call announces the job, and later ones renew the announcement when that is due.
        Raises Unavailable or OperationAborted.
        """
        if self._tables.single_node:
            return True
        await self._catalog.ensure_fresh()
        if record.id not in self._admitted:
            if self.is_overruled(record.id) or not await self._claim(record):
                return False
            self._admitted.add(record.id)
        elif renew and self._is_renewal_due():
            await self._announce(record, overruled=[])
        return not self.is_overruled(record.id)

    def _is_renewal_due(self) -> bool:
        return bool(self._local_jobs) and abs(self._clock.now_ms() - self._renewed_ms) >= RENEW_MS

    async def _claim(self, record: Record) -> bool:
        """Announce a job, overrule the lapsed jobs in its way, and return whether it may work."""
        claims = list(self._in_the_way(record.request))
        is_taken = any(claim.is_held for claim in claims)
        is_one_file = record.id not in self._local_jobs
        if is_one_file:
            return not is_taken
        if is_taken and not record.was_interrupted:  # A resumed job may be the earlier of the two.
            return False

        lapsed = [claim for claim in claims if not claim.is_held]
        await self._announce(record, overruled=[claim.order.job for claim in lapsed])
        for claim in lapsed:  # Their nodes may never come back to give the grants their names.
            source = claim.places.source
            await end_moves(self._sharing, claim.node, BucketId(source.bucket), source.names)
        return await self._others_give_way(record, lapsed)

    async def _others_give_way(self, record: Record, lapsed: list[_Claim]) -> bool:
        """Return whether a job that has just been announced has its places to itself.

        It gives way to an earlier job at once, and waits a few seconds for later ones to withdraw.
        """
        order = _Order(record.created_clock, record.id)
        for _ in range(_TIE_ROUNDS):
            await self._catalog.ensure_fresh()
            others = [claim for claim in self._in_the_way(record.request) if claim not in lapsed]
            if not others:
                return True
            if any(claim.order < order for claim in others):
                return False
            await asyncio.sleep(_TIE_SECONDS)
        return False

    async def _announce(self, record: Record, overruled: list[str]) -> None:
        """Store this node's announcement. Raises Unavailable or OperationAborted.

        A deletion goes on unannounced if the store is unavailable, because it must be able to make
        room on full disks. Any job does so if the shared settings have no room for it.
        """
        try:
            await self._store(overruled)
        except (Unavailable, InvalidArgument) as error:
            if isinstance(error, Unavailable) and record.request.kind is not Kind.DELETE:
                raise
            log.warning("The folder job %s can't be announced: %s", record.id, error)
        self._renewed_ms = self._clock.now_ms()

    async def withdraw(self, record: Record) -> None:
        """Take a job out of the announcement. If that fails, it lapses or the next one omits it."""
        self._admitted.discard(record.id)
        announced = self._local_jobs.pop(record.id, None)
        if announced is None or self._tables.single_node:
            return
        try:
            await self._store(overruled=[])
        except (Unavailable, OperationAborted, InvalidArgument) as error:
            log.warning("The end of the folder job %s can't be announced: %s", record.id, error)

    async def _store(self, overruled: list[str]) -> None:
        """Write this node's setting, and add these ids to the jobs that it has overruled."""
        async with self._catalog.setting_lock(self._setting_name):
            now_ms = self._clock.now_ms()
            jobs = dict(self._local_jobs)

            def changed(old: Any) -> Any:
                earlier = old["overruled"] if old else []
                kept = self._still_announced([*earlier, *overruled])[-_OVERRULED_MAX:]
                if not jobs and not kept:
                    return None
                return {"renewed": now_ms, "jobs": jobs, "overruled": kept}

            await self._settings.change(self._setting_name, changed)

    def _still_announced(self, jobs: list[str]) -> list[str]:
        """Return those of the jobs that their nodes have not withdrawn, each once."""
        announcements = self._catalog.settings(_PREFIX).values()
        announced = {job for announcement in announcements for job in announcement["jobs"]}
        return [job for job in dict.fromkeys(jobs) if job in announced]
