"""Reads the content of a version, block by block.

Block-list pages and part lists are read lazily, starting at the requested range. Memory use
therefore depends neither on the object's size nor on the position of the range. Two blocks are
prefetched, each by its own thread job, so one is read and one verified while a third is sent.

Each block is charged to the memory budget shared by all bodies. If other streams are waiting for
memory, a slow client's block is dropped and fetched again when the client continues. The more
streams are waiting, the sooner that happens. Of the streams that need a slow disk, only one at a
time holds memory.

An object of one block is read in one step, without a stream of spans, while few requests are in
flight.

A span is the requested byte range within one block. Spans are produced in order.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple, Protocol

from garage_lite.core.cluster.table.scan import Row
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.errors import (
    BlockMissing,
    ContentGone,
    DamagedRow,
    DiskNotResponding,
    DiskSlow,
    StorageFailed,
)
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    BlockEntry,
    PartEntry,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    after_prefix,
    end_of_page,
    inline_row,
    page_row,
    pages_prefix,
    part_list_row,
    part_lists_prefix,
)
from garage_lite.core.store.objects.memory_budget import RECLAIM_AFTER_S, Reservation
from garage_lite.core.store.objects.sse_c import ContentKey, CustomerKey, SseCipher, cipher_for
from garage_lite.core.store.objects.sse_s3 import content_key
from garage_lite.core.store.objects.writer import Storage

PIECE_BYTES: Final = 256 * 1024
"""Maximum bytes handed to a client at a time. Whatever waits for the client is a copy, so that its
block can be freed."""
_PIECE_BYTES_MIN: Final = 32 * 1024
_PIECES_BYTES: Final = 32 * PIECE_BYTES
"""Total size of the pieces, divided among all blocks in flight. A piece stays in memory for as long
as its client takes to receive it."""
_BLOCKS_IN_FLIGHT: Final = 3
"""Blocks per stream that are being fetched or sent. Two would not fill 50 Mbit/s on a 200 ms
link."""
_QUEUE_SECONDS: Final = 0.25
"""Time in which all waiting streams should get memory, even if every client is slow."""
_STEADY_BYTES: Final = 2 * 1024 * 1024
"""A client that has taken this much without a long pause is not slow. Socket buffers hold less."""
_CROWD_RESERVATIONS: Final = 512
"""Above this number of blocks in flight, the smallest piece is halved to save memory."""


def patience_seconds(waiters: int, blocks: int) -> float:
    """Return how long a stream may keep its blocks while its client accepts nothing.

    `waiters` streams are queued for a budget that has room for `blocks` blocks.
    """
    return _QUEUE_SECONDS * min(1.0, blocks / waiters)


class BlockSpan(NamedTuple):
    """The plaintext bytes [first, last) of a block that starts at `offset` within its data id."""

    data: DataId
    block: BlockEntry
    offset: int
    first: int
    last: int


class RowsGone(BlockMissing):
    """The version's pages or part lists are not there: it was removed, or they are damaged."""


class PartAtOffset(NamedTuple):
    """A part of a multipart version and its offset in the object."""

    part: PartEntry
    offset: int


async def parts_of(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int = 0
) -> AsyncIterator[PartAtOffset]:
    """Yield the parts of a multipart version in order, starting with the one that contains byte
    `start`."""
    seen, reached = False, start
    for key, value in [*_local_part_lists(storage, bucket, version, start)]:
        parts = decode_part_list(value)
        for placed in _with_offsets(parts, end_of_page(key), start):
            yield placed
        seen, reached = True, end_of_page(key)
    if seen and reached >= version.size:
        return
    name = version.part_lists_name
    first = part_list_row(bucket, version.id, name, end=reached + 1 if reached or seen else 0)
    end = after_prefix(part_lists_prefix(bucket, version.id, name))
    async for keys, values in storage.tables.scan(first, end):
        for key, value in zip(keys, values, strict=True):
            for placed in _with_offsets(decode_part_list(value), end_of_page(key), start):
                yield placed


def _with_offsets(parts: list[PartEntry], end: int, start: int) -> Iterator[PartAtOffset]:
    """Yield the parts of one part list that ends at object offset `end`, from byte `start` on."""
    offset = end - sum(part.size for part in parts)
    for part in parts:
        if offset + part.size > start or not start:
            yield PartAtOffset(part, offset)
        offset += part.size


