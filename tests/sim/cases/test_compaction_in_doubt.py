"""Tests that a node compacts no pack between a loss of metadata and its acceptance."""

from __future__ import annotations

import asyncio

from tests.sim.cases.losses import (
    PAST_DELAYS,
    accept,
    go_back,
    put_all,
    restart,
    simulate,
    stopped_copy,
)
from tests.sim.harness.blocks import packs
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import fast_forward


def test_small_packs_are_merged_only_after_the_loss_is_accepted() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_all(sim, range(1), 3500)
        saved = await stopped_copy(sim)
        for number in (1, 2):
            await put_all(sim, range(number, number + 1), 3500)
            await restart(sim)
        await put_all(sim, range(3, 4), 3500)
        before = packs(sim.files).keys()
        await go_back(sim, saved)
        await fast_forward(PAST_DELAYS)
        assert len(before) == 4 and packs(sim.files).keys() == before
        await accept(sim)
        await asyncio.sleep(30)
        assert len(packs(sim.files)) == 1

    simulate(test)
