"""Flow control for block transfers: send windows, stragglers and memory limits.

`SendWindow` limits the blocks in flight to one node. Three large blocks fill a 100 Mbps link with a
200 ms round trip, but three small ones leave it idle. More blocks are therefore allowed, up to the
number of bytes that the node acknowledged in the last second. As in TCP slow start (RFC 5681,
section 3.1), this doubles with each round trip. On a slow link, no queue builds up in which a block
would appear to stall.

`Stragglers` bounds the memory of blocks that have reached a quorum but are still being sent to slow
nodes. They delay nothing while there is room. When there is none, a stalled send is canceled
immediately. Otherwise the newest block waits for as long as its quorum took, and then the oldest
send is canceled. A slow node thus at most doubles the latency of a write, and a frozen node uses
only the memory reserved for stragglers. A node pauses while it syncs a batch, so staged blocks may
also use the waiting time that earlier ones did not need, up to half a second.

`ByteSemaphore` limits the memory that one kind of traffic holds at a time, and makes further
transfers wait in order. Each direction has its own semaphore, so three saturated nodes that wait
for each other cannot deadlock. A task that holds memory while it waits for another node does so
with a deadline.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from typing import Any, Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.limits import MEMORY_STRAGGLERS
from garage_lite.core.tasks import cancel_and_wait, wait_for_event
from garage_lite.core.wire.mux import NARROW_WINDOW_BYTES, WINDOW_BYTES

BLOCKS_MIN: Final = 3
WINDOWS_BYTES_MAX: Final = BLOCKS_MIN * WINDOW_BYTES
"""Each block may leave one stream window of data buffered at the receiver. The receiver has room
for this much from each of three senders (limits.MEMORY_WINDOWS_IN)."""
_ACK_HISTORY_SECONDS: Final = 1.0
_ACK_HISTORY_MAX: Final = 64


def window_for(size: int) -> int:
    """Return the stream window size for a block of `size` bytes."""
    return NARROW_WINDOW_BYTES if size <= NARROW_WINDOW_BYTES else WINDOW_BYTES


class SendWindow:
    """The blocks that were sent to one node and are not yet acknowledged."""

    def __init__(self) -> None:
        self._sizes: list[int] = []
        self.windows_bytes = 0
        self._acknowledged: deque[tuple[float, int]] = deque(maxlen=_ACK_HISTORY_MAX)
        """The time and size in bytes of each recent acknowledgement."""
        self._turn = asyncio.Lock()
        self._released = asyncio.Event()
        self._time = asyncio.get_running_loop().time

    @property
    def sent_bytes(self) -> int:
        return sum(self._sizes)

    @asynccontextmanager
    async def reserve(
        self, size: int, *, window: int | None = None, initial_bytes: int = 0
    ) -> AsyncIterator[None]:
        """Reserve room for a block of `size` bytes, in FIFO order.

        `window` replaces `window_for(size)`. `initial_bytes` may be in flight however little was
        acknowledged. The block counts as acknowledged if the context exits without an error.
        """
        window = window or window_for(size)
        async with self._turn:
            while not self._has_room(size, window, initial_bytes):
                self._released.clear()
                await self._released.wait()
            self._sizes.append(size)
            self.windows_bytes += window
        try:
            yield
            self._acknowledged.append((self._time(), size))
        finally:
            self._sizes.remove(size)
            self.windows_bytes -= window
            self._released.set()

    def _has_room(self, size: int, window: int, initial_bytes: int) -> bool:
        if len(self._sizes) < BLOCKS_MIN:
            return True
        if self.windows_bytes + window > WINDOWS_BYTES_MAX:
            return False
        return self.sent_bytes + size <= max(initial_bytes, self.recent_bytes)

    @property
    def recent_bytes(self) -> int:
        """What the node has acknowledged in the last second."""
        since = self._time() - _ACK_HISTORY_SECONDS
        return sum([size for at, size in self._acknowledged if at > since])


STUCK_SECONDS: Final = 0.5
"""A send that makes no progress for this long is the first to be canceled."""


class BlockSend:
    """The transfer of one block to one node."""

    def __init__(self) -> None:
        self.last_progress = asyncio.get_running_loop().time()
        """The time of the last progress."""
        self.on_sent: Callable[[], None] = lambda: None
        """Called when the link has taken the last byte."""
        self.task: asyncio.Task[Any]

    def record_progress(self) -> None:
        self.last_progress = asyncio.get_running_loop().time()

    @property
    def is_done(self) -> bool:
        return self.task.done()


class Stragglers:
    """The sends that continue after their quorum. They hold at most `total` bytes, or one larger
    block."""

    def __init__(self, total: int = MEMORY_STRAGGLERS) -> None:
        self.is_disk_slow: Callable[[], bool] = lambda: False
        """Returns whether the local disks hold up sends, which then can't be cancelled."""
        self.total = total
        self.held = 0
        self._unused_seconds = 0.0
        self._blocks: dict[frozenset[BlockSend], int] = {}
        """Maps the sends of each block to its size in bytes, oldest block first."""
        self._changed = asyncio.Event()

    async def adopt(self, size: int, late: Collection[BlockSend], max_wait_seconds: float) -> None:
        """Let the `late` sends of a block of `size` bytes continue in the background.

        Waits for room as the module docstring describes. `max_wait_seconds` bounds the wait while
        other sends are still making progress.
        """
        loop = asyncio.get_running_loop()
        until = loop.time() + max_wait_seconds
        while self._blocks and self.held + size > self.total:
            if self.is_disk_slow():
                self._cancel(late)
                return
            self._changed.clear()
            now = loop.time()
            if now >= until:
                self._cancel(next(iter(self._blocks)))
                await wait_for_event(self._changed, STUCK_SECONDS)
                continue
            for sends in [sends for sends in self._blocks if _is_stuck(sends, now)]:
                self._cancel(sends)
            await wait_for_event(self._changed, min(until - now, STUCK_SECONDS))
        sends = frozenset(one for one in late if not one.is_done)
        if sends:
            self.held += size
            self._blocks[sends] = size
            for one in sends:
                one.task.add_done_callback(lambda _: self._ended(sends))

    async def adopt_staged(self, size: int, late: Collection[BlockSend], seconds: float) -> None:
        """Like `adopt`, for a staged block whose quorum took `seconds`. `late` may be empty."""
        time = asyncio.get_running_loop().time
        start = time()
        if late:
            await self.adopt(size, late, seconds + self._unused_seconds)
        unused = self._unused_seconds + seconds - (time() - start)
        self._unused_seconds = min(max(unused, 0.0), STUCK_SECONDS)

    def _cancel(self, sends: Collection[BlockSend]) -> None:
        for one in sends:
            one.task.cancel()

    def _ended(self, sends: frozenset[BlockSend]) -> None:
        if sends in self._blocks and all(one.is_done for one in sends):
            self.held -= self._blocks.pop(sends)
            self._changed.set()

    async def close(self, seconds: float) -> None:
        """Wait up to `seconds` for all sends, then cancel the rest."""
        tasks = {one.task for sends in self._blocks for one in sends}
        if tasks:
            _, late = await asyncio.wait(tasks, timeout=seconds)
            await cancel_and_wait(*late)


