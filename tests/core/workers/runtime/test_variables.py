"""Tests for worker settings that can be changed at run time."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.workers.runtime.variables import (
    PEER_BANDWIDTH,
    RESYNC_BANDWIDTH,
    RESYNC_TRANQUILITY,
    RESYNC_WORKER_COUNT,
    LiveVariables,
)
from tests.core.blocks_on_disk import noise
from tests.core.cluster.block.block_cluster import block_cluster
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run


def test_variables_are_checked_and_kept() -> None:
    async def scenario() -> None:
        node = await Node.open()
        assert node.variables.all() == {
            "offline-reading": "0",
            "peer-bandwidth": "0",
            "resync-bandwidth": "0",
            "resync-tranquility": "2",
            "resync-worker-count": "1",
            "scrub-tranquility": "4",
        }
        await node.variables.set(RESYNC_WORKER_COUNT, "8")
        for name, value in [
            (RESYNC_WORKER_COUNT, "0"),
            (RESYNC_WORKER_COUNT, "9"),
            (RESYNC_TRANQUILITY, "-1"),
            (RESYNC_TRANQUILITY, "fast"),
            (RESYNC_TRANQUILITY, "9" * 5000),
            (RESYNC_TRANQUILITY, "²"),
            (RESYNC_BANDWIDTH, "fast"),
            (RESYNC_BANDWIDTH, "2M 8-23"),
            (PEER_BANDWIDTH, "10"),
            (PEER_BANDWIDTH, "1M 08:00-23:00, 100K"),
            ("colour", "1"),
        ]:
            with pytest.raises(InvalidArgument):
                await node.variables.set(name, value)
        with pytest.raises(InvalidArgument, match="there are offline-reading, peer-bandwidth"):
            node.variables.get("colour")
        assert LiveVariables(node.state)[RESYNC_WORKER_COUNT] == 8
        assert node.variables.get(RESYNC_WORKER_COUNT) == "8"
        await node.variables.set(RESYNC_BANDWIDTH, "2M 08:00-23:00")
        node.variables.read_only["scrub-last-completed"] = lambda: "never"
        assert node.variables.get("scrub-last-completed") == "never"
        assert node.variables.all()["scrub-last-completed"] == "never"
        with pytest.raises(InvalidArgument, match="is read-only"):
            await node.variables.set("scrub-last-completed", "2026-01-01")
        again = LiveVariables(node.state)
        assert again.get(RESYNC_BANDWIDTH) == "2M 08:00-23:00"
        hour = 7
        rate = again.rate(RESYNC_BANDWIDTH, lambda: 60 * hour)
        assert rate() == 0
        hour = 8
        assert rate() == 2_000_000
        rate = again.rate(PEER_BANDWIDTH, lambda: 60 * hour)
        assert rate() == 0
        await again.set(PEER_BANDWIDTH, "1M")
        assert rate() == 1_000_000

    run(scenario())


@pytest.mark.parametrize("limited", [0, 2], ids=["sender", "receiver"])
def test_resync_keeps_to_its_bandwidth(limited: int) -> None:
    async def scenario() -> None:
        async with block_cluster(copies=3) as w:
            blocks = [await w.put(0, noise(number, 100_000), number) for number in range(20)]
            await w.quiet()
            await w.cluster.nodes[1].stop()
            await w.node(limited).workers.variables.set(RESYNC_BANDWIDTH, "100K")
            await w.node(2).workers.variables.set(RESYNC_TRANQUILITY, "0")
            for block in blocks:
                await w.node(2).storage.blocks.store.files.delete(block)
            start = w.loop.time()
            for block in blocks:
                await w.look(2, block)
            await w.cluster.until(lambda: all(w.has(2, block) for block in blocks))
            assert 18 < w.loop.time() - start < 25, "2 MB at 100 kB a second"

    run(scenario())
