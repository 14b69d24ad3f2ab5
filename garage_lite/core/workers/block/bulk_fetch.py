"""Fetches many missing blocks at the speed of the link, as a new or emptied node must.

The resync queue asks for blocks one by one and in the order of their hashes, which leaves a distant
link idle and makes the sender's disk seek. A bulk fetch instead lists each peer's packs
(core/cluster/block/bulk.py), and requests the blocks that are missing here in that order, several
batches at a time. A batch is stored with one sync, and leaves the queue in the same WAL record.

Nodes that copy from the same peer are given different parts of its listing. Each lists the others
again and again for their parts, and returns to the parts that it has skipped only at the end. No
node waits for another, and the peer sends a block twice only when it has sent all of them once.

The queue waits meanwhile, and then fetches whatever is left for any reason. A bulk fetch therefore
keeps no state across restarts, and gives up on a peer at the first error.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import aclosing
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pacing import FETCH_BYTES_MAX, CopyProgress, FetchWindow, Tranquilizer
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.block.resync import Row, resync_rows
from garage_lite.core.cluster.block.bulk import HEADER, LIST, LIST_PART, READ, READ_BLOCKS_MAX
from garage_lite.core.cluster.block.flow_control import ByteSemaphore
from garage_lite.core.cluster.block.service import STALL_BACKGROUND_SECONDS
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.throttle import Throttle
from garage_lite.core.errors import BlockCorrupt, DiskFull, DiskUnavailable, NodeError, Unavailable
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import extend_deadline
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import cancel_and_wait, gather_or_cancel, in_background
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.wire.mux import WINDOW_BYTES
from garage_lite.core.wire.send_queue import BACKGROUND
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.variables import RESYNC_TRANQUILITY, LiveVariables

log = logging.getLogger(__name__)

PEERS_AT_ONCE: Final = 2
"""A home's uplink is usually slower than its downlink, and no slow peer should set the pace."""
REQUESTS_MAX: Final = 16
"""Batches in progress for each peer."""
SAMPLE_BLOCKS: Final = 256
LISTED_PER_MISSING_MAX: Final = 32
"""If fewer blocks are missing than one in this many, the listing costs more than it saves."""
PART_WINDOWS: Final = 8
"""The smallest part of a listing, in fetch windows. Each request for one idles the link briefly."""
GROWTH_SHARE: Final = 16
"""A part may be 1/GROWTH_SHARE of what was listed before it, and a peer is listed again once that
share of its listing has been fetched from anywhere. This bounds what is sent twice at the end."""
POLL_SECONDS: Final = 0.5
ESTIMATE_SECONDS: Final = 60.0
_LOOKUPS_PER_YIELD: Final = 32

_Listed = list[tuple[BlockHash, int]]
_Request = Callable[[list[BlockHash], int], Awaitable[None]]