def _local_part_lists(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int
) -> Iterator[Row]:
    """Yield the locally available part lists, like `_local_pages`."""
    reached, name = start, version.part_lists_name
    first = part_list_row(bucket, version.id, name, end=start + 1 if start else 0)
    for key, value in _local_rows(storage, first, part_lists_prefix(bucket, version.id, name)):
        parts = decode_part_list(value) if value else []
        if not parts or end_of_page(key) - sum(part.size for part in parts) > reached:
            return
        yield key, value
        reached = end_of_page(key)


def _local_rows(storage: Storage, first: bytes, prefix: bytes) -> Iterator[Row]:
    """Yield the rows of a list, from `first` on, that are stored locally or were prefetched with
    the version.

    Stop at a damaged row, because other replicas may still have it.
    """
    here = False
    try:
        for keys, values in storage.tables.durable().scan(first, after_prefix(prefix)):
            here = here or bool(keys)
            yield from zip(keys, values, strict=True)
    except DamagedRow, DiskNotResponding:
        return
    if not here:
        yield from (row for row in storage.tables.prefetched.first_rows(prefix) if row[0] >= first)


async def pages_of(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int = 0, start: int = 0
) -> AsyncIterator[tuple[int, list[BlockEntry]]]:
    """Yield the block-list pages of a data id in order, each with its plaintext start offset.

    Start with the page that contains byte `start`. `overhead` is the number of bytes that
    encryption adds to each block.
    """
    first = page_row(bucket, data, end=start + 1)
    async for keys, values in storage.tables.scan(first, after_prefix(pages_prefix(bucket, data))):
        for key, value in zip(keys, values, strict=True):
            blocks = decode_page(value)
            length = sum(block.size for block in blocks) - overhead * len(blocks)
            yield end_of_page(key) - length, blocks


async def _local_pages(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int, start: int
) -> AsyncIterator[tuple[int, list[BlockEntry]]]:
    """Like `pages_of`, but yield only locally available pages and stop at the first missing one.

    A page never changes while its version is live, and the caller has already established that it
    is. A local page therefore needs no quorum read.
    """
    reached = start
    first = page_row(bucket, data, end=start + 1)
    for key, value in _local_rows(storage, first, pages_prefix(bucket, data)):
        blocks = decode_page(value) if value else []
        offset = end_of_page(key) - sum(block.size - overhead for block in blocks)
        if offset > reached or not blocks:
            return
        yield offset, blocks
        reached = end_of_page(key)


async def data_spans(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int, start: int, end: int
) -> AsyncIterator[BlockSpan]:
    """Like `spans_of`, for one data id. Requires `start` < `end`. Raises RowsGone."""
    reached = start
    for pages in (_local_pages, pages_of):
        async for offset, blocks in pages(storage, bucket, data, overhead, reached):
            for block in blocks:
                last = offset + block.size - overhead
                if offset > reached:
                    raise RowsGone("a page of the object's block list is missing")
                if last > reached:
                    yield BlockSpan(data, block, offset, reached - offset, min(end, last) - offset)
                    reached = min(end, last)
                if reached >= end:
                    return
                offset = last
    raise RowsGone("the object's block list ends early")


async def spans_of(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int, end: int
) -> AsyncGenerator[BlockSpan]:
    """Yield the spans that make up the plaintext bytes [start, end) of a version."""
    overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
    if version.kind is VersionKind.BLOCKS:
        data = DataId(version.id)
        async for span in data_spans(storage, bucket, data, overhead, start, end):
            yield span
        return
    parts = _parts_within(storage, bucket, version, start, end)
    following = await anext(parts, None)
    while following is not None:
        (part, offset), following = following, await anext(parts, None)
        ahead = _prefetch_pages(storage, bucket, following.part.data) if following else None
        first, last = max(start - offset, 0), min(end - offset, part.size)
        try:
            async for span in data_spans(storage, bucket, part.data, overhead, first, last):
                yield span
            if ahead is not None:
                # if the prefetch failed, the part's own read reports the error
                await asyncio.wait([ahead])
        finally:
            if ahead is not None:
                ahead.cancel()


