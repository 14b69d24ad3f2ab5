"""Tests that the memory budget is fair, is never exceeded, and is not held by stalled clients."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BODY_BYTES_KEPT, MIB
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.objects.memory_budget import MemoryBudget, Reservation
from garage_lite.core.store.objects.reader import PIECE_BYTES
from garage_lite.core.store.objects.writer import StoreOptions
from garage_lite.core.tasks import cancel_and_wait
from tests.core.store.world import BLOCK, World, pattern
from tests.sim.harness.loop import run
from tests.support.objects import Bytes


def nobody() -> None:
    raise AssertionError("there is enough for all")


async def test_what_is_free_is_had_at_once() -> None:
    budget = MemoryBudget(100)
    hold = budget.reservation(nobody)
    await hold.acquire(10, 60)
    assert (budget.free, hold.used, hold.reserved) == (40, 10, 60)
    await hold.acquire(50, 50)
    assert budget.free == 40
    borrowed = hold.detach(60)
    assert (borrowed, budget.free, budget.detached) == (60, 40, 60)
    budget.release_detached(borrowed)
    hold.close()
    assert (budget.free, budget.detached) == (100, 0)


async def test_first_come_first_served() -> None:
    budget = MemoryBudget(100, reclaim_after_s=60)
    holds = [budget.reservation(lambda: None) for _ in range(4)]
    order: list[int] = []
    await holds[0].acquire(10, 100)

    async def want(number: int, size: int) -> None:
        await holds[number].acquire(size, size)
        order.append(number)

    tasks = [asyncio.create_task(want(1, 90)), asyncio.create_task(want(2, 5))]
    await asyncio.sleep(0)
    assert not holds[3].try_acquire(1), "nobody goes before those who wait"
    assert order == []
    holds[0].trim()
    await asyncio.gather(tasks[0])
    assert order == [1] and budget.free == 0
    holds[1].close()
    await asyncio.gather(*tasks)
    assert order == [1, 2]


async def test_what_is_reserved_and_not_used_is_taken_back() -> None:
    budget = MemoryBudget(100, reclaim_after_s=0.01)
    slow, fast = budget.reservation(nobody), budget.reservation(nobody)
    await slow.acquire(1, 100)
    await asyncio.wait_for(fast.acquire(40, 40), 5)
    assert slow.reserved == 1 and budget.free == 59


async def test_the_largest_slow_holder_is_asked_to_let_go() -> None:
    budget = MemoryBudget(100, reclaim_after_s=0.01)
    asked: list[str] = []
    small = budget.reservation(lambda: asked.append("small"))
    await small.acquire(30, 30)

    def let_go() -> None:
        asked.append("large")
        asyncio.get_running_loop().call_later(0.005, budget.release_detached, large.detach(70))

    large = budget.reservation(let_go)
    await large.acquire(70, 70)
    needy = budget.reservation(nobody)
    await asyncio.wait_for(needy.acquire(50, 50), 5)
    assert asked == ["large"]


async def test_more_than_all_is_all() -> None:
    budget = MemoryBudget(100, reclaim_after_s=0.01)
    hold = budget.reservation(lambda: None)
    await asyncio.wait_for(hold.acquire(1000, 1000), 5)
    assert budget.free == 0
    budget.release_detached(hold.detach(1000))
    hold.close()
    assert budget.free == 100


async def test_a_cancelled_waiter_leaves_no_trace() -> None:
    budget = MemoryBudget(100, reclaim_after_s=60)
    first, second, third = (budget.reservation(lambda: None) for _ in range(3))
    await first.acquire(60, 60)
    waiting = asyncio.create_task(second.acquire(90, 90))
    behind = asyncio.create_task(third.acquire(40, 40))
    await asyncio.sleep(0)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    await asyncio.wait_for(behind, 5)
    for hold in (first, second, third):
        hold.close()
    assert budget.free == 100


class Dripping(Bytes):
    """A request body from a slow client, which can also stall until `stopped` is set."""

    def __init__(self, content: bytes, seed: int, stopped: asyncio.Event | None = None) -> None:
        super().__init__(content, chunk=170)
        self._random = random.Random(seed)
        self._stopped = stopped

    async def read(self) -> bytes:
        if self._stopped is not None and self.asked == 4:
            await self._stopped.wait()
        await asyncio.sleep(self._random.choice([0, 0, 0.001, 0.003]))
        return await super().read()


@pytest.mark.tier("medium")
async def test_a_hundred_slow_uploads_share_four_blocks(tmp_path: Path) -> None:
    """Each holds only part of a block. With one permit per block they would wait for each other."""
    budget = MemoryBudget(4 * BLOCK, reclaim_after_s=0.01)
    async with World(tmp_path, budget=budget) as w:
        contents = {b"%03d" % number: pattern(1500, seed=number) for number in range(100)}
        puts = [
            w.put(key, Dripping(content, seed=at))
            for at, (key, content) in enumerate(contents.items())
        ]
        async with asyncio.timeout(30):
            await asyncio.gather(*puts)
        for key, content in contents.items():
            assert await w.get(key) == content
        assert budget.free == budget.total


@pytest.mark.tier("medium")
async def test_stalled_clients_stop_nobody(tmp_path: Path) -> None:
    """Stalled uploads and downloads give up their memory to a client that makes progress."""
    budget = MemoryBudget(4 * BLOCK, reclaim_after_s=0.01)
    async with World(tmp_path, budget=budget) as w:
        content = pattern(5 * BLOCK)
        version = await w.put(b"read", content)
        resume = asyncio.Event()
        uploads = [
            asyncio.create_task(w.put(b"%d" % at, Dripping(content, at, resume)))
            for at in range(20)
        ]
        downloads = [await w.objects.read(w.bucket.id, version, 0, version.size) for _ in range(6)]
        starts = [await anext(stream) for stream in downloads]
        async with asyncio.timeout(20):
            for number in range(3):
                await w.put(b"fast%d" % number, Bytes(content, chunk=500))
                assert await w.get(b"fast%d" % number) == content
        resume.set()
        async with asyncio.timeout(30):
            await asyncio.gather(*uploads)
            for start, stream in zip(starts, downloads, strict=True):
                assert start + b"".join([piece async for piece in stream]) == content
        for at in range(20):
            assert await w.get(b"%d" % at) == content
        assert budget.free == budget.total
        assert await w.count(Table.PENDING) == 0


async def test_a_stalled_reader_loses_its_block_and_reads_it_again(tmp_path: Path) -> None:
    block = 2 * PIECE_BYTES
    options = StoreOptions(block_bytes=block, inline_bytes=100)
    async with World(tmp_path, options, MemoryBudget(8 * block, reclaim_after_s=0.01)) as w:
        content = pattern(2 * block)
        version = await w.put(b"key", Bytes(content, chunk=100_000))
        w.budget.total = w.budget.free = block
        stalled = await w.objects.read(w.bucket.id, version, 0, version.size)
        first = await anext(stalled)
        assert len(first) == PIECE_BYTES and w.budget.free < block
        read, get = [], w.files.get

        async def counted(name: BlockHash, **options: bool) -> bytes:
            read.append(name)
            return await get(name, **options)

        w.files.get = counted  # type: ignore[method-assign,assignment]
        async with asyncio.timeout(20):
            assert await w.get(b"key") == content
            rest = b"".join([piece async for piece in stalled])
        assert first + rest == content
        assert len(read) == 2 + 2, "its first block was read again"


async def test_fast_uploads_keep_whole_blocks(tmp_path: Path) -> None:
    """Merely waiting for memory must not cause short blocks."""
    async with World(tmp_path, budget=MemoryBudget(3 * BLOCK, reclaim_after_s=60)) as w:
        content = pattern(8 * BLOCK)
        puts = (w.put(b"%d" % at, Bytes(content, chunk=BLOCK // 4)) for at in range(10))
        async with asyncio.timeout(20):
            await asyncio.gather(*puts)
        assert await w.count(Table.PAGE) == 80


async def test_uploads_that_only_wait_for_each_other_go_on_at_once(tmp_path: Path) -> None:
    """Chunks that cross a block boundary leave partial blocks that together exhaust the budget."""
    async with World(tmp_path, budget=MemoryBudget(3 * BLOCK, reclaim_after_s=60)) as w:
        content = pattern(8 * BLOCK)
        puts = (w.put(b"%d" % at, Bytes(content, chunk=350)) for at in range(10))
        async with asyncio.timeout(20):
            await asyncio.gather(*puts)
        assert await w.get(b"9") == content
        assert w.budget.free == w.budget.total


async def test_all_stalled_reservations_are_reclaimed_at_once() -> None:
    """If paused videos were reclaimed one at a time, they would hold up all other requests."""
    budget = MemoryBudget(100, reclaim_after_s=60)

    def viewer() -> Reservation:
        hold: Reservation = budget.reservation(lambda: hold.drop())
        return hold

    playing, *paused = [viewer() for _ in range(10)]
    for hold in (playing, *paused):
        await hold.acquire(10, 10)
        hold.moved_at -= 61
    playing.touch()
    async with asyncio.timeout(5):
        await asyncio.gather(*(viewer().acquire(10, 10) for _ in range(7)))
    assert playing.used == 10
    assert sum(hold.used for hold in paused) == 20, "no more is taken than is needed"


async def test_memory_is_lent_once_it_is_free_and_a_large_request_still_fits() -> None:
    budget = MemoryBudget(100, reclaim_after_s=60)
    first, second = budget.reservation(nobody), budget.reservation(nobody)
    await first.acquire(90, 90)
    waiting = asyncio.create_task(second.acquire(80, 80))
    await asyncio.sleep(0)
    with budget.lending(40, keep=40):
        with budget.lending(40, keep=40):
            assert (budget.total, budget.free) == (90, 0)
            first.close()
            await waiting
            assert (budget.total, budget.free, second.reserved, second.used) == (40, 0, 40, 40)
        assert (budget.total, budget.free) == (60, 20)
        second.close()
    assert (budget.total, budget.free) == (100, 100)
    with budget.lending(40, keep=200):
        assert budget.total == 100


async def test_a_stream_is_not_trimmed_because_the_loop_was_busy() -> None:
    budget = MemoryBudget(64, reclaim_after_s=160)
    first, second = budget.reservation(lambda: None), budget.reservation(lambda: None)
    await first.acquire(1, 64)
    waiting = asyncio.create_task(second.acquire(1, 32))
    await asyncio.sleep(0)
    first.moved_at -= 11
    budget._on_trim_timer()
    await asyncio.sleep(0)
    await first.acquire(1, 63)
    for _ in range(10):
        await asyncio.sleep(0)
    assert first.reserved == 64 and not waiting.done()
    first.close()
    await waiting


async def test_uploads_return_to_whole_blocks_after_waiters_have_filled_the_budget() -> None:
    budget, blocks = MemoryBudget(4 * 64, reclaim_after_s=3600), []

    async def upload() -> None:
        def store() -> None:
            if reservation.used:
                blocks.append(reservation.used)
                detached = reservation.detach(reservation.used)
                asyncio.get_running_loop().call_soon(budget.release_detached, detached)

        reservation = budget.reservation(store)
        await reservation.acquire(4, 4)  # as if it had been trimmed during a pause
        await asyncio.sleep(0)
        for _ in range(4 * 64 - 4):
            await reservation.acquire(1, 64 - reservation.used)
            if reservation.used == 64:
                store()
        store()
        reservation.close()

    await asyncio.gather(*(upload() for _ in range(64)))
    assert sum(blocks) == 64 * 4 * 64
    assert len(blocks) <= 64 * 5


@pytest.mark.tier("medium")
@pytest.mark.parametrize("count", [60, 99])
@pytest.mark.parametrize(("burst", "piece"), [(1_100_000, 500), (0, 10_000), (0, 60_000)])
def test_a_fast_upload_ends_in_time_beside_slow_ones_and_a_backup(count, burst, piece) -> None:
    """Each slow client sends `burst` bytes at once, and then a piece twice a second."""

    async def upload(budget, burst, piece) -> None:
        def store() -> None:
            loop.call_later(0.02, budget.release_detached, reservation.detach(reservation.used))

        loop, reservation = asyncio.get_running_loop(), budget.reservation(store)
        begun, taken = loop.time(), 0
        while piece or taken < burst:
            arrived = burst + piece * int(2 * (loop.time() - begun)) - taken
            if chunk := min(arrived, 16_384, MIB - reservation.used):
                await reservation.acquire(chunk, MIB - reservation.used)
                taken += chunk
                if reservation.used >= MIB:
                    store()
            await asyncio.sleep(0 if chunk else 0.5)
        reservation.close()

    async def scenario() -> None:
        budget = MemoryBudget(BODY_BYTES_KEPT)
        slow = [
            asyncio.create_task(upload(budget, burst and burst + 2003 * number, piece))
            for number in range(count)
        ]
        await asyncio.sleep(8)
        try:
            fast = asyncio.create_task(upload(budget, 3 * MIB, 0))
            await asyncio.wait([fast], timeout=60)  # the default timeout of boto3
            assert fast.done() and fast.exception() is None
        finally:
            await cancel_and_wait(*slow)

    run(scenario())
