"""The worker that applies bucket lifecycle rules once a day.

Each bucket is processed by its first replica. A run starts at the beginning of the day, resumes
after a restart, and is throttled. It waits while too few nodes confirm the rules.

Expiration deletes data based on the time, so the clock is not trusted blindly. The worker uses the
median of the nodes' clocks. After a jump or a long gap, it applies the rules as of the last trusted
day, until the node has run for a day (core/model/trusted_days.py). Buckets with Object Lock do not
rely on this (see lifecycle_scan.py). After a restore, no rule applies for the same time. Peers
wait too, because they may have received their rules from the restored node.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgpack

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import NoSuchBucket, Unavailable
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import Calendar
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.rowkeys import Table, in_bucket
from garage_lite.core.model.trusted_days import DAYS_MISSED_MAX, NEVER, RESTORED_ROW, TrustedDays
from garage_lite.core.ports import Clock
from garage_lite.core.records import pack, unpack
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.text.message import said
from garage_lite.core.workers.lifecycle_scan import LifecycleScan, LifecycleServices
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 60.0
RETRY_SECONDS: Final = 10.0
TRANQUILITY: Final = 2
CHECKPOINT_US: Final = 60_000_000
_ROW: Final = "lifecycle"
_GAP_ROW: Final = "lifecycle gap"
"""The day of the last run that did not follow one on the day before, and its predecessor's."""
_FUTURE_ROW: Final = "future timestamps"
"""The newest timestamp at each daily run, while that is in the future."""
_FUTURE_DAYS_MAX: Final = 3660
_DAYS_ROW: Final = "lifecycle days"
"""`TrustedDays`, while the clock is too far ahead of the last run to be trusted after a start."""
STATE_AFTER_RESTORE: Final[Mapping[str, bytes | None]] = {_ROW: None, _DAYS_ROW: RESTORED_ROW}
RESTORED_FACT: Final = "restoredRules"


