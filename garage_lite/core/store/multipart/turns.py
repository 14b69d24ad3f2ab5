"""Lets the parts of one upload arrive one after another on a fast link.

Clients send several parts at once. Blocks are appended to a pack as they arrive, so those of ten
parts would alternate, and a spinning disk would seek for each block of a later download. While one
part is read, the others therefore wait in their sockets, which costs no memory here.

This only delays the start of a part. On a slow link, several connections carry more than one, so a
part whose client is slow lets the next one begin. No part waits long enough for a client's timeout.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Final
from weakref import WeakValueDictionary

from garage_lite.core.ids import VersionId
from garage_lite.core.model.objects import Checksum
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.requests import Body

FAST_RATE: Final = 25_000_000
"""Bytes per second at which a client must send a part to keep its turn: 200 Mbps."""
PAUSE_SECONDS_MAX: Final = 0.1
"""How far the client may fall behind that rate."""
WAIT_SECONDS_MAX: Final = 5.0
"""After this long, a part begins without its turn."""


class PartTurns:
    """The order of the parts that one node is receiving."""

    def __init__(self) -> None:
        self._locks: WeakValueDictionary[VersionId, asyncio.Lock] = WeakValueDictionary()
        """An upload has a lock only while one of its parts is being received."""

    @contextlib.asynccontextmanager
    async def in_turn(self, upload: VersionId, body: Body) -> AsyncIterator[Body]:
        """Wait for the earlier parts of an upload, and yield the body to read instead of `body`."""
        turn = _BodyInTurn(self._locks.setdefault(upload, asyncio.Lock()), body)
        try:
            await turn.wait()
            yield turn
        finally:
            turn.end()


class _BodyInTurn:
    """A part's body. Its turn ends with its last byte, or when its client is slow."""

    def __init__(self, lock: asyncio.Lock, body: Body) -> None:
        self._lock = lock
        self._body = body
        self._is_held = False
        self._seconds_left = PAUSE_SECONDS_MAX
        """How long the next read may wait. Time that the node itself needs is not counted."""

    @property
    def size(self) -> int | None:
        return self._body.size

    @property
    def digests(self) -> frozenset[DigestSpec]:
        return self._body.digests

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        return self._body.finish(size, digests)

    async def wait(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                self._is_held = await self._lock.acquire()

    async def read(self) -> bytes:
        if not self._is_held:
            return await self._body.read()
        loop = asyncio.get_running_loop()
        began, timer = loop.time(), loop.call_later(self._seconds_left, self.end)
        try:
            chunk = await self._body.read()
        finally:
            timer.cancel()
        gained_seconds = len(chunk) / FAST_RATE - (loop.time() - began)
        self._seconds_left = min(self._seconds_left + gained_seconds, PAUSE_SECONDS_MAX)
        if not chunk:
            self.end()
        return chunk

    def end(self) -> None:
        if self._is_held:
            self._is_held = False
            self._lock.release()
