"""Tests for shutting down a node's listeners."""

from __future__ import annotations

import asyncio
from typing import cast

from garage_lite.core.workers.registry import Workers
from garage_lite.server.listeners import DRAIN_SECONDS, drain_concurrently
from garage_lite.web.http.server import HttpListener


class Stalled:
    """A busy listener or set of workers whose `stop` blocks until all others are stopping too."""

    def __init__(self, closing: asyncio.Barrier) -> None:
        self._closing = closing
        self.allowed = 0.0

    async def stop(self, drain_seconds: float = 0.0) -> None:
        self.allowed = drain_seconds
        await self._closing.wait()


async def test_stalled_clients_and_slow_workers_are_waited_for_together() -> None:
    closing = asyncio.Barrier(4)
    workers = Stalled(closing)
    listeners = [Stalled(closing) for _ in range(3)]
    async with asyncio.timeout(10):
        await drain_concurrently(cast(list[HttpListener], listeners), cast(Workers, workers))
    assert [listener.allowed for listener in listeners] == [DRAIN_SECONDS] * 3
