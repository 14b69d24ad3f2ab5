"""Tells a job about the bytes of packs that it sends and receives, while they are on their way.

A pack takes minutes on a slow link. Backends count its pieces with a `Transfer`, and that informs
the observers of the task which asked for it. Locks and roots don't count, because they are no
progress.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextvars import ContextVar
from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer
from garage_lite.services.backup.repository.pack import name_in

Observer = Callable[[int], None]
"""Takes the number of new bytes. That is 0 for those that are repeated after a failure."""

_PIECE_BYTES: Final = 64 * KIB
_OBSERVERS: Final = ContextVar[tuple[Observer, ...]]("backup traffic", default=())


@contextlib.contextmanager
def observing(observer: Observer) -> Iterator[None]:
    """Observe this task and those that it starts. The innermost observer is called first."""
    outer, is_open = _OBSERVERS.get(), True
    _OBSERVERS.set((lambda size: observer(size) if is_open else None, *outer))
    try:
        yield
    finally:
        is_open = False
        _OBSERVERS.set(outer)


class Transfer:
    """One read or write of a file, with all its attempts."""

    def __init__(self, name: str) -> None:
        self._observers = () if name_in(name) is None else _OBSERVERS.get()
        self._most = 0

    def reach(self, size: int) -> None:
        """Note that the present attempt has moved `size` bytes so far."""
        new, self._most = max(0, size - self._most), max(size, self._most)
        for observer in self._observers:
            observer(new)

    async def counted(self, buffers: AsyncIterator[Buffer]) -> AsyncGenerator[Buffer]:
        """Yield one attempt's content in pieces. Each counts once the next is asked for."""
        size = 0
        async for buffer in buffers:
            view = memoryview(buffer)
            for start in range(0, len(view), _PIECE_BYTES):
                yield (piece := view[start : start + _PIECE_BYTES])
                self.reach(size := size + len(piece))
