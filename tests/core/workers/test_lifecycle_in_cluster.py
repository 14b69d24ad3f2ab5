"""Tests that one node of a cluster runs expiration, and keeps versions that it has not seen."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import Calendar, build_document
from garage_lite.core.model.rowkeys import Table, in_bucket, object_prefix
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.core.workers.lifecycle_scan import LifecycleServices
from garage_lite.core.workers.runtime.runner import WorkerState
from garage_lite.node import Node
from tests.core.cluster.block.block_cluster import BlockCluster, block_cluster
from tests.core.workers.expiration import Memory
from tests.sim.harness.loop import run
from tests.support.objects import put

DAY_S = 60
NAME = "bucket"


async def make_expiring_bucket(node: Node, versioning: Versioning) -> BucketId:
    made = await node.buckets.create(global_alias=NAME)
    if versioning is not Versioning.OFF:
        await node.buckets.set_versioning(made, versioning)
    rules = build_document([{"enabled": True, "days": 1, "noncurrent_days": 1}])
    await node.buckets.configure(made, {"lifecycle": rules})
    return made


async def one_run(node: Node) -> str:
    """Run a fresh lifecycle worker for one day and return its summary line."""
    store = LifecycleServices(node.tables, node.objects, node.uploads)
    worker = LifecycleWorker(
        store,
        node.catalog,
        Memory(),
        Calendar(DAY_S * 1000),
        node.platform.clock,
        node.platform.clock.now_us,
    )
    for _ in range(1000):
        if (await worker.work()).state is WorkerState.IDLE:
            return worker.progress().freeform[0]
    raise AssertionError("it does not end")


async def found(w: BlockCluster, number: int, key: bytes) -> bool:
    async def look(node: Node) -> bool:
        bucket = await node.catalog.find(NAME)
        try:
            await node.objects.head(bucket.id, key)
        except NoSuchKey:
            return False
        return True

    return await w.cluster.nodes[number].run(look)


def test_one_node_does_it_for_all() -> None:
    async def scenario() -> None:
        async with block_cluster() as w:
            await w.cluster.nodes[0].run(lambda node: make_expiring_bucket(node, Versioning.OFF))
            for number in range(5):
                key = b"k%d" % number
                await w.cluster.nodes[number % 3].run(put, NAME, key, b"x")
            await asyncio.sleep(2 * DAY_S)
            said = [await node.run(one_run) for node in w.cluster.nodes]
            assert sorted(said) == ["Objects expired: 0"] * 2 + ["Objects expired: 5"]
            for number in range(3):
                assert not await found(w, number, b"k0")

    run(scenario())


@contextmanager
def cut_off(w: BlockCluster, number: int) -> Iterator[None]:
    w.cluster.isolate([number])
    try:
        yield
    finally:
        w.cluster.network.heal()


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
def test_what_the_node_has_not_heard_of_stays(versioning: Versioning) -> None:
    """The node was cut off when the object was overwritten, and evaluates only its local rows."""

    async def scenario() -> None:
        async with block_cluster() as w:
            bucket = await w.cluster.nodes[0].run(
                lambda node: make_expiring_bucket(node, versioning)
            )
            await w.cluster.nodes[0].run(put, NAME, b"k", b"old")
            await asyncio.sleep(2 * DAY_S)
            row = in_bucket(Table.OBJECT, bucket)
            (leader,) = (n for n in range(3) if w.node(n).tables.is_first_replica(row))
            with cut_off(w, leader):
                await asyncio.sleep(10)
                await w.cluster.nodes[leader - 1].run(put, NAME, b"k", b"new")
            await w.cluster.until(w.node(leader).tables.has_catalog_quorum, pause=0.0001)
            own = w.node(leader).tables.durable().with_prefix(object_prefix(bucket, b"k"))
            assert len(own) == 1, "it knows the old version alone"
            said = await w.cluster.nodes[leader].run(one_run)
            assert said == "Objects expired: 0"
            for number in range(3):
                assert await found(w, number, b"k")

    run(scenario())
