"""The worker that applies bucket lifecycle rules once a day.

Each bucket is processed by its first replica. A run starts at the beginning of the day, resumes
after a restart, and is throttled.

Expiration deletes data based on the time, so the clock is not trusted blindly: a clock that jumps a
year ahead makes every object look old. The worker uses the median of the nodes' clocks. After a
jump it cannot determine which time is right, so nothing expires until the clock has run steadily
for a day, which gives an operator time to notice. The same pause applies if many days have passed
since the last run. Buckets with Object Lock do not rely on this (see lifecycle_scan.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgpack

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import Calendar
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.rowkeys import Table, in_bucket
from garage_lite.core.ports import Clock
from garage_lite.core.records import pack, unpack
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.workers.lifecycle_scan import LifecycleScan, LifecycleServices
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

log = logging.getLogger(__name__)

CLOCK_JUMP_US: Final = 3_600_000_000
"""Threshold for a clock jump. It exceeds the effects of daylight saving time, of skewed peers
joining and leaving, and of NTP corrections."""


class SteadyClock:
    def __init__(
        self,
        wall_us: Callable[[], int | None],
        monotonic_us: Callable[[], int],
        pause_us: int,
    ) -> None:
        """`wall_us` returns None while the clock is known to be wrong. `pause_us` is the length of
        the pause after a jump."""
        self.wall_us = wall_us
        self._monotonic_us = monotonic_us
        self._pause_us = pause_us
        self._seen: tuple[int, int] | None = None
        self._paused_until_us = 0

    @property
    def is_paused(self) -> bool:
        return self._monotonic_us() < self._paused_until_us

    def now_us(self) -> int | None:
        """Return the wall clock time in microseconds, or None while it cannot be trusted.

        Call this often. A jump between two calls is detected, but a jump before the first call is
        not.
        """
        wall, monotonic = self.wall_us(), self._monotonic_us()
        if wall is None:
            self._seen = None
            return None
        if self._seen is not None:
            jump_us = (wall - self._seen[0]) - (monotonic - self._seen[1])
            if jump_us > CLOCK_JUMP_US:
                self.pause(f"the clock has jumped ahead by {jump_us // 1000000} seconds")
        self._seen = wall, monotonic
        return None if self.is_paused else wall

    def pause(self, reason: str) -> None:
        """Stop reporting the time for `pause_us`, and log the reason."""
        log.warning("Lifecycle expiration is paused: %s", reason)
        self._paused_until_us = self._monotonic_us() + self._pause_us


POLL_SECONDS: Final = 60.0
TRANQUILITY: Final = 2
CHECKPOINT_US: Final = 60_000_000
DAYS_MISSED_MAX: Final = 7
"""If more days have passed since the last run, the worker pauses for a day. The node was either
off, or its clock has been wrong since it started."""
_ROW: Final = "lifecycle"
_GAP_ROW: Final = "lifecycle gap"
"""The day of the last run that did not follow one on the day before, and its predecessor's."""
_NEVER: Final = -1


class LifecycleRun(NamedTuple):
    """Persistent state of the last or current run."""

    day: int = _NEVER
    """Day number according to the `Calendar`."""
    running: bool = False
    bucket: bytes = b""
    """The bucket being processed. Buckets with smaller ids are done."""
    row: bytes = b""
    """The row to resume from in that bucket. Empty means the first row."""
    expired: int = 0
    aborted: int = 0

    def encode(self) -> bytes:
        packed: bytes = msgpack.packb([1, *pack(self)])
        return packed

    @classmethod
    def decode(cls, data: bytes | None) -> LifecycleRun:
        return cls() if data is None else unpack(cls, msgpack.unpackb(data)[1:])


