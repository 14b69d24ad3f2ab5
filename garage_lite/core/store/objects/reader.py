"""Reading the bytes of a version, block by block.

Pages and part lists are walked lazily and entered where the range begins, so neither the length
of an object nor where a range lies in it costs memory. Two blocks are fetched ahead. A block
counts against the budget of all bodies; while others wait for it, a client that is slow over a
block loses it, and it is read again when he comes back.

    span  a stretch of one block that is wanted, in order
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import ExitStack
from typing import Final, NamedTuple, Protocol

from garage_lite.core.cluster.table.prefetch import Row
from garage_lite.core.errors import BlockMissing, DamagedRow, StorageFailed, Unavailable
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model.block_lists import BlockEntry, PartEntry, decode_page, decode_part_list
from garage_lite.core.model.objects import Kind, ObjectVersion
from garage_lite.core.model.rowkeys import (
    after_prefix,
    end_of_page,
    inline_row,
    page_row,
    pages_prefix,
    part_list_row,
    part_lists_prefix,
)
from garage_lite.core.store.objects.sse_c import OVERHEAD, Cipher, CustomerKey, cipher_for
from garage_lite.core.store.objects.writer import Storage

PIECE_BYTES: Final = 256 * 1024
"""A client is given this much at a time; it is a copy, so that the block itself can go."""
_PIECE_BYTES_MIN: Final = 32 * 1024
_PIECES_BYTES: Final = 32 * PIECE_BYTES
"""Shared among all blocks under way: a piece stays for as long as its client is slow."""
_AHEAD: Final = 3
"""Blocks of one stream that are on their way or being sent: over a link of 200 ms two would not
fill 50 Mbit/s."""


class Span(NamedTuple):
    """The plain bytes [first, last) of a block that begins at `offset` of its data id."""

    data: DataId
    block: BlockEntry
    offset: int
    first: int
    last: int


class RowsGone(BlockMissing):
    """The version's pages or part lists are not there: it was removed, or they are damaged."""


class PlacedPart(NamedTuple):
    """A part of a multipart version and where it begins in the whole."""

    part: PartEntry
    offset: int


async def parts_of(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int = 0
) -> AsyncIterator[PlacedPart]:
    """The parts of a multipart version in order, from the one that holds byte `start` on."""
    seen, reached = False, start
    for key, value in [*_lists_here(storage, bucket, version, start)]:
        parts = decode_part_list(value)
        for placed in _placed(parts, end_of_page(key), start):
            yield placed
        seen, reached = True, end_of_page(key)
    if seen and reached >= version.size:
        return
    first = part_list_row(bucket, version.id, end=reached + 1 if reached or seen else 0)
    end = after_prefix(part_lists_prefix(bucket, version.id))
    async for keys, values in storage.tables.scan(first, end):
        for key, value in zip(keys, values, strict=True):
            for placed in _placed(decode_part_list(value), end_of_page(key), start):
                yield placed


def _placed(parts: list[PartEntry], end: int, start: int) -> Iterator[PlacedPart]:
    """The parts of a list that ends at byte `end` of the whole, from byte `start` on."""
    offset = end - sum(part.size for part in parts)
    for part in parts:
        if offset + part.size > start or not start:
            yield PlacedPart(part, offset)
        offset += part.size


def _lists_here(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int
) -> Iterator[Row]:
    """Part lists as `_pages_here`."""
    reached = start
    first = part_list_row(bucket, version.id, end=start + 1 if start else 0)
    for key, value in _rows_here(storage, first, part_lists_prefix(bucket, version.id)):
        parts = decode_part_list(value) if value else []
        if not parts or end_of_page(key) - sum(part.size for part in parts) > reached:
            return
        yield key, value
        reached = end_of_page(key)


def _rows_here(storage: Storage, first: bytes, prefix: bytes) -> Iterator[Row]:
    """The rows of a list, from `first` on, that are on this node or came with the version; none
    from where they can't be read: others may have them."""
    here = False
    try:
        for keys, values in storage.tables.durable().scan(first, after_prefix(prefix)):
            here = here or bool(keys)
            yield from zip(keys, values, strict=True)
    except DamagedRow:
        return
    if not here:
        yield from (row for row in storage.tables.carried.run(prefix) if row[0] >= first)


async def pages_of(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int = 0, start: int = 0
) -> AsyncIterator[tuple[int, list[BlockEntry]]]:
    """The pages of a data id in order, each with the plain offset where it begins, from the one
    that holds byte `start` on. `overhead`: what encryption adds to a block."""
    first = page_row(bucket, data, end=start + 1)
    async for keys, values in storage.tables.scan(first, after_prefix(pages_prefix(bucket, data))):
        for key, value in zip(keys, values, strict=True):
            blocks = decode_page(value)
            length = sum(block.size for block in blocks) - overhead * len(blocks)
            yield end_of_page(key) - length, blocks


