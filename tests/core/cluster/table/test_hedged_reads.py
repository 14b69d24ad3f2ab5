"""Tests of hedged reads, in which an extra replica is queried and all respond almost at once."""

from __future__ import annotations

import asyncio
from itertools import combinations

import pytest

from tests.core.cluster.replicas import Replicas
from tests.core.cluster.rows import PREFIX, small
from tests.sim.harness.loop import run


@pytest.mark.parametrize("turns", range(5))
def test_an_answer_behind_the_quorum_does_not_disturb_the_repair(turns: int) -> None:
    """The late response was not merged with the others, so its replica must not count as up to
    date."""

    async def read() -> None:
        async with Replicas(3) as w:
            w.round_trips = dict.fromkeys(combinations(range(3), 2), 0.0)
            version, inline = small(1)
            await w.members[0].plant(version, inline)
            w.freeze(1)
            w.freeze(2)
            reading = asyncio.create_task(w[0].versions(PREFIX))
            await asyncio.sleep(1)
            w.thaw(1)
            for _ in range(turns):
                await asyncio.sleep(0)
            w.thaw(2)
            assert await reading == [tuple(version)]
            assert sum(member.holds(version.key) is not None for member in w.members) >= 2

    for seed in range(8):
        run(read(), seed)


def test_a_recovering_replica_rarely_costs_a_round_trip() -> None:
    """The recovering replica is the nearest one, and it keeps accepting writes throughout."""

    async def scenario() -> None:
        async with Replicas(3) as w:
            w.round_trips = {(0, 1): 0.1, (0, 2): 0.2, (1, 2): 0.2}
            time = asyncio.get_running_loop().time

            async def read_after_write(number: int) -> float:
                await w[0].write(small(number), new=False)
                await asyncio.sleep(1)
                began = time()
                await w[0].versions(PREFIX)
                return round(time() - began, 1)

            w[1].rows.can_serve = lambda key: False
            assert [await read_after_write(n) for n in (1, 2, 3)] == [0.3, 0.2, 0.2]
            w[1].rows.can_serve = lambda key: True
            await asyncio.sleep(10)
            assert await read_after_write(4) == 0.1

    run(scenario())
