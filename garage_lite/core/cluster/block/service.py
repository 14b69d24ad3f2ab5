"""The RPC service through which peers store and read this node's blocks.

    block/put    [layout version, block, compressed, uncompressed size, stored size, references,
                 rows, background?, ticket | nil, block | nil, timed?] and, unless it has the
                 block, a stream with it in stored form -> nil if it is durable, or "staged";
                 if timed, [that, seconds since the block arrived, bytes in the backlog]
    block/put/many  see shared_service.py
    block/commit see replica_batches.py
    block/expect, block/fetch  see backlog.py
    block/refer  [layout version, references, rows, may pass the storage limit?]
                                        -> [whether the file is present, ...], one per reference
    block/get    [block, background?, refuse if the disk is slow?, forwarded?]
                                        -> stored size, and a stream: one byte (1 for a zstd
                                           frame, 0 for uncompressed), then the block
    block/has    [block, ...]           -> [whether the file is present, ...]
    block/sizes  [block, ...]           -> [stored size | nil, ...]
    block/need   [block, ...]           -> [BlockStatus, ...]
    block/check  block                  -> nil; the local file is read and verified

    reference = [block ref's row key, its value, key of the page that lists the block | nil]
    row = [key, value] of a block-list page or of pending data. These rows are written in one
          record with the references if the same nodes store both.

A block is verified before it is stored and before it is sent. A put appends and syncs the block,
and then writes its references, their companion rows and its index rows as one WAL record.
Concurrent puts share both syncs. The block comes first, because a reference without its block would
go unnoticed. If the record cannot be written, compaction reclaims the appended block. The scrub
finds the unreferenced blocks that a crash leaves. The block and the rows are durable when the
response is sent.

A put with a ticket may instead be staged: the block is appended, and the sync and the record wait
for a commit of many blocks.

References are usually written concurrently with the page that lists their block, which saves a
round trip. Each one is therefore recorded in REF_CHECK. See core/workers/block/orphan_refs.py for
why a crash cannot leave an orphan reference that is never found.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Coroutine, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack
from enum import IntEnum
from typing import Any, Final, NamedTuple

from garage_lite.core.block.format import StoredBlock, plain_size
from garage_lite.core.block.resync import ARRIVAL_US, BlockStatus, Row, resync_rows
from garage_lite.core.cluster.block.flow_control import ByteSemaphore
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.throttle import Throttle
from garage_lite.core.errors import (
    BlockCorrupt,
    BlockMissing,
    DiskSlow,
    InvalidArgument,
    NodeError,
    Unavailable,
)
from garage_lite.core.health.disks import MAY_TAKE_WRITES
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash, partition_of
from garage_lite.core.limits import (
    BLOCK_BYTES_MAX,
    KIB,
    MEMORY_BLOCKS_IN,
    MEMORY_BLOCKS_OUT,
    MIB,
    PENDING_LEASE_MS,
)
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import (
    Table,
    block_of,
    block_refs_prefix,
    ref_check_row,
    table_of,
)
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import IncomingStream, RpcReply, RpcRequest, extend_deadline
from garage_lite.core.ports import Buffer
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TimeSlice
lazy from garage_lite.core.cluster.block.replica_batches import ReplicaBatches

log = logging.getLogger(__name__)

PUT: Final = "block/put"
PUT_MANY: Final = "block/put/many"
COMMIT: Final = "block/commit"
REFER: Final = "block/refer"
EXPECT: Final = "block/expect"
FETCH: Final = "block/fetch"
GET: Final = "block/get"
HAS: Final = "block/has"
SIZES: Final = "block/sizes"
NEED: Final = "block/need"
CHECK: Final = "block/check"
STAGED: Final = "staged"

STALL_SECONDS: Final = 10.0
"""A stream that makes no progress for this long is aborted, which frees its memory."""
STALL_BACKGROUND_SECONDS: Final = 120.0
"""The stall timeout for background streams, which the peer may throttle to a low rate."""
BACKGROUND_BYTES_MAX: Final = 2 * MIB
"""The share of MEMORY_BACKGROUND for blocks that resync sends or receives. It is separate so that
throttled transfers do not delay client requests."""
PIECE_BYTES: Final = 64 * KIB
STORED_BYTES_MAX: Final = BLOCK_BYTES_MAX + 64 * KIB
REFERENCES_MAX: Final = 1024
BLOCKS_PER_REQUEST_MAX: Final = 1024
FORMER_OWNER_DELAY_US: Final = 60_000_000
"""Delay before a replica of only an older layout version fetches a block that was just referenced.
The block has its copies elsewhere, and the fetch is dropped if the layout change ends first."""
_REF_KEY_BYTES: Final = 2 + BLOCK_HASH_BYTES + 16
_PAGE_KEY_BYTES: Final = 2 + 32 + 16 + 8
_PENDING_KEY_BYTES: Final = 2 + 32 + 16
_COMPANION_ROWS: Final = (
    (Table.PAGE, _PAGE_KEY_BYTES),
    (Table.PENDING, _PENDING_KEY_BYTES),
)
"""The table and key length of each kind of row that may accompany references."""


class ReferenceRow(NamedTuple):
    """A block_ref row as it is sent between nodes."""

    key: bytes
    value: bytes
    page: bytes | None = None
    """Key of the page that is written concurrently, or None if the page already existed."""

    @property
    def block(self) -> BlockHash:
        return block_of(self.key)


class Expectation(IntEnum):
    """A replica's answer when it is to fetch a block from another one."""

    ACCEPTED = 0
    PRESENT = 1
    """It has the block already."""
    REFUSED = 2
    """Its backlog is full, it is not connected to the source, or its copy is damaged."""
    NO_ROOM = 3
    """It can't store blocks now, and perhaps not their references either."""


