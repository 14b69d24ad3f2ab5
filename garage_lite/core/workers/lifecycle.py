"""Lets objects expire by their buckets' lifecycle rules, once a day.

Each bucket is the work of the first node that holds its rows. A run begins with the day, goes on
where it was after a restart, and takes its time. It deletes by clocks, so it trusts them little:
the median of the nodes' clocks counts, and after a leap of the time, or when far more days than a
few have passed since the last run, nothing expires for a day.

The time as far as it may be trusted with deletions: silent for a while after it has leapt.

A clock that jumps a year ahead makes every object look old. Whether the time before or after a
leap is the right one can't be told here; so nothing is judged by it until it has gone on evenly
for as long as somebody may need to notice.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgpack

from garage_lite.core.block.pacing import Pace
from garage_lite.core.disk.block.directories import SmallState
from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import Calendar
from garage_lite.core.model.rowkeys import Table, in_bucket
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.workers.lifecycle_scan import BucketWalk, Store
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, Progress, State, Step

log = logging.getLogger("garage_lite.core.workers.steady_clock")

LEAP_US: Final = 3_600_000_000
"""More than daylight saving, skews of peers that come and go, and corrections by NTP make up."""


class SteadyClock:
    def __init__(
        self,
        wall_us: Callable[[], int | None],
        monotonic_us: Callable[[], int],
        hold_us: int,
    ) -> None:
        """`wall_us`: None while it is known to be wrong. `hold_us`: the silence after a leap."""
        self.wall_us = wall_us
        self._monotonic_us = monotonic_us
        self._hold_us = hold_us
        self._seen: tuple[int, int] | None = None
        self._silent_until_us = 0

    @property
    def is_silent(self) -> bool:
        return self._monotonic_us() < self._silent_until_us

    def now_us(self) -> int | None:
        """The wall clock, microseconds; None while it can't be trusted. To be asked often: a leap
        between two calls is seen, one before the first is not."""
        wall, monotonic = self.wall_us(), self._monotonic_us()
        if wall is None:
            self._seen = None
            return None
        if self._seen is not None:
            leap_us = (wall - self._seen[0]) - (monotonic - self._seen[1])
            if leap_us > LEAP_US:
                self.hold(f"the clock has leapt ahead by {leap_us // 1_000_000} seconds")
        self._seen = wall, monotonic
        return None if self.is_silent else wall

    def hold(self, reason: str) -> None:
        """Be silent for a while."""
        log.warning("Nothing expires for now: %s", reason)
        self._silent_until_us = self._monotonic_us() + self._hold_us


POLL_SECONDS: Final = 60.0
TRANQUILITY: Final = 2
CHECKPOINT_US: Final = 60_000_000
DAYS_MISSED_MAX: Final = 7
"""A node that was off for longer, or whose clock is wrong since its start, waits for a day."""
_ROW: Final = "lifecycle"
_NEVER: Final = -1


class Run(NamedTuple):
    """The last run, or the one under way."""

    day: int = _NEVER
    """Of the `Calendar`."""
    running: bool = False
    bucket: bytes = b""
    """The bucket it is at; those with smaller ids are done."""
    row: bytes = b""
    """The row there; empty: the first."""
    expired: int = 0
    aborted: int = 0

    def encode(self) -> bytes:
        packed: bytes = msgpack.packb([1, *self])
        return packed

    @classmethod
    def decode(cls, data: bytes | None) -> Run:
        return cls() if data is None else cls(*msgpack.unpackb(data)[1:])


class LifecycleWorker:
    """One step is some rows of one bucket."""

    name = "object lifecycle worker"

    def __init__(
        self, store: Store, directory: Directory, rows: SmallState, calendar: Calendar
    ) -> None:
        clock = store.tables.clock
        self._store = store
        self._directory = directory
        self._rows = rows
        self.calendar = calendar
        self._monotonic_us = clock.monotonic_us
        self._clock = SteadyClock(clock.now_us, clock.monotonic_us, calendar.day_ms * 1000)
        self._pace = Pace()
        self._run = Run.decode(rows.get(_ROW))
        self._looked = False
        """Whether the time was compared with that of the run before the start."""
        self._left: list[BucketId] | None = None
        """Buckets of this run that are not done, the next one last."""
        self._of_run = 0
        self._walk: tuple[BucketId, BucketWalk] | None = None
        self._checkpoint_us = 0

    def trust(self, wall_us: Callable[[], int | None]) -> None:
        """Go by this clock; None from it: nothing expires."""
        self._clock.wall_us = wall_us

    async def work(self) -> Step:
        now_us = self._clock.now_us()
        if now_us is None:
            return IDLE
        now_ms = now_us // 1000
        day = self.calendar.day(now_ms)
        if not self._looked:
            self._looked = True
            if self._run.day != _NEVER and day > self._run.day + DAYS_MISSED_MAX:
                self._clock.hold(f"{day - self._run.day} days have passed since the last run")
                return IDLE
        if not self._run.running and not await self._begin(day):
            return IDLE
        start_us = self._monotonic_us()
        if not await self._go_on(now_ms):
            await self._keep(self._run._replace(running=False, bucket=b"", row=b""))
            self._left = self._walk = None
            return BUSY
        end_us = self._monotonic_us()
        if end_us >= self._checkpoint_us:
            await self._keep(self._run)
        return Step(State.THROTTLED, self._pace.rest_us(end_us - start_us, TRANQUILITY))

    async def _begin(self, day: int) -> bool:
        if day < self._run.day:  # the clock was ahead at the last run
            await self._keep(self._run._replace(day=day))
        if day <= self._run.day:
            return False
        await self._keep(Run(day, running=True))
        return True

    async def _go_on(self, now_ms: int) -> bool:
        """One step; False: there is nothing more to do in this run."""
        if self._left is None:
            self._left = self._buckets()
            self._of_run = len(self._left)
        while self._left:
            bucket = self._bucket(self._left[-1])
            if bucket is not None:
                await self._step(bucket, now_ms)
                return True
            self._next_bucket()
        return False

    async def _step(self, bucket: Bucket, now_ms: int) -> None:
        if self._walk is None or self._walk[0] != bucket.id:
            self._walk = bucket.id, BucketWalk(self._store, bucket, self.calendar)
        run = self._run
        row = run.row if run.bucket == bucket.id and run.row else None
        done = await self._walk[1].step(row, now_ms)
        self._run = run._replace(
            bucket=bucket.id,
            row=done.next or b"",
            expired=run.expired + done.expired,
            aborted=run.aborted + done.aborted,
        )
        if done.next is None:
            self._next_bucket()

    def _next_bucket(self) -> None:
        assert self._left
        done = self._left.pop()
        self._walk = None
        self._run = self._run._replace(bucket=done + b"\x00", row=b"")

    def _buckets(self) -> list[BucketId]:
        """Those with rules from where the run is on, the first one last."""
        buckets = self._directory.buckets()
        wanted = [one.id for one in buckets if _has_rules(one) and one.id >= self._run.bucket]
        return wanted[::-1]

    def _bucket(self, bucket_id: BucketId) -> Bucket | None:
        """The bucket as it is now, if it is this node's to see to."""
        try:
            bucket = self._directory.bucket_by_id(bucket_id)
        except NoSuchBucket:
            return None
        leads = self._store.tables.leads(in_bucket(Table.OBJECT, bucket_id))
        return bucket if leads and _has_rules(bucket) else None

    async def _keep(self, run: Run) -> None:
        self._run = run
        self._checkpoint_us = self._monotonic_us() + CHECKPOINT_US
        await self._rows.set(_ROW, run.encode())

    async def wait(self) -> None:
        """Until the next day begins; but the clock is looked at meanwhile."""
        seconds = POLL_SECONDS
        wall_us = self._clock.wall_us()
        if wall_us is not None and not self._clock.is_silent:
            tomorrow = self.calendar.day(wall_us // 1000) + 1
            seconds = self.calendar.start(tomorrow) / 1000 - wall_us / 1_000_000
        await asyncio.sleep(min(max(seconds, 0.01), POLL_SECONDS))

    def last_completed(self) -> str:
        """The date of the last run, or "never"; while one is under way, the day before."""
        day = self._run.day - self._run.running
        if day <= _NEVER:
            return "never"
        return datetime.fromtimestamp(day * self.calendar.day_ms / 1000, UTC).date().isoformat()

    def progress(self) -> Progress:
        run = self._run
        lines = [f"Objects expired: {run.expired}", f"Multipart uploads aborted: {run.aborted}"]
        if self._clock.is_silent:
            lines.insert(0, "Waits, for the time has leapt")
        if not run.running:
            return Progress(freeform=lines if run.day != _NEVER else ())
        done = self._of_run - len(self._left or ())
        part = 100 * done / self._of_run if self._of_run else 0
        return Progress(progress=f"{part:.2f}%", freeform=lines)


def _has_rules(bucket: Bucket) -> bool:
    document = bucket.lifecycle.value
    return document is not None and any(rule["enabled"] for rule in document["rules"])
