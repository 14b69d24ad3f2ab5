"""The receiving end of a stream between two nodes: pieces as they come, in order, then its end."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable

from garage_lite.core.ports import Buffer


def put_off(deadline: asyncio.Timeout, seconds: float) -> None:
    """A stream moved: it has stalled if it does not within `seconds`, or three quarters of that,
    for a timer that is set anew for each piece costs more than the piece."""
    until = asyncio.get_running_loop().time() + seconds
    when = deadline.when()
    if when is None or not until - seconds / 4 < when <= until:
        deadline.reschedule(until)


class IncomingStream:
    """The receiving end of a stream. What is taken is granted to the sender again."""

    def __init__(self, grant: Callable[[int], None], window: int) -> None:
        self._grant = grant
        self._window = window
        self._step = window // 4
        self._pieces: deque[Buffer] = deque()
        self._taken = 0
        """Bytes taken and not yet granted again."""
        self._done = False
        self._error: Exception | None = None
        self._wake = asyncio.Event()

    def announced(self, size: int) -> None:
        """It is said to have `size` bytes in all. If the window holds more, nothing is granted:
        each grant would wake the sender for nothing."""
        if size < self._window:
            self._step = self._window

    def put(self, piece: Buffer) -> None:
        self._pieces.append(piece)
        self._wake.set()

    def end(self, error: Exception | None = None) -> None:
        if not self._done:
            self._done, self._error = True, error
            self._wake.set()

    def __aiter__(self) -> AsyncIterator[Buffer]:
        return self

    async def __anext__(self) -> Buffer:
        while not self._pieces:
            if self._done:
                if self._error is not None:
                    raise self._error
                raise StopAsyncIteration
            self._wake.clear()
            await self._wake.wait()
        piece = self._pieces.popleft()
        self._taken += len(piece)
        if self._taken >= self._step and not self._done:
            self._grant(self._taken)
            self._taken = 0
        return piece
