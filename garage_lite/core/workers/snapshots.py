"""Takes periodic snapshots of the metadata and keeps the most recent ones.

The schedule is Garage's. The first snapshot is taken half an interval after startup. Later ones
follow after one interval plus a random delay of up to a fifth of it, so that the nodes of a cluster
do not all copy at the same time. A node that is never on for half an interval would get none, so
the first is taken sooner if the last one is an interval old.
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Final

from garage_lite.core.disk.lsm.snapshot import DATED_NAMES
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress

SNAPSHOTS_KEPT: Final = 2
PRUNED_NAME_PATTERN: Final = DATED_NAMES
"""Name pattern of the snapshots that are pruned. A snapshot that the operator renames is kept."""
POLL_SECONDS: Final = 60.0
STARTUP_US: Final = 600_000_000
"""An overdue snapshot waits for this long after a start."""
_ROW: Final = "last snapshot"
_JITTER_DIVISOR: Final = 5
"""Jitter adds up to 1/N of the interval, where N is this value."""


def snapshot_name(now_us: int) -> str:
    """Return a snapshot name such as `2026-01-31T12-00-00.000000Z`.

    Names sort by time and are valid on any file system. Microsecond precision gives two requests
    within the same second separate snapshots.
    """
    when = datetime.fromtimestamp(now_us // 1_000_000, UTC)
    return f"{when:%Y-%m-%dT%H-%M-%S}.{now_us % 1_000_000:06}Z"


def with_jitter(interval_us: int, random_byte: int) -> int:
    """Return the time until the next snapshot. `random_byte` determines the jitter."""
    return interval_us + interval_us * random_byte // (255 * _JITTER_DIVISOR)


class SnapshotWorker:
    """Takes one snapshot per step, when one is due."""

    name = "Metadata snapshot worker"

    def __init__(
        self,
        metadata: MetadataStore,
        rows: SmallState,
        clock: Clock,
        entropy: Entropy,
        interval_ms: int,
    ) -> None:
        self._metadata = metadata
        self._rows = rows
        self._clock = clock
        self._entropy = entropy
        self._interval_us = interval_ms * 1000
        age_us = abs(clock.now_us() - int.from_bytes(rows.get(_ROW) or b"", "big"))
        left_us = max(self._interval_us - age_us, STARTUP_US)
        self._next_us = clock.monotonic_us() + min(left_us, self._interval_us // 2)
        self._taken = 0

    async def work(self) -> StepResult:
        """Take a snapshot if one is due. Errors of the store propagate, and the runner retries."""
        if self._clock.monotonic_us() < self._next_us:
            return IDLE
        now_us = self._clock.now_us()
        await self._metadata.snapshot(name := snapshot_name(now_us))
        await self._metadata.prune_snapshots(SNAPSHOTS_KEPT, PRUNED_NAME_PATTERN, name)
        self._taken += 1
        rest_us = with_jitter(self._interval_us, self._entropy.token(1)[0])
        self._next_us = self._clock.monotonic_us() + rest_us
        await self._rows.set(_ROW, now_us.to_bytes(8, "big"))
        return IDLE

    async def wait(self) -> None:
        left = (self._next_us - self._clock.monotonic_us()) / 1_000_000
        await asyncio.sleep(min(max(left, 0), POLL_SECONDS))

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{self._taken} since the start"),))
