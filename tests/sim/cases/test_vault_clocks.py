"""A vault's days in a cluster whose clocks are set, with one node down."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.vault import VAULT_RULE
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimClock, run
from tests.support.objects import put

DAY_US = 86_400_000_000


class FastClock(SimClock):
    """A clock on which days can pass without the simulation of every timer in between."""

    passed_us = 0

    def monotonic_us(self) -> int:
        return super().monotonic_us() + self.passed_us


async def make_vault(node):
    made = await node.buckets.create(global_alias="vault", object_lock=True)
    version = await put(node, "vault", b"k", b"x")
    await node.buckets.set_object_lock(made, DefaultRetention(LockMode.COMPLIANCE, 5))
    rules = build_document([{"id": VAULT_RULE, "enabled": True, "abort_days": 7}])
    await node.buckets.configure(made, {"lifecycle": rules})
    return version.version_id


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("stepping", [[0], [0, 1]])
def test_no_clocks_shorten_the_days(stepping, restart):
    async def main():
        cluster = Cluster(asyncio.get_running_loop(), 7)
        for node in cluster.nodes:
            node.clock = FastClock()
        await cluster.start()

        async def delete(version_id=None):
            async def work(node):
                await node.objects.delete(await node.catalog.find("vault"), b"k", version_id)

            await cluster.nodes[0].run(work)

        async def wait(days):
            for node in cluster.nodes:
                node.clock.passed_us += int(days * DAY_US)
            await asyncio.sleep(70)

        async def step(days):
            for node in [cluster.nodes[number] for number in stepping]:
                if restart:
                    await node.stop()
                node.clock.skew_us += days * DAY_US
                if restart:
                    await node.start()
            await asyncio.sleep(70)

        async def is_locked():
            with pytest.raises(ObjectLocked):
                await delete(version)

        version = await cluster.nodes[0].run(make_vault)
        await wait(100)
        await is_locked()
        await cluster.nodes[2].stop()
        await step(-30)
        await delete()
        await step(60)
        await cluster.nodes[2].start()
        await wait(4)
        await is_locked()
        await step(-30)
        await wait(5.1)
        await cluster.nodes[2].stop()
        await delete(version)
        for node in cluster.up():
            await node.stop()

    run(main(), 7)