class LifecycleRun(NamedTuple):
    """Persistent state of the last or current run."""

    day: int = NEVER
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
        self._wall_us = wall_us
        self._offset_us: int | None = None
        """The wall clock minus the monotonic clock, at the last step."""
        self._pace = Tranquilizer()
        self._run = LifecycleRun.decode(rows.get(_ROW))
        self._days_row = rows.get(_DAYS_ROW)
        self._days = TrustedDays(self._days_row, self._run.day, calendar.day_ms)
        stored = rows.get(_FUTURE_ROW)
        self._future: list[int] = msgpack.unpackb(stored) if stored else []
        self._left: list[BucketId] | None = None
        """Buckets that this run has not finished, in reverse order."""
        self._bucket_count = 0
        self._scan: tuple[Bucket, LifecycleScan] | None = None
        self._unconfirmed: str | None = None
        """Why the rules could not be confirmed at the last step."""
        self._checkpoint_us = 0
        self._record_us = 0
        self.peer_waits_after_restore: Callable[[], bool] = bool
        self.may_read_old_rows: Callable[[], bool] = bool

    async def work(self) -> StepResult:
        await self._record_time()
        if (now_ms := await self._trusted_ms()) is None:
            return IDLE
        day = self.calendar.day(now_ms)
        if not self._run.running and not await self._begin(day):
            return IDLE
        try:
            await self._catalog.confirm_rules()
        except Unavailable as error:
            self._unconfirmed = error.message
            return IDLE
        if self.may_read_old_rows():
            self._unconfirmed = "this node has not caught up with them"
            return IDLE
        self._unconfirmed, start_us = None, self._monotonic_us()
        if self.peer_waits_after_restore():
            return IDLE
        if not await self._advance(now_ms):
            await self._checkpoint(self._run._replace(running=False, bucket=b"", row=b""))
            self._left = self._scan = None
            return BUSY
        end_us = self._monotonic_us()
        if end_us >= self._checkpoint_us:
            await self._checkpoint(self._run)
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(end_us - start_us, TRANQUILITY))

    async def _trusted_ms(self) -> int | None:
        """Return the time as of which the rules apply, or None while none may apply."""
        wall_us, before_us, days = self._wall_us(), self._offset_us, self._days
        if wall_us is None:
            self._offset_us = None
            return None
        self._offset_us, was_paused = wall_us - self._monotonic_us(), days.is_paused
        day = self.calendar.day(wall_us // 1000)
        step_us = None if before_us is None else self._offset_us - before_us
        if self._future and day < days.last_seen:
            # It was ahead again. Conditional writes of that time have old timestamps.
            await self._rows.set(_FUTURE_ROW, None)
            self._future, self._scan = [], None
        days.observe(day, step_us, self._store.tables.agreed_time.running_ms)
        if days.is_paused and not was_paused:
            log.warning(
                "Lifecycle expiration is paused: the clock has advanced from %s to %s",
                self._date(days.day),
                self._date(day),
            )
        is_kept = days.has_long_gap or NEVER < self._run.day < day - DAYS_MISSED_MAX
        if (row := days.encode() if is_kept else None) != self._days_row:
            await self._rows.set(_DAYS_ROW, row)
            self._days_row = row
        if days.waits_after_restore:
            return None
        return self.calendar.start(days.day) if days.is_paused else wall_us // 1000

    async def _record_time(self) -> None:
        """Keep the node's running time up to date while a lock or a long pause counts by it."""
        if self._monotonic_us() >= self._record_us:
            self._record_us = self._monotonic_us() + CHECKPOINT_US
            is_held = self._days.waits_after_restore or self.held_at()
            if is_held or any(map(may_hold_locks, self._catalog.buckets())):
                await self._store.tables.agreed_time.record()

    async def pause_as_after_restore(self) -> None:
        """Apply no rule for a day, since they may be out of date. No step may be running."""
        if any(map(has_rules, self._catalog.buckets())):
            for name, value in STATE_AFTER_RESTORE.items():
                await self._rows.set(name, value)
            self._run, self._days_row = LifecycleRun.decode(None), RESTORED_ROW
            self._days = TrustedDays(RESTORED_ROW, self._run.day, self.calendar.day_ms)
            self._left = self._scan = None

    def waits_after_restore(self) -> bool:
        """Return whether this node's restore holds up any rule."""
        return self._days.waits_after_restore and any(map(has_rules, self._catalog.buckets()))

    def trusted_until_ms(self) -> int | None:
        """Return the end of the last trusted day, while the clock's later days are in doubt."""
        return self.calendar.start(self._days.day + 1) if self._days.is_paused else None

    def held_at(self) -> str | None:
        """Return the last trusted date, if a long gap holds up rules that this node applies."""
        is_held = self._days.has_long_gap and any(
            self._bucket(one.id) for one in self._catalog.buckets()
        )
        return self._date(self._days.day) if is_held and not self.waits_after_restore() else None

    async def _begin(self, day: int) -> bool:
        if day < self._run.day:  # the clock was ahead during the last run
            await self._checkpoint(self._run._replace(day=day))
        if day <= self._run.day:
            return False
        if day != self._run.day + 1:
            await self._rows.set(_GAP_ROW, msgpack.packb([day, self._run.day]))
        await self._checkpoint(LifecycleRun(day, running=True))
        await self._count_future_writes()
        return True

    async def _count_future_writes(self) -> None:
        """Count another day since the writes that are dated ahead of the clock, if any are."""
        old, wall_us = self._future, self._monotonic_us() + (self._offset_us or 0)
        newest_us = self._store.tables.timestamps.newest
        is_ahead = too_far_ahead(newest_us, wall_us)
        self._future = sorted([*old[-_FUTURE_DAYS_MAX:], newest_us]) if is_ahead else []
        if self._future != old:
            await self._store.tables.timestamps.next_durable()  # No later write may get less.
            await self._rows.set(_FUTURE_ROW, msgpack.packb(self._future) if is_ahead else None)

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
        if self._scan is None or self._scan[0] != bucket:
            scan = LifecycleScan(self._store, self._catalog, bucket, self.calendar, self._future)
            self._scan = bucket, scan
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
        wanted = [one.id for one in buckets if has_rules(one) and one.id >= self._run.bucket]
        return wanted[::-1]

    def _bucket(self, bucket_id: BucketId) -> Bucket | None:
        """Return the bucket's current state if this node is responsible for it, otherwise None."""
        try:
            bucket = self._catalog.bucket_by_id(bucket_id)
        except NoSuchBucket:
            return None
        leads = self._store.tables.is_first_replica(in_bucket(Table.OBJECT, bucket_id))
        return bucket if leads and has_rules(bucket) else None

    async def _checkpoint(self, run: LifecycleRun) -> None:
        self._run = run
        self._checkpoint_us = self._monotonic_us() + CHECKPOINT_US
        await self._rows.set(_ROW, run.encode())

    async def wait(self) -> None:
        """Sleep until the next day begins, but wake up regularly to check the clock."""
        seconds = POLL_SECONDS
        wall_us = self._wall_us()
        if wall_us is not None:
            tomorrow = self.calendar.day(wall_us // 1000) + 1
            seconds = self.calendar.start(tomorrow) / 1000 - wall_us / 1_000_000
        longest = POLL_SECONDS if self._unconfirmed is None else RETRY_SECONDS
        await asyncio.sleep(min(max(seconds, 0.01), longest))

    def last_completed(self) -> str:
        """Return the date of the last run that has ended, or "never"."""
        day = self._run.day - self._run.running
        if self._run.running and (gap := self._rows.get(_GAP_ROW)) is not None:
            resumed, previous = msgpack.unpackb(gap)
            day = previous if resumed == self._run.day else day
        return "never" if day <= NEVER else self._date(day)

    def _date(self, day: int) -> str:
        return datetime.fromtimestamp(day * self.calendar.day_ms / 1000, UTC).date().isoformat()

    def progress(self) -> WorkerProgress:
        if self._days.waits_after_restore or self.peer_waits_after_restore():
            return WorkerProgress(freeform=["Paused after a restore"])
        run = self._run
        lines = [
            said(t"Objects expired: {run.expired}"),
            said(t"Multipart uploads aborted: {run.aborted}"),
        ]
        if self._days.is_paused:
            lines.insert(0, "Paused because the clock jumped ahead")
        if self._unconfirmed is not None:
            lines.insert(
                0,
                said(t"Waiting for other nodes to confirm the rules: {self._unconfirmed:message}"),
            )
        if not run.running:
            return WorkerProgress(freeform=lines if run.day != NEVER else ())
        done = self._bucket_count - len(self._left or ())
        part = 100 * done / self._bucket_count if self._bucket_count else 0
        return WorkerProgress(progress=f"{part:.2f}%", freeform=lines)


def state_without_old_rules(rows: NodeState) -> Mapping[str, bytes | None]:
    """Return the changes that end the pause after a restore, for a node that drops all its rules.

    That pause would hold up every node of the cluster. One for a jump of the clock stays.
    """
    days = TrustedDays(rows.get(_DAYS_ROW), LifecycleRun.decode(rows.get(_ROW)).day, wait_ms=0)
    return {_DAYS_ROW: None} if days.waits_after_restore else {}


def has_rules(bucket: Bucket) -> bool:
    document = bucket.lifecycle.value
    return document is not None and any(rule["enabled"] for rule in document["rules"])
