"""How many blocks may be on their way to one node.

Three big ones fill a link of 100 Mbps and 200 ms; three small ones leave it idle. So more may go,
but no more bytes than the node has acknowledged in the last second: as in TCP's slow start (RFC
5681, 3.1) that doubles with each round trip, and on a slow line no queue builds up in which a block
would seem to stall.

Blocks that are acknowledged and still on their way to slow nodes, within a bound of memory.

While there is room nobody hears of them. When there is none, one that stands still is given up at
once; else the newest block waits for room for as long as its quorum took, and then the oldest is
given up. So a slow node makes no write take more than twice as long, and a frozen one costs only
memory that is set aside for it.

Bytes of memory that a kind of traffic may hold at once; who finds too few waits his turn.

Each direction has permits of its own, so that three full nodes that wait for each other can't
wait for ever. Who holds some while he waits for another node does so with a deadline.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from typing import Any, Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.limits import MEMORY_STRAGGLERS
from garage_lite.core.wire.mux import NARROW_WINDOW_BYTES, WINDOW_BYTES

BLOCKS_MIN: Final = 3
WINDOWS_BYTES_MAX: Final = BLOCKS_MIN * WINDOW_BYTES
"""Each block may leave its window waiting at the node, and with those of two other nodes that is
what it has room for (limits.MEMORY_WINDOWS_IN)."""
_LATELY_SECONDS: Final = 1.0
_REMEMBERED: Final = 64


def window_for(size: int) -> int:
    """Of the stream that carries a block of so many bytes."""
    return NARROW_WINDOW_BYTES if size <= NARROW_WINDOW_BYTES else WINDOW_BYTES


class Flight:
    """The blocks that one node has not answered yet."""

    def __init__(self) -> None:
        self._sizes: list[int] = []
        self._acknowledged: deque[tuple[float, int]] = deque(maxlen=_REMEMBERED)
        """When, and how many bytes."""
        self._turn = asyncio.Lock()
        self._landed = asyncio.Event()
        self._time = asyncio.get_running_loop().time

    @property
    def windows_bytes(self) -> int:
        return sum(map(window_for, self._sizes))

    @asynccontextmanager
    async def place(self, size: int) -> AsyncIterator[None]:
        """For a block of `size` bytes, first come, first served. Left without an error, the block
        counts as acknowledged."""
        async with self._turn:
            while not self._has_room(size):
                self._landed.clear()
                await self._landed.wait()
            self._sizes.append(size)
        try:
            yield
            self._acknowledged.append((self._time(), size))
        finally:
            self._sizes.remove(size)
            self._landed.set()

    def _has_room(self, size: int) -> bool:
        if len(self._sizes) < BLOCKS_MIN:
            return True
        if self.windows_bytes + window_for(size) > WINDOWS_BYTES_MAX:
            return False
        since = self._time() - _LATELY_SECONDS
        return sum(self._sizes) + size <= sum([n for at, n in self._acknowledged if at > since])


STUCK_SECONDS: Final = 0.5
"""A send that took no byte for so long is the first to be given up."""


class Sending:
    """One block on its way to one node."""

    def __init__(self) -> None:
        self.moved = asyncio.get_running_loop().time()
        """When it last got on."""
        self.task: asyncio.Task[Any]

    def moves(self) -> None:
        self.moved = asyncio.get_running_loop().time()

    @property
    def is_over(self) -> bool:
        return self.task.done()


class Stragglers:
    """Holds at most `total` bytes, or one block that is bigger."""

    def __init__(self, total: int = MEMORY_STRAGGLERS) -> None:
        self.total = total
        self.held = 0
        self._blocks: dict[frozenset[Sending], int] = {}
        """The sends of one block -> its bytes; the oldest first."""
        self._changed = asyncio.Event()

    async def adopt(self, size: int, late: Collection[Sending], patience: float) -> None:
        """Let the late sends of a block of `size` bytes go on; waits for room as the module says,
        `patience` being how many seconds at most while the others move."""
        loop = asyncio.get_running_loop()
        until = loop.time() + patience
        while self._blocks and self.held + size > self.total:
            self._changed.clear()
            now = loop.time()
            if now >= until:
                self._give_up(next(iter(self._blocks)))
                await self._changed.wait()
                continue
            for sends in [sends for sends in self._blocks if _is_stuck(sends, now)]:
                self._give_up(sends)
            try:
                async with asyncio.timeout(min(until - now, STUCK_SECONDS)):
                    await self._changed.wait()
            except TimeoutError:
                continue
        sends = frozenset(one for one in late if not one.is_over)
        if sends:
            self.held += size
            self._blocks[sends] = size
            for one in sends:
                one.task.add_done_callback(lambda _: self._ended(sends))

    def _give_up(self, sends: frozenset[Sending]) -> None:
        for one in sends:
            one.task.cancel()

    def _ended(self, sends: frozenset[Sending]) -> None:
        if sends in self._blocks and all(one.is_over for one in sends):
            self.held -= self._blocks.pop(sends)
            self._changed.set()

    async def close(self, seconds: float) -> None:
        """Let all end within `seconds`; then give them up."""
        tasks = {one.task for sends in self._blocks for one in sends}
        if tasks:
            _, late = await asyncio.wait(tasks, timeout=seconds)
            for task in late:
                task.cancel()
            await asyncio.gather(*late, return_exceptions=True)


def _is_stuck(sends: frozenset[Sending], now: float) -> bool:
    return all(one.is_over or now - one.moved > STUCK_SECONDS for one in sends)


WAITING_MAX: Final = 64
"""Beyond it the next one is refused: its sender has others to turn to, and each of those that
wait may have a window of bytes here already."""


class Permits:
    """`total` bytes."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.free = total
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()

    @asynccontextmanager
    async def hold(self, amount: int) -> AsyncIterator[None]:
        """Hold `amount` bytes, first come, first served. More than all counts as all.

        Raises Unavailable when too many wait.
        """
        amount = min(amount, self.total)
        await self._take(amount)
        try:
            yield
        finally:
            self._give(amount)

    async def _take(self, amount: int) -> None:
        if not self._waiting and self.free >= amount:
            self.free -= amount
            return
        if len(self._waiting) >= WAITING_MAX:
            raise Unavailable("this node has too many blocks under way")
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((amount, granted))
        try:
            await granted
        except asyncio.CancelledError:
            # Granted in the same turn, or not; who gave up may be what the others wait for.
            self._give(0 if granted.cancelled() else amount)
            raise

    def _give(self, amount: int) -> None:
        self.free += amount
        while self._waiting:
            wanted, granted = self._waiting[0]
            if not granted.cancelled():
                if self.free < wanted:
                    return
                self.free -= wanted
                granted.set_result(None)
            self._waiting.popleft()