async def _parts_within(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int, end: int
) -> AsyncIterator[PartAtOffset]:
    """Yield the contiguous parts that overlap the bytes [start, end). Raises RowsGone."""
    reached = start
    async for placed in parts_of(storage, bucket, version, start):
        if placed.offset > reached:
            break
        if placed.offset + placed.part.size > reached:
            yield placed
            reached = placed.offset + placed.part.size
        if reached >= end:
            return
    raise RowsGone("the object's part list ends early")


def _prefetch_pages(storage: Storage, bucket: BucketId, data: DataId) -> asyncio.Task[None] | None:
    """Start prefetching the first block-list pages of a part, unless they are available locally.

    Without this, the connection would be idle for one round trip between any two parts.
    """
    prefix = pages_prefix(bucket, data)
    is_local = any(_local_rows(storage, prefix, prefix))

    async def read() -> None:
        keys, values = await anext(storage.tables.scan(prefix, after_prefix(prefix)), ([], []))
        storage.tables.prefetched.add(zip(keys, values, strict=True))

    task = None if is_local else storage.tables.active.read_ahead(read)
    if task is not None:
        task.add_done_callback(_retrieve_exception)
    return task


class _Fetch:
    """The fetch of one span. Its block is either in memory or still has to be fetched, possibly
    again."""

    def __init__(self, storage: Storage, span: BlockSpan, cipher: SseCipher | None) -> None:
        self._storage = storage
        self._span = span
        self._cipher = cipher
        self._position = span.first
        self.is_done = False
        """Whether the whole span has been returned."""
        self._content: memoryview | None = None
        self._was_dropped = False
        self._reservation = storage.budget.reservation(self.drop_block)
        self._prefetch_task: asyncio.Task[None] | None = None

    def prefetch(self) -> None:
        """Start fetching the block if memory is available now."""
        if self._reservation.try_acquire(self._span.block.size):
            self._prefetch_task = asyncio.create_task(self._load())
            self._prefetch_task.add_done_callback(_retrieve_exception)

    async def next_piece(self) -> bytes:
        """Return a copy of the next piece of the span, and close the fetch after the last one.

        asyncio keeps what it can't send at once, so a view would keep the whole block in memory.
        """
        if self._content is None:
            await self._get()
        assert self._content is not None
        count = self._storage.budget.reservation_count
        least = _PIECE_BYTES_MIN // 2 if count > _CROWD_RESERVATIONS else _PIECE_BYTES_MIN
        size = min(max(_PIECES_BYTES // count, least), PIECE_BYTES)
        view = self._content[self._position : min(self._span.last, self._position + size)]
        self._position += len(view)
        self.is_done = self._position == self._span.last
        if self.is_done:
            self.close()
        else:
            self._reservation.touch()
        return bytes(view)

    async def _get(self) -> None:
        if self._prefetch_task is not None:
            early, self._prefetch_task = self._prefetch_task, None
            with suppress(DiskSlow):
                await early
            if self._content is not None:
                return
        size = self._span.block.size
        if self._was_dropped:
            await self._reservation.acquire_again(size)
        else:
            await self._reservation.acquire(size, size)
        try:
            await self._load()
        except DiskSlow:
            storage = self._storage
            async with storage.blocks.store.files.slow_turn(self._span.block.hash, storage.budget):
                await self._reservation.acquire(size, size)
                await self._load(wait_if_slow=True)

    async def _load(self, *, wait_if_slow: bool = False) -> None:
        block = self._span.block.hash
        try:
            content = await self._storage.blocks.get(block, wait_if_slow=wait_if_slow)
        except DiskSlow:
            self._reservation.drop()
            raise
        _check_length(content, self._span.block)
        if self._cipher is not None:
            content = await asyncio.get_running_loop().run_in_executor(
                self._storage.pool, self._cipher.decrypt, content, self._span.offset
            )
        self._content = memoryview(content)
        self._reservation.touch()

    def drop_block(self) -> None:
        if self._content is not None:
            self._content = None
            self._was_dropped = True
            self._reservation.drop()

    def close(self) -> None:
        if self._prefetch_task is not None:
            self._prefetch_task.cancel()
            self._prefetch_task = None
        self._content = None
        self._reservation.close()


def _check_length(content: bytes, block: BlockEntry) -> None:
    if len(content) != block.size:
        raise StorageFailed("a block's length is not what the object's block list says")


def _retrieve_exception(task: asyncio.Task[None]) -> None:
    """Mark the task's exception as retrieved. If the client disconnected, nothing else awaits
    it."""
    if not task.cancelled():
        task.exception()


class ByteStream(Protocol):
    """An async iterator of byte chunks. It must be closed if it is not read to the end."""

    def __aiter__(self) -> AsyncIterator[bytes]: ...

    async def __anext__(self) -> bytes: ...

    async def aclose(self) -> None: ...


class ObjectStream:
    """An async iterator over the bytes [start, end) of a version. It must be closed.

    It may raise BlockMissing, BlockCorrupt or StorageFailed in mid-stream. The caller must then
    abort the response, because the bytes sent so far are not the whole object.
    """

    def __init__(
        self,
        storage: Storage,
        bucket: BucketId,
        version: ObjectVersion,
        start: int,
        end: int,
        key: ContentKey | None,
    ) -> None:
        self._storage = storage
        self._encryption = version.meta.encryption
        self._key = key
        self._lease = ExitStack()
        self._lease.enter_context(storage.blocks.leases.hold(bucket, version.id))
        self._spans = spans_of(storage, bucket, version, start, end)
        self._fetches: deque[_Fetch] = deque()
        self._next: bytes | None = None
        self._give_way: asyncio.Handle | None = None
        """The scheduled release of this stream's blocks, while it waits for its client."""
        self._loop = asyncio.get_running_loop()
        self._handed_at = 0.0
        self._steady_bytes = 0
        """Bytes that the client has taken since its last long pause."""
        self._left = self._unplanned = end - start
        """Bytes not yet returned, and the subset of them that no fetch covers yet."""

    async def begin(self) -> None:
        """Fetch the first chunk, so that an unreadable object is detected before the response
        starts.

        Raises Unavailable if the version was deleted since it was looked up.
        """
        try:
            await self._look_ahead()
            self._next = await self._fetches[0].next_piece()
        except RowsGone as error:
            await self.aclose()
            raise ContentGone from error
        except BaseException:
            await self.aclose()
            raise

    def __aiter__(self) -> ObjectStream:
        return self

    async def __anext__(self) -> bytes:
        if self._give_way is not None:
            self._cancel_give_way()
        if self._left <= 0:
            await self.aclose()
            raise StopAsyncIteration
        if self._loop.time() - self._handed_at >= RECLAIM_AFTER_S:
            self._steady_bytes = 0
        piece, self._next = self._next, None
        try:
            if piece is None:
                if self._fetches[0].is_done:
                    self._fetches.popleft()
                    await self._look_ahead()
                piece = await self._fetches[0].next_piece()
        except BaseException:
            await self.aclose()
            raise
        self._left -= len(piece)
        self._steady_bytes += len(piece)
        self._handed_at = self._loop.time()
        budget = self._storage.budget
        if self._steady_bytes < _STEADY_BYTES and budget.waiter_count:
            blocks = max(1, budget.total // self._storage.options.block_bytes)
            self._give_way = self._loop.call_later(
                patience_seconds(budget.waiter_count, blocks), self._on_client_slow
            )
        return piece

    def _on_client_slow(self) -> None:
        # If only the event loop was late, the consumer is already scheduled and cancels this.
        self._give_way = self._loop.call_soon(self._drop_blocks)

    def _drop_blocks(self) -> None:
        for fetch in reversed(self._fetches):
            if self._storage.budget.waiter_count:
                fetch.drop_block()

    def _cancel_give_way(self) -> None:
        if self._give_way is not None:
            self._give_way.cancel()
            self._give_way = None

    async def aclose(self) -> None:
        """Release all resources. May be called at any time and more than once."""
        self._cancel_give_way()
        for fetch in self._fetches:
            fetch.close()
        self._fetches.clear()
        self._next = None
        self._left = 0
        self._lease.close()
        await self._spans.aclose()

    async def _look_ahead(self) -> None:
        """Top up the queue of fetches in flight.

        A lone fetch runs in the consumer's task. A separate task would make reading a small object
        50% more expensive.
        """
        new = []
        while self._unplanned > 0 and len(self._fetches) < _BLOCKS_IN_FLIGHT:
            span = await anext(self._spans)
            self._unplanned -= span.last - span.first
            cipher = cipher_for(self._encryption, self._key, span.data)
            fetch = _Fetch(self._storage, span, cipher)
            self._fetches.append(fetch)
            new.append(fetch)
        if len(self._fetches) > 1:
            for fetch in new:
                fetch.prefetch()


async def read_version(
    storage: Storage,
    bucket: BucketId,
    version: ObjectVersion,
    start: int,
    end: int,
    key: CustomerKey | None = None,
) -> ByteStream:
    """Return a stream of the plaintext bytes [start, end) of a version.

    The caller must have validated the key with `sse_c.check_key`, and must close the stream if it
    does not read to the end. The first chunk has been fetched on return, so the first read cannot
    fail.
    """
    if version.kind is VersionKind.INLINE:
        return _LoadedStream((await read_inline(storage, bucket, version, key))[start:end])
    if start < end and (block := _only_block(storage, bucket, version)) is not None:
        loaded = await _read_only_block(storage, bucket, version, block, start, end)
        if loaded is not None:
            return loaded
    encryption = version.meta.encryption
    secret = await content_key(storage, encryption, key) if encryption else None
    stream = ObjectStream(storage, bucket, version, start, end, secret)
    if start < end:
        await stream.begin()
    else:
        await stream.aclose()
    return stream


def _only_block(storage: Storage, bucket: BucketId, version: ObjectVersion) -> BlockEntry | None:
    """Return the block of an unencrypted version that has only one, if its page is stored here."""
    if version.kind is not VersionKind.BLOCKS or version.meta.encryption:
        return None
    if version.size > storage.options.block_bytes:
        return None
    try:
        page = storage.tables.durable().get(page_row(bucket, DataId(version.id), end=version.size))
    except DamagedRow, DiskNotResponding:  # The general path asks the other replicas.
        return None
    blocks = decode_page(page) if page else []
    return blocks[0] if len(blocks) == 1 and blocks[0].size == version.size else None


async def _read_only_block(
    storage: Storage,
    bucket: BucketId,
    version: ObjectVersion,
    block: BlockEntry,
    start: int,
    end: int,
) -> ByteStream | None:
    """Read the bytes [start, end) of a version's only block, or return None if memory is short or
    its disk is slow.

    The result stays in memory until its client has taken it, so it counts as a piece.
    """
    budget = storage.budget
    if end - start > max(_PIECES_BYTES // 2 // (budget.reservation_count + 1), _PIECE_BYTES_MIN):
        return None
    reservation = budget.reservation(_keep_loading)
    try:
        if not reservation.try_acquire(block.size):
            reservation.close()
            return None
        with storage.blocks.leases.hold(bucket, version.id):
            content = await storage.blocks.get(block.hash, wait_if_slow=False)
        _check_length(content, block)
    except DiskSlow:
        reservation.close()
        return None
    except BaseException:
        reservation.close()
        raise
    reservation.drop()
    return _LoadedStream(content[start:end], reservation)


def _keep_loading() -> None:
    """Do nothing. The memory of a block that is being read is released when the read ends."""


@retries_slow_reads
async def read_inline(
    storage: Storage, bucket: BucketId, version: ObjectVersion, key: CustomerKey | None
) -> bytes:
    """Return the plaintext of an inline version. Raises Unavailable if it was just deleted."""
    content = await storage.tables.get(inline_row(bucket, version.id))
    if content is None:
        raise ContentGone
    if key is None and version.meta.encryption is None:
        return content
    secret = await content_key(storage, version.meta.encryption, key)
    cipher = cipher_for(version.meta.encryption, secret, DataId(version.id))
    return content if cipher is None else cipher.decrypt(content, 0)


class _LoadedStream:
    """A stream of content that is already in memory. It closes `reservation` when it ends."""

    def __init__(self, content: bytes, reservation: Reservation | None = None) -> None:
        self._content = content
        self._position = 0
        self._reservation = reservation

    def __aiter__(self) -> _LoadedStream:
        return self

    async def __anext__(self) -> bytes:
        piece = self._content[self._position : self._position + PIECE_BYTES]
        if not piece:
            await self.aclose()
            raise StopAsyncIteration
        self._position += len(piece)
        return piece

    async def aclose(self) -> None:
        self._content = b""
        if self._reservation is not None:
            self._reservation.close()
            self._reservation = None
