"""Brings forward the work that a clock which was ahead has scheduled for the distant future.

Each due time starts its full delay again. The clock may instead be behind now, as on a board that
has just started, so the worker first waits for an hour.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.limits import PENDING_LEASE_MS
from garage_lite.core.model.rowkeys import Table, local_row, queued_item_of
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS, TOMBSTONE_DELAY_MS
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

CHECK_SECONDS: Final = 3600
BATCH: Final = 96
_DELAYS_MS: Final = {
    Table.CASCADE: CASCADE_DELAY_MS,
    Table.RESYNC_DUE: 0,  # The block's entry has its deletion delay.
    Table.REF_CHECK: PENDING_LEASE_MS,
    Table.TOMBSTONE: TOMBSTONE_DELAY_MS,
}
"""The queues whose keys begin with a due time."""
_AHEAD_MS_MAX: Final = 2 * TOMBSTONE_DELAY_MS
"""A right clock schedules no entry of those queues further ahead."""


class FutureDateWorker:
    name = coded("worker.future_dates", "Future date worker")

    def __init__(
        self,
        store: BlockStore,
        trusted_now_ms: Callable[[], int | None],
        schedules: Sequence[Callable[[], Awaitable[None]]],
    ) -> None:
        """Each of `schedules` corrects a due time that is not in a queue."""
        self._store, self._trusted_now_ms, self._schedules = store, trusted_now_ms, schedules
        self._has_waited = False

    async def work(self) -> StepResult:
        if not self._has_waited or (now_ms := self._trusted_now_ms()) is None:
            return IDLE
        for table, delay_ms in _DELAYS_MS.items():
            start, due = (
                local_row(table, (1000 * (now_ms + ms)).to_bytes(8, "big"))
                for ms in (_AHEAD_MS_MAX, delay_ms)
            )
            for keys, values in self._store.tables.latest().scan(start, bytes((table + 1,))):
                if found := [*zip(keys, values, strict=True)][:BATCH]:
                    moved = [(due + queued_item_of(key), value) for key, value in found]
                    await self._store.write([*((key, b"") for key, _ in found), *moved])
                    return BUSY
        for correct in self._schedules:
            await correct()
        return IDLE

    async def wait(self) -> None:
        await asyncio.sleep(CHECK_SECONDS)
        self._has_waited = True

    def progress(self) -> WorkerProgress:
        return WorkerProgress()
