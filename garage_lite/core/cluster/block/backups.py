"""Lets a node read blocks from the scheduled backups of every node, including its own.

    backup/list    nil -> [address, ...] of the node's destinations that have a generation
    backup/read    [address, token] and a stream of block hashes -> nil, once the node has passed
                   each of those blocks that the backup has to `backup/blocks` of the caller
    backup/blocks  [token, [[block, compressed, size], ...]] and a stream of those blocks -> nil
    backup/repair  [address, [block, ...]] -> nil, once the node has read those of the blocks that
                   it lacks from the caller's backup

The reading node learns all hashes first, so that it can read in the order of the backup's packs.
The blocks travel in calls of their own, because a response stream can't be abandoned.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock, StoredBlocks
from garage_lite.core.cluster.block.service import (
    BLOCKS_PER_REQUEST_MAX,
    STORED_BYTES_MAX,
    BlockService,
    read_block,
)
from garage_lite.core.errors import GarageLiteError, InvalidArgument, NodeError
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash, NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.send_queue import BACKGROUND

log = logging.getLogger(__name__)

LIST: Final = "backup/list"
READ: Final = "backup/read"
BLOCKS: Final = "backup/blocks"
REPAIR: Final = "backup/repair"
READ_SECONDS: Final = 365 * 86_400.0
"""Reading may take weeks. A link or a destination that hangs ends it with an error of its own."""

Names = AsyncIterator[list[BlockHash]]
Keep = Callable[[StoredBlocks], Awaitable[None]]
Reader = Callable[[str, Names, Keep], Awaitable[None]]
"""Passes those of the named blocks that the backup at an address has to `Keep`, verified and in the
order of its packs. It returns only if it has looked up all. Raises GarageLiteError."""


class Source(NamedTuple):
    """A backup, and the node that can open it."""

    node: NodeId
    address: str


class ClusterBackups:
    def __init__(
        self,
        cluster: Cluster,
        blocks: BlockService,
        addresses: Sequence[str],
        restore: Callable[[Source, Sequence[BlockHash]], Awaitable[None]],
    ) -> None:
        """`addresses` are this node's destinations until its backup service has started.
        `restore` gets those of some blocks that this node lacks."""
        self.addresses: Callable[[], Sequence[str]] = lambda: addresses
        self._cluster, self._blocks, self._restore = cluster, blocks, restore
        self._reader: Reader | None = None
        self._is_connected = asyncio.Event()
        self._receivers: dict[int, tuple[Keep, asyncio.Lock]] = {}
        self._tokens = itertools.count()
        cluster.endpoints.serve(LIST, self._on_list)
        cluster.endpoints.serve(READ, self._on_read)
        cluster.endpoints.serve(BLOCKS, self._on_blocks)
        cluster.endpoints.serve(REPAIR, self._on_repair)

    def connect(self, addresses: Callable[[], Sequence[str]], reader: Reader) -> None:
        self.addresses, self._reader = addresses, reader
        self._is_connected.set()

    async def sources(self, nodes: Collection[NodeId]) -> tuple[list[Source], list[NodeId]]:
        """Return these nodes' backups, the nearest first, and the nodes that did not answer."""
        me, found, silent = self._cluster.node, list[Source](), []
        for node in sorted({me, *nodes}):
            try:
                reply = await self._cluster.call(node, LIST, None)
                found += [Source(node, address) for address in reply.payload]
            except NodeError:
                silent.append(node)
        return sorted(found, key=lambda one: (one.address[:1] != "/", one.node != me)), silent

    async def read(self, source: Source, names: Names, keep: Keep) -> None:
        """Like a `Reader`. The blocks from another node have yet to be verified."""
        if source.node == self._cluster.node:
            await self._is_connected.wait()
            assert self._reader is not None
            return await self._reader(source.address, names, keep)
        token, keeping = next(self._tokens), asyncio.Lock()
        self._receivers[token] = keep, keeping
        try:
            stream = (b"".join(some) async for some in names)
            await self._call(source.node, READ, [source.address, token], stream)
        finally:
            del self._receivers[token]
            await keeping.acquire()  # A call of `keep` may be in progress.

    async def repair_now(self, address: str, blocks: Sequence[BlockHash]) -> None:
        """Have each connected node restore those of up to BLOCKS_PER_REQUEST_MAX blocks that it
        lacks from a backup of this node. A failure is logged, so the caller must check."""
        for node in (self._cluster.node, *self._cluster.peers.connected()):
            try:
                await self._call(node, REPAIR, [address, list(blocks)], None)
            except GarageLiteError as error:
                log.info("Node %s restores no blocks: %s", node.hex()[:16], error.message)

    async def _on_repair(self, request: RpcRequest) -> None:
        address, names, *_ = request.payload
        await self._restore(Source(request.peer, address), list(map(read_block, names)))

    async def _call(
        self, node: NodeId, endpoint: str, payload: object, stream: AsyncIterator[Buffer] | None
    ) -> None:
        await self._cluster.call(
            node, endpoint, payload, timeout=READ_SECONDS, priority=BACKGROUND, stream=stream
        )

    async def _on_list(self, request: RpcRequest) -> list[str]:
        return list(self.addresses())

    async def _on_read(self, request: RpcRequest) -> None:
        match request.payload, request.stream:
            case [str() as address, int() as token, *_], stream if stream is not None:
                pass
            case _:
                raise InvalidArgument("a peer sent a malformed request for a backup")

        async def send(blocks: StoredBlocks) -> None:
            for at in range(0, len(blocks), BLOCKS_PER_REQUEST_MAX):
                some = blocks[at : at + BLOCKS_PER_REQUEST_MAX]
                forms = [[block, stored.compressed, stored.size] for block, stored in some]
                await self._call(request.peer, BLOCKS, [token, forms], _content(some))

        await self.read(Source(self._cluster.node, address), _names(stream), send)

    async def _on_blocks(self, request: RpcRequest) -> None:
        token, forms, *_ = request.payload
        total = sum(size for _, _, size in forms)
        if request.stream is None or total > STORED_BYTES_MAX:
            raise InvalidArgument("a peer sent a malformed batch of blocks")
        async with self._blocks.background.hold(total):
            rest = memoryview(b"".join(await self._blocks.receive(request.stream, total, True)))
            blocks = []
            for name, is_compressed, size in forms:
                blocks.append((read_block(name), StoredBlock(is_compressed, [rest[:size]])))
                rest = rest[size:]
            if token not in self._receivers:
                raise InvalidArgument("a peer sent blocks that nothing waits for")
            keep, keeping = self._receivers[token]
            async with keeping:
                await keep(blocks)


async def _content(blocks: StoredBlocks) -> AsyncIterator[Buffer]:
    for _, stored in blocks:
        for buffer in stored.buffers:
            yield buffer


async def _names(stream: AsyncIterator[Buffer]) -> Names:
    """The pieces of a stream may end within a hash."""
    rest, size = b"", BLOCK_HASH_BYTES
    async for piece in stream:
        rest += piece
        end = len(rest) - len(rest) % size
        yield [BlockHash(rest[at : at + size]) for at in range(0, end, size)]
        rest = rest[end:]