class BlockWithRows(NamedTuple):
    """What a replica stores of one put. Without `stored`, that is only `rows`."""

    block: BlockHash
    stored: StoredBlock | None
    references: Sequence[ReferenceRow]
    rows: Sequence[Update]


class BlockService:
    """Access to this node's blocks, by direct calls locally and by RPC for peers."""

    def __init__(self, store: BlockStore, layout: ClusterLayout, throttle: Throttle) -> None:
        self._store = store
        self._layout = layout
        self._throttle = throttle
        self.incoming = ByteSemaphore(MEMORY_BLOCKS_IN)
        self.outgoing = ByteSemaphore(MEMORY_BLOCKS_OUT)
        self.background = ByteSemaphore(BACKGROUND_BYTES_MAX)
        self.block_stored = asyncio.Event()
        """Set and immediately cleared whenever a block has been stored with its rows."""
        self.expected: dict[BlockHash, int] = {}
        """The stored sizes of the blocks in the backlog (see backlog.py)."""
        self._batches: ReplicaBatches | None = None
        self._closed = False

    def serve(self, endpoints: Endpoints) -> None:
        endpoints.serve(PUT, self._on_put)
        endpoints.serve(COMMIT, self._on_commit)
        endpoints.serve(REFER, self._on_refer)
        endpoints.serve(GET, self._on_get)
        endpoints.serve(HAS, self._on_has)
        endpoints.serve(SIZES, self._on_sizes)
        endpoints.serve(NEED, self._on_need)
        endpoints.serve(CHECK, self._on_check)

    async def close(self) -> None:
        """Commit the staged blocks, and stage no more."""
        self._closed = True
        if self._batches is not None:
            await self._batches.close()

    # --- storing

    @property
    def batches(self) -> ReplicaBatches:
        """The staged blocks. A single node never loads their module."""
        if self._batches is None:
            self._batches = ReplicaBatches(self._store, self._layout, self._announce_stored)
        return self._batches

    def is_disk_slow(self) -> bool:
        """Return whether a block would have to wait, because every disk that takes it is slow."""
        disks = [each.disk for each in self._store.files.directories]
        if not any(disk.is_slow for disk in disks):
            return False
        return {disk.is_slow for disk in disks if disk.state in MAY_TAKE_WRITES} == {True}

    def _announce_stored(self) -> None:
        self.block_stored.set()
        self.block_stored.clear()

    async def keep(
        self,
        block: BlockHash,
        stored: StoredBlock,
        references: Sequence[ReferenceRow],
        rows: Sequence[Update] = (),
        ticket: bytes | None = None,
        *,
        verify: bool,
    ) -> str | None:
        """Durably store the block, its references and `rows` on this node.

        With a ticket, they may only be staged, and the result is then STAGED.

        Raises DiskFull or StorageFailed. Raises BlockCorrupt, and stores nothing, if the content
        does not match the hash.
        """
        if ticket is None or self._closed:
            put = BlockWithRows(block, stored, references, rows)
            await self.keep_together([put], verify=verify)
            return None
        rows = [*self._rows(references), *rows]
        await _run_to_completion(self.batches.stage(ticket, block, stored, rows, verify=verify))
        return STAGED

    async def keep_together(self, puts: Sequence[BlockWithRows], *, verify: bool) -> None:
        """Like `keep`, with one sync and one record for all of the puts, or else for none."""
        await _run_to_completion(self._keep(puts, verify))

    async def _keep(self, puts: Sequence[BlockWithRows], verify: bool) -> None:
        store = self._store
        blocks = [(put.block, put.stored) for put in puts if put.stored is not None]
        async with store.locks.hold(*(block for block, _ in blocks)):
            rows = [row for put in puts for row in (*self._rows(put.references), *put.rows)]
            with store.files.begin_write() as write:
                if blocks:
                    affinity = store.affinity_of_rows(rows) or store.affinity_of(blocks[0][0])
                    await write.add_stored(blocks, verify=verify, affinity=affinity)
                try:
                    await self._write([*rows, *write.rows()])
                except NodeError:
                    for block, _ in blocks:
                        if store.files.has(block):
                            await store.queue_resync(block)
                    raise
            self._announce_stored()
            for block, stored, references, _ in puts:
                if stored and not self._any_live(references) and not store.local_state(block).live:
                    # An abort overtook these references, so they were already deleted when they
                    # arrived.
                    await store.queue_resync(block)

    async def keep_if_missing(self, block: BlockHash, stored: StoredBlock) -> None:
        """Durably store a verified block whose references have come before it."""
        await _run_to_completion(self._keep_if_missing(block, stored))

    async def _keep_if_missing(self, block: BlockHash, stored: StoredBlock) -> None:
        store = self._store
        async with store.locks.hold(block):
            if store.local_state(block).is_missing:
                affinity = store.affinity_of(block)
                await store.files.put_stored(block, stored, verify=False, affinity=affinity)

    def timed_response(self, result: Any, request: RpcRequest, read_at: float) -> list[Any]:
        """Add what a coordinator needs to measure its uplink (see `Forwarder.timed`).

        `read_at` is the event loop's time when the request's blocks had been read. They may have
        arrived earlier and waited for memory, which the disk frees. That is not the link's time.
        """
        stream, arrived = request.stream, read_at
        if isinstance(stream, IncomingStream) and stream.ended_at is not None:
            arrived = stream.ended_at
        seconds = float(asyncio.get_running_loop().time() - arrived)
        return [result, seconds, sum(self.expected.values())]

    def _any_live(self, references: Sequence[ReferenceRow]) -> bool:
        latest = self._store.tables.latest()
        found = [latest.get(reference.key) for reference in references]
        return any(row is not None and not BlockRef.decode(row).deleted for row in found)

    async def add_references(
        self,
        references: Sequence[ReferenceRow],
        companions: Sequence[Update] = (),
        over_limit: bool = False,
        *,
        fetch_rows: Sequence[Row] | None = None,
    ) -> list[bool]:
        """Durably store references and their `companions` rows, without the blocks.

        For each reference, return whether its block's file is present and safe from deletion. A
        missing block is queued to be fetched in case no put follows, by `fetch_rows` if given.
        """
        store = self._store
        now_us = store.clock.now_us()
        rows = [*self._rows(references), *companions]
        await store.replica.preload_references(rows)
        blocks, time_slice = sorted({reference.block for reference in references}), TimeSlice()
        for block in blocks:
            await time_slice.wait()
            if not store.is_known_present(block):
                stays = self._layout.node in self._layout.lookup.block_writers(partition_of(block))
                due_us = now_us + (ARRIVAL_US if stays else FORMER_OWNER_DELAY_US)
                rows += [Update(*row) for row in fetch_rows or resync_rows(block, due_us)]
        await self._write(rows, over_limit)
        missing = await self.unconfirmed(blocks)
        return [reference.block not in missing for reference in references]

    async def unconfirmed(self, blocks: Iterable[BlockHash]) -> list[BlockHash]:
        """Return those of the blocks, which have new references, that this node may not have."""
        store, time_slice, missing = self._store, TimeSlice(), []
        for block in dict.fromkeys(blocks):
            await time_slice.wait()
            # Once the lock is held, any earlier deletion has finished. A later one counts the new
            # rows.
            async with store.locks.hold(block):
                if not await store.files.confirm(block):
                    missing.append(block)
        return missing

    def _rows(self, references: Sequence[ReferenceRow]) -> list[Update]:
        due_us = self._store.clock.now_us() + PENDING_LEASE_MS * 1000
        rows: list[Update] = []
        for reference in references:
            rows.append(Update(reference.key, reference.value))
            if reference.page is not None:
                rows.append(Update(ref_check_row(due_us, reference.key), reference.page))
        return rows

    async def _write(self, rows: Sequence[Update], over_limit: bool = False) -> None:
        now_ms = self._store.clock.now_ms()
        await self._store.replica.apply(rows, now_ms, None, False, over_limit=over_limit)

    async def _on_put(self, request: RpcRequest) -> Any:
        match request.payload:
            case [
                int() as version,
                bytes() as name,
                bool() as compressed,
                int() as plain,
                int() as size,
                list() as sent,
                list() as companions,
                bool() as background,
                *more,
            ] if request.stream is not None or (len(more) > 1 and isinstance(more[1], bytes)):
                ticket = more[0] if more and _is_ticket(more[0]) else None
                block = read_block(name)
                references, rows = read_references(sent, block), read_companion_rows(companions)
            case _:
                raise InvalidArgument("a peer sent a malformed block message")
        if not (0 <= plain <= BLOCK_BYTES_MAX and 0 <= size <= STORED_BYTES_MAX):
            raise InvalidArgument("a peer sent a block that is too big")
        self._layout.refuse_stale(request.peer, version)
        semaphore = self.background if background else self.incoming
        async with semaphore.hold(plain + size if compressed else size):
            if request.stream is None:
                buffers = [more[1]]
            else:
                buffers = await self.receive(request.stream, size, background)
            stored = StoredBlock(compressed, buffers)
            if stored.size != size or plain_size(stored) != plain:
                raise BlockCorrupt(f"block {block.hex()} is not as long as announced")
            self._layout.refuse_stale(request.peer, version)
            read_at = asyncio.get_running_loop().time()
            result = await self.keep(block, stored, references, rows, ticket, verify=True)
        return self.timed_response(result, request, read_at) if more[2:3] == [True] else result

    async def _on_commit(self, request: RpcRequest) -> list[bool]:
        match request.payload:
            case [int() as version, list() as tickets, list() as awaited, *_] if len(
                awaited
            ) <= len(tickets) <= BLOCKS_PER_REQUEST_MAX and all(map(_is_ticket, tickets + awaited)):
                self._layout.refuse_stale(request.peer, version)
                durable = await self.batches.commit(tickets, awaited)
                self._layout.refuse_stale(request.peer, version)
                return durable
        raise InvalidArgument("a peer sent a malformed block message")

    async def receive(
        self, stream: AsyncIterator[Buffer], size: int, background: bool
    ) -> list[Buffer]:
        """Read a stream of exactly `size` bytes. Raises Unavailable if it stalls."""
        if isinstance(stream, IncomingStream):
            stream.expect_size(size)
        stall = _stall_seconds(background)
        pieces: list[Buffer] = []
        left = size
        try:
            async with asyncio.timeout(stall) as deadline:
                async for piece in stream:
                    left -= len(piece)
                    if left < 0:
                        break
                    pieces.append(piece)
                    if background:
                        deadline.reschedule(None)
                        await self._throttle.spend(len(piece))
                    extend_deadline(deadline, stall)
        except TimeoutError as error:
            raise Unavailable("a block transfer stalled") from error
        if left:
            raise BlockCorrupt("a block is not as long as announced")
        return pieces

    async def _on_refer(self, request: RpcRequest) -> list[bool]:
        match request.payload:
            case [int() as version, list() as sent, list() as companions, bool() as over_limit, *_]:
                self._layout.refuse_stale(request.peer, version)
                rows = read_companion_rows(companions)
                return await self.add_references(read_references(sent), rows, over_limit)
        raise InvalidArgument("a peer sent a malformed references message")

    # --- serving

    async def _on_get(self, request: RpcRequest) -> RpcReply:
        match request.payload:
            case [
                bytes() as name,
                bool() as background,
                bool() as may_refuse,
                bool() as is_forwarded,
                *_,
            ]:
                block = read_block(name)
            case _:
                raise InvalidArgument("a peer sent a malformed block request")
        size = self._store.files.stored_size(block)
        if size is None:
            await self._store.queue_if_missing(block)
            raise BlockMissing(f"block {block.hex()} is not on this node")
        is_throttled = background and not is_forwarded
        return RpcReply(size, self._content(block, size, background, may_refuse, is_throttled))

    async def _content(
        self, block: BlockHash, size: int, background: bool, may_refuse: bool, is_throttled: bool
    ) -> AsyncIterator[Buffer]:
        """Yield the compression flag and the verified block.

        If the reader stalls, the block is discarded to free its memory for other readers.
        """
        semaphore = self.background if background else self.outgoing
        files = self._store.files
        async with AsyncExitStack() as memory:
            await memory.enter_async_context(semaphore.hold(size))
            try:
                stored = await files.get_stored(block, wait_if_slow=False)
            except DiskSlow:
                if may_refuse:
                    raise
                await memory.aclose()
                async with files.slow_turn(block, semaphore):
                    await memory.enter_async_context(semaphore.hold(size))
                    stored = await files.get_stored(block)
            pieces = deque([bytes([stored.compressed]), *split_into_pieces(stored)])
            del stored
            loop = asyncio.get_running_loop()
            while pieces:
                piece = pieces.popleft()
                if is_throttled:
                    await self._throttle.spend(len(piece))
                timer = loop.call_later(_stall_seconds(background), pieces.clear)
                left = len(pieces)
                yield piece
                timer.cancel()
                if len(pieces) != left:
                    raise Unavailable("the block was not read in time")

    async def _on_has(self, request: RpcRequest) -> list[bool]:
        return [bool(await self._store.files.confirm(one)) for one in _blocks(request.payload)]

    async def _on_sizes(self, request: RpcRequest) -> list[int | None]:
        sizes = []
        for block in _blocks(request.payload):
            sizes.append(self._store.files.stored_size(block))
            await asyncio.sleep(0)  # Each lookup may need a disk seek.
        return sizes

    async def _on_need(self, request: RpcRequest) -> list[BlockStatus]:
        return [await self._store.status(block) for block in _blocks(request.payload)]

    async def _on_check(self, request: RpcRequest) -> None:
        (block,) = _blocks([request.payload])
        try:
            await self._store.files.get_stored(block)
        except BlockMissing, BlockCorrupt:
            await self._store.queue_if_missing(block)