def _is_stuck(sends: frozenset[BlockSend], now: float) -> bool:
    return all(one.is_done or now - one.last_progress > STUCK_SECONDS for one in sends)


WAITING_MAX: Final = 64
"""Maximum number of waiters. Further requests are rejected, because the sender can use other nodes
and each waiter may already have a stream window of data buffered here."""


class ByteSemaphore:
    """A FIFO semaphore with a capacity of `total` bytes."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.free = total
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()

    @asynccontextmanager
    async def hold(self, amount: int) -> AsyncIterator[None]:
        """Hold `amount` bytes, granted in FIFO order. An amount above `total` is treated as
        `total`.

        Raises Unavailable if there are too many waiters.
        """
        amount = min(amount, self.total)
        await self._acquire(amount)
        try:
            yield
        finally:
            self._release(amount)

    async def _acquire(self, amount: int) -> None:
        if not self._waiting and self.free >= amount:
            self.free -= amount
            return
        if len(self._waiting) >= WAITING_MAX:
            raise Unavailable("this node has too many block transfers in progress")
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((amount, granted))
        try:
            await granted
        except asyncio.CancelledError:
            # The bytes may have been granted in the same loop iteration. Even if not, this waiter
            # may have been blocking the others.
            self._release(0 if granted.cancelled() else amount)
            raise

    def _release(self, amount: int) -> None:
        self.free += amount
        while self._waiting:
            wanted, granted = self._waiting[0]
            if not granted.cancelled():
                if self.free < wanted:
                    return
                self.free -= wanted
                granted.set_result(None)
            self._waiting.popleft()
