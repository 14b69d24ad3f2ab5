"""Runs the cascades of removed versions before they are due, if some node is short of space.

In a cluster, such a cascade waits `CASCADE_DELAY_MS`, because a read on another node announces
itself only after half that time. This worker asks instead of waiting:

1. A quorum read confirms the removal, so no later lookup finds the version.
2. Every node reports whether it is reading the version, and refuses to start a read of it after
   that (`core/cluster/block/read_leases.py`).
3. If no node is reading it, the cascade runs.

If a node cannot be asked, the cascade keeps its due time.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from garage_lite.core.cluster.block.read_leases import CHECKED_NAMES_MAX, ReadLeases
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import DamagedRow, Unavailable
from garage_lite.core.model import rowkeys
from garage_lite.core.model.rowkeys import CascadeKind, Table
from garage_lite.core.ports import Clock
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress
from garage_lite.core.workers.table.cascade import (
    RETRY_AFTER_US,
    CascadeAction,
    CascadeWorker,
    check_cause,
)

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 4.0
GRACE_US: Final = 5_000_000
"""Time for a read that has just looked the version up to take its lease."""
TAKEOVER_US: Final = 15_000_000
"""Further time that the first replica has to run a cascade before the other replicas do."""
BATCH_CASCADES: Final = min(64, CHECKED_NAMES_MAX)
"""Cascades that run concurrently. They take a quarter of a connection's RPC slots."""
_DELAY_US: Final = CASCADE_DELAY_MS * 1000


class EarlyCascadeWorker:
    """Passes over the cascades that wait for readers, one batch per step."""

    name = "Early cascade worker"

    def __init__(
        self, tables: TableCoordinator, cascades: CascadeWorker, leases: ReadLeases, clock: Clock
    ) -> None:
        self._tables = tables
        self._cascades = cascades
        self._leases = leases
        self._clock = clock
        self._scan_from = b""
        """The key at which the current pass continues, or b"" between passes."""
        self._completed_count = 0

    async def work(self) -> StepResult:
        now_us = self._clock.now_us()
        start, self._scan_from = self._scan_from, b""
        keys = self._waiting(start, now_us)
        if not keys or not await self._leases.is_any_node_short():
            return IDLE
        ready = [key for key in keys if self._is_ready(key, now_us)]
        verdicts = await gather_or_cancel(self._is_confirmed(key) for key in ready)
        confirmed = [key for key, verdict in zip(ready, verdicts, strict=True) if verdict]
        if confirmed:
            unread = await self._leases.close_to_readers([_name(key) for key in confirmed])
            await gather_or_cancel(self._run(key) for key in confirmed if _name(key) in unread)
        if _age_us(keys[-1], now_us) < GRACE_US:
            return IDLE
        self._scan_from = keys[-1] + b"\0"
        return BUSY

    def _waiting(self, start: bytes, now_us: int) -> list[bytes]:
        """Return the next cascades that wait for readers. Those due soon are left alone."""
        first, end = _first_key(now_us + RETRY_AFTER_US + 1), _first_key(now_us + _DELAY_US + 1)
        found: list[bytes] = []
        for keys, causes in self._tables.durable().scan(max(start, first), end):
            found += (
                key
                for key, cause in zip(keys, causes, strict=True)
                if rowkeys.table_of(cause) == Table.OBJECT
                and rowkeys.cascade_of(key)[2] in (CascadeKind.DATA, CascadeKind.PARTS)
            )
            if len(found) >= BATCH_CASCADES:
                break
        return found[:BATCH_CASCADES]

    def _is_ready(self, key: bytes, now_us: int) -> bool:
        takeover_us = 0 if self._cascades.is_first_replica(key) else TAKEOVER_US
        return _age_us(key, now_us) >= GRACE_US + takeover_us

    async def _is_confirmed(self, key: bytes) -> bool:
        try:
            return await check_cause(self._tables, key) is CascadeAction.DELETE
        except (Unavailable, DamagedRow) as error:
            log.debug("a cascade cannot run early: %s", error)
            return False

    async def _run(self, key: bytes) -> None:
        try:
            await self._cascades.complete(key)
        except (Unavailable, DamagedRow) as error:
            log.debug("an early cascade did not finish: %s", error)
        else:
            self._completed_count += 1

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{self._completed_count} since the start"),))


def _first_key(due_us: int) -> bytes:
    return rowkeys.local_row(Table.CASCADE, due_us.to_bytes(8, "big"))


def _name(key: bytes) -> bytes:
    return rowkeys.cascade_of(key)[1]


def _age_us(key: bytes, now_us: int) -> int:
    """Return the time since the version of a cascade was removed on this node."""
    return now_us - (rowkeys.due_us_of(key) - _DELAY_US)