class BulkFetch:
    """One pass over the packs of the peers, and more over those that are done sooner."""

    def __init__(
        self,
        queue: ResyncQueue,
        cluster: Cluster,
        layout: ClusterLayout,
        throttle: Throttle,
        variables: LiveVariables,
        awaits_references: Callable[[], bool],
    ) -> None:
        self._queue, self._store = queue, queue.store
        self._cluster = cluster
        self._layout = layout
        self._throttle = throttle
        self._variables = variables
        self._awaits_references = awaits_references
        self._memory = ByteSemaphore(FETCH_BYTES_MAX)
        self._pace = Tranquilizer()
        self._claimed: dict[BlockHash, NodeId] = {}
        """The blocks of the batches in progress, with the peers that they are requested from."""
        self._fetched = 0
        self._begun_us = self._store.clock.monotonic_us()
        self._progress = CopyProgress(self._begun_us)
        self._passed: set[NodeId] = set()
        """The peers whose first pass is complete. Another peer's first pass takes over their
        claims, so that it does not end before a slow one has sent them."""
        self._list_again_at: dict[NodeId, float] = {}
        """For each peer, the value of `_progress.fetched` at which it is listed again."""

    def job(self, missing: BlockHash) -> Job:
        """Return the job that makes the pass, if many blocks besides this one are missing."""
        return Job(
            "Bulk block fetch",
            lambda: self._run(missing),
            self._finish,
            progress=lambda: said(t"{format_count(self._fetched, 'block')} fetched"),
        )

    async def _run(self, missing: BlockHash) -> None:
        if not (await self._queue.gate.check() and await self._is_worthwhile(missing)):
            return
        # Without all references, most blocks of a pack would be skipped.
        while self._awaits_references():  # noqa: ASYNC110 - no event tells of this
            await asyncio.sleep(POLL_SECONDS)
        self._begun_us = self._store.clock.monotonic_us()
        self._queue.bulk_progress = self._progress = CopyProgress(self._begun_us)
        self._list_again_at = dict.fromkeys(self._sources(), math.inf)
        peers = iter(list(self._list_again_at))
        async with in_background(self._estimate()), in_background(self._fetch_again()):
            await gather_or_cancel(self._fetch_from_each(peers) for _ in range(PEERS_AT_ONCE))

    async def _estimate(self) -> None:
        while True:
            try:
                if (left := await self._queue.missing_bytes()) is not None:
                    self._progress.set_left(left)
            except NodeError as error:
                log.info("The size of the missing blocks is unknown: %s", error.message)
            await asyncio.sleep(ESTIMATE_SECONDS)

    async def _finish(self, state: JobState, error: str | None) -> None:
        if error is not None:
            log.warning("Blocks are not fetched in bulk: %s", error)
        self._queue.end_bulk_fetch(self._fetched, self._elapsed_us())

    def _elapsed_us(self) -> int:
        return self._store.clock.monotonic_us() - self._begun_us

    async def _is_worthwhile(self, after: BlockHash) -> bool:
        sample = []
        async with aclosing(self._store.referenced(after)) as blocks:
            async for block in blocks:
                sample.append(self._is_missing(block))
                if len(sample) == SAMPLE_BLOCKS:
                    break
        return sum(sample) * LISTED_PER_MISSING_MAX >= len(sample)

    def _is_missing(self, block: BlockHash) -> bool:
        store = self._store
        return store.owns(block) and not store.files.has(block) and self._is_wanted(block)

    def _is_wanted(self, block: BlockHash) -> bool:
        """The entry must be read anyway, and the deletion of the last reference marks it. If a
        block is queued without ever having had a reference, the scrub finds it as an orphan."""
        if (entry := self._store.entry(block)) is not None and not entry.unreferenced_since_us:
            return self._store.owns(block)
        references = self._store.tables.latest().with_prefix(block_refs_prefix(block))
        return self._store.owns(block) and live_count(references) > 0

    def _sources(self) -> list[NodeId]:
        """Return the peers that may have this node's blocks: the nearest first, and those that have
        lost the blocks' partitions last, because they are busy handing them off."""
        lookup, cluster = self._layout.lookup, self._cluster
        readers, writers = set[NodeId](), set[NodeId]()
        for partition in lookup.partitions_of(cluster.node, data=True):
            readers.update(lookup.block_readers(partition, lambda _: 0.0))
            writers.update(lookup.block_writers(partition))
        return sorted(
            readers - {cluster.node},
            key=lambda node: (node not in writers, cluster.round_trip(node), node),
        )

    async def _fetch_from_each(self, peers: Iterator[NodeId]) -> None:
        for peer in peers:
            if self._queue.gate.reason is not None:
                return
            await self._fetch_from(peer)

    async def _fetch_again(self) -> None:
        """Fetch what other peers have received meanwhile, including peers that join only now.

        A relayed link would use the uplink that this is meant to spare.
        """
        while True:
            await asyncio.sleep(POLL_SECONDS)
            for peer in self._cluster.peers.direct():
                is_due = self._progress.fetched > self._list_again_at.get(peer, 0)
                if is_due and peer in self._layout.lookup.nodes:
                    await self._fetch_from(peer)

    async def _fetch_from(self, peer: NodeId) -> None:
        """Make one pass over a peer's packs, which ends at the first error."""
        window, again_at, listed_bytes = FetchWindow(), self._progress.fetched, 0
        running: dict[asyncio.Task[None], int] = {}

        async def wait_for_one() -> None:
            await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            for task in [task for task in running if task.done()]:
                del running[task]
                task.result()

        async def request(blocks: list[BlockHash], size: int) -> None:
            while sum(running.values()) >= window.size or len(running) >= REQUESTS_MAX:
                await wait_for_one()
            running[asyncio.create_task(self._transfer(peer, blocks, size, window))] = size

        try:
            async with aclosing(self._listing(peer, window)) as pages:
                async for listed in pages:
                    listed_bytes += sum(size for _, size in listed)
                    await self._claim(peer, listed, window, request)
            while running:
                await wait_for_one()
            self._passed.add(peer)
        except NodeError as error:
            level = logging.INFO if listed_bytes else logging.DEBUG
            log.log(level, "The bulk fetch from node %s ends: %s", peer.hex()[:16], error.message)
        finally:
            await cancel_and_wait(*running)
        self._claimed = {block: by for block, by in self._claimed.items() if by != peer}
        self._list_again_at[peer] = again_at + listed_bytes / GROWTH_SHARE

    async def _listing(self, peer: NodeId, window: FetchWindow) -> AsyncGenerator[_Listed]:
        """Yield a peer's blocks. A first pass begins with the parts that no other node is given."""
        cursor, rest = (None, b"") if peer in self._passed else (b"", None)
        total = 0
        while cursor is not None:
            wanted = [cursor, max(PART_WINDOWS * window.size, total // GROWTH_SHARE)]
            reply = await self._cluster.call(peer, LIST_PART, wanted, priority=BACKGROUND)
            listed, after, has_skipped, *_ = reply.payload
            if has_skipped and rest is None:
                rest = cursor
            cursor, total = after, total + sum(size for _, size in listed)
            yield listed
        while rest is not None:
            reply = await self._cluster.call(peer, LIST, rest, priority=BACKGROUND)
            listed, rest, *_ = reply.payload
            yield listed

    async def _claim(
        self, peer: NodeId, listed: _Listed, window: FetchWindow, request: _Request
    ) -> None:
        """Claim the missing blocks of a listing, and request them in batches with their size."""
        batch: list[BlockHash] = []
        total = 0
        for number, (block, size) in enumerate(listed):
            if not number % _LOOKUPS_PER_YIELD:
                await asyncio.sleep(0)
            if batch and (total + size > window.batch_bytes or len(batch) == READ_BLOCKS_MAX):
                await request(batch, total)
                batch, total = [], 0
            by = self._claimed.get(block)
            is_free = by is None or (by in self._passed and peer not in self._passed)
            if is_free and self._is_missing(block):
                self._claimed[block] = peer
                batch.append(block)
                total += size
        if batch:
            await request(batch, total)

    async def _transfer(
        self, peer: NodeId, blocks: list[BlockHash], size: int, window: FetchWindow
    ) -> None:
        """Fetch and store one batch, and then rest in proportion to the time that the disk took."""
        clock = self._store.clock
        async with self._memory.hold(size):
            await self._store.files.check_room(size)
            begun_us = clock.monotonic_us()
            await self._throttle.spend(size)
            received = await self._read(peer, blocks)
            arrived_us = clock.monotonic_us()
            if received:
                if math.isfinite(round_trip := self._cluster.round_trip(peer)):
                    window.record(size, arrived_us - begun_us, int(round_trip * 1_000_000))
                try:
                    await self._keep(received)
                except (DiskFull, DiskUnavailable) as error:
                    self._queue.gate.note_not_stored(0, error)
                    raise
                self._queue.gate.note_stored()
                self._fetched += len(received)
                self._progress.record(size, clock.monotonic_us())
                self._queue.count_bulk_fetch(len(received))
            del received
        for block in blocks:
            self._claimed.pop(block, None)
        took_us = clock.monotonic_us() - arrived_us
        await asyncio.sleep(self._pace.rest_us(took_us, self._variables[RESYNC_TRANQUILITY]) / 1e6)

    async def _read(self, peer: NodeId, blocks: list[BlockHash]) -> dict[BlockHash, StoredBlock]:
        """Return those of the blocks that a peer could send. They are not verified yet."""
        reply = await self._cluster.call(peer, READ, blocks, priority=BACKGROUND)
        if reply.stream is None:
            raise BlockCorrupt("a node sent a malformed block response")
        content = bytearray()
        try:
            async with asyncio.timeout(STALL_BACKGROUND_SECONDS) as deadline:
                async for piece in reply.stream:
                    content += piece
                    if len(content) > WINDOW_BYTES:
                        raise BlockCorrupt("a node sent a block that is too big")
                    extend_deadline(deadline, STALL_BACKGROUND_SECONDS)
        except TimeoutError as error:
            raise Unavailable("the node stopped sending the block") from error
        found, rest = {}, memoryview(content)
        while len(rest) >= HEADER.size:
            block, compressed, size = HEADER.unpack_from(rest)
            found[block] = StoredBlock(compressed, [rest[HEADER.size : HEADER.size + size]])
            rest = rest[HEADER.size + size :]
        return found

    async def _keep(self, blocks: dict[BlockHash, StoredBlock]) -> None:
        files = self._store.files
        async with self._store.locks.hold(*blocks):
            with files.begin_write() as write:
                await write.add_stored(list(blocks.items()), verify=True)
                await files.index.update(
                    lambda: [
                        *write.rows(),
                        *(Update(*row) for block in blocks for row in self._queue_rows(block)),
                    ]
                )

    def _queue_rows(self, block: BlockHash) -> list[Row]:
        """Return the rows that dequeue a stored block, or queue one that is no longer wanted."""
        entry = self._store.entry(block)
        if entry is None:
            return [] if self._is_wanted(block) else resync_rows(block, self._store.clock.now_us())
        return self._store.dequeue_rows(block, entry.due_us) if self._is_wanted(block) else []
