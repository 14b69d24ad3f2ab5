"""Fetches blocks from peers with hedged requests, and estimates the cost of block transfers.

Nodes are tried in the layout's order, nearest first. A Maglev table breaks ties between equally
near nodes. If a node's first byte does not arrive within about twice its usual time, the request is
also sent to the next node. The first node to send a byte continues, and the other requests are
canceled. A node whose disk is slow refuses at once if others are left, and is asked again last.

No data is returned before the whole block is verified. A corrupt response counts as a failure of
that node, which is then requested to check its copy. If all candidates fail, every other connected
node is tried. After several layout changes, the layout no longer records which nodes have a block
that has not moved yet.

`BlockCosts` estimates the cost of a fetch or a handoff in advance. A reference does not include its
block's size, so the size is requested from the nodes that would send the block. An estimate affects
only how much is done at once, never what is done.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pacing import TransferCost
from garage_lite.core.block.replica_choice import LatencyEstimates, Maglev
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.service import CHECK, GET, HAS, SIZES, STORED_BYTES_MAX
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.throttle import Throttle
from garage_lite.core.errors import (
    BlockCorrupt,
    BlockMissing,
    DiskSlow,
    NodeError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.limits import BLOCK_BYTES_MAX
from garage_lite.core.net.rpc.peers import Cluster, NotConnected
from garage_lite.core.net.rpc.session import extend_deadline
from garage_lite.core.ports import Buffer
from garage_lite.core.tasks import TaskSet, gather_or_cancel, wait_for_event
from garage_lite.core.text.message import joined, said, with_cause
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.send_queue import BACKGROUND, BULK

log = logging.getLogger(__name__)

_FetchedBlock = tuple[StoredBlock, bytes]
"""A block in stored form, and its verified content."""

GET_SECONDS: Final = 30.0
"""Maximum time for a node to start responding."""
STALL_SECONDS: Final = 5.0
"""A transfer that has started fails if no data arrives for this long."""
STALL_BACKGROUND_SECONDS: Final = 120.0
CHECK_SECONDS: Final = 10.0
CLEANUP_TASKS_MAX: Final = 64
"""Maximum number of background cleanup tasks, which mostly drain abandoned streams."""


class BlockFetcher:
    """The client through which one node reads blocks from its peers."""

    def __init__(
        self, cluster: Cluster, layout: ClusterLayout, store: BlockStore, throttle: Throttle
    ) -> None:
        self._cluster = cluster
        self._layout = layout
        self._store = store
        self._throttle = throttle
        self._latencies = LatencyEstimates()
        self._maglev = Maglev(())
        self._cleanup_tasks = TaskSet(partial(log.debug, "after a cancelled read: %s"))

    def sources(self, block: BlockHash) -> list[NodeId]:
        """Return the reachable peers that may have a block, in the order in which to try them."""
        lookup = self._layout.lookup
        if self._maglev.nodes != lookup.nodes:
            self._maglev = Maglev(lookup.nodes)
        now_us = self._store.clock.monotonic_us()
        partition = partition_of(block)
        nodes = lookup.block_readers(partition, lambda node: 0.0)
        rank = {node: number for number, node in enumerate(self._maglev.order(block, nodes))}

        def distance(node: NodeId) -> float:
            trip_us = self._cluster.round_trip(node) * 1_000_000
            return self._latencies.band(node, trip_us, now_us) + rank[node] / (len(rank) + 1)

        return [
            node
            for node in lookup.block_readers(partition, distance)
            if node != self._cluster.node and self._cluster.is_up(node)
        ]

    def others(self, block: BlockHash) -> list[NodeId]:
        """Return all peers that may have a block, whether they are reachable or not."""
        readers = self._layout.lookup.block_readers(partition_of(block), lambda node: 0.0)
        return sorted({*readers, *self._cluster.peers.connected()} - {self._cluster.node})

    async def get(self, block: BlockHash) -> bytes:
        """Fetch a block for a waiting client and return its verified content.

        Raises BlockMissing if no node has the block, and Unavailable if the nodes that may have it
        do not respond.
        """
        return (await self._race(block, background=False))[1]

    async def fetch(self, block: BlockHash) -> StoredBlock:
        """Fetch a block at background priority and return it verified, in stored form. Raises the
        same errors as `get`."""
        return (await self._race(block, background=True))[0]

    async def fetch_from(self, node: NodeId, block: BlockHash, *, urgent: bool) -> StoredBlock:
        """Fetch a forwarded block from one node, whose RPC errors propagate.

        It is part of an upload, so it is not throttled. With `urgent`, a client waits for it.
        """
        attempt = _Attempt(node, asyncio.Event(), may_refuse=True)
        attempt.is_forwarded = True
        return (await self._fetch_from(attempt, block, not urgent))[0]

    async def is_nowhere(self, block: BlockHash, may_ask: bool) -> bool:
        """Return whether no peer has a block, without fetching it. False if that is unknown."""
        for node in self.others(block):
            if not may_ask:
                return False
            try:
                reply = await self._cluster.call(
                    node, HAS, [block], timeout=CHECK_SECONDS, priority=BACKGROUND
                )
            except NodeError as error:
                log.debug("block %s: node %s: %s", block.hex(), node.hex()[:16], error.message)
                return False
            if reply.payload != [False]:
                return False
        return True

    async def not_at_peers(self, blocks: list[BlockHash]) -> list[BlockHash]:
        """Return those of up to BLOCKS_PER_REQUEST_MAX blocks that no peer says it has."""
        for node in sorted(self._cluster.peers.connected(), key=self._cluster.round_trip):
            if not blocks:
                break
            try:
                reply = await self._cluster.call(node, HAS, blocks, priority=BACKGROUND)
            except NodeError as error:
                log.debug("node %s tells no blocks: %s", node.hex()[:16], error.message)
            else:
                blocks = [one for one, has in zip(blocks, reply.payload, strict=True) if not has]
        return blocks

    async def have_checked(self, block: BlockHash) -> None:
        """Have the peers read their copies of a block, so that they no longer offer a bad one."""
        for node in self.sources(block):
            try:
                await self._cluster.call(node, CHECK, block, priority=BACKGROUND)
            except NodeError as error:
                log.debug("block %s: node %s: %s", block.hex(), node.hex()[:16], error.message)

    async def close(self) -> None:
        await self._cleanup_tasks.cancel()

    # --- hedging across nodes

    async def _race(self, block: BlockHash, *, background: bool) -> _FetchedBlock:
        """Ask one node after another for a block, and return the first verified copy.

        The next node is asked when all requests have failed. If a client waits, it is also asked
        when the last request is late.
        """
        race = _Race(self.sources(block))
        if race.is_exhausted and not self.others(block):
            raise BlockMissing(f"no copy of block {block.hex()} is left on this node")
        is_late = False
        try:
            while True:
                if race.is_exhausted:
                    race.add_untried(self._cluster.peers.connected())
                if race.is_exhausted:
                    break
                if race.may_ask_another and (is_late or not race.running):
                    attempt = race.next_attempt()
                    race.running.append(self._start(attempt, block, background, race.progress))
                hedge_seconds = None
                if race.may_ask_another and not background:
                    hedge_seconds = self._hedge_delay_seconds(race.running[-1])
                is_late = not await _wait_for_progress(race.progress, hedge_seconds)
                if is_late:
                    self._latencies.record_failure(race.running[-1].node, self._now_us())
                fetched = self._collect_finished(race, block)
                if fetched is not None:
                    return fetched
                race.cancel_overtaken()
        finally:
            for attempt in race.running:
                attempt.cancel()
        raise _fetch_error(block, [*race.failures, *self._unreachable_errors(block)])

    def _collect_finished(self, race: _Race, block: BlockHash) -> _FetchedBlock | None:
        """Take the requests that have ended out of the race, and return the block if one has it."""
        for attempt in [one for one in race.running if one.task.done()]:
            race.running.remove(attempt)
            error = attempt.task.exception()
            if error is None:
                return attempt.task.result()
            attempt.cancel()
            if not isinstance(error, Exception):
                raise error
            self._failed(attempt.node, block, error)
            race.record_failure(attempt, error)
        return None

    def _unreachable_errors(self, block: BlockHash) -> list[Exception]:
        """Return an error for each disconnected node that may have the block, since its response is
        unknown."""
        return [
            NotConnected(said(t"node {node.hex()[:16]} is not connected"))
            for node in self.others(block)
            if not self._cluster.is_up(node)
        ]

    def _start(
        self, attempt: _Attempt, block: BlockHash, background: bool, progress: asyncio.Event
    ) -> _Attempt:
        attempt.task = asyncio.create_task(self._fetch_from(attempt, block, background))
        attempt.task.add_done_callback(lambda _: progress.set())
        return attempt

    def _hedge_delay_seconds(self, attempt: _Attempt) -> float:
        trip_us = self._cluster.round_trip(attempt.node) * 1_000_000
        return self._latencies.hedge_delay_us(attempt.node, trip_us) / 1_000_000

    def _failed(self, node: NodeId, block: BlockHash, error: Exception) -> None:
        log.info("block %s: node %s: %s", block.hex(), node.hex()[:16], error)
        self._latencies.record_failure(node, self._now_us())
        if isinstance(error, BlockCorrupt) and len(self._cleanup_tasks) < CLEANUP_TASKS_MAX:
            self._cleanup_tasks.spawn(
                self._cluster.call(node, CHECK, block, timeout=CHECK_SECONDS, priority=BACKGROUND)
            )

    def _now_us(self) -> int:
        return self._store.clock.monotonic_us()

    # --- reading from one node

    async def _fetch_from(
        self, attempt: _Attempt, block: BlockHash, background: bool
    ) -> _FetchedBlock:
        start_us = self._now_us()
        reply = await self._cluster.call(
            attempt.node,
            GET,
            [block, background, attempt.may_refuse, attempt.is_forwarded],
            timeout=GET_SECONDS,
            priority=BACKGROUND if background else BULK,
        )
        if reply.stream is None or not isinstance(reply.payload, int):
            raise BlockCorrupt("a node sent a malformed block response")
        ended = False
        try:
            stored = await self._receive(attempt, reply.stream, reply.payload, background)
            ended = True
        finally:
            if not ended and len(self._cleanup_tasks) < CLEANUP_TASKS_MAX:
                self._cleanup_tasks.spawn(_drain(reply.stream))
        self._latencies.record_response(attempt.node, attempt.begun_us - start_us)
        return stored, await self._store.files.expand(block, stored)

    async def _receive(
        self, attempt: _Attempt, stream: AsyncIterator[Buffer], size: int, background: bool
    ) -> StoredBlock:
        if not 0 <= size <= STORED_BYTES_MAX:
            raise BlockCorrupt("a node sent a block that is too big")
        pieces: list[Buffer] = []
        left = size + 1
        stall = STALL_BACKGROUND_SECONDS if background else STALL_SECONDS
        try:
            async with asyncio.timeout(GET_SECONDS) as deadline:
                async for piece in stream:
                    attempt.begin(self._now_us())
                    left -= len(piece)
                    if left < 0:
                        break
                    pieces.append(piece)
                    if background and not attempt.is_forwarded:
                        deadline.reschedule(None)
                        await self._throttle.spend(len(piece))
                    extend_deadline(deadline, stall)
        except TimeoutError as error:
            raise Unavailable("the node stopped sending the block") from error
        else:
            if left or pieces[0][:1] not in (b"\0", b"\1"):
                raise BlockCorrupt("the node sent what is no block")
            return StoredBlock(pieces[0][:1] == b"\1", [pieces[0][1:], *pieces[1:]])
        finally:
            pieces.clear()  # an error keeps this frame until the garbage collector runs


class _Attempt:
    """A block request to one node."""

    def __init__(self, node: NodeId, progress: asyncio.Event, *, may_refuse: bool) -> None:
        self.node = node
        self.may_refuse = may_refuse
        self.is_forwarded = False
        self.has_begun = False
        self.begun_us = 0
        self.task: asyncio.Task[_FetchedBlock]
        self._progress = progress

    def begin(self, now_us: int) -> None:
        """Record that the first byte has arrived."""
        if not self.has_begun:
            self.has_begun, self.begun_us = True, now_us
            self._progress.set()

    def cancel(self) -> None:
        """End the request, if it is running, and drop its task. The task's error refers to this
        object through its frames, and such a cycle would keep the block in memory."""
        self.task.cancel()
        del self.task


class _Race:
    """The requests for one block, and the order in which further nodes are asked."""

    def __init__(self, sources: Sequence[NodeId]) -> None:
        self.running: list[_Attempt] = []
        self.failures: list[Exception] = []
        """The errors of the nodes that are not asked again."""
        self.progress = asyncio.Event()
        """Set when a request gets its first byte or ends."""
        self._queue = deque(sources)
        self._ever_queued = set(sources)
        self._refused: set[NodeId] = set()
        """The nodes that have refused once because their disk is slow."""

    @property
    def is_exhausted(self) -> bool:
        """Whether no request is running, and no node is left to ask."""
        return not self._queue and not self.running

    @property
    def may_ask_another(self) -> bool:
        """Whether a node is left to ask, and none has begun to send the block."""
        return bool(self._queue) and not any(one.has_begun for one in self.running)

    def add_untried(self, nodes: Iterable[NodeId]) -> None:
        """Queue those of the nodes that have not been in this race yet."""
        untried = sorted(set(nodes) - self._ever_queued)
        self._ever_queued.update(untried)
        self._queue.extend(untried)

    def next_attempt(self) -> _Attempt:
        """Take the next node off the queue. It may refuse once, and only if others are left."""
        node = self._queue.popleft()
        may_refuse = bool(self._queue) and node not in self._refused
        return _Attempt(node, self.progress, may_refuse=may_refuse)

    def record_failure(self, attempt: _Attempt, error: Exception) -> None:
        """Give up on a node, or queue it last if it has only refused because its disk is slow."""
        if attempt.may_refuse and _has_code(error, DiskSlow.code):
            self._refused.add(attempt.node)
            self._queue.append(attempt.node)
        else:
            self.failures.append(error)

    def cancel_overtaken(self) -> None:
        """Once a node is sending the block, cancel the requests that have received nothing.

        Their nodes are queued again, in case that transfer fails.
        """
        if not any(one.has_begun for one in self.running):
            return
        for attempt in [one for one in self.running if not one.has_begun]:
            self.running.remove(attempt)
            attempt.cancel()
            self._queue.append(attempt.node)


async def _wait_for_progress(progress: asyncio.Event, seconds: float | None) -> bool:
    """Wait for `progress` and clear it. Return False if it is not set within `seconds`."""
    if not await wait_for_event(progress, seconds):
        return False
    progress.clear()
    return True


async def _drain(stream: AsyncIterator[Buffer]) -> None:
    """Read and discard the rest of a stream. Every stream must be read to its end."""
    async for _ in stream:
        continue


def _has_code(error: Exception, code: str) -> bool:
    return isinstance(error, PeerFailed) and error.code == code


def _fetch_error(block: BlockHash, failures: Iterable[Exception]) -> NodeError:
    """Return BlockMissing if every candidate node reported the block missing, and Unavailable
    otherwise."""
    errors = list(failures)
    if errors and all(_has_code(error, BlockMissing.code) for error in errors):
        return BlockMissing(said(t"no node has block {block.hex()}"))
    why = joined(sorted({str(error) for error in errors}), "; ")
    return Unavailable(with_cause(said(t"block {block.hex()} can't be read now"), why))


SIZES_SECONDS: Final = 10.0
UNKNOWN_COST: Final = TransferCost(BLOCK_BYTES_MAX)
"""The cost of a block of unknown size. It is high enough that the block gets a batch of its own."""


class BlockCosts:
    """The transfer cost estimator of one node."""

    def __init__(
        self, cluster: Cluster, store: BlockStore, sources: Callable[[BlockHash], list[NodeId]]
    ) -> None:
        """`sources(block)` returns the peers that may have a block, in the order in which they are
        tried."""
        self._cluster = cluster
        self._store = store
        self._sources = sources

    async def estimate(self, blocks: Sequence[BlockHash]) -> list[TransferCost]:
        """Return the cost of each block, in order. Accepts at most BLOCKS_PER_REQUEST_MAX blocks.

        This takes one round trip if several blocks are missing.
        """
        costs = dict.fromkeys(blocks, UNKNOWN_COST)
        missing: dict[NodeId, list[BlockHash]] = {}
        for block in blocks:
            await asyncio.sleep(0)  # Each lookup may need a disk seek.
            is_owned = self._store.owns(block)
            try:
                is_here = self._store.files.has(block)
                size = self._store.files.stored_size(block) if is_here and not is_owned else None
            except StorageFailed:
                continue  # The resync of this block will hit the same error and report it.
            if is_here == is_owned:
                costs[block] = TransferCost()
            elif is_here:
                costs[block] = TransferCost(size or 0, self._farthest_us(self._sources(block)))
            else:
                sources = self._sources(block)
                trip_us = self._farthest_us(sources[:1])
                costs[block] = TransferCost(UNKNOWN_COST.size, trip_us, is_fetch=bool(sources))
                for node in sources:
                    missing.setdefault(node, []).append(block)
        sizes: dict[BlockHash, int] = {}
        if len(blocks) > 1:
            await gather_or_cancel(
                self._request_sizes(node, some, sizes) for node, some in missing.items()
            )
        return [cost._replace(size=sizes.get(block, cost.size)) for block, cost in costs.items()]

    async def _request_sizes(
        self, node: NodeId, some: list[BlockHash], sizes: dict[BlockHash, int]
    ) -> None:
        """Request block sizes from `node`. The largest reported size is kept, because only some
        nodes may compress a block."""
        try:
            reply = await self._cluster.call(
                node, SIZES, some, timeout=SIZES_SECONDS, priority=BACKGROUND
            )
        except NodeError as error:
            log.debug("node %s tells no sizes of blocks: %s", node.hex()[:16], error.message)
            return
        if isinstance(reply.payload, list):
            for block, size in zip(some, reply.payload, strict=False):
                if isinstance(size, int):
                    sizes[block] = max(size, sizes.get(block, 0))

    def _farthest_us(self, nodes: Iterable[NodeId]) -> int:
        trips = filter(math.isfinite, map(self._cluster.round_trip, nodes))
        return int(max(trips, default=0) * 1_000_000)
