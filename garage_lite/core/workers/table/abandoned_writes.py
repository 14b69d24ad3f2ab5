"""Cleans up the data of crashed writers: pending rows from an earlier run or with an expired lease.

In a cluster the data is first fenced on a quorum. If it was committed in the meantime, a replica
rejects the fence and the data is kept.

A node cleans up after its own earlier runs. Data left by other nodes is cleaned up by the first
replica of the row, once the lease has expired. This worker also removes uploads that were fenced
(the first step of an abort) but never removed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import CallerError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.ports import Clock
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.schema import Update
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 3600.0


class AbandonedWriteWorker:
    """Scans for abandoned writes at startup and every hour. `boot` identifies the current run of
    `node`."""

    name = "Lost upload worker"

    def __init__(self, tables: TableCoordinator, node: NodeId, boot: bytes, clock: Clock) -> None:
        self._tables = tables
        self._clock = clock
        self._node = node
        self._boot = boot
        self._removed_count = 0

    def is_abandoned(self, key: bytes, pending: Pending, now_ms: int) -> bool:
        if pending.state >= PendingState.DONE:
            return False
        if pending.state is PendingState.FENCED:
            return True
        if pending.writer == self._node and pending.boot != self._boot:
            return True
        return now_ms > pending.lease_until_ms and self._tables.is_first_replica(key)

    async def work(self) -> StepResult:
        now_ms = self._clock.now_ms()
        async for key, value in self._rows(Table.PENDING):
            pending = Pending.decode(value)
            if self.is_abandoned(key, pending, now_ms):
                fence = replace(pending, state=PendingState.FENCED).encode()
                removal = replace(pending, state=PendingState.REMOVED).encode()
                await self._abort(key, fence, removal, PreconditionKind.NOT_DONE)
        async for key, value in self._rows(Table.UPLOAD):
            upload = Upload.decode(value)
            removed = upload.after("remove") if upload.state is UploadState.FENCED else None
            if removed is not None:
                await self._abort(key, value, removed.encode(), PreconditionKind.NOT_COMPLETED)
        return IDLE

    async def _rows(self, table: Table) -> AsyncIterator[tuple[bytes, bytes]]:
        """Yield this node's rows of the table."""
        async for keys, values in RowScan(
            self._tables.durable().scan, bytes((table,)), bytes((table + 1,))
        ):
            for key, value in zip(keys, values, strict=True):
                yield key, value
            await asyncio.sleep(0)

    async def _abort(
        self, key: bytes, fence: bytes, removal: bytes, rule: PreconditionKind
    ) -> None:
        """Write the fence, and then the removal. What is not possible now waits for the next scan.

        If so many replicas reject either that no quorum is possible, the commit has won and this
        node drops its row.
        """
        check, guard = Precondition(rule, key), partial(self._tables.require_own, key)
        try:
            await self._tables.active.fence(Update(key, fence), check, guard)
            await self._tables.write([Update(key, removal)], checks=[check], deletes_only=True)
        except CallerError:
            await self._tables.rows.drop(key)
        except Unavailable as error:
            log.debug("lost data is left for later: %s", error)
        else:
            self._removed_count += 1

    async def wait(self) -> None:
        await asyncio.sleep(CHECK_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{self._removed_count} since the start"),))
