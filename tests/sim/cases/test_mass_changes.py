"""A mass change in a cluster whose nodes stop and return."""

import asyncio
import random

import pytest

from garage_lite.core.errors import DiskFull
from tests.services.backup.round_trip import simulated
from tests.sim.harness.cluster import Cluster
from tests.support.mass_changes import alerts, answer, delete, make_home, names, write


async def started(count):
    cluster = Cluster(asyncio.get_running_loop(), 1, count, count)
    await cluster.start()
    await cluster.up()[0].run(make_home, names("a", 30))
    await asyncio.sleep(1)
    return cluster.up()


@pytest.mark.parametrize("cut", [False, True])
@simulated
async def test_a_restart_in_the_middle(cut):
    (box,) = await started(1)
    await box.run(write, names("a", 15), b"new")
    if cut:
        await asyncio.sleep(1.5)
        box.kill(power=True)
    else:
        await box.stop()
    await box.start()
    await box.run(delete, names("a", 15, 29))
    assert await box.run(alerts) == [("a/", 14, 15)]
    await box.run(write, names("new", 150))
    await box.run(delete, names("a", 29, 30))
    assert await box.run(alerts) == [("a/", 15, 15)]


@simulated
async def test_nodes_add_their_counts_and_one_that_returns_accepts_the_answer():
    first, second, third = await started(3)
    await first.run(delete, names("a", 15))
    await asyncio.sleep(2)
    first.kill(power=True)
    await second.run(delete, names("a", 15, 30))
    await asyncio.sleep(30)
    assert await third.run(alerts) == [("a/", 30, 0)]
    await third.run(answer)
    await first.start()
    await asyncio.sleep(30)
    for box in (third, second, first):
        await box.run(write, names("b", 3), box.id)
        await box.run(delete, names("b", 3))
        assert await box.run(alerts) == []


@simulated
async def test_saving_the_same_files_all_day():
    (box,) = await started(1)
    for turn in range(8):
        await box.run(write, names("a", 5), bytes(turn))
        await asyncio.sleep(400)
    assert await box.run(alerts) == []
    await box.run(delete, names("a", 30))
    assert await box.run(alerts) == [("a/", 30, 0)]


@simulated
async def test_a_full_disk():
    (box,) = await started(1)
    box.files.capacity = box.files.used_bytes() + 100_000
    with pytest.raises(DiskFull):
        for name in names("b", 3000):
            await box.run(write, [name], random.Random(name).randbytes(3000))
    await box.run(delete, names("a", 30) + names("b", 3000)[: names("b", 3000).index(name) // 4])
    assert await box.run(alerts)
    await box.run(answer)
    assert not await box.run(alerts)
