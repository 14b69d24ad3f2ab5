"""Sends the blocks of several objects of one block each, in one message to each replica.

A block and its reference go to the block's owners. The pending row, the page and the read of the
key's newest timestamp go to the bucket's replicas. See shared_service.py for the message.

The quorums are counted for each request, which succeeds or fails by itself. A request that meets a
layout change continues alone, as any other put, and so does one whose block may be forwarded. Sends
to slow nodes continue in the background, as in sender.py.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.flow_control import BlockSend, window_for
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.sender import (
    BUSY_SECONDS,
    BUSY_SECONDS_MAX,
    IN_REQUEST_BYTES_MAX,
    PUT_SECONDS,
    QUORUM_SECONDS,
    STALL_SECONDS,
    BlockSender,
    clear_frames,
)
from garage_lite.core.cluster.block.service import (
    PUT_MANY,
    ReferenceRow,
    split_into_pieces,
)
from garage_lite.core.cluster.block.shared_service import Answer, Item, SharedService
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumRound
from garage_lite.core.disk.waiting import WATCH_SECONDS
from garage_lite.core.errors import StaleLayout, StorageFailed, Unavailable
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.rowkeys import partition_of_row
from garage_lite.core.net.rpc.peers import Cluster, NotConnected
from garage_lite.core.ports import Buffer
from garage_lite.core.quorum import QuorumResult
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.mux import BUSY, PeerFailed
from garage_lite.core.wire.send_queue import BULK

INITIAL_BYTES: Final = 2 * MIB
"""What may be in flight to a node before it has acknowledged anything. Concurrent requests would
otherwise wait a round trip for the send window to grow."""
_IN_REQUEST_WINDOW_BYTES: Final = 2 * IN_REQUEST_BYTES_MAX
"""What a message without a stream counts in the send window, which limits their number."""
_SLOW_BYTES_PER_SECOND: Final = 128 * KIB
"""The rate to one node that the timeout allows for. An uplink of 10 Mbps has that for nine."""

PutAlone = Callable[[BlockHash, StoredBlock, Sequence[Update]], Awaitable[None]]
"""`BlockCoordinator.put_stored`."""


class SharedPut(NamedTuple):
    """The block of one request, and its rows."""

    block: BlockHash
    stored: StoredBlock
    reference: ReferenceRow
    rows: Sequence[Update]
    """The page and the pending row."""
    prefix: bytes | None
    """The key whose newest clock value is wanted."""
    done: asyncio.Future[int | None]
    """Resolved once all of it is durable on write quorums, with that clock value if a read quorum
    has sent it. Otherwise it gets an error of `BlockCoordinator.put`."""


class _Quorums:
    """The responses to one request."""

    def __init__(self, lookup: Lookup, put: SharedPut) -> None:
        self.put = put
        partition = partition_of_row(put.rows[0].key)
        self.block = QuorumRound(lookup.write_sets(partition_of(put.block), data=True), bool)
        sets = lookup.write_sets(partition)
        self._owners, self._replicas = self.block.sets[-1].nodes, sets[-1].nodes
        is_same = set(self._owners) == set(self._replicas)
        self.rows = self.block if is_same else QuorumRound(sets, bool)
        self._readers = lookup.read_set(partition)
        self._clocks: list[int] = []

    @property
    def nodes(self) -> Sequence[NodeId]:
        return (*self._owners, *self._replicas)

    def item_for(self, node: NodeId) -> Item:
        put, is_owner, is_replica = self.put, node in self._owners, node in self._replicas
        return Item(
            put.block,
            put.stored if is_owner else None,
            (put.reference,) if is_owner else (),
            put.rows if is_replica else (),
            put.prefix if is_replica else None,
        )

    def record(self, node: NodeId, error: Exception | None, clock: int | None) -> None:
        for votes in (self.block,) if self.rows is self.block else (self.block, self.rows):
            if node not in votes.sets[-1].nodes:
                continue
            if error is None:
                votes.add_response(node, True)
            else:
                votes.add_failure(node, error)
        if clock is not None and self._readers is not None and node in self._readers.nodes:
            self._clocks.append(clock)

    @property
    def verdict(self) -> QuorumResult:
        verdict = self.block.verdict()
        return self.rows.verdict() if verdict is QuorumResult.DONE else verdict

    @property
    def newest_clock(self) -> int | None:
        if self._readers is None or len(self._clocks) < self._readers.needed:
            return None
        return max(self._clocks)

    @property
    def may_succeed_alone(self) -> bool:
        """Whether the layout was outdated, or only the rows failed, which need no data disk."""
        return self.block.verdict() is QuorumResult.DONE or bool(self.newer_nodes)

    @property
    def newer_nodes(self) -> list[NodeId]:
        return self.block.failed_with(StaleLayout) or self.rows.failed_with(StaleLayout)


class _Message(NamedTuple):
    """The send of one batch to one node."""

    node: NodeId
    requests: list[_Quorums]
    sending: BlockSend

    def record(self) -> None:
        """Count the node's response, or its failure, for each request."""
        task = self.sending.task
        if (failure := task.exception()) is not None:
            if not isinstance(failure, Exception):
                raise failure
            for request in self.requests:
                request.record(self.node, failure, None)
            return
        for request, (error, clock) in zip(self.requests, task.result(), strict=True):
            request.record(self.node, None if error is None else PeerFailed(*error), clock)


