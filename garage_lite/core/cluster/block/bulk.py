"""Lets a peer that lacks many blocks read them in batches, in the order of this node's packs.

    block/list       cursor           -> [[[block, stored size], ...], next cursor | nil]
    block/list-part  [cursor, bytes]  -> the same, and whether blocks were skipped
    block/read       [block, ...]     -> nil, and a stream with a `HEADER` and the stored form of
                                         each block that could be read and verified

`block/list-part` skips the parts that it has just given to other peers. Peers that copy at the same
time thus get different blocks, each at its own pace, and this node's disk is read once.

The first cursor is empty. A listing is only a hint: it leaves out block files and very large
blocks, and may miss a block that compaction moves. The client is core/workers/block/bulk_fetch.py.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import defaultdict
from collections.abc import AsyncIterator
from struct import Struct
from typing import Any, Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_index import record_row
from garage_lite.core.block.read_ahead import LocationReadAhead
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.service import PIECE_BYTES, BlockService
from garage_lite.core.cluster.throttle import Throttle
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash, NodeId
from garage_lite.core.model.rowkeys import rest_of
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import RpcReply, RpcRequest
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.mux import WINDOW_BYTES

log = logging.getLogger(__name__)

LIST: Final = "block/list"
LIST_PART: Final = "block/list-part"
READ: Final = "block/read"
HEADER: Final = Struct(">32s?I")
"""A block's hash, whether it is compressed, and its stored size."""
LISTED_BLOCKS: Final = 2048
READ_BLOCKS_MAX: Final = 128
READ_BYTES_MAX: Final = WINDOW_BYTES - READ_BLOCKS_MAX * HEADER.size
"""A response fits its stream's window, so a reader that gives up does not hold up the next one."""
PARTS_KEPT_US: Final = 3_600_000_000
"""If no part is requested for this long, the next one begins a new copy."""


class BulkService:
    """The endpoints for reading many blocks."""

    def __init__(self, store: BlockStore, service: BlockService, throttle: Throttle) -> None:
        self._store = store
        self._memory = service.background
        self._throttle = throttle
        self._turns: dict[NodeId, asyncio.Lock] = defaultdict(asyncio.Lock)
        """A peer's requests are served one after the other, so that the disk does not seek."""
        self._read_ahead: dict[NodeId, LocationReadAhead] = defaultdict(
            store.files.index.read_ahead
        )
        self._parts = asyncio.Lock()
        self._next_part, self._next_part_until_us = b"", 0

    def serve(self, endpoints: Endpoints) -> None:
        endpoints.serve(LIST, self._on_list)
        endpoints.serve(LIST_PART, self._on_list_part)
        endpoints.serve(READ, self._on_read)

    async def _on_list(self, request: RpcRequest) -> list[Any]:
        if not isinstance(request.payload, bytes):
            raise InvalidArgument("a peer sent a malformed block request")
        return await self._list(request.payload, math.inf)

    async def _on_list_part(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [bytes(cursor), int(size)]:
                async with self._parts:
                    now_us = self._store.clock.monotonic_us()
                    is_shared = now_us < self._next_part_until_us
                    start = max(cursor, self._next_part) if is_shared else cursor
                    listed, end = await self._list(start, size)
                    self._next_part, self._next_part_until_us = end or b"", now_us + PARTS_KEPT_US
                return [listed, end, start != cursor]
        raise InvalidArgument("a peer sent a malformed block request")

    async def _list(self, cursor: bytes, bytes_left: float) -> list[Any]:
        listed: list[tuple[BlockHash, int]] = []
        seen = 0
        for records in self._store.files.index.records_after(cursor):
            for block, at in records:
                if at.length <= READ_BYTES_MAX:
                    listed.append((block, at.length))
                seen, bytes_left = seen + 1, bytes_left - at.length
                if seen >= LISTED_BLOCKS or bytes_left <= 0:
                    return [listed, rest_of(record_row(at.pack, at.offset))]
            await asyncio.sleep(0)
        return [listed, None]

    async def _on_read(self, request: RpcRequest) -> RpcReply:
        match request.payload:
            case [*blocks] if len(blocks) <= READ_BLOCKS_MAX and all(
                isinstance(block, bytes) and len(block) == BLOCK_HASH_BYTES for block in blocks
            ):
                return RpcReply(None, self._content(request.peer, blocks))
        raise InvalidArgument("a peer sent a malformed block request")

    async def _content(self, peer: NodeId, wanted: list[BlockHash]) -> AsyncIterator[Buffer]:
        files, ahead = self._store.files, self._read_ahead[peer]
        blocks, locations, size = [], [], 0
        for block in wanted:
            if (at := ahead.location(block)) and size + at.length <= READ_BYTES_MAX:
                blocks.append(block)
                locations.append(at)
                size += at.length
        async with self._turns[peer], self._memory.hold(size):
            while blocks:
                found = await files.get_stored_batch(blocks, locations)
                found = found or await self._read_alone(blocks[0])
                parts: list[Buffer] = []
                for block, stored in zip(blocks, found, strict=False):
                    parts += [HEADER.pack(block, stored.compressed, stored.size), *stored.buffers]
                del blocks[: len(found) or 1], locations[: len(found) or 1]
                content = memoryview(b"".join(parts))
                del found, parts
                for start in range(0, len(content), PIECE_BYTES):
                    piece = content[start : start + PIECE_BYTES]
                    await self._throttle.spend(len(piece))
                    yield piece

    async def _read_alone(self, block: BlockHash) -> list[StoredBlock]:
        """Return a block at which a batch has ended, or start its repair and return nothing."""
        try:
            return [await self._store.files.get_stored(block)]
        except StorageFailed as error:
            log.info("block %s is not sent: %s", block.hex(), error.message)
            await self._store.queue_if_missing(block)
            return []
