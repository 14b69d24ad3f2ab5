"""A simulated cluster in which one node's metadata disk hangs. The deadlines are the real ones."""

import asyncio

import pytest

from garage_lite.core.errors import Unavailable
from garage_lite.core.health.disks import STALL_SECONDS, DiskRole, DiskState
from garage_lite.core.store.settings import SharedSettings
from tests.sim.cases.scripted import at, get, put, run_on

pytestmark = pytest.mark.tier("medium")


def hang(cluster, seconds):
    node = cluster.nodes[0].running
    disk = next(each for each in node.disks if each.role is DiskRole.METADATA)
    cluster.loop.busy(node.metadata._writer, seconds)
    disk.operations[0] = node.platform.clock.monotonic_us()
    cluster.loop.call_later(seconds, disk.operations.pop, 0)
    return disk


@pytest.mark.parametrize("size", [10, 200_000])
def test_it_serves_through_its_peers_until_a_setting_changes(size):
    async def assert_serves(cluster, mark):
        begun = cluster.loop.time()
        await at(cluster, 0, lambda node: node.catalog.ensure_fresh())
        await put(cluster, 0, mark * size, None)
        assert await get(cluster, 0) == await get(cluster, 1) == mark * size
        assert cluster.loop.time() - begun < 5

    async def change(cluster, name):
        await at(cluster, 1, lambda node: SharedSettings(node.tables, node.catalog).set(name, [1]))
        await asyncio.sleep(15)

    async def test(cluster):
        await assert_serves(cluster, b"0")
        disk = hang(cluster, 3 * STALL_SECONDS)
        await asyncio.sleep(2)
        await assert_serves(cluster, b"1")
        await asyncio.sleep(STALL_SECONDS)
        assert disk.state is DiskState.NOT_RESPONDING
        await change(cluster, "events:1")
        await assert_serves(cluster, b"2")
        await change(cluster, "other")
        with pytest.raises(Unavailable):  # It could be a revoked key.
            await at(cluster, 0, lambda node: node.catalog.ensure_fresh())
        await asyncio.sleep(STALL_SECONDS + 5)
        assert disk.state is DiskState.WORKING
        await assert_serves(cluster, b"3")
        await at(cluster, 0, lambda node: node.tables.timestamps.next_durable())

    run_on(test, round_trip=0.02)