async def _run_to_completion(work: Coroutine[Any, Any, None]) -> None:
    """Run `work` to completion even if the caller is canceled. A file stored without its references
    would be orphaned."""
    task = asyncio.create_task(work)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                continue
        if not task.cancelled() and (error := task.exception()) is not None:
            log.warning("a block of a cancelled request was not stored: %s", error)
        raise
    finally:
        del task  # with its error, it would keep this frame and the block in a cycle


def _stall_seconds(background: bool) -> float:
    return STALL_BACKGROUND_SECONDS if background else STALL_SECONDS


def split_into_pieces(stored: StoredBlock, size: int = PIECE_BYTES) -> Iterator[Buffer]:
    """Yield a block in pieces small enough for rate limiting, without copying."""
    for buffer in stored.buffers:
        view = memoryview(buffer)
        for at in range(0, len(view), size):
            yield view[at : at + size]


def _is_ticket(sent: Any) -> bool:
    return isinstance(sent, bytes) and len(sent) <= _PAGE_KEY_BYTES


def read_block(name: Any) -> BlockHash:
    if not isinstance(name, bytes) or len(name) != BLOCK_HASH_BYTES:
        raise InvalidArgument("a peer sent an invalid block hash")
    return BlockHash(name)


def _blocks(sent: Any) -> list[BlockHash]:
    if not isinstance(sent, list) or len(sent) > BLOCKS_PER_REQUEST_MAX:
        raise InvalidArgument("a peer asked for too many blocks at once")
    return [read_block(name) for name in sent]