async def _pages_here(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int, start: int
) -> AsyncIterator[tuple[int, list[BlockEntry]]]:
    """As `pages_of`, of those pages that are at hand; ends before the first that is not.

    A page never changes while its version lives, and that it lives is known already: a page that
    is here needs no other node's word.
    """
    reached = start
    first = page_row(bucket, data, end=start + 1)
    for key, value in _rows_here(storage, first, pages_prefix(bucket, data)):
        blocks = decode_page(value) if value else []
        offset = end_of_page(key) - sum(block.size - overhead for block in blocks)
        if offset > reached or not blocks:
            return
        yield offset, blocks
        reached = end_of_page(key)


async def data_spans(
    storage: Storage, bucket: BucketId, data: DataId, overhead: int, start: int, end: int
) -> AsyncIterator[Span]:
    """As `spans_of`, of one data id; `start` < `end`. Raises RowsGone."""
    reached = start
    for pages in (_pages_here, pages_of):
        async for offset, blocks in pages(storage, bucket, data, overhead, reached):
            for block in blocks:
                last = offset + block.size - overhead
                if offset > reached:
                    raise RowsGone("a page of the object's block list is missing")
                if last > reached:
                    yield Span(data, block, offset, reached - offset, min(end, last) - offset)
                    reached = min(end, last)
                if reached >= end:
                    return
                offset = last
    raise RowsGone("the object's block list ends early")


async def spans_of(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int, end: int
) -> AsyncGenerator[Span, None]:
    """The stretches of blocks that make up the plain bytes [start, end) of a version."""
    overhead = OVERHEAD if version.meta.encryption else 0
    if version.kind is Kind.BLOCKS:
        data = DataId(version.id)
        async for span in data_spans(storage, bucket, data, overhead, start, end):
            yield span
        return
    parts = _parts_within(storage, bucket, version, start, end)
    following = await anext(parts, None)
    while following is not None:
        (part, offset), following = following, await anext(parts, None)
        ahead = _ask_ahead(storage, bucket, following.part.data) if following else None
        first, last = max(start - offset, 0), min(end - offset, part.size)
        try:
            async for span in data_spans(storage, bucket, part.data, overhead, first, last):
                yield span
            if ahead is not None:
                await asyncio.wait([ahead])  # if it has failed, the part's own question says why
        finally:
            if ahead is not None:
                ahead.cancel()


async def _parts_within(
    storage: Storage, bucket: BucketId, version: ObjectVersion, start: int, end: int
) -> AsyncIterator[PlacedPart]:
    """Those that have some of the bytes [start, end), without a gap. Raises RowsGone."""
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


def _ask_ahead(storage: Storage, bucket: BucketId, data: DataId) -> asyncio.Task[None] | None:
    """Bring the first pages of a part to hand, unless they are: else the line would stand idle for
    a round trip between any two parts."""
    prefix = pages_prefix(bucket, data)
    if storage.tables.alone or any(_rows_here(storage, prefix, prefix)):
        return None

    async def ask() -> None:
        keys, values = await anext(storage.tables.scan(prefix, after_prefix(prefix)), ([], []))
        storage.tables.carried.take(zip(keys, values, strict=True))

    task = asyncio.create_task(ask())
    task.add_done_callback(_noticed)
    return task


