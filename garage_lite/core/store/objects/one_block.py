"""Stores the content of a PUT in blocks, by a short path if it fits one block.

A body that may fit is read whole, under the memory budget. It continues as a stream (`writer.py`)
if it turns out to be longer, or if its client is slow while other requests wait for memory.

This module must not know how a single node or a cluster stores the block.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

from garage_lite.core.block.chunker import Chunker
from garage_lite.core.ids import DataId
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.ports import Buffer
from garage_lite.core.store.objects.checksums import MD5, digests_of_parts
from garage_lite.core.store.objects.commit import CommitFunction, SharedWrite, commit_version
from garage_lite.core.store.objects.hashing import HashedBlock, hash_block
from garage_lite.core.store.objects.quotas import Reservation
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.objects.sse_c import SseCipher
from garage_lite.core.store.objects.writer import DataWriter, Storage


class BlockPut(NamedTuple):
    """A PUT that is too large to be inline."""

    storage: Storage
    request: PutRequest
    data: DataId
    cipher: SseCipher | None
    quota: Reservation | None
    describe: Callable[[int, bytes, Checksum | None], ObjectVersion]
    """Returns the version for a size, an MD5 and a checksum."""

    @property
    def prefix(self) -> bytes:
        return object_prefix(self.request.bucket.id, self.request.key)

    def verified_version(self, size: int, digests: Mapping[str, bytes]) -> ObjectVersion:
        """Return the version of the complete body. Raises the errors of `Body.finish`."""
        return self.describe(size, digests[MD5], self.request.body.finish(size, digests))

    async def commit(
        self,
        version: ObjectVersion,
        commit: CommitFunction,
        above: asyncio.Task[int] | None,
        shared: SharedWrite | None = None,
    ) -> ObjectVersion:
        """Make the version current. See `commit_version`."""
        request = self.request
        return await commit_version(
            self.storage,
            request.bucket,
            request.key,
            version,
            commit=commit,
            condition=request.guard,
            above=above,
            reservation=self.quota,
            shared=shared,
        )


class WholeBody:
    """A complete body that fits one block. It counts against the memory budget until `release`."""

    __slots__ = ("_detached", "_parts", "put", "size")

    def __init__(self, put: BlockPut, parts: list[Buffer], size: int, detached: int) -> None:
        self.put = put
        self.size = size
        self._parts = parts
        self._detached = detached

    def hash(self) -> tuple[HashedBlock, dict[str, bytes]]:
        """Return the body as a block, encrypted if requested, and the body's digests.

        Call it once, on any thread.
        """
        parts, self._parts = self._parts, []
        digests = digests_of_parts(parts, self.put.request.body.digests)
        return hash_block(parts, 0, self.put.cipher), digests

    def release(self) -> None:
        """Return the body's memory to the budget. Further calls do nothing."""
        detached, self._detached = self._detached, 0
        if detached:
            self.put.storage.budget.release_detached(detached)


class BodyBuffer:
    """The first block of a body and its share of the memory budget."""

    def __init__(self, put: BlockPut) -> None:
        self.put = put
        self.size = 0
        self._chunker = Chunker(put.storage.options.block_bytes + 1)
        self._memory = put.storage.budget.reservation(self._let_go)
        self._writer: DataWriter | None = None
        """Set once the body is a stream. The writer then owns `_memory`."""
        self.has_ended = False

    async def read(self, chunks: list[bytes]) -> bool:
        """Read the body, which begins with `chunks`, and return whether all of it is here.

        Otherwise `chunks` holds what has been read but not buffered.
        """
        body, limit = self.put.request.body, self.put.storage.options.block_bytes
        expected = limit if body.size is None else body.size
        if expected > limit:
            return False
        while chunk := chunks.pop(0) if chunks else await body.read():
            if self._writer is not None or self.size + len(chunk) > limit:
                chunks.insert(0, chunk)
                return False
            await self._memory.acquire(len(chunk), expected - self.size)
            self._add(chunk)
            del chunk  # A stalled client must not keep it in memory.
        self.has_ended = True
        return self._writer is None

    def _add(self, chunk: bytes) -> None:
        self.size += len(chunk)
        (self._writer or self._chunker).feed(chunk)

    def _let_go(self) -> None:
        if self.size:
            self.writer().cut()

    def writer(self) -> DataWriter:
        """Return the writer that continues with the buffered bytes. It must be entered."""
        if self._writer is None:
            put, body = self.put, self.put.request.body
            self._writer = put.storage.data_writer(
                put.request.bucket.id, put.data, body.digests, put.cipher, size=body.size
            )
            self._writer.take_over(self._memory, self._chunker.cut())
        return self._writer

    def seal(self) -> WholeBody:
        """Return the complete body, which takes over the memory."""
        detached = self._memory.detach(self.size)
        self._memory.close()
        return WholeBody(self.put, self._chunker.cut(), self.size, detached)

    async def abandon(self) -> None:
        """Give up a body that could not be read."""
        if self._writer is None:
            self._memory.close()
        else:
            await asyncio.shield(self.put.storage.clean_up(self._writer))


ShortPath = Callable[[WholeBody], Awaitable[ObjectVersion]]
"""Hashes, stores and releases a whole body, and commits its version."""


async def put_in_blocks(
    put: BlockPut, chunks: list[bytes], short_path: Callable[[], ShortPath | None]
) -> ObjectVersion:
    """Store the body and commit its version. `chunks` is the part that has already been read.

    `short_path` returns the one that the present layout allows, if any.
    """
    content, storage = put.request.content, put.storage
    if (
        content is not None
        and (size := len(content)) <= storage.options.block_bytes
        and (put_whole := short_path()) is not None
        and storage.budget.try_detach(size)
    ):
        return await put_whole(WholeBody(put, [content], size, size))
    buffer = BodyBuffer(put)
    try:
        is_whole = await buffer.read(chunks)
    except BaseException:
        await buffer.abandon()
        raise
    if is_whole and (put_whole := short_path()) is not None:
        return await put_whole(buffer.seal())
    return await _put_stream(put, buffer.writer(), chunks, has_ended=buffer.has_ended)


async def _put_stream(
    put: BlockPut, writer: DataWriter, chunks: list[bytes], *, has_ended: bool
) -> ObjectVersion:
    async with put.storage.tables.prefetch_clock(put.prefix) as above, writer:
        while chunks:
            await writer.add(chunks.pop(0))
        while not has_ended and (chunk := await put.request.body.read()):
            await writer.add(chunk)
            del chunk  # A stalled client must not keep it in memory.
        digests = await writer.end()
        return await put.commit(put.verified_version(writer.size, digests), writer.commit, above)
