"""The follower's side of forwarding: the blocks that this node fetches from another replica.

    block/expect  [layout version, block, source, stored size, references, rows]
                                               -> [Expectation, bytes in the backlog]
    block/fetch   [block, wait for the result?] -> whether the block is durable, or nil

An expected block is queued for resync in the record of its references, and that entry names its
source. The backlog therefore survives a restart. The resync workers pass over a block while it is
in the backlog. Afterwards they remove its entry, or fetch it from any node if that has failed here.
Until they have tried, such a block still counts towards the bound of the backlog.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.block.resync import forwarded_rows
from garage_lite.core.cluster.block.fetcher import BlockFetcher
from garage_lite.core.cluster.block.flow_control import ByteSemaphore
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.service import (
    HAS,
    STORED_BYTES_MAX,
    BlockService,
    Expectation,
    ReferenceRow,
    read_block,
    read_companion_rows,
    read_references,
)
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import DiskFull, DiskUnavailable, InvalidArgument, NodeError
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.limits import FORWARD_BACKLOG_BLOCKS, FORWARD_BACKLOG_BYTES, MEMORY_FORWARDED
from garage_lite.core.net.rpc.peers import Cluster, NotConnected
from garage_lite.core.net.rpc.session import CallTimedOut, LinkLost, RpcRequest
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TaskSet, wait_for_event

log = logging.getLogger(__name__)

ARRIVAL_SECONDS: Final = 70.0
"""How long a block may take to reach its source. The coordinator gives up sooner."""
RECONNECT_SECONDS: Final = 10.0
"""How long a source may be away, as during a restart, before the block is fetched elsewhere."""
FETCH_SECONDS: Final = 120.0
"""Maximum time in the backlog once the source has the block."""
POLL_SECONDS: Final = 1.0
ASK_SECONDS: Final = 3.0
"""The interval at which the source is asked for a block that the coordinator has not reported."""
FETCHES_MAX: Final = 16


@dataclass(slots=True)
class _Entry:
    source: NodeId
    is_ready: asyncio.Event = field(default_factory=asyncio.Event)
    is_urgent: bool = False
    """Whether a client waits for the block."""
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class ForwardBacklog:
    """Fetches the blocks in `BlockService.expected`, each from its source."""

    def __init__(
        self,
        store: BlockStore,
        cluster: Cluster,
        layout: ClusterLayout,
        service: BlockService,
        fetcher: BlockFetcher,
        on_failure: Callable[[], None],
    ) -> None:
        """`on_failure` is called when a block is left to the resync queue."""
        self._store = store
        self._cluster = cluster
        self._layout = layout
        self._service = service
        self._fetcher = fetcher
        self._on_failure = on_failure
        self._entries: dict[BlockHash, _Entry] = {}
        self._left: dict[BlockHash, int] = {}
        """The sizes of the blocks that were left to the resync queue."""
        self._fetches = asyncio.Semaphore(FETCHES_MAX)
        self._memory = ByteSemaphore(MEMORY_FORWARDED)
        self._tasks = TaskSet()

    def resume(self, block: BlockHash, source: NodeId, size: int) -> None:
        """Fetch a block that an earlier run expected."""
        if block not in self._entries and self._has_room(size):
            self._add(block, source, size).is_ready.set()

    async def on_expect(self, request: RpcRequest) -> list[int]:
        match request.payload:
            case [
                int() as version,
                block,
                bytes() as source,
                int() as size,
                [_, *_] as sent,
                list() as companions,
                *_,
            ] if 0 <= size <= STORED_BYTES_MAX and source in self._layout.lookup.nodes:
                references = read_references(list(sent), read_block(block))
                rows = read_companion_rows(companions)
                self._layout.refuse_stale(request.peer, version)
                answer = await self._expect(NodeId(source), size, references, rows)
                return [int(answer), sum(self._service.expected.values())]
        raise InvalidArgument("a peer sent a malformed block message")

    async def _expect(
        self, source: NodeId, size: int, references: Sequence[ReferenceRow], rows: Sequence[Update]
    ) -> Expectation:
        """Durably store the references to one block, and `rows`. Raises StorageFailed."""
        block, answer = references[0].block, Expectation.ACCEPTED
        try:
            await self._store.files.check_room(size)
        except DiskFull, DiskUnavailable:
            answer = Expectation.NO_ROOM
        may_fetch = self._cluster.is_up(source) and (block in self._entries or self._has_room(size))
        if answer is Expectation.ACCEPTED and not may_fetch:
            answer = Expectation.REFUSED
        fetch_rows = None
        if answer is Expectation.ACCEPTED:
            if block not in self._entries:
                self._add(block, source, size)
            fetch_rows = forwarded_rows(block, source, size)
        try:
            found = await self._service.add_references(references, rows, fetch_rows=fetch_rows)
        except BaseException as error:
            self._wake(block)
            if isinstance(error, DiskFull):
                return Expectation.NO_ROOM  # The block itself would be refused too.
            raise
        if not all(found):
            return answer
        self._wake(block)
        # As in a put, an earlier copy counts only once it has been verified.
        async with self._service.incoming.hold(size):
            if await self._store.is_readable(block):
                return Expectation.PRESENT
        await self._store.queue_if_missing(block)
        return Expectation.REFUSED

    async def on_fetch(self, request: RpcRequest) -> bool | None:
        match request.payload:
            case [name, bool() as wait, *_]:
                block = read_block(name)
            case _:
                raise InvalidArgument("a peer sent a malformed block message")
        entry = self._wake(block)
        if not wait:
            return None
        if entry is not None:
            entry.is_urgent = True
            await entry.ended.wait()
        # Once the lock is held, any earlier deletion has finished. A later one counts the rows.
        async with self._store.locks.hold(block):
            return bool(await self._store.files.confirm(block))

    async def close(self) -> None:
        await self._tasks.cancel()

    def _has_room(self, size: int) -> bool:
        for block in list(self._left):
            entry = self._store.entry(block)
            if entry is None or entry.due_us:
                del self._left[block]
        sizes = {**self._left, **self._service.expected}.values()
        fits = sum(sizes) + size <= FORWARD_BACKLOG_BYTES
        return not sizes or (fits and len(sizes) < FORWARD_BACKLOG_BLOCKS)

    def _add(self, block: BlockHash, source: NodeId, size: int) -> _Entry:
        self._service.expected[block] = size
        entry = self._entries[block] = _Entry(source)
        self._tasks.spawn(self._follow(block, entry))
        return entry

    def _wake(self, block: BlockHash) -> _Entry | None:
        entry = self._entries.get(block)
        if entry is not None:
            entry.is_ready.set()
        return entry

    async def _follow(self, block: BlockHash, entry: _Entry) -> None:
        try:
            await self._wait_for_arrival(block, entry)
            async with asyncio.timeout(FETCH_SECONDS):
                await self._fetch_when_connected(block, entry)
        except (NodeError, TimeoutError) as error:
            log.info("block %s is left to resync: %r", block.hex(), error)
            self._left[block] = self._service.expected[block]
            self._on_failure()
        finally:
            del self._entries[block], self._service.expected[block]
            entry.ended.set()

    async def _wait_for_arrival(self, block: BlockHash, entry: _Entry) -> None:
        """Wait until the source has the block or is gone. The coordinator's word may be lost."""
        time = asyncio.get_running_loop().time
        until = time() + ARRIVAL_SECONDS
        while not await wait_for_event(entry.is_ready, ASK_SECONDS) and time() < until:
            try:
                reply = await self._cluster.call(entry.source, HAS, [block], timeout=ASK_SECONDS)
            except CallTimedOut:
                continue
            except NotConnected, LinkLost:
                return
            if reply.payload != [False]:
                return

    async def _fetch_when_connected(self, block: BlockHash, entry: _Entry) -> None:
        time = asyncio.get_running_loop().time
        until = None
        while True:
            try:
                return await self._fetch(block, entry)
            except NotConnected, LinkLost:
                until = until or time() + RECONNECT_SECONDS
                if entry.is_urgent or time() >= until:
                    raise
            await asyncio.sleep(POLL_SECONDS)

    async def _fetch(self, block: BlockHash, entry: _Entry) -> None:
        store = self._store
        if not await self._is_missing(block):
            return
        async with self._fetches, self._memory.hold(self._service.expected[block]):
            await store.files.check_room(self._service.expected[block])
            stored = await self._fetcher.fetch_from(entry.source, block, urgent=entry.is_urgent)
            await self._service.keep_if_missing(block, stored)

    async def _is_missing(self, block: BlockHash) -> bool:
        async with self._store.locks.hold(block):
            return self._store.local_state(block).is_missing