class _Fetch:
    """One span on its way: its block in memory, or to be got (again)."""

    def __init__(self, storage: Storage, span: Span, cipher: Cipher | None) -> None:
        self._storage = storage
        self._span = span
        self._cipher = cipher
        self._content: memoryview | None = None
        self._hold = storage.budget.hold(self._let_go)
        self._early: asyncio.Task[None] | None = None

    def start_early(self) -> None:
        """Begin to read if there is memory for it now."""
        if self._hold.try_take(self._span.block.size):
            self._early = asyncio.create_task(self._load())
            self._early.add_done_callback(_noticed)

    async def pieces(self) -> AsyncGenerator[bytes, None]:
        position, last = self._span.first, self._span.last
        while position < last:
            if self._content is None:
                await self._get()
            assert self._content is not None
            share = max(_PIECES_BYTES // self._storage.budget.holds, _PIECE_BYTES_MIN)
            piece = bytes(self._content[position : min(last, position + min(share, PIECE_BYTES))])
            position += len(piece)
            if position == last:
                self.close()
            yield piece

    async def _get(self) -> None:
        if self._early is not None:
            early, self._early = self._early, None
            await early
            if self._content is not None:
                return
        size = self._span.block.size
        await self._hold.take(size, size)
        await self._load()

    async def _load(self) -> None:
        content = await self._storage.blocks.get(self._span.block.hash)
        if len(content) != self._span.block.size:
            raise StorageFailed("a block's length is not what the object's block list says")
        if self._cipher is not None:
            content = await asyncio.get_running_loop().run_in_executor(
                self._storage.pool, self._cipher.decrypt, content, self._span.offset
            )
        self._content = memoryview(content)
        self.moves()

    def moves(self) -> None:
        self._hold.moves()

    def _let_go(self) -> None:
        if self._content is not None:
            self._content = None
            self._hold.drop()

    def close(self) -> None:
        if self._early is not None:
            self._early.cancel()
            self._early = None
        self._content = None
        self._hold.close()


def _noticed(task: asyncio.Task[None]) -> None:
    """Nobody may be left to hear of a failure: the client went away."""
    if not task.cancelled():
        task.exception()


class ByteStream(Protocol):
    """Chunks of bytes, to be closed when they are not read to the end."""

    def __aiter__(self) -> AsyncIterator[bytes]: ...

    async def __anext__(self) -> bytes: ...

    async def aclose(self) -> None: ...


class ObjectStream:
    """The bytes [start, end) of a version: an async iterator of chunks, to be closed.

    Raises, in the middle if need be, BlockMissing, BlockCorrupt, StorageFailed: then the answer
    must be broken off, for what was sent is not the object.
    """

    def __init__(
        self,
        storage: Storage,
        bucket: BucketId,
        version: ObjectVersion,
        start: int,
        end: int,
        key: CustomerKey | None,
    ) -> None:
        self._storage = storage
        self._encryption = version.meta.encryption
        self._key = key
        self._lease = ExitStack()
        self._lease.enter_context(storage.blocks.leases.hold(bucket, version.id))
        self._spans = spans_of(storage, bucket, version, start, end)
        self._fetches: deque[_Fetch] = deque()
        self._pieces: AsyncGenerator[bytes, None] | None = None
        self._next: bytes | None = None
        self._left = self._unplanned = end - start
        """Bytes not given yet; those of them that are in no fetch."""

    async def begin(self) -> None:
        """Get the first chunk, so that what can't be read is known before anything is sent.

        Raises Unavailable where the version was removed since it was looked up.
        """
        try:
            self._next = await self._advance()
        except RowsGone as error:
            await self.aclose()
            raise Unavailable("the object just changed; try again") from error
        except BaseException:
            await self.aclose()
            raise

    def __aiter__(self) -> ObjectStream:
        return self

    async def __anext__(self) -> bytes:
        piece, self._next = self._next, None
        try:
            if piece is None:
                piece = await self._advance()
        except BaseException:
            await self.aclose()
            raise
        if piece is None:
            await self.aclose()
            raise StopAsyncIteration
        self._left -= len(piece)
        return piece

    async def aclose(self) -> None:
        """Let go of everything; may be called at any time, more than once."""
        for fetch in self._fetches:
            fetch.close()
        self._fetches.clear()
        self._next = None
        self._left = 0
        self._lease.close()
        pieces, self._pieces = self._pieces, None
        if pieces is not None:
            await pieces.aclose()
        await self._spans.aclose()

    async def _advance(self) -> bytes | None:
        while True:
            if self._pieces is not None:
                async for piece in self._pieces:
                    self._fetches[0].moves()
                    return piece
                self._fetches.popleft().close()
                self._pieces = None
            if self._left <= 0:
                return None
            await self._look_ahead()
            if not self._fetches:
                return None
            self._pieces = self._fetches[0].pieces()

    async def _look_ahead(self) -> None:
        """Fill up the fetches under way. One that is alone is read by who wants it: a task of its
        own would cost a small object half as much again."""
        new = []
        while self._unplanned > 0 and len(self._fetches) < _AHEAD:
            span = await anext(self._spans, None)
            if span is None:
                break
            self._unplanned -= span.last - span.first
            cipher = cipher_for(self._encryption, self._key, span.data)
            fetch = _Fetch(self._storage, span, cipher)
            self._fetches.append(fetch)
            new.append(fetch)
        if len(self._fetches) > 1:
            for fetch in new:
                fetch.start_early()


async def read_version(
    storage: Storage,
    bucket: BucketId,
    version: ObjectVersion,
    start: int,
    end: int,
    key: CustomerKey | None = None,
) -> ByteStream:
    """A stream of the plain bytes [start, end) of a version; close it if it is not read out.

    The key must fit (`encryption.check_key`). Nothing is left to fail at once when it returns:
    the first chunk is there.
    """
    if version.kind is Kind.INLINE:
        return _Once((await _inline(storage, bucket, version, key))[start:end])
    stream = ObjectStream(storage, bucket, version, start, end, key)
    if start < end:
        await stream.begin()
    else:
        await stream.aclose()
    return stream


async def _inline(
    storage: Storage, bucket: BucketId, version: ObjectVersion, key: CustomerKey | None
) -> bytes:
    content = await storage.tables.get(inline_row(bucket, version.id))
    if content is None:
        raise Unavailable("the object just changed; try again")
    cipher = cipher_for(version.meta.encryption, key, DataId(version.id))
    return content if cipher is None else cipher.decrypt(content, 0)


class _Once:
    """A stream of one chunk, or of none if it is empty."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    def __aiter__(self) -> _Once:
        return self

    async def __anext__(self) -> bytes:
        content, self._content = self._content, b""
        if not content:
            raise StopAsyncIteration
        return content

    async def aclose(self) -> None:
        self._content = b""
