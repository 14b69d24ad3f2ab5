"""Two nodes claim one host name at once, and only a third node has the domain."""

import asyncio

import pytest

from garage_lite.core.errors import HostNameTaken, NotAllowedHere
from garage_lite.core.model.host_names import NodeHosts
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import run
from tests.sim.harness.network import LinkConditions

NAMES = ("blog", "blog.box.test")
WEBSITE = {"website": {"index_document": "index.html", "error_document": None}}
pytestmark = pytest.mark.tier("simulator")


async def create(node, name, _):
    await node.buckets.create(global_alias=name, by_member=True)


async def add_alias(node, name, bucket):
    await node.buckets.add_alias(bucket, name, by_member=True)


async def publish(node, _, bucket):
    await node.buckets.configure(bucket, WEBSITE)


@pytest.mark.parametrize("claim", [create, add_alias, publish])
@pytest.mark.parametrize("seed", [1, 2])
def test_exactly_one_of_two_concurrent_claims_stands(claim, seed):
    async def main():
        links = LinkConditions(delay=0.05, jitter=0.02)
        cluster = Cluster(asyncio.get_running_loop(), seed, 3, link_conditions=links)
        await cluster.start()
        await asyncio.sleep(2)
        *claimants, box = cluster.nodes
        box.running.buckets.hosts.own = NodeHosts("box.test")
        await box.run(lambda node: node.buckets.hosts.share())
        buckets = [
            await box.run(lambda node, name=name: node.buckets.create(global_alias=name))
            for name in (NAMES if claim is publish else ("one", "two"))
        ]

        async def succeeds(on, name, bucket):
            try:
                await on.run(lambda node: claim(node, name, bucket))
            except HostNameTaken, NotAllowedHere:
                return False
            return True

        results = await asyncio.gather(*map(succeeds, claimants, NAMES, buckets, strict=True))
        assert sorted(results) == [False, True]
        for each in cluster.nodes:
            await each.run(lambda node: node.catalog.fetch_latest())
            found = map(each.running.catalog.claim, NAMES)
            assert [bool(c and (c.is_site or claim is not publish)) for c in found] == results
            assert len(each.running.catalog.buckets()) == 2 + (claim is create)
        for each in cluster.nodes:
            await each.stop()

    run(main(), seed)