class SharedSender:
    """The sending side of one node, which may itself be a replica."""

    def __init__(
        self,
        cluster: Cluster,
        layout: ClusterLayout,
        store: BlockStore,
        service: SharedService,
        sender: BlockSender,
        is_distant: Callable[[NodeId], bool],
        put_alone: PutAlone,
    ) -> None:
        self._cluster = cluster
        self._layout = layout
        self._store = store
        self._service = service
        self._sender = sender
        self._is_distant = is_distant
        self._put_alone = put_alone

    def is_near(self, blocks: Sequence[BlockHash], rows: Sequence[bytes]) -> bool:
        """Return whether these blocks and rows can reach their quorums without a distant node."""
        cluster, lookup = self._cluster, self._layout.lookup
        sets = {one for key in rows for one in lookup.write_sets(partition_of_row(key))}
        sets.update(
            one for block in blocks for one in lookup.write_sets(partition_of(block), data=True)
        )
        near = {
            node
            for node in {node for one in sets for node in one.nodes}
            if node == cluster.node or (cluster.is_up(node) and not self._is_distant(node))
        }
        return all(len(near.intersection(one.nodes)) >= one.needed for one in sets)

    async def put(self, puts: Sequence[SharedPut]) -> None:
        """Store the blocks and resolve each `done`. On return, their memory is free or counts among
        the stragglers."""
        forwarded = {put.done: put for put in puts if self._spares_uplink(put)}
        if not forwarded:
            await self._put_together(puts)
            return
        await asyncio.gather(
            self._put_together([put for put in puts if put.done not in forwarded]),
            *(self._continue_alone(put, ()) for put in forwarded.values()),
        )

    async def _put_together(self, puts: Sequence[SharedPut]) -> None:
        if not puts or len(self._layout.lookup.versions) != 1 or self._store.tables.single_node:
            await asyncio.gather(*(self._continue_alone(put, ()) for put in puts))
            return
        with self._layout.writing() as lookup:
            requests = [_Quorums(lookup, put) for put in puts]
            await self._send_to_replicas(lookup, requests)
        for request in requests:
            _resolve_if_decided(request)
        if left := [each for each in requests if not each.put.done.done()]:
            await asyncio.gather(*(self._continue_alone(one.put, one.newer_nodes) for one in left))

    def _spares_uplink(self, put: SharedPut) -> bool:
        """Return whether a block is better forwarded, which costs more CPU time than a batch."""
        sender, lookup = self._sender, self._layout.lookup
        if not sender.may_forward(put.stored.size):
            return False
        owners = lookup.block_writers(partition_of(put.block))
        return sum(map(sender.forwarder.uplink.is_slow, filter(self._cluster.is_up, owners))) > 1

    async def _continue_alone(self, put: SharedPut, newer_nodes: Sequence[NodeId]) -> None:
        rows = [*put.rows, Update(put.reference.key, put.reference.value)]
        try:
            if newer_nodes:
                await self._store.tables.pull_layout(newer_nodes[0])
            await self._put_alone(put.block, put.stored, rows)
        except Exception as error:
            put.done.set_exception(error)
        else:
            put.done.set_result(None)

    async def _send_to_replicas(self, lookup: Lookup, requests: Sequence[_Quorums]) -> None:
        """Return once all requests are decided and the late sends are stragglers."""
        time = asyncio.get_running_loop().time
        start = time()
        messages = self._start_messages(lookup, requests)
        try:
            await _wait_for_quorums(requests, messages)
            if not lookup.quorums_overlap:
                # A read of one replica asks this node first, which must therefore have the page.
                own = [task for task, one in messages.items() if one.node == self._cluster.node]
                if own:
                    await asyncio.wait(own, timeout=DEADLINE_SECONDS)
        except BaseException:
            await cancel_and_wait(*messages)
            raise
        if not any(request.verdict is QuorumResult.DONE for request in requests):
            await cancel_and_wait(*messages)
            return
        for task, message in messages.items():
            stored = {
                index: request.item_for(message.node)._replace(stored=None)
                for index, request in enumerate(message.requests)
                if request.verdict is QuorumResult.DONE
                and message.node not in request.block.responses
            }
            if stored:
                task.add_done_callback(partial(self._send_missed_references, message.node, stored))
        if late := [message.sending for task, message in messages.items() if not task.done()]:
            size = sum(request.put.stored.size for request in requests)
            await self._sender.stragglers.adopt(size, late, max_wait_seconds=time() - start)

    def _start_messages(
        self, lookup: Lookup, requests: Sequence[_Quorums]
    ) -> dict[asyncio.Task[Any], _Message]:
        """Build one message for each node from the requests' items, and start to send it."""
        by_node: dict[NodeId, list[_Quorums]] = {}
        for request in requests:
            for node in dict.fromkeys(request.nodes):
                by_node.setdefault(node, []).append(request)
        messages = {}
        for node in sorted(by_node, key=self._cluster.node.__eq__):
            items, sending = [request.item_for(node) for request in by_node[node]], BlockSend()
            sending.task = asyncio.create_task(self._send(sending, lookup, node, items))
            sending.task.add_done_callback(clear_frames)
            messages[sending.task] = _Message(node, by_node[node], sending)
        return messages

    async def _send(
        self, sending: BlockSend, lookup: Lookup, node: NodeId, items: Sequence[Item]
    ) -> Sequence[Answer]:
        buffers = [each for item in items if item.stored for each in item.stored.buffers]
        if node == self._cluster.node:
            # Unlike the write, this wait can be cancelled. The disk's threads set no event.
            while buffers and self._service.is_disk_slow():  # noqa: ASYNC110
                await asyncio.sleep(WATCH_SECONDS)
            return await self._service.keep(items, verify=False)
        content = StoredBlock(False, buffers)
        size, window = content.size, self._sender.window(node)
        is_streamed = size > IN_REQUEST_BYTES_MAX
        cost = window_for(size) if is_streamed else _IN_REQUEST_WINDOW_BYTES
        is_timed = any(self._sender.may_forward(item.stored.size) for item in items if item.stored)
        payload = [lookup.versions[-1], [item.pack() for item in items]]

        async def pieces() -> AsyncIterator[Buffer]:
            for piece in split_into_pieces(content, self._sender.piece_bytes(node)):
                sending.record_progress()
                yield piece

        async with window.reserve(size, window=cost, initial_bytes=INITIAL_BYTES):
            for failures in itertools.count(1):
                seconds = STALL_SECONDS + window.sent_bytes / _SLOW_BYTES_PER_SECOND
                try:
                    call = partial(
                        self._cluster.call,
                        node,
                        PUT_MANY,
                        [*payload, None if is_streamed else b"".join(buffers), is_timed],
                        timeout=min(seconds, PUT_SECONDS),
                        priority=BULK,
                        stream=pieces() if is_streamed else None,
                        window=window_for(size),
                    )
                    if is_timed:
                        answers = await self._sender.forwarder.timed(node, size, call())
                    else:
                        answers = (await call()).payload
                    break
                except PeerFailed as error:
                    if error.code != BUSY:
                        raise
                await asyncio.sleep(backoff(failures, BUSY_SECONDS, BUSY_SECONDS_MAX))
        return _read_answers(answers, len(items))

    def _send_missed_references(
        self, node: NodeId, items: Mapping[int, Item], task: asyncio.Task[Sequence[Answer]]
    ) -> None:
        """Send a node the rows of those `items` that it has not stored. It fetches their blocks."""
        missed = list(items.values())
        if not task.cancelled():
            if isinstance(task.exception(), NotConnected):
                return
            if task.exception() is None:
                missed = [item for index, item in items.items() if task.result()[index].error]
        references = [reference for item in missed for reference in item.references]
        rows = [row for item in missed for row in item.rows]
        self._sender.send_references_later(node, references, rows)


