"""The feature level of whole nodes, across an upgrade, a power cut, a rollback and a removal."""

from __future__ import annotations

import asyncio

from garage_lite.core.wire.features import FEATURE_LEVEL
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimLoop, run


def test_the_level_follows_the_oldest_node_of_the_layout() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 5, nodes=4)
        *others, old = cluster.nodes

        def levels() -> set[int]:
            return {node.running.features.level for node in others if node.running is not None}

        async def restart_old(level: int) -> None:
            old.feature_level = level
            await old.start()
            await asyncio.sleep(10)

        old.feature_level = 0
        await cluster.start()
        assert levels() == {0}

        await old.stop()
        await restart_old(FEATURE_LEVEL)
        assert levels() == {FEATURE_LEVEL}

        cluster.cut_power(keep=0)
        for node in others:
            await node.start()
            assert levels() == {FEATURE_LEVEL}

        await restart_old(0)
        assert levels() == {0}

        await cluster.change_layout(0, [0, 1, 2])
        assert levels() == {0}
        await cluster.until(lambda: levels() == {FEATURE_LEVEL}, 600)
        for node in cluster.nodes:
            await node.stop()

    run(main(), 5)
