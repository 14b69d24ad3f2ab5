"""The feature level of whole nodes, across an upgrade, a power cut, a rollback and a removal."""

from __future__ import annotations

import asyncio

from garage_lite.core.cluster.table.service import RowService
from garage_lite.core.wire.features import FEATURE_LEVEL
from tests.sim.cases.scripted import put, run_on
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


def test_writes_look_up_arrivals_only_while_a_node_is_at_level_0(monkeypatch) -> None:
    lookups, newest = [], RowService._newest
    monkeypatch.setattr(
        RowService, "_newest", lambda self, prefix: lookups.append(prefix) or newest(self, prefix)
    )

    async def test(cluster: Cluster) -> None:
        last = cluster.nodes[-1]
        for level in (FEATURE_LEVEL, 0, 2):
            await last.stop()
            last.feature_level = level
            await last.start()
            await asyncio.sleep(10)
            lookups.clear()
            await put(cluster, 0, b"small", None)
            await asyncio.sleep(1)
            assert bool(lookups) is (level == 0)

    run_on(test)