def read_references(sent: list[Any], block: BlockHash | None = None) -> list[ReferenceRow]:
    """Parse and validate references from a peer, so that no other rows can be written this way.

    If `block` is given, all references must be to that block.
    """
    if len(sent) > REFERENCES_MAX:
        raise InvalidArgument("a peer sent too many references at once")
    found = []
    for one in sent:
        match one:
            case [bytes() as key, bytes() as value, (bytes() | None) as page]:
                reference = ReferenceRow(key, value, page)
            case _:
                raise InvalidArgument("a peer sent a malformed reference message")
        fits = len(key) == _REF_KEY_BYTES and key.startswith(block_refs_prefix(block_of(key)))
        if not fits or (block is not None and reference.block != block):
            raise InvalidArgument("a peer sent a row that does not reference its block")
        if page is not None and (len(page) != _PAGE_KEY_BYTES or table_of(page) != Table.PAGE):
            raise InvalidArgument("a peer sent an invalid page")
        BlockRef.decode(value)
        found.append(reference)
    return found


def read_companion_rows(sent: list[Any]) -> list[Update]:
    if len(sent) > REFERENCES_MAX:
        raise InvalidArgument("a peer sent too many rows at once")
    found: list[Update] = []
    for one in sent:
        match one:
            case [bytes() as key, bytes() as value] if (
                key and (table_of(key), len(key)) in _COMPANION_ROWS
            ):
                found.append(Update(key, value))
            case _:
                raise InvalidArgument("a peer sent a row that does not come with blocks")
    return found
