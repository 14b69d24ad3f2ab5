"""Tests of the thread executor: each result reaches its caller and is not retained, and no job
starts too late.
"""

from __future__ import annotations

import asyncio
import gc
import threading
import time
import weakref
from collections.abc import Iterator

import pytest

from garage_lite.core.executor import ThreadPool
from tests.support.waiting import until_async

SECONDS = 10.0


@pytest.fixture
def four() -> Iterator[ThreadPool]:
    with ThreadPool(4, "four") as threads:
        yield threads


def alive(name: str) -> list[str]:
    return [thread.name for thread in threading.enumerate() if thread.name.startswith(name)]


async def test_every_job_returns_its_result_to_its_caller(four: ThreadPool) -> None:
    loop = asyncio.get_running_loop()

    async def ask(number: int) -> list[int]:
        return [
            await loop.run_in_executor(four, lambda n: n * 7, number * 100 + turn)
            for turn in range(100)
        ]

    answers = await asyncio.gather(*(ask(number) for number in range(50)))
    assert answers == [[(n * 100 + turn) * 7 for turn in range(100)] for n in range(50)]


async def test_an_error_is_raised_where_the_result_is_awaited(four: ThreadPool) -> None:
    loop = asyncio.get_running_loop()
    with pytest.raises(ZeroDivisionError):
        await loop.run_in_executor(four, lambda: 1 // 0)
    assert await loop.run_in_executor(four, lambda: 1) == 1, "the thread goes on"


async def test_one_thread_works_in_order_and_beside_the_loop() -> None:
    loop = asyncio.get_running_loop()
    begun: list[int] = []
    goes_on = threading.Event()
    with ThreadPool(1, "one") as one:
        held = loop.run_in_executor(one, goes_on.wait, SECONDS)
        jobs = [loop.run_in_executor(one, begun.append, number) for number in range(20)]
        jobs[3].cancel()
        await asyncio.sleep(0.01)
        assert begun == []
        goes_on.set()
        assert await held
        await asyncio.gather(*jobs, return_exceptions=True)
    assert begun == [number for number in range(20) if number != 3]


async def test_a_cancelled_caller_affects_no_other(four: ThreadPool) -> None:
    loop = asyncio.get_running_loop()
    goes_on, began = threading.Event(), threading.Event()

    def job() -> None:
        began.set()
        goes_on.wait(SECONDS)

    running = loop.run_in_executor(four, job)
    await until_async(began.is_set, SECONDS)
    running.cancel()
    goes_on.set()
    assert await loop.run_in_executor(four, lambda: 1) == 1
    assert running.cancelled()


async def test_shutting_down_waits_for_what_was_given_and_takes_no_more() -> None:
    loop = asyncio.get_running_loop()
    done: list[int] = []
    threads = ThreadPool(2, "ending")

    def job(number: int) -> None:
        time.sleep(0.01)
        done.append(number)

    jobs = [loop.run_in_executor(threads, job, number) for number in range(10)]
    threads.shutdown()
    assert sorted(done) == list(range(10))
    assert alive("ending") == []
    with pytest.raises(RuntimeError):
        await loop.run_in_executor(threads, int)
    await asyncio.gather(*jobs)


async def test_nothing_of_a_job_is_kept_by_a_thread_that_waits(four: ThreadPool) -> None:
    class Block:
        pass

    block = Block()
    kept = weakref.ref(block)
    await asyncio.get_running_loop().run_in_executor(four, id, block)
    del block
    await until_async(lambda: kept() is None, SECONDS)


async def test_threads_that_were_forgotten_end() -> None:
    threads = ThreadPool(2, "forgotten")
    assert await asyncio.get_running_loop().run_in_executor(threads, lambda: 1) == 1
    assert len(alive("forgotten")) == 2
    del threads
    gc.collect()
    await until_async(lambda: not alive("forgotten"), SECONDS)


def test_a_loop_that_is_gone_is_not_told() -> None:
    goes_on = threading.Event()
    threads = ThreadPool(1, "late")

    async def begin() -> None:
        asyncio.get_running_loop().run_in_executor(threads, goes_on.wait, SECONDS)

    asyncio.run(begin())
    goes_on.set()
    threads.shutdown()
    assert alive("late") == []
