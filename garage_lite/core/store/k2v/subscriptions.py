"""Change notifications for K2V polls, from this node and from the other replicas.

A node remembers its recent changes as hashes of the changed item and of its partition key. A peer
with waiting clients sends its position in that history and the hashes it is interested in. It gets
a response as soon as one of them changes.

There is one call in flight to each replica, however many clients are waiting. While nothing
changes, the only traffic is the renewal of that call every minute. A notification only means that
something may have changed, and the waiter then reads the item.

    k2v/changes: [epoch, number, [hash, ...], seconds] -> [epoch, number, [hash, ...]]
                 epoch, number: the peer's position in this node's change history
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any, Final

from blake3 import blake3

from garage_lite.core.errors import InvalidArgument, NodeError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import K2V_CHANGES_MAX, K2V_POLLS_MAX
from garage_lite.core.model.rowkeys import k2v_prefix_of
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.tasks import cancel_and_wait

CHANGES: Final = "k2v/changes"
CALL_SECONDS: Final = 60.0
MARGIN_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 2.0
_HASH_BYTES: Final = 16


def subscription_hash(key: bytes) -> bytes:
    """Return the hash that identifies an item's row key, or the row key prefix of a partition
    key."""
    return blake3(key).digest(_HASH_BYTES)


class Subscriptions:
    """Tracks changes and wakes the polls that wait for them.

    Registers its RPC endpoint on construction. Local changes must be reported through `written`.
    """

    def __init__(self, cluster: Cluster, epoch: bytes) -> None:
        """`epoch` must be different after each restart."""
        self._cluster = cluster
        self._epoch = epoch
        self._number = 0
        self._recent: deque[tuple[bytes, bytes]] = deque(maxlen=K2V_CHANGES_MAX)
        self._waiting: dict[bytes, dict[asyncio.Event, None]] = {}
        self._peer_subscriptions: dict[NodeId, _PeerSubscription] = {}
        cluster.endpoints.serve(CHANGES, self._on_changes)

    def written(self, key: bytes) -> None:
        """Record that the item at this row key has changed. The change must be durable and visible
        to local readers."""
        self._number += 1
        change = subscription_hash(key), subscription_hash(k2v_prefix_of(key))
        self._recent.append(change)
        if self._waiting:
            self._wake(change)

    @contextlib.contextmanager
    def subscribe(self, key: bytes, owners: Iterable[NodeId]) -> Iterator[asyncio.Event]:
        """Yield an event that is set whenever the key may have changed on one of the replicas.

        `key` is the row key of an item or the row key prefix of a partition key.
        """
        hashed, event = subscription_hash(key), asyncio.Event()
        others = [node for node in owners if node != self._cluster.node]
        with self._listening([hashed], event):
            subscription = [
                self._peer_subscriptions.get(node) or self._begin(node) for node in others
            ]
            for each in subscription:
                each.add(hashed)
            try:
                yield event
            finally:
                for each in subscription:
                    each.drop(hashed)

    async def stop(self) -> None:
        """Cancel all subscriptions to peers."""
        tasks = [subscription.task for subscription in self._peer_subscriptions.values()]
        await cancel_and_wait(*tasks)

    @contextlib.contextmanager
    def _listening(self, hashes: Iterable[bytes], event: asyncio.Event) -> Iterator[None]:
        wanted = list(hashes)
        for hashed in wanted:
            self._waiting.setdefault(hashed, {})[event] = None
        try:
            yield
        finally:
            for hashed in wanted:
                del self._waiting[hashed][event]
                if not self._waiting[hashed]:
                    del self._waiting[hashed]

    def _wake(self, hashes: Iterable[bytes]) -> None:
        for hashed in hashes:
            for event in self._waiting.get(hashed, ()):
                event.set()

    # --- subscriptions to other replicas

    def _begin(self, node: NodeId) -> _PeerSubscription:
        task = asyncio.create_task(self._follow(node))
        self._peer_subscriptions[node] = subscription = _PeerSubscription(task)
        return subscription

    async def _follow(self, node: NodeId) -> None:
        """Wake local waiters for changes on `node`, until no waiters are left."""
        subscription = self._peer_subscriptions[node]
        known: tuple[bytes, int] = (b"", 0)
        try:
            while subscription.wanted:
                subscription.changed.clear()
                call = asyncio.ensure_future(
                    self._request_changes(node, known, list(subscription.wanted))
                )
                changed = asyncio.ensure_future(subscription.changed.wait())
                try:
                    await asyncio.wait([call, changed], return_when=asyncio.FIRST_COMPLETED)
                    if call.done():
                        known = call.result()
                except NodeError:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(RETRY_SECONDS):
                            await changed
                finally:
                    call.cancel()
                    changed.cancel()
        finally:
            del self._peer_subscriptions[node]

    async def _request_changes(
        self, node: NodeId, known: tuple[bytes, int], hashes: list[bytes]
    ) -> tuple[bytes, int]:
        reply = await self._cluster.call(
            node, CHANGES, [*known, hashes, CALL_SECONDS], timeout=CALL_SECONDS + MARGIN_SECONDS
        )
        match reply.payload:
            case [bytes() as epoch, int() as number, list() as changed, *_]:
                self._wake(hashed for hashed in changed if isinstance(hashed, bytes))
                return epoch, number
        raise Unavailable("a peer sent a malformed changes response")

    # --- requests from peers

    async def _on_changes(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [bytes() as epoch, int() as number, list() as hashes, float() as seconds, *_]:
                if len(hashes) > 2 * K2V_POLLS_MAX or not all(map(_is_hash, hashes)):
                    raise InvalidArgument("a peer sent a malformed changes request")
                return await self._changed(epoch, number, hashes, min(seconds, CALL_SECONDS))
        raise InvalidArgument("a peer sent a malformed changes request")

    async def _changed(
        self, epoch: bytes, number: int, hashes: list[bytes], seconds: float
    ) -> list[Any]:
        wanted, event = set(hashes), asyncio.Event()
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        with self._listening(wanted, event), contextlib.suppress(TimeoutError):
            while not (found := self._since(epoch, number, wanted)):
                async with asyncio.timeout_at(until):
                    await event.wait()
                event.clear()
        return [self._epoch, self._number, sorted(found)]

    def _since(self, epoch: bytes, number: int, wanted: set[bytes]) -> set[bytes]:
        """Return the wanted hashes that changed since the given position, or all of them if that is
        unknown."""
        count = self._number - number
        if epoch != self._epoch or not 0 <= count <= len(self._recent):
            return wanted
        recent = reversed(self._recent)
        return wanted & {hashed for _ in range(count) for hashed in next(recent)}


class _PeerSubscription:
    """A subscription to the changes of one replica."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self.task = task
        self.wanted: dict[bytes, int] = {}
        """Number of waiters for each hash."""
        self.changed = asyncio.Event()
        """Set when a new hash is wanted, or when none is wanted any more."""

    def add(self, hashed: bytes) -> None:
        self.wanted[hashed] = self.wanted.get(hashed, 0) + 1
        if self.wanted[hashed] == 1:
            self.changed.set()

    def drop(self, hashed: bytes) -> None:
        self.wanted[hashed] -= 1
        if not self.wanted[hashed]:
            del self.wanted[hashed]
            if not self.wanted:
                self.changed.set()


def _is_hash(hashed: Any) -> bool:
    return isinstance(hashed, bytes) and len(hashed) == _HASH_BYTES
