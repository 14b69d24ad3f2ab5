"""Issues this node's hybrid clock timestamps, and keeps them increasing across restarts.

An upper bound of the timestamps is stored in a local row. It runs ahead of the newest timestamp and
is written together with other rows, so it rarely costs a write of its own.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import ClockInsane, Unavailable
from garage_lite.core.hlc import HybridClock
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update

BOUND_ROW: Final = local_row(Table.NODE, b"newest stamp")
_AHEAD_US: Final = 1_000_000
"""How far the persisted bound runs ahead, so that it is written at most once a second."""


class Timestamps:
    """The timestamp source of one node."""

    def __init__(self, replica: Replica, cluster: Cluster, clock: Clock) -> None:
        self._replica = replica
        self._cluster = cluster
        self._clock = clock
        stored = replica.durable.get(BOUND_ROW)
        self._bound = int.from_bytes(stored, "big") if stored else 0
        self._hybrid = HybridClock(self._bound)
        self.observe = self._hybrid.observe
        """Records a timestamp from another node, so that the next one issued here is greater."""

    @property
    def newest(self) -> int:
        """The highest timestamp that this node has issued or seen, including before a restart."""
        return self._hybrid.newest

    def next(self, above: int = 0) -> int:
        """Return the next timestamp, in microseconds and greater than `above`.

        Raises ClockInsane while this node's clock cannot be trusted.
        """
        if not self._cluster.clock_is_sane():
            raise ClockInsane
        return self._hybrid.next(self._clock.now_us(), above)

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
