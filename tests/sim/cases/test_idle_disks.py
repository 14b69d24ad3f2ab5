"""Tests that idle nodes leave their disks alone, also the one with the metadata."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.cluster.agreed_time import STATE_NAME
from garage_lite.core.sync.recovery import Incarnation
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import fast_forward, run
from tests.support.objects import put

pytestmark = pytest.mark.tier("simulator")

HOUR = 3600


async def started(nodes, *, object_lock=False):
    """Return a cluster whose day has just begun, and a function that writes an object."""
    cluster = Cluster(asyncio.get_running_loop(), 7, nodes, nodes)
    for node in cluster.nodes:
        node.clock.skew_us += -node.clock.now_us() % (24 * HOUR * 10**6)
    await cluster.start()
    await asyncio.sleep(5)
    first = cluster.nodes[0]
    bucket = await first.run(lambda node: node.buckets.create(object_lock=object_lock))

    async def write():
        await first.run(
            put,
            first.running.catalog.bucket_by_id(bucket),
            b"key",
            cluster.random.randbytes(10_000),
        )

    return cluster, write


async def calls_during(cluster, seconds):
    calls = set()
    for node in cluster.up():
        node.files.fail_if(lambda *call: calls.add(call))
    await fast_forward(seconds)
    return sorted(calls)


@pytest.mark.parametrize(("nodes", "down"), [(1, 0), (3, 0), (3, 1)])
def test_an_idle_node_neither_reads_nor_writes(nodes, down):
    async def scenario():
        cluster, write = await started(nodes)
        await write()
        await cluster.nodes[0].run(lambda node: node.metadata.flush())
        positions = {node.id: node.running.metadata.position for node in cluster.nodes[1:]}
        await fast_forward(HOUR / 2)
        for node in cluster.nodes[nodes - down :]:
            await node.stop()
        calls = await calls_during(cluster, 1.2 * HOUR)
        state = cluster.nodes[0].running.state
        saved = {peer: state.get(f"peer store/{peer.hex()}") for peer in positions}
        for node in cluster.up():
            await node.stop()
        assert calls == []
        for peer, (_, sequence) in positions.items():
            assert Incarnation.decode(saved[peer]).sequence >= sequence

    run(scenario())


def test_the_running_time_is_saved_while_the_disk_spins():
    async def scenario():
        cluster, write = await started(1, object_lock=True)
        (node,) = cluster.nodes
        await write()
        await fast_forward(2.3 * HOUR)
        calls = await calls_during(cluster, 1.4 * HOUR)
        before = node.running.state.get(STATE_NAME)
        await write()
        await asyncio.sleep(150)
        after = node.running.state.get(STATE_NAME)
        await node.stop()
        assert calls == [] and after != before

    run(scenario())