async def _wait_for_quorums(
    requests: Sequence[_Quorums], messages: Mapping[asyncio.Task[Any], _Message]
) -> None:
    """Wait until all requests are decided. Those that are decided before the last are resolved."""
    loop = asyncio.get_running_loop()
    until = loop.time() + QUORUM_SECONDS
    waiting = dict(messages)
    while any(request.verdict is QuorumResult.WAIT for request in requests):
        for request in requests:
            _resolve_if_decided(request)
        done, _ = await asyncio.wait(
            waiting, timeout=until - loop.time(), return_when=asyncio.FIRST_COMPLETED
        )
        for task in [task for task in waiting if task in done]:
            waiting.pop(task).record()
        if not done:
            for node, undecided, _ in waiting.values():
                for request in undecided:
                    request.record(node, Unavailable("a block transfer timed out"), None)


def _resolve_if_decided(request: _Quorums) -> None:
    done, verdict = request.put.done, request.verdict
    if done.done():
        return
    if verdict is QuorumResult.DONE:
        done.set_result(request.newest_clock)
    elif verdict is QuorumResult.IMPOSSIBLE and not request.may_succeed_alone:
        done.set_exception(request.block.error())


def _read_answers(sent: Any, count: int) -> list[Answer]:
    if not isinstance(sent, list) or len(sent) != count:
        raise StorageFailed("a peer sent a malformed response to a write")
    return [Answer.unpack(one) for one in sent]
