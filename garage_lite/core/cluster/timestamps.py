"""Issues this node's hybrid clock timestamps, and keeps them increasing across restarts.

An upper bound of the timestamps is stored in a local row. It runs ahead of the newest timestamp and
is written together with other rows, so it rarely costs a write of its own.

After a clock was ahead, the timestamps stay ahead and no longer tell the time of the last write.
Another row then records that time, with the newest timestamp that it stands for.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from typing import Final

from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import ClockInsane, Unavailable
from garage_lite.core.hlc import HybridClock, date_of, too_far_ahead
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update

BOUND_ROW: Final = local_row(Table.NODE, b"newest stamp")
_AHEAD_US: Final = 1_000_000
"""How far the persisted bound runs ahead, so that it is written at most once a second."""
_DATE_ROW: Final = local_row(Table.NODE, b"newest date")
_DATE: Final = struct.Struct(">QQ")
_DATE_STEP_US: Final = 60_000_000


class Timestamps:
    """The timestamp source of one node."""

    def __init__(self, replica: Replica, cluster: Cluster, clock: Clock) -> None:
        self._replica = replica
        self._cluster = cluster
        self._clock = clock
        stored = replica.durable.get(BOUND_ROW)
        self._bound = int.from_bytes(stored, "big") if stored else 0
        self._hybrid = HybridClock(self._bound)
        dated = replica.durable.get(_DATE_ROW)
        self._dated: tuple[int, int] = _DATE.unpack(dated) if dated else (0, 0)
        self.observe = self._hybrid.observe
        """Records a timestamp from another node, so that the next one issued here is greater."""

    @property
    def newest(self) -> int:
        """The highest timestamp that this node has issued or seen, including before a restart."""
        return self._hybrid.newest

    @property
    def reached_us(self) -> int:
        """The time of the last write, which a right clock has reached."""
        stamp, date_us = self._dated
        return self.newest if too_far_ahead(self.newest, stamp) else date_us

    async def accept_clock(self) -> None:
        """Record the present time as `reached_us` if the timestamps are far ahead of it. An idle
        node writes this once, and a busy one once a minute. Raises the errors of a write."""
        newest, now_us = self.newest, self._clock.now_us()
        dated = (newest, now_us) if too_far_ahead(newest, now_us) else (0, 0)
        is_stale = newest != self._dated[0] and now_us > self.reached_us + _DATE_STEP_US
        if dated != self._dated and (is_stale or now_us < self.reached_us):
            await self._replica.apply(
                [Update(_DATE_ROW, _DATE.pack(*dated))], now_us // 1000, None, True
            )
            self._dated = dated

    def follow(self, timestamp: int) -> None:
        """Like `observe`, unless the timestamp is far ahead of those that this node issues."""
        if not too_far_ahead(timestamp, max(self._clock.now_us(), self.newest)):
            self.observe(timestamp)

    def next(self, above: int = 0) -> int:
        """Return the next timestamp, in microseconds and greater than `above`.

        Raises ClockInsane while this node's clock cannot be trusted.
        """
        if not self._cluster.clock_is_sane():
            raise ClockInsane
        return self._hybrid.next(self._clock.now_us(), above)

    def next_date(self) -> int:
        """Like `next`, for a value that is compared with dates."""
        return date_of(self.next(), self._clock.now_us())

    async def next_durable(self, above: int = 0) -> int:
        """Return a timestamp like `next`, but one that is never issued again after a restart.

        This costs at most one write per second.
        """
        stamp = self.next(above)
        if bound := self.raised_bound():
            await self._replica.apply([bound], self._clock.now_ms(), None, True)
            self.bound_written(bound)
        return stamp

    def confirmation(self) -> Confirmation:
        """Return a confirmation that is given now. This works on a full disk and with any clock."""
        clock = self._clock
        stamp, started_us = max(self.newest, clock.now_us() - 1), clock.monotonic_us()
        return Confirmation(created_ms=clock.now_ms(), created_clock=stamp, launched_us=started_us)

    def raised_bound(self) -> Update | None:
        """Return the row that the next write must include, if the persisted bound was passed.

        The caller passes it to `bound_written` once it is durable.
        """
        newest = self._hybrid.newest
        return _bound_row(newest + _AHEAD_US) if newest > self._bound else None

    def bound_written(self, row: Update) -> None:
        self._bound = max(self._bound, int.from_bytes(row.value, "big"))

    async def close(self) -> None:
        """Persist the exact newest timestamp, so that the next run does not start ahead of time."""
        newest = self._hybrid.newest
        if newest and newest != self._bound:
            self._bound = newest
            now_ms = self._clock.now_ms()
            # A store that takes no writes keeps its bound, which covers all that it has stored.
            with suppress(Unavailable):
                await self._replica.apply([_bound_row(newest)], now_ms, None, True, control=True)


def _bound_row(bound: int) -> Update:
    return Update(BOUND_ROW, bound.to_bytes(8, "big"))
