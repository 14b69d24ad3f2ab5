"""Stores the blocks of concurrent requests together, on a single node.

    one thread job appends and syncs the blocks -> one WAL record has the rows of all requests

Most of the cost of a small block is per batch rather than per block. Requests that arrive while a
batch is being written therefore form the next one. Nothing waits for a timer.

A request whose rows can't be in the shared record gets its block back as a `StagedBatch` of its
own. This module must not know what the rows mean.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.staging import StagedBatch
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.batching import BATCH_SIZE_MAX
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.block.space import BATCH_ROOM_FACTOR
from garage_lite.core.errors import BucketClosing, CallerError, DamagedRow, DiskFull
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.table.preconditions import Checks
from garage_lite.core.table.schema import Update
from garage_lite.core.tracing import current

BATCH_BYTES_MAX: Final = MIB
"""A batch of this size starts at once, so few bodies keep their memory while another one waits."""
_NOTHING: Final = StoredBlock(False, ())


@dataclass(eq=False, slots=True)
class LocalPut:
    """One request's block. Its owner must hold the ack lock of a single node's layout."""

    block: BlockHash
    stored: StoredBlock
    block_rows: Sequence[Update]
    """The page and the reference."""
    affinity: Affinity | None
    release: Callable[[], None]
    """Called once the block's buffers are free."""
    owner_rows: Callable[[], Sequence[Update]] | None = None
    """Returns the other rows of the write, just before it. None if the caller must commit them."""
    staged: StagedBatch | None = None
    """The block, if it was not committed. The caller must commit or discard it."""
    error: BaseException | None = None
    waiter: asyncio.Future[None] | None = None
    has_ended: bool = False


@dataclass(eq=False, slots=True)
class _Batch:
    key: Hashable
    checks: Checks
    puts: dict[BlockHash, LocalPut] = field(default_factory=dict)
    size: int = 0
    task: asyncio.Task[None] | None = None


class LocalBatches:
    """Forms a batch of the puts that have the same preconditions and go to the same disk."""

    def __init__(self, store: BlockStore, layout: ClusterLayout) -> None:
        self._store = store
        self._layout = layout
        self._open: dict[Hashable, _Batch] = {}
        self._running: Counter[Hashable] = Counter()
        """Bounded by the number of requests, because each waits for the end of its batch."""

    async def write(self, put: LocalPut, checks: Checks) -> None:
        """Sync the block, and either commit it with `owner_rows` or leave it in `staged`.

        Raises the errors of `Replica.apply` and `PackWrite`; `staged` may be set then too. A
        cancelled caller first waits for its batch. Its rows are left out unless it is too late.
        """
        loop, cancelled = asyncio.get_running_loop(), None
        self._add(put, checks)
        while not put.has_ended:
            put.waiter = loop.create_future()
            try:
                await put.waiter
            except asyncio.CancelledError as error:
                put.owner_rows, cancelled = None, error
        failure, put.error = cancelled or put.error, None
        if failure is not None:
            try:
                raise failure
            finally:
                del failure, cancelled  # They would form a cycle with this frame.

    def _add(self, put: LocalPut, checks: Checks) -> None:
        key, size = self._key(put, checks), put.stored.size
        batch = self._open.get(key)
        if batch is not None and (
            put.block in batch.puts
            or not self._store.files.space.fits(BATCH_ROOM_FACTOR * (batch.size + size))
        ):
            self._close(batch)
            batch = None
        if batch is None:
            batch = self._open[key] = _Batch(key, checks)
        batch.puts[put.block] = put
        batch.size += size
        if len(batch.puts) >= BATCH_SIZE_MAX or batch.size >= BATCH_BYTES_MAX:
            self._close(batch)
        elif key not in self._running:
            self._start(batch)

    def _key(self, put: LocalPut, checks: Checks) -> Hashable:
        """Return the put itself if it must be alone."""
        if current() is not None:
            return put  # A trace shows the work of one request.
        files = self._store.files
        if put.affinity is None:
            return checks
        if files.index.location(put.block) is not None:
            return put  # Its record is checked first, and that disk may be slow.
        return checks, *files.context.choice.order(put.affinity)[:1]

    def _close(self, batch: _Batch) -> None:
        """Add no more puts to a batch, and start it."""
        if self._open.get(batch.key) is batch:
            del self._open[batch.key]
        self._start(batch)

    def _start(self, batch: _Batch) -> None:
        if batch.task is None:
            self._running[batch.key] += 1
            batch.task = asyncio.create_task(self._run(batch))
            batch.task.add_done_callback(partial(self._end, batch))

    def _end(self, batch: _Batch, task: asyncio.Task[None]) -> None:
        self._close(batch)
        self._running[batch.key] -= 1
        if not self._running[batch.key]:
            del self._running[batch.key]
        if (waiting := self._open.get(batch.key)) is not None:
            self._start(waiting)
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        for put in batch.puts.values():
            waiter, put.has_ended, put.error = put.waiter, True, put.error or error
            put.owner_rows, put.stored = None, _NOTHING  # The former refers to the put.
            if waiter is not None and not waiter.done():
                waiter.set_result(None)
        batch.task = None

    async def _run(self, batch: _Batch) -> None:
        self._close(batch)
        puts = list(batch.puts.values())
        try:
            await self._store_together(puts, batch.checks)
        except DiskFull:
            if len(puts) == 1:
                raise
            for put in puts:  # The smaller ones may fit.
                if put.staged is not None:
                    put.staged.close()
                    put.staged = None
                try:
                    await self._store_together([put], batch.checks)
                except Exception as error:
                    put.error = error

    async def _store_together(self, puts: Sequence[LocalPut], checks: Checks) -> None:
        """Raises DiskFull only if the blocks were not appended."""
        staged, uncommitted = StagedBatch(self._store, self._layout), puts
        try:
            await staged.add_synced(
                [(put.block, put.stored, put.block_rows) for put in puts], puts[0].affinity
            )
            for put in puts:
                put.stored = _NOTHING
                put.release()
            if await self._commit(staged, puts, checks):
                uncommitted = ()
        finally:
            for put in uncommitted:
                put.staged = put.staged or staged.split_off(put.block, put.block_rows)
            staged.close()

    async def _commit(self, staged: StagedBatch, puts: Sequence[LocalPut], checks: Checks) -> bool:
        """Write the rows of the puts that can share a record, and return whether that succeeded."""
        tables, rows = self._store.tables, list[Update]()
        for put in puts:
            if put.owner_rows is not None and tables.single_node:
                rows += put.owner_rows()
            else:
                put.staged = staged.split_off(put.block, put.block_rows)
        try:
            if rows:
                await tables.write([*staged.rows(), *rows], checks=checks)
        except CallerError, BucketClosing, DamagedRow, DiskFull:
            return False  # Nothing was written. Each caller writes alone, and gets its own error.
        return True
