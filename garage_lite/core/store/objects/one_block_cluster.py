"""The short path of a cluster for objects of one block, which concurrent requests share.

    one thread job    digests, encryption and compression of a batch of bodies
    first message     the timestamp read, pending row, block, page and reference of each
    second message    the versions whose blocks are on a write quorum

A request whose body fails its digests is left out before anything is sent. From then on its
`DataWriter` commits it or rolls it back, as for a stream.

Bodies end at different times, so batches are formed by group commit. While the newest batch is in
progress, requests wait for it to end, unless they fill a batch or have waited `WAIT_SECONDS`. If
that batch needs a distant node, they wait only for its thread job.

A large block takes a while to reach a distant node. Its request therefore reads the timestamp in a
message of its own, and pipelines the version (`core/cluster/block/pipelined_commit.py`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Sequence
from functools import partial
from typing import Final

from garage_lite.core import tracing
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.sender import IN_REQUEST_BYTES_MAX
from garage_lite.core.cluster.block.service import ReferenceRow
from garage_lite.core.cluster.block.shared_sender import SharedPut
from garage_lite.core.cluster.table.batching import Batcher
from garage_lite.core.cluster.table.quorum_io import may_concern_one_row
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.limits import SHARED_PUT_BYTES_MAX, SHARED_PUTS_MAX
from garage_lite.core.model.block_lists import BlockEntry
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import bucket_of
from garage_lite.core.store.objects.hashing import LOOP_BYTES_MAX
from garage_lite.core.store.objects.one_block import WholeBody
from garage_lite.core.store.objects.writer import DataWriter, Storage, WriteFunction
from garage_lite.core.table.preconditions import Checks, Precondition, PreconditionKind
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TaskSet, cancel_and_wait
from garage_lite.core.wire.mux import NARROW_WINDOW_BYTES

WAIT_SECONDS: Final = 0.1
"""The longest wait for an earlier batch, which a slow disk or a frozen node may hold up."""


class _Request:
    """One PUT on its way through a batch."""

    def __init__(self, body: WholeBody, writer: DataWriter) -> None:
        loop = asyncio.get_running_loop()
        self.body = body
        self.writer = writer
        self.prefix = body.put.prefix
        self.sent: asyncio.Future[ObjectVersion] = loop.create_future()
        """Resolved when the body is verified and its block is about to be sent."""
        self.stored: asyncio.Future[int | None] = loop.create_future()
        """See `SharedPut.done`."""
        self.reads_clock = False
        """Whether the first message reads the newest timestamp."""
        self.is_pipelined = False


_Prepared = tuple[BlockEntry, StoredBlock, dict[str, bytes]]
"""A block, its stored form and the digests of its body."""


class ClusterPuts:
    """The batches of one coordinator."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._sender = storage.blocks.shared_sender()
        self._waiting: list[_Request] = []
        self._waiting_bytes = 0
        self._timer: asyncio.Handle | None = None
        self._newest: set[_Request] = set()
        """The requests of the newest batch for which the next one waits."""
        self._is_near = False
        """Whether the last batch needed no distant node."""
        self._batches = TaskSet()
        self._versions = Batcher(self._write_versions)

    async def put(self, body: WholeBody) -> ObjectVersion:
        """Store a complete body and commit its version. Raises the errors of `Objects.put`."""
        put = body.put
        request = _Request(body, self._storage.data_writer(put.request.bucket.id, put.data))
        above = None
        if put.request.guard is None:
            is_large = body.size > IN_REQUEST_BYTES_MAX
            request.is_pipelined = is_large and not self._sender.is_near((), [request.prefix])
            request.reads_clock = not request.is_pipelined and self._expects_clock(request.prefix)
            above = asyncio.create_task(self._newest_clock(request))
        self._join(request)
        async with request.writer:
            try:
                return await put.commit(await request.sent, partial(self._commit, request), above)
            except BaseException:
                await cancel_and_wait(above)
                raise
            finally:
                self._leave([request])

    # --- forming batches

    def _join(self, request: _Request) -> None:
        if tracing.current() is not None:  # Its spans are complete only in a batch of its own.
            self._batches.spawn(self._run([request]))
            return
        # Many more narrow streams than wide ones may be in flight to a node.
        bytes_max = SHARED_PUT_BYTES_MAX if self._is_near else NARROW_WINDOW_BYTES
        if self._waiting and self._waiting_bytes + request.body.size > bytes_max:
            self._start()
        self._waiting.append(request)
        self._waiting_bytes += request.body.size
        if len(self._waiting) >= SHARED_PUTS_MAX or 2 * request.body.size > bytes_max:
            self._start()
        elif self._timer is None:
            loop = asyncio.get_running_loop()
            wait = partial(loop.call_later, WAIT_SECONDS) if self._newest else loop.call_soon
            self._timer = wait(self._start)

    def _leave(self, requests: Sequence[_Request]) -> None:
        """Stop waiting for these requests."""
        if self._newest:
            self._newest.difference_update(requests)
            if self._waiting and not self._newest:
                self._start()

    def _start(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        batch, self._waiting, self._waiting_bytes, self._timer = self._waiting, [], 0, None
        self._newest = {request for request in batch if not request.sent.done()}
        self._batches.spawn(self._run(batch))

    # --- the first message

    async def _run(self, batch: list[_Request]) -> None:
        try:
            if puts := await self._verified_puts(batch):
                await self._sender.put(puts)
        except Exception as error:
            _fail_unresolved(batch, error)
        except asyncio.CancelledError:
            _fail_unresolved(batch, Unavailable())
            raise
        finally:
            for request in batch:
                request.body.release()

    async def _verified_puts(self, batch: list[_Request]) -> list[SharedPut]:
        """Hash the bodies, and return the puts of those that are valid and still wanted."""
        batch = [request for request in batch if not request.sent.done()]
        files = self._storage.blocks.store.files
        largest = max((request.body.size for request in batch), default=0)
        if largest <= LOOP_BYTES_MAX and files.context.io.compresses_quickly(largest):
            prepared = self._prepare(batch)
        else:
            loop = asyncio.get_running_loop()
            prepared = await loop.run_in_executor(self._storage.pool, self._prepare, batch)
        blocks: list[BlockHash] = [entry.hash for entry, _, _ in prepared]
        self._is_near = self._sender.is_near(blocks, [request.prefix for request in batch])
        puts = []
        for request, (entry, stored, digests) in zip(batch, prepared, strict=True):
            if request.sent.done():
                continue
            try:
                version = request.body.put.verified_version(request.body.size, digests)
            except Exception as error:  # Each front end has its own classes.
                # The traceback would keep all blocks of the batch in a reference cycle.
                request.sent.set_exception(error.with_traceback(None))
            else:
                puts.append(self._shared_put(request, entry, stored))
                request.sent.set_result(version)
        # A compare-and-set may take many rounds.
        self._leave([one for one in batch if not self._is_near or one.body.put.request.guard])
        return puts

    def _prepare(self, batch: Sequence[_Request]) -> list[_Prepared]:
        """Hash, encrypt and compress the bodies. Blocks."""
        io, prepared = self._storage.blocks.store.files.context.io, []
        for request in batch:
            (name, parts), digests = request.body.hash()
            compress = self._storage.options.compress and request.body.put.cipher is None
            entry = BlockEntry(sum(map(len, parts)), name)
            prepared.append((entry, io.prepare(parts, compress=compress), digests))
        return prepared

    def _shared_put(self, request: _Request, entry: BlockEntry, stored: StoredBlock) -> SharedPut:
        page, reference, pending = request.writer.add_sent_block(
            entry, request.body.size, request.stored
        )
        return SharedPut(
            entry.hash,
            stored,
            ReferenceRow(reference.key, reference.value, page.key),
            (page, pending),
            request.prefix if request.reads_clock else None,
            request.stored,
        )

    def _expects_clock(self, prefix: bytes) -> bool:
        """A recovering node counts for the block's quorum but not for that of the timestamp."""
        tables = self._storage.tables
        is_replica = self._storage.node in tables.active.replicas(prefix)
        return not is_replica or tables.rows.can_serve(prefix)

    async def _newest_clock(self, request: _Request) -> int:
        if request.reads_clock and (clock := await asyncio.shield(request.stored)) is not None:
            return clock
        return await self._storage.tables.clock_to_exceed(request.prefix)

    # --- the second message

    def _commit(
        self,
        request: _Request,
        changes: Sequence[Update],
        guard: Guard | None,
        /,
        *,
        checks: Sequence[Precondition],
        by: WriteFunction | None = None,
    ) -> Awaitable[None]:
        if by is None and not request.is_pipelined:
            by = self._write_version
        return request.writer.commit(changes, guard, checks=checks, by=by)

    async def _write_version(
        self, changes: Sequence[Update], guard: Guard | None, /, *, checks: Sequence[Precondition]
    ) -> None:
        """Write a version together with the others that are ready, or else alone."""
        if guard is None and tracing.current() is None:
            # A replica also rejects the version of an aborted upload by its fence.
            shared = tuple(one for one in checks if one.kind is not PreconditionKind.NOT_ABORTED)
            if await self._versions.join((bucket_of(changes[0].key), shared), changes):
                return
        await self._storage.tables.write(changes, guard, checks=checks)

    async def _write_versions(
        self, key: tuple[BucketId, Checks], writes: list[Sequence[Update]]
    ) -> bool:
        """Make several writes as one, and return whether that worked."""
        tables, (_, checks) = self._storage.tables, key
        if len(writes) == 1 or tables.single_node:
            return False
        try:
            await tables.write([row for rows in writes for row in rows], checks=checks)
        except GarageLiteError as error:
            if may_concern_one_row(error):
                return False
            raise
        return True


def _fail_unresolved(batch: Sequence[_Request], error: Exception) -> None:
    for request in batch:
        if not request.sent.done():
            request.sent.set_exception(error)
        elif request.writer.size and not request.stored.done():
            request.stored.set_exception(error)
