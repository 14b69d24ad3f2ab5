"""Who waits for changes of K2V items, here and at the other owners.

A node remembers its last changes, as hashes of what was changed: the item, and its partition key.
A peer with clients that wait names what it knows already and what it is interested in, and is
answered as soon as there is more. However many clients wait, there is one call under way to each
owner, and while nothing changes nothing is sent but that call anew, every minute. What is told is
only that there may be something new: whoever waits then reads.

    k2v/changes: [epoch, number, [hash, ...], seconds] -> [epoch, number, [hash, ...]]
                 epoch, number: up to where the peer knows the changes of this node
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
from garage_lite.core.net.rpc.session import Request

CHANGES: Final = "k2v/changes"
CALL_SECONDS: Final = 60.0
MARGIN_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 2.0
_HASH_BYTES: Final = 16


def interest(key: bytes) -> bytes:
    """What stands for an item's row key, or for the common start of a partition key's items."""
    return blake3(key).digest(_HASH_BYTES)


class Changes:
    """Serves at the cluster's endpoints from now on; to be told of changes by `written`."""

    def __init__(self, cluster: Cluster, epoch: bytes) -> None:
        """`epoch`: another one after each start."""
        self._cluster = cluster
        self._epoch = epoch
        self._number = 0
        self._recent: deque[tuple[bytes, bytes]] = deque(maxlen=K2V_CHANGES_MAX)
        self._waiting: dict[bytes, dict[asyncio.Event, None]] = {}
        self._followed: dict[NodeId, _Followed] = {}
        cluster.endpoints.serve(CHANGES, self._on_changes)

    def written(self, key: bytes) -> None:
        """The item of this row key has changed, durably and for all who read here."""
        self._number += 1
        change = interest(key), interest(k2v_prefix_of(key))
        self._recent.append(change)
        if self._waiting:
            self._wake(change)

    @contextlib.contextmanager
    def watched(self, key: bytes, owners: Iterable[NodeId]) -> Iterator[asyncio.Event]:
        """While inside, the event is set whenever something may have changed at one of the owners;
        `key` of an item's row, or the common start of those of a partition key."""
        hashed, event = interest(key), asyncio.Event()
        others = [node for node in owners if node != self._cluster.node]
        with self._listening([hashed], event):
            followed = [self._followed.get(node) or self._begin(node) for node in others]
            for each in followed:
                each.add(hashed)
            try:
                yield event
            finally:
                for each in followed:
                    each.drop(hashed)

    async def stop(self) -> None:
        """Follow nobody any more."""
        tasks = [followed.task for followed in self._followed.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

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

    # --- at other owners

    def _begin(self, node: NodeId) -> _Followed:
        task = asyncio.create_task(self._follow(node))
        self._followed[node] = followed = _Followed(task)
        return followed

    async def _follow(self, node: NodeId) -> None:
        """Wake whoever waits here for what changes there, until nobody does."""
        followed = self._followed[node]
        known: tuple[bytes, int] = (b"", 0)
        try:
            while followed.wanted:
                followed.changed.clear()
                call = asyncio.ensure_future(self._ask(node, known, list(followed.wanted)))
                changed = asyncio.ensure_future(followed.changed.wait())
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
            del self._followed[node]

    async def _ask(
        self, node: NodeId, known: tuple[bytes, int], hashes: list[bytes]
    ) -> tuple[bytes, int]:
        reply = await self._cluster.call(
            node, CHANGES, [*known, hashes, CALL_SECONDS], timeout=CALL_SECONDS + MARGIN_SECONDS
        )
        match reply.payload:
            case [bytes() as epoch, int() as number, list() as changed, *_]:
                self._wake(hashed for hashed in changed if isinstance(hashed, bytes))
                return epoch, number
        raise Unavailable("a peer answered with what are no changes")

    # --- for peers

    async def _on_changes(self, request: Request) -> list[Any]:
        match request.payload:
            case [bytes() as epoch, int() as number, list() as hashes, float() as seconds, *_]:
                if len(hashes) > 2 * K2V_POLLS_MAX or not all(map(_is_hash, hashes)):
                    raise InvalidArgument("a peer asked for what are no changes")
                return await self._changed(epoch, number, hashes, min(seconds, CALL_SECONDS))
        raise InvalidArgument("a peer asked for what are no changes")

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
        """Which of the wanted ones have changed; all of them where it is not known."""
        count = self._number - number
        if epoch != self._epoch or not 0 <= count <= len(self._recent):
            return wanted
        recent = reversed(self._recent)
        return wanted & {hashed for _ in range(count) for hashed in next(recent)}


class _Followed:
    """An owner that is asked for its changes, and which ones are wanted."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self.task = task
        self.wanted: dict[bytes, int] = {}
        """How many wait for each."""
        self.changed = asyncio.Event()
        """Something new is wanted, or nothing any more."""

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
