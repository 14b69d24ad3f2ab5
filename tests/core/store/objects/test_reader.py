"""Tests of how downloads share memory and threads."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.store.objects import reader
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.reader import patience_seconds
from garage_lite.web.http.response import HttpResponse, send
from tests.core.store.world import BLOCK, World, pattern
from tests.support.waiting import until_async


def test_the_stall_timeout_shrinks_as_the_queue_grows():
    assert patience_seconds(1, 20) == patience_seconds(20, 20) == 0.25
    assert patience_seconds(500, 20) == 0.01


@pytest.mark.tier("medium")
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


@pytest.mark.parametrize("content", [pattern(BLOCK), b"a" * BLOCK], ids=["plain", "compressed"])
async def test_one_block_is_read_without_a_stream_and_verified(w, monkeypatch, content):
    await w.put(b"key", content)
    monkeypatch.delattr(reader, "ObjectStream")
    assert await w.get(b"key") == content
    assert await w.get(b"key", 7, 300) == content[7:300]
    (copy,) = w.stored()
    copy.overwrite(b"?", copy.length - 1)
    with pytest.raises(BlockCorrupt):
        await w.get(b"key", 0, 1)
    assert (w.budget.free, w.budget.reservation_count) == (w.budget.total, 0)
    assert not len(w.blocks.store.leases)


async def test_one_block_waits_its_turn_if_memory_is_short(w):
    await w.put(b"key", pattern(BLOCK))
    other = w.budget.reservation(lambda: other.close())
    await other.acquire(w.budget.total, w.budget.total)
    assert await w.get(b"key") == pattern(BLOCK)
    assert (other.reserved, w.budget.reservation_count) == (0, 0)


@pytest.mark.parametrize("blocks", [1, 5])
async def test_a_response_to_a_client_that_has_gone_releases_its_stream(w, blocks):
    version = await w.put(b"key", pattern(blocks * BLOCK))
    stream = await w.objects.read(w.bucket.id, version, 0, version.size)
    reply, gone = HttpResponse(stream=stream, length=version.size), SimpleNamespace(transport=None)
    with pytest.raises(ConnectionResetError):
        await send(gone, reply, keep_alive=True, common="", with_body=True)
    assert (w.budget.reservation_count, len(w.blocks.store.leases)) == (0, 0)


async def test_two_blocks_are_read_while_a_third_is_sent(w):
    content = pattern(21 * BLOCK)
    version = await w.put(b"key", content)
    stream = await w.objects.read(w.bucket.id, version, 0, version.size)
    for number in range(21):
        assert await anext(stream) == content[number * BLOCK : (number + 1) * BLOCK]
        ahead = min(number + 3, 21)
        await until_async(lambda ahead=ahead: w.files.counts.read >= ahead)
        assert w.files.counts.read == ahead
    await stream.aclose()


async def test_a_corrupt_block_that_was_read_ahead_is_quarantined_and_never_sent(w):
    content = pattern(20 * BLOCK)
    version = await w.put(b"key", content)
    (copy,) = (each for each in w.stored() if each.read() == content[10 * BLOCK : 11 * BLOCK])
    copy.overwrite(bytes(BLOCK))
    stream = await w.objects.read(w.bucket.id, version, 0, version.size)
    assert b"".join([await anext(stream) for _ in range(10)]) == content[: 10 * BLOCK]
    with pytest.raises(BlockCorrupt):
        await anext(stream)
    assert w.files.counts.corrupted == 1
    assert w.budget.free == w.budget.total


async def test_a_new_stream_waits_behind_few_of_the_slow_ones():
    budget, order = MemoryBudget(10, reclaim_after_s=60), []
    first = budget.reservation(lambda: None)
    await first.acquire(10, 10)

    async def read(name):
        one = budget.reservation(lambda: None)
        await (one.acquire(10, 10) if name == "new" else one.acquire_again(10))
        order.append(name)
        one.close()

    readers = asyncio.gather(*map(read, [*range(100), "new"]))
    await asyncio.sleep(0)
    assert budget.waiter_count == 101
    first.close()
    await readers
    assert order == [*range(8), "new", *range(8, 100)]
