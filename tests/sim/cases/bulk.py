"""Writes many objects to a simulated cluster, and measures the work that follows."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, at
from tests.sim.harness.cluster import Cluster, SimNode
from tests.support.objects import Bytes, put


def queue_of(node: SimNode) -> ResyncQueue:
    assert node.running is not None
    return node.running.workers.resync


async def within[T](round_trips: int, cluster: Cluster, work: Callable[[Node], Awaitable[T]]) -> T:
    """Run `work` on the third node, and check that it takes at most `round_trips`."""
    start = cluster.loop.time()
    result = await at(cluster, 2, work)
    assert round((cluster.loop.time() - start) / ROUND_TRIP) <= round_trips
    return result


async def put_many(node: Node, count: int, size: int) -> None:
    bodies = {b"%d" % n: Bytes(random.Random(n).randbytes(size), chunk=size) for n in range(count)}
    await asyncio.gather(*(put(node, BUCKET, *one) for one in bodies.items()))


async def stored(cluster: Cluster, bucket: Bucket, count: int) -> list[DeleteKey]:
    async def store(node: Node, key: bytes) -> DeleteKey:
        version = await put(node, bucket, key, b"x")
        return DeleteKey(key, version.version_id)

    return await at(
        cluster, 0, lambda node: asyncio.gather(*(store(node, b"%d" % n) for n in range(count)))
    )
