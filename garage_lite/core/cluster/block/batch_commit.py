"""Makes the blocks that replicas have staged durable, with one request to each replica.

Only the response to that request acknowledges a staged block. Each block needs a write quorum of
its own, since the blocks of a batch can have different replicas. A replica that did not stage a
block, such as an older version, has acknowledged it in its response to the put.

A replica is asked once all of its puts have ended. A distant one is also asked in advance, and
answers as soon as it has the last block, so a batch costs no further round trip. Correctness does
not depend on that early request.

On a slow uplink, a block is *forwarded*: it is sent to one replica, from which the others, its
*followers*, fetch it (core/block/forwarding.py). It usually has its quorum without them. They are
asked only if it is late, as when this node's disk hangs after it has staged the block.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

from garage_lite.core.cluster.block.sender import FOLLOWS, PUT_SECONDS, BlockSender, StagedPut
from garage_lite.core.cluster.block.service import COMMIT, STAGED, BlockService
from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.tasks import TaskSet, gather_or_cancel, in_background, wait_for_event

log = logging.getLogger(__name__)

COMMIT_SECONDS: Final = 20.0
"""Maximum time for a replica to sync all that it has staged."""
FOLLOWERS_AFTER_SECONDS: Final = 1.0


class BatchCommit:
    """The commit of one batch of puts, which have started and may still be in flight."""

    def __init__(
        self,
        cluster: Cluster,
        service: BlockService,
        sender: BlockSender,
        is_distant: Callable[[NodeId], bool],
        puts: Sequence[StagedPut],
    ) -> None:
        self._cluster = cluster
        self._service = service
        self._sender = sender
        self._is_distant = is_distant
        self._puts = [put for put in puts if put.sends]
        self._asking: dict[asyncio.Task[None], NodeId] = {}
        self._changed = asyncio.Event()
        self._has_quorums = asyncio.Event()

    async def run(self, background: TaskSet) -> None:
        """Collect the votes on each put, until all have their quorum or every replica has answered.

        The requests to slow replicas continue in `background`.
        """
        for node in dict.fromkeys(node for put in self._puts for node in put.sends):
            task = background.spawn(self._ask(node))
            task.add_done_callback(lambda _: self._changed.set())
            self._asking[task] = node
        while not all(put.has_quorum for put in self._puts):
            if all(task.done() for task in self._asking):
                return
            self._changed.clear()
            await self._changed.wait()
        self._has_quorums.set()

    def send_missed_references(self) -> None:
        """Have each replica fetch the blocks that are durable elsewhere, once it has answered."""
        for task, node in self._asking.items():
            task.add_done_callback(partial(self._send_references, node))

    def _send_references(self, node: NodeId, _: asyncio.Task[None]) -> None:
        missed = [put for put in self._puts if put.is_durable and node in put.votes.failures]
        self._sender.send_references_later(
            node,
            [reference for put in missed for reference in put.references],
            [row for put in missed for row in put.companions],
        )

    async def _ask(self, node: NodeId) -> None:
        """Record one replica's vote on each of its blocks."""
        puts = [put for put in self._puts if node in put.sends]
        await self._commit_staged(node, puts)
        followed = [put for put in puts if put.forwarded and put.forwarded.follows(node)]
        if not followed:
            return
        self._changed.set()
        is_late = not await wait_for_event(self._has_quorums, FOLLOWERS_AFTER_SECONDS)
        if is_late:
            await gather_or_cancel([self._ask_follower(node, put) for put in followed])

    async def _commit_staged(self, node: NodeId, puts: Sequence[StagedPut]) -> None:
        """Wait for the sends to a replica, have it commit what it has staged, and record its votes.

        A staged block that it does not confirm counts as a failure of that replica.
        """
        # A peer may never stage a forwarded block, so the early request must not wait for one.
        # This node itself gets every block directly.
        stageable = [put for put in puts if not put.forwarded or node == self._cluster.node]
        in_transit = [put for put in stageable if not put.sends[node].done()]
        async with AsyncExitStack() as stack:
            if in_transit and self._is_distant(node):
                # It is canceled at the end of this block if it has not been answered by then.
                early = self._ask_early(node, stageable, in_transit)
                await stack.enter_async_context(in_background(early))
            await asyncio.wait([put.sends[node] for put in puts])
            staged = _record_sends(node, puts)
            self._changed.set()
            failure: Exception = Unavailable("the blocks of a write did not arrive")
            try:
                if staged:
                    await self._request(node, staged, ())
            except GarageLiteError as error:
                failure = error
        for put in staged:
            if node not in put.votes.responses:
                put.votes.add_failure(node, failure)

    async def _ask_follower(self, node: NodeId, put: StagedPut) -> None:
        """Count a follower's vote once a block that still lacks its quorum is durable there.

        Any other answer is no vote, and no failure either: the follower may still fetch the block.
        """
        assert put.forwarded is not None
        if put.has_quorum or node in put.votes.failures:
            return
        if await put.forwarded.has_fetched(node, COMMIT_SECONDS):
            put.votes.add_response(node, True)
            self._changed.set()

    async def _ask_early(
        self, node: NodeId, puts: Sequence[StagedPut], in_transit: Sequence[StagedPut]
    ) -> None:
        try:
            await self._request(node, puts, in_transit)
        except GarageLiteError as error:
            log.debug("a commit of blocks was requested in vain, and is repeated: %s", error)

    async def _request(
        self, node: NodeId, puts: Sequence[StagedPut], in_transit: Sequence[StagedPut]
    ) -> None:
        tickets, awaited = [put.ticket for put in puts], [put.ticket for put in in_transit]
        if node == self._cluster.node:
            answers = await self._service.batches.commit(tickets)
        else:
            payload = [min(put.layout_version for put in puts), tickets, awaited]
            timeout = PUT_SECONDS if awaited else COMMIT_SECONDS
            answers = (await self._cluster.call(node, COMMIT, payload, timeout=timeout)).payload
        for put, is_durable in zip(puts, answers, strict=True):
            if is_durable and node not in put.votes.failures:
                put.votes.add_response(node, True)
        self._changed.set()


def _record_sends(node: NodeId, puts: Sequence[StagedPut]) -> list[StagedPut]:
    """Record the votes that a replica's ended sends imply, and return the puts that it has staged.

    Those have no vote until they are committed. Nor does a block that the replica will fetch.
    """
    staged = []
    for put in puts:
        if node in put.votes.responses:  # The early request has committed it.
            continue
        send = put.sends[node]
        if send.cancelled():
            put.votes.add_failure(node, Unavailable("a node stopped receiving a block"))
        elif isinstance(error := send.exception(), Exception):
            put.votes.add_failure(node, error)
        elif send.result() == STAGED:
            staged.append(put)
        elif send.result() != FOLLOWS:
            put.votes.add_response(node, True)
    return staged
