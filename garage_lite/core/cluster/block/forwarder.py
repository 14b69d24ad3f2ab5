"""The coordinator's side of forwarding: a block goes to one distant replica, and on from there.

    coordinator -> source     block/put, durable on its response
    coordinator -> follower   block/expect, at the same time: the references, and who has the block
    coordinator -> follower   block/fetch, once the source has responded
    follower    -> source     block/get

A follower counts for the quorum only when it has reported the block as durable. If the source fails
or is late, or the quorum is, the followers are sent the block directly. The coordinator has it in
memory until then. `core/block/forwarding.py` decides, and `backlog.py` is the follower's side.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager
from enum import Enum, auto
from typing import Any, Final

from garage_lite.core.block.forwarding import Route, Uplink
from garage_lite.core.cluster.block.service import EXPECT, FETCH, Expectation, ReferenceRow
from garage_lite.core.errors import DiskFull, GarageLiteError, StorageFailed
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model.rowkeys import data_id_of
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcReply
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TaskSet
from garage_lite.core.wire.mux import PeerFailed

log = logging.getLogger(__name__)

CALL_SECONDS: Final = 10.0
VOTE_SECONDS: Final = 60.0
CHECK_SECONDS: Final = 0.25
"""The interval at which a put checks whether its source is late."""
FOLLOWER_TASKS_MAX: Final = 512
"""Beyond this many blocks whose followers have not been told, blocks are sent directly."""


class Outcome(Enum):
    """What has become of a block for one follower."""

    DURABLE = auto()
    FOLLOWS = auto()
    """The block has its quorum, and the follower gets it later."""
    SEND_DIRECTLY = auto()


class Forwarder:
    """Measures one node's transfers of blocks, and starts the puts that are forwarded."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.uplink = Uplink()
        self.tasks = TaskSet()
        self.waiting: dict[ForwardedPut, None] = {}
        """The puts that have yet to reach their quorum."""
        self._turns: dict[NodeId | None, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.now = asyncio.get_running_loop().time

    @asynccontextmanager
    async def turn(
        self, node: NodeId, put: ForwardedPut | None
    ) -> AsyncIterator[Callable[[], None]]:
        """Wait until a block may leave for `node`. Call the result once the link has taken it.

        Blocks go to a slow peer one at a time. Otherwise they would all end late and together, and
        leave the uplink idle afterwards. `put` is given if `node` is its source.
        """
        with ExitStack() as held:
            if self.uplink.is_slow(node):
                # Blocks that need a follower change their source each time, and are held for long.
                lock = self._turns[None if put is not None and put.route.voters else node]
                await lock.acquire()
                held.callback(lock.release)
            if put is not None:
                put.on_turn(held.close if put.route.voters else None)
            yield held.close

    async def timed(self, node: NodeId, size: int, call: Awaitable[RpcReply]) -> Any:
        """Await a call that carries `size` bytes of blocks, and return its result.

        The call must have asked for the response of `BlockService.timed_response`.
        """
        transfer = self.uplink.begin(node, size, self.cluster.round_trip(node), self.now())
        storing_seconds = None
        try:
            match (await call).payload:
                case [result, float() as seconds, int() as backlog, *_]:
                    storing_seconds = seconds
                    self.uplink.note_backlog(node, backlog)
                    return result
            raise StorageFailed("a peer sent a malformed response to a block")
        except PeerFailed as error:
            if error.code == DiskFull.code:
                self.uplink.note_backlog(node, None)
            raise
        finally:
            del call  # An error would keep it, and with it the block.
            self.uplink.end(transfer, storing_seconds, self.now())
            for put in list(self.waiting):
                put.check()

    def route(self, lookup: Lookup, block: BlockHash, size: int, upload: bytes) -> Route | None:
        """Return the route of a block, or None to send it to every replica."""
        if len(lookup.versions) != 1 or len(self.tasks) >= FOLLOWER_TASKS_MAX:
            return None
        me, (owners,) = self.cluster.node, lookup.write_sets(partition_of(block), data=True)
        peers = [node for node in owners.nodes if node != me and self.cluster.is_up(node)]
        needed = owners.needed - (me in owners.nodes)
        return self.uplink.route(upload, size, peers, needed, self.now())

    def begin(
        self, lookup: Lookup, size: int, references: Sequence[ReferenceRow], rows: Sequence[Update]
    ) -> ForwardedPut | None:
        """Return the put of a block with these rows, or None if it is not forwarded."""
        if not references:
            return None
        block = references[0].block
        route = self.route(lookup, block, size, data_id_of(references[0].key))
        if route is None:
            return None
        expect = [lookup.versions[-1], block, route.source, size, references, rows]
        return ForwardedPut(self, route, block, size, expect)

    async def close(self) -> None:
        await self.tasks.cancel()


class ForwardedPut:
    """The put of one forwarded block. Call `start` with its sends, and then `end`.

    It does not hold the block's content.
    """

    def __init__(
        self, forwarder: Forwarder, route: Route, block: BlockHash, size: int, expect: list[Any]
    ) -> None:
        self.route = route
        self._forwarder = forwarder
        self._block = block
        self._size = size
        self._expect = expect
        loop = asyncio.get_running_loop()
        self._outcomes: dict[NodeId, asyncio.Future[Outcome]] = {
            node: loop.create_future() for node in route.followers
        }
        self._accepted: set[NodeId] = set()
        """The followers that have the references, and have agreed to fetch the block."""
        self._turn = asyncio.Event()
        self._end_turn: Callable[[], None] | None = None
        self._quorum_due: float | None = None
        """Set once the source has stored the block."""
        self._timer = loop.call_later(CHECK_SECONDS, self._check_again)

    def start(self, sends: Mapping[NodeId, asyncio.Task[Any]]) -> None:
        """`sends` has a task for each replica. That of a follower awaits `must_send`."""
        self._forwarder.waiting[self] = None
        for node, send in sends.items():
            if node in self._outcomes:
                self._forwarder.tasks.spawn(self._tell(node, send, sends[self.route.source]))
                if node in self.route.voters:
                    send.add_done_callback(self._other_ended)
            elif node == self.route.source:
                send.add_done_callback(self._source_ended)
            elif self._forwarder.cluster.is_up(node):
                send.add_done_callback(self._other_ended)

    def on_turn(self, end_turn: Callable[[], None] | None) -> None:
        """Note that the block is about to leave for the source.

        `end_turn` is called if the source is given up, so that it holds up no other block.
        """
        self._turn.set()
        self._end_turn = end_turn
        if end_turn is not None and self not in self._forwarder.waiting:
            end_turn()

    async def must_send(self, node: NodeId) -> bool:
        """Wait for a follower's outcome, and return whether it is to be sent the block."""
        return await self._outcomes[node] is Outcome.SEND_DIRECTLY

    def follows(self, node: NodeId) -> bool:
        """Return whether the put has ended, and this node is left to fetch the block."""
        outcome = self._outcomes.get(node)
        if outcome is None or not outcome.done() or outcome.cancelled():
            return False
        return outcome.result() is Outcome.FOLLOWS

    async def has_fetched(self, node: NodeId, seconds: float) -> bool:
        """Wait for a follower's fetch, and return whether the block is durable there."""
        if node not in self._accepted:
            return False
        try:
            return await self._call(node, FETCH, [self._block, True], seconds) is True
        except GarageLiteError as error:
            log.debug("block %s: node %s: %s", self._block.hex(), node.hex()[:16], error)
            return False

    def end(self) -> None:
        """End the put, once it has its quorum or its sends have been cancelled."""
        self._decide(Outcome.FOLLOWS)

    def check(self) -> None:
        """Send directly if the route no longer serves."""
        uplink, now = self._forwarder.uplink, self._forwarder.now()
        if self._quorum_due is None:
            if uplink.is_late(self.route.source, now):
                uplink.avoid(self.route.source, now)
            if not uplink.still_holds(self.route, now):
                self._decide(Outcome.SEND_DIRECTLY)
        elif now > self._quorum_due:
            silent = [node for node in self.route.voters if node not in self._accepted]
            for node in silent or [self.route.source] * bool(self.route.voters):
                uplink.avoid(node, now)
            self._decide(Outcome.SEND_DIRECTLY)

    def _check_again(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check_again)
        self.check()

    def _decide(self, outcome: Outcome) -> None:
        """Give this outcome to all followers that have none."""
        self._timer.cancel()
        self._forwarder.waiting.pop(self, None)
        if self._end_turn is not None:
            self._end_turn()
        for node in self._outcomes:
            self._settle(node, outcome)

    def _settle(self, node: NodeId, outcome: Outcome) -> None:
        if not self._outcomes[node].done():
            self._outcomes[node].set_result(outcome)

    def _source_ended(self, send: asyncio.Task[Any]) -> None:
        uplink, now = self._forwarder.uplink, self._forwarder.now()
        if _has_succeeded(send):
            seconds = uplink.quorum_seconds(self.route, self._size)
            self._quorum_due = now + min(seconds, VOTE_SECONDS)
        else:
            if not send.cancelled():
                uplink.avoid(self.route.source, now)
            self._decide(Outcome.SEND_DIRECTLY)
        self._turn.set()

    def _other_ended(self, send: asyncio.Task[Any]) -> None:
        if not _has_succeeded(send):
            self._decide(Outcome.SEND_DIRECTLY)

    async def _tell(self, node: NodeId, own: asyncio.Task[Any], source: asyncio.Task[Any]) -> None:
        """Have one follower expect the block, and then fetch it."""
        await self._turn.wait()
        if self._outcomes[node].done() and not self.follows(node):
            return
        try:
            if await self._announce(node):
                if node in self.route.voters:
                    await self._vote(node, source)
                await asyncio.wait([own, source])
                await self._call(node, FETCH, [self._block, False], CALL_SECONDS)
        except GarageLiteError as error:
            log.debug("block %s: node %s: %s", self._block.hex(), node.hex()[:16], error)
            self._settle(node, Outcome.SEND_DIRECTLY)

    async def _announce(self, node: NodeId) -> bool:
        """Send a follower the references, and return whether it now waits to fetch the block."""
        match await self._call(node, EXPECT, self._expect, CALL_SECONDS):
            case [int() as answer, int() as backlog, *_]:
                is_full = answer == Expectation.NO_ROOM
                self._forwarder.uplink.note_backlog(node, None if is_full else backlog)
            case _:
                raise StorageFailed("a peer sent a malformed response to references")
        if answer == Expectation.ACCEPTED:
            self._accepted.add(node)
        elif answer == Expectation.PRESENT:
            self._settle(node, Outcome.DURABLE)
        elif is_full and node in self.route.voters:
            self._decide(Outcome.SEND_DIRECTLY)
        elif not is_full:
            self._settle(node, Outcome.SEND_DIRECTLY)
        return node in self._accepted

    async def _vote(self, node: NodeId, source: asyncio.Task[Any]) -> None:
        await asyncio.wait([source])
        if self._outcomes[node].done():
            return
        if await self._call(node, FETCH, [self._block, True], VOTE_SECONDS) is True:
            self._settle(node, Outcome.DURABLE)
        elif not self._outcomes[node].done():
            self._forwarder.uplink.avoid(self.route.source, self._forwarder.now())
            self._decide(Outcome.SEND_DIRECTLY)

    async def _call(self, node: NodeId, endpoint: str, payload: list[Any], seconds: float) -> Any:
        cluster = self._forwarder.cluster
        return (await cluster.call(node, endpoint, payload, timeout=seconds)).payload


def _has_succeeded(task: asyncio.Task[Any]) -> bool:
    return not task.cancelled() and task.exception() is None
