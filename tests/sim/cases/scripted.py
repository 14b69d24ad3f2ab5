"""Runs a scripted case on a simulated cluster, and writes and reads its objects."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from garage_lite.core.crdt import Lww
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.schema import Update
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import run
from tests.sim.harness.network import LinkConditions
from tests.support import objects
from tests.support.objects import Bytes

ROUND_TRIP = 0.2
BUCKET = Bucket(BucketId(bytes(range(32))), created_ms=0)
VERSIONED = Bucket(BucketId(bytes(32)), 0, versioning=Lww(1, int(Versioning.ENABLED)))
ABSENT = WriteCondition(if_none_match="*")


def run_on(
    test: Callable[[Cluster], Coroutine[Any, Any, None]],
    *,
    seed: int = 7,
    round_trip: float = ROUND_TRIP,
    block_bytes: int = 1 << 20,
    **options: Any,
) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        link_conditions = LinkConditions(delay=round_trip / 2, jitter=0)
        cluster = Cluster(
            loop, seed, link_conditions=link_conditions, block_bytes=block_bytes, **options
        )
        await cluster.start()
        rows = [
            Update(catalog_row(Table.BUCKET, bucket.id), bucket.encode())
            for bucket in (BUCKET, VERSIONED)
        ]
        await cluster.nodes[0].run(lambda node: node.tables.write(rows))
        await asyncio.sleep(2)
        await test(cluster)
        cluster.thaw()
        for node in cluster.up():
            await node.stop()

    run(main(), seed)


async def at[T](
    cluster: Cluster, number: int, work: Callable[..., Awaitable[T]], /, *args: Any, **options: Any
) -> T:
    return await cluster.nodes[number].run(work, *args, **options)


async def put(
    cluster: Cluster,
    number: int,
    content: bytes,
    condition: WriteCondition | None = ABSENT,
    bucket: Bucket = BUCKET,
) -> ObjectVersion:
    """Write the one key of a scripted case through a node, by default only if it is absent."""
    body = Bytes(content, chunk=256 * 1024)
    return await at(cluster, number, objects.put, bucket, b"key", body, guard=condition)


async def get(cluster: Cluster, number: int, bucket: Bucket = BUCKET) -> bytes:
    return await at(cluster, number, objects.get, bucket, b"key")
