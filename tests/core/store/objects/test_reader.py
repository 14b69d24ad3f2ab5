"""Tests of how downloads share memory and threads."""

from __future__ import annotations

import asyncio

from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.reader import patience_seconds
from tests.core.store.world import BLOCK, World, pattern


def test_patience_shrinks_as_the_queue_grows():
    assert patience_seconds(1, 20) == patience_seconds(20, 20) == 0.25
    assert patience_seconds(500, 20) == 0.01


async def test_500_stalled_readers_do_not_delay_another(tmp_path):
    """If each kept its block for half a second, the queue would take a minute."""
    async with World(tmp_path, budget=MemoryBudget(4 * BLOCK)) as w:
        content = pattern(5 * BLOCK)
        version = await w.put(b"key", content)

        async def stall():
            stream = await w.objects.read(w.bucket.id, version, 0, version.size)
            return await anext(stream), stream

        async with asyncio.timeout(20):
            *stalled, got = await asyncio.gather(*(stall() for _ in range(500)), w.get(b"key"))
        assert got == content
        for first, stream in stalled[::100]:
            assert first + b"".join([piece async for piece in stream]) == content
        for _, stream in stalled:
            await stream.aclose()
        assert w.budget.free == w.budget.total


async def test_an_almost_empty_reservation_is_trimmed_early():
    budget = MemoryBudget(200, reclaim_after_s=4)
    dropped = []
    busy, trickling, waiting = (budget.reservation(lambda: dropped.append(1)) for _ in range(3))
    await busy.acquire(50, 100)
    await trickling.acquire(2, 100)
    await waiting.acquire(90, 90)
    assert (busy.reserved, trickling.reserved, dropped) == (100, 2, [])
