"""The short path of a PUT of one block on a single node.

The body is verified before anything is written. Its block then joins a batch with those of other
requests (`core/cluster/block/local_batches.py`), whose WAL record also has the version.

A conditional PUT shares only the append and the sync. A `DataWriter` commits its block, as it does
if the shared record was refused or the node has joined a cluster, and discards it after an error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from garage_lite.core.cluster.block.local_batches import LocalPut
from garage_lite.core.disk.replica import Guard
from garage_lite.core.ids import VersionId
from garage_lite.core.model.block_lists import BlockEntry
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.store.objects.hashing import LOOP_BYTES_MAX
from garage_lite.core.store.objects.one_block import BlockPut, WholeBody
from garage_lite.core.store.objects.writer import DataWriter, WriteFunction, block_rows
from garage_lite.core.table.preconditions import Checks, Precondition
from garage_lite.core.table.schema import Update


async def put_locally(body: WholeBody) -> ObjectVersion:
    """Store a complete body and commit its version. This must be the only node at the call."""
    put, storage = body.put, body.put.storage
    context, layout = storage.blocks.store.files.context, storage.tables.layout
    locked, write = layout.begin_write(), None
    try:
        if body.size <= LOOP_BYTES_MAX and context.io.compresses_quickly(body.size):
            local, digests = _prepare(put, body)
        else:
            local, digests = await context.compute(partial(_prepare, put, body))
        local.affinity = context.choice.affinity(put.data, body.size, is_kept=False)
        write = _Write(put, local)
        version = put.verified_version(body.size, digests)
        return await put.commit(version, write.commit, None, write.share)
    finally:
        try:
            body.release()
            if write is not None and (writer := write.uncommitted()) is not None:
                await asyncio.shield(storage.clean_up(writer))
        finally:
            layout.end_write(locked)


def _prepare(put: BlockPut, body: WholeBody) -> tuple[LocalPut, dict[str, bytes]]:
    """Hash, encrypt and compress the body. Return its block and its digests. Blocks."""
    storage = put.storage
    (block, parts), digests = body.hash()
    compress = storage.options.compress and put.cipher is None
    stored = storage.blocks.store.files.context.io.prepare(parts, compress=compress)
    page = [BlockEntry(sum(map(len, parts)), block)]
    rows = block_rows(put.request.bucket.id, put.data, page, body.size)
    return LocalPut(block, stored, rows, None, body.release), digests


class _Write:
    """The two ways in which `commit_version` can write the version of a block."""

    __slots__ = ("_is_committed", "_local", "_put", "_writer")

    def __init__(self, put: BlockPut, local: LocalPut) -> None:
        self._put = put
        self._local = local
        self._writer: DataWriter | None = None
        self._is_committed = False

    async def share(
        self, rows_at: Callable[[VersionTimestamp], Sequence[Update]], checks: Checks
    ) -> bool:
        """Implements `SharedWrite`."""
        local, storage, id_ = self._local, self._put.storage, VersionId(self._put.data)
        if local.staged is not None:
            return False
        local.owner_rows = lambda: rows_at(storage.tables.active.version_timestamp(0, id_))
        await storage.blocks.local_batches.write(local, checks)
        return local.staged is None

    async def commit(
        self,
        changes: Sequence[Update],
        guard: Guard | None,
        /,
        *,
        checks: Sequence[Precondition],
        by: WriteFunction | None = None,
    ) -> None:
        """Implements `CommitFunction`."""
        if self._local.staged is None:
            await self._put.storage.blocks.local_batches.write(self._local, tuple(checks))
        writer = self.uncommitted()
        assert writer is not None
        await writer.commit(changes, guard, checks=checks, by=by)
        self._is_committed = True

    def uncommitted(self) -> DataWriter | None:
        """Return the writer of a block that has left its batch and is not committed."""
        put, staged = self._put, self._local.staged
        if staged is None or self._is_committed:
            return None
        if self._writer is None:
            self._writer = put.storage.data_writer(put.request.bucket.id, put.data)
            self._writer.adopt(staged)
        return self._writer
