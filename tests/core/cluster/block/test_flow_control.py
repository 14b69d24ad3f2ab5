"""Tests that the number of blocks in flight to a node follows the measured capacity of its link."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest

from garage_lite.core.cluster.block.flow_control import SendWindow
from tests.sim.harness.loop import SimLoop


async def most_at_once(sizes: list[int], mbps: float) -> int:
    """Return the peak number of blocks of the last size in flight on a 200 ms link."""
    flight, line = SendWindow(), asyncio.Lock()
    flying: list[int] = []

    async def send(size: int) -> int:
        async with flight.reserve(size):
            flying.append(size)
            count = flying.count(sizes[-1])
            async with line:
                await asyncio.sleep(size * 8 / mbps / 1e6)
            await asyncio.sleep(0.2)
            flying.remove(size)
        return count

    return max(await asyncio.gather(*map(send, sizes)))


@pytest.mark.parametrize(
    ("sizes", "mbps", "most"),
    [
        pytest.param([30_000] * 80, 50, 13, id="small ones, as many as there are windows for"),
        pytest.param([1 << 20] * 80, 1000, 3, id="big ones"),
        pytest.param([200_000] * 80, 2, 3, id="a slow line"),
        pytest.param([4_000] * 80 + [200_000] * 40, 2, 3, id="a slow line that seemed quick"),
    ],
)
def test_how_many_are_under_way(sizes: list[int], mbps: float, most: int) -> None:
    with closing(SimLoop(1)) as loop:
        assert loop.run_until_complete(most_at_once(sizes, mbps)) == most
