"""Tests creating the default key and bucket on a cluster node whose peers are not up yet."""

from __future__ import annotations

import asyncio
import logging

import pytest

from garage_lite.core.model.buckets import Permission
from garage_lite.node import Node
from garage_lite.server.default_bucket import ensure_defaults
from garage_lite.server.first_start import FirstStart
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimLoop, run

KEY = ("GK" + "31" * 12, "5" * 64)


def has_all(node: Node) -> bool:
    if node.catalog.key(KEY[0]) is None:
        return False
    bucket = node.catalog.resolve("photos")
    return bucket.permissions_of(KEY[0]) == Permission.ALL


def test_a_node_waits_for_its_peers_and_serves_meanwhile(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3)
        await cluster.start()
        await asyncio.sleep(60)
        for number in (1, 2):
            cluster.nodes[number].kill(power=False)
        await asyncio.sleep(60)

        async def serve(node: Node) -> None:
            async with ensure_defaults(node, "photos", KEY):
                assert not node.catalog.access_keys()
                await cluster.nodes[1].start()
                await asyncio.sleep(60)
                assert has_all(node)

        await cluster.nodes[0].run(serve)
        for number in (0, 1):
            await cluster.nodes[number].stop()

    run(main(), 3)
    said = [record.message for record in caplog.records if "default access key" in record.message]
    assert len(said) == 2
    assert "created later" in said[0]
    assert said[1] == "The default access key and bucket were created."


def test_what_is_there_is_left_as_it_is() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3, nodes=1, copies=1)
        await cluster.start()

        async def serve(node: Node) -> None:
            for _ in range(2):
                async with ensure_defaults(node, "photos", KEY):
                    assert has_all(node)
                    assert len(node.catalog.buckets()) == 1

        await cluster.nodes[0].run(serve)
        await cluster.nodes[0].stop()

    run(main(), 3)


@pytest.mark.parametrize("by_variables", [False, True])
def test_nodes_without_a_layout_do_not_each_create_the_bucket(by_variables: bool) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3)
        for each in cluster.nodes:
            await each.start()

        async def serve(node: Node) -> None:
            first = FirstStart(False, KEY, {"photos": ()})
            wanted = (None, None, first.set_up) if by_variables else ("photos", KEY)
            async with ensure_defaults(node, *wanted):
                assert not node.catalog.buckets() and not node.catalog.access_keys()
                await asyncio.sleep(90)
                assert has_all(node) and len(node.catalog.buckets()) == 1

        async def lay_out() -> None:
            await asyncio.sleep(10)
            await cluster.lay_out(range(3))

        await asyncio.gather(lay_out(), *(each.run(serve) for each in cluster.nodes))
        for each in cluster.nodes:
            await each.stop()

    run(main(), 3)


def test_a_replacement_node_leaves_the_clusters_bucket_its_name() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3, spare=1)
        *members, new = cluster.nodes
        for each in members:
            await each.start()
        await cluster.lay_out(range(3))
        await asyncio.sleep(30)
        bucket = await members[0].run(lambda node: node.buckets.create(global_alias="photos"))

        async def serve(node: Node) -> None:
            async with ensure_defaults(
                node, None, None, FirstStart(False, KEY, {"photos": ()}).set_up
            ):
                await asyncio.sleep(60)
                assert node.catalog.key(KEY[0])
                assert [each.id for each in node.catalog.buckets()] == [bucket]

        await new.start()
        await asyncio.gather(new.run(serve), cluster.spread_layout())
        for each in cluster.nodes:
            await each.stop()

    run(main(), 3)
