"""Task sets, cancellation and concurrent steps."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.tasks import (
    SLICE_SECONDS,
    TaskSet,
    TimeSlice,
    cancel_and_wait,
    gather_or_cancel,
    in_background,
    wait_for_event,
)


async def until_cancelled(ended, name):
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0)
        ended.append(name)


async def fail():
    raise KeyError("failed")


async def test_a_task_set_cancels_in_starting_order_and_waits():
    ended, errors = [], []
    tasks = TaskSet(errors.append)
    for number in range(50):
        tasks.spawn(until_cancelled(ended, number))
    await asyncio.sleep(0)
    assert len(tasks) == 50
    await tasks.cancel()
    assert (ended, errors, len(tasks)) == (list(range(50)), [], 0)


async def test_a_task_set_waits_for_later_tasks_and_reports_their_errors():
    errors = []
    tasks = TaskSet(errors.append)

    async def spawn_another():
        tasks.spawn(asyncio.wait_for(fail(), 60))

    tasks.spawn(spawn_another())
    await tasks.wait()
    assert [type(error) for error in errors] == [KeyError]


async def test_without_a_handler_the_error_is_raised_where_the_task_is_awaited():
    with pytest.raises(KeyError):
        await TaskSet().spawn(fail())


async def test_a_task_that_was_never_started_is_skipped():
    task = asyncio.create_task(asyncio.sleep(60))
    await cancel_and_wait(None, task)
    assert task.cancelled()


async def test_background_work_ends_with_its_context_even_on_an_error():
    ended = []
    with pytest.raises(KeyError):
        async with in_background(until_cancelled(ended, "work")):
            await asyncio.sleep(0)
            await fail()
    assert ended == ["work"]


async def test_results_are_returned_in_argument_order():
    assert await gather_or_cancel((asyncio.sleep(0.01, "a"), asyncio.sleep(0, "b"))) == ("a", "b")
    assert await gather_or_cancel([]) == ()


async def test_the_first_error_cancels_the_other_steps():
    ended = []
    with pytest.raises(KeyError):
        await gather_or_cancel([until_cancelled(ended, "other"), fail()])
    assert ended == ["other"]


async def test_a_failed_step_does_not_interrupt_the_cleanup_of_a_cancelled_task():
    ended = []

    async def work():
        try:
            await asyncio.Event().wait()
        finally:
            with pytest.raises(KeyError):
                await gather_or_cancel([fail()])
            await asyncio.sleep(0)
            ended.append("cleanup")

    async with in_background(work()):
        await asyncio.sleep(0)
    assert ended == ["cleanup"]


async def test_waiting_for_an_event_says_whether_it_came():
    event = asyncio.Event()
    assert not await wait_for_event(event, 0)
    asyncio.get_running_loop().call_soon(event.set)
    assert await wait_for_event(event, None)
    assert event.is_set()


async def test_slow_steps_are_spread_over_iterations(monkeypatch):
    loop, now, order = asyncio.get_running_loop(), [0.0], []
    monkeypatch.setattr(loop, "time", lambda: now[0])
    time_slice = TimeSlice()

    async def step(number):
        await time_slice.wait()
        now[0] += SLICE_SECONDS * 0.6
        order.append(number)

    async def other():
        for _ in range(3):
            order.append("other")
            await asyncio.sleep(0)

    await asyncio.gather(other(), *map(step, range(5)))
    assert order == ["other", 0, 1, "other", 2, 3, "other", 4]
