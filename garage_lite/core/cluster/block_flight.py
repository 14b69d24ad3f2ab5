"""How many blocks may be on their way to one node.

Three big ones fill a link of 100 Mbps and 200 ms; three small ones leave it idle. So more may go,
but no more bytes than the node has acknowledged in the last second: as in TCP's slow start (RFC
5681, 3.1) that doubles with each round trip, and on a slow line no queue builds up in which a block
would seem to stall.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from garage_lite.core.wire.messages import NARROW_WINDOW_BYTES, WINDOW_BYTES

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