class LifecycleWorker:
    """Applies lifecycle rules. Each step processes some rows of one bucket."""

    name = "object lifecycle worker"

    def __init__(
        self,
        store: LifecycleServices,
        catalog: CatalogCache,
        rows: SmallState,
        calendar: Calendar,
        clock: Clock,
        wall_us: Callable[[], int | None],
    ) -> None:
        """`wall_us` returns the trusted time. While it returns None, nothing expires."""
        self._store = store
        self._catalog = catalog
        self._rows = rows
        self.calendar = calendar
        self._monotonic_us = clock.monotonic_us
        self._clock = SteadyClock(wall_us, clock.monotonic_us, calendar.day_ms * 1000)
        self._pace = Tranquilizer()
        self._run = LifecycleRun.decode(rows.get(_ROW))
        self._gap_checked = False
        """Whether the time has been compared with that of the last run before this node started."""
        self._left: list[BucketId] | None = None
        """Buckets that this run has not finished, in reverse order."""
        self._bucket_count = 0
        self._scan: tuple[BucketId, LifecycleScan] | None = None
        self._checkpoint_us = 0
        self._record_us = 0

    async def work(self) -> StepResult:
        await self._record_time()
        now_us = self._clock.now_us()
        if now_us is None:
            return IDLE
        now_ms = now_us // 1000
        day = self.calendar.day(now_ms)
        if not self._gap_checked:
            self._gap_checked = True
            if self._run.day != _NEVER and day > self._run.day + DAYS_MISSED_MAX:
                self._clock.pause(f"{day - self._run.day} days have passed since the last run")
                return IDLE
        if not self._run.running and not await self._begin(day):
            return IDLE
        start_us = self._monotonic_us()
        if not await self._advance(now_ms):
            await self._checkpoint(self._run._replace(running=False, bucket=b"", row=b""))
            self._left = self._scan = None
            return BUSY
        end_us = self._monotonic_us()
        if end_us >= self._checkpoint_us:
            await self._checkpoint(self._run)
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(end_us - start_us, TRANQUILITY))

    async def _record_time(self) -> None:
        """Keep the node's running time up to date, by which locked buckets count days."""
        if self._monotonic_us() >= self._record_us:
            self._record_us = self._monotonic_us() + CHECKPOINT_US
            if any(map(may_hold_locks, self._catalog.buckets())):
                await self._store.tables.agreed_time.record()

    async def _begin(self, day: int) -> bool:
        if day < self._run.day:  # the clock was ahead during the last run
            await self._checkpoint(self._run._replace(day=day))
        if day <= self._run.day:
            return False
        if day != self._run.day + 1:
            await self._rows.set(_GAP_ROW, msgpack.packb([day, self._run.day]))
        await self._checkpoint(LifecycleRun(day, running=True))
        return True

    async def _advance(self, now_ms: int) -> bool:
        """Run one step. Return False if the run has nothing left to do."""
        if self._left is None:
            self._left = self._buckets()
            self._bucket_count = len(self._left)
        while self._left:
            bucket = self._bucket(self._left[-1])
            if bucket is not None:
                await self._step(bucket, now_ms)
                return True
            self._next_bucket()
        return False

    async def _step(self, bucket: Bucket, now_ms: int) -> None:
        if self._scan is None or self._scan[0] != bucket.id:
            self._scan = bucket.id, LifecycleScan(self._store, bucket, self.calendar)
        run = self._run
        row = run.row if run.bucket == bucket.id and run.row else None
        done = await self._scan[1].step(row, now_ms)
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
        self._scan = None
        self._run = self._run._replace(bucket=done + b"\x00", row=b"")

    def _buckets(self) -> list[BucketId]:
        """Return the buckets with rules that the run has not passed yet, in reverse order."""
        buckets = self._catalog.buckets()
        wanted = [one.id for one in buckets if _has_rules(one) and one.id >= self._run.bucket]
        return wanted[::-1]

    def _bucket(self, bucket_id: BucketId) -> Bucket | None:
        """Return the bucket's current state if this node is responsible for it, otherwise None."""
        try:
            bucket = self._catalog.bucket_by_id(bucket_id)
        except NoSuchBucket:
            return None
        leads = self._store.tables.is_first_replica(in_bucket(Table.OBJECT, bucket_id))
        return bucket if leads and _has_rules(bucket) else None

    async def _checkpoint(self, run: LifecycleRun) -> None:
        self._run = run
        self._checkpoint_us = self._monotonic_us() + CHECKPOINT_US
        await self._rows.set(_ROW, run.encode())

    async def wait(self) -> None:
        """Sleep until the next day begins, but wake up regularly to check the clock."""
        seconds = POLL_SECONDS
        wall_us = self._clock.wall_us()
        if wall_us is not None and not self._clock.is_paused:
            tomorrow = self.calendar.day(wall_us // 1000) + 1
            seconds = self.calendar.start(tomorrow) / 1000 - wall_us / 1_000_000
        await asyncio.sleep(min(max(seconds, 0.01), POLL_SECONDS))

    def last_completed(self) -> str:
        """Return the date of the last run that has ended, or "never"."""
        day = self._run.day - self._run.running
        if self._run.running and (gap := self._rows.get(_GAP_ROW)) is not None:
            resumed, previous = msgpack.unpackb(gap)
            day = previous if resumed == self._run.day else day
        if day <= _NEVER:
            return "never"
        return datetime.fromtimestamp(day * self.calendar.day_ms / 1000, UTC).date().isoformat()

    def progress(self) -> WorkerProgress:
        run = self._run
        lines = [f"Objects expired: {run.expired}", f"Multipart uploads aborted: {run.aborted}"]
        if self._clock.is_paused:
            lines.insert(0, "Paused because the clock jumped ahead")
        if not run.running:
            return WorkerProgress(freeform=lines if run.day != _NEVER else ())
        done = self._bucket_count - len(self._left or ())
        part = 100 * done / self._bucket_count if self._bucket_count else 0
        return WorkerProgress(progress=f"{part:.2f}%", freeform=lines)


def _has_rules(bucket: Bucket) -> bool:
    document = bucket.lifecycle.value
    return document is not None and any(rule["enabled"] for rule in document["rules"])
