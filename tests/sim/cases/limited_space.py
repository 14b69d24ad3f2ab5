"""A simulated cluster with a storage limit, and requests that fill it."""

from __future__ import annotations

import asyncio
import errno
import itertools
import random
from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.errors import DiskFull
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.schema import Update
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET
from tests.sim.harness.blocks import DATA
from tests.sim.harness.cluster import Cluster, SimNode
from tests.sim.harness.loop import SimLoop, run
from tests.support.objects import put

LIMIT = 2 * MIB
BLOCK = 64 * KIB
MINUTE = 60


def simulate(test: Callable[[Cluster], Coroutine[Any, Any, None]], nodes: int = 3) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3, nodes=nodes, copies=nodes, block_bytes=BLOCK)
        await cluster.start()
        row = Update(catalog_row(Table.BUCKET, BUCKET.id), BUCKET.encode())
        await cluster.nodes[0].run(lambda node: node.tables.write([row]))
        await asyncio.sleep(2)
        await test(cluster)
        for node in cluster.up():
            await node.stop()

    run(main(), 3)


def content(number: int, size: int) -> bytes:
    return random.Random(number).randbytes(size)


async def limit(sim: SimNode, size: int | None = LIMIT) -> None:
    await sim.run(lambda node: node.space.set_limit(size))
    await sim.run(lambda node: node.space.wait_until_counted(MINUTE))


async def put_numbered(
    sim: SimNode, number: int, size: int = 4 * BLOCK, guard: WriteCondition | None = None
) -> None:
    await sim.run(put, BUCKET, b"%d" % number, content(number, size), guard=guard)


async def get_numbered(sim: SimNode, number: int, pause: float = 0) -> bytes:
    async def read(node: Node) -> bytes:
        version = await node.objects.head(BUCKET.id, b"%d" % number)
        pieces = []
        async for piece in await node.objects.read(BUCKET.id, version, 0, version.size):
            pieces.append(piece)
            await asyncio.sleep(pause)
        return b"".join(pieces)

    return await sim.run(read)


async def delete(sim: SimNode, number: int) -> None:
    await sim.run(lambda node: node.objects.delete(BUCKET, b"%d" % number))


async def fill_to_limit(sim: SimNode, size: int = 4 * BLOCK, first: int = 0) -> tuple[int, str]:
    """Write objects until one is refused. Return its number and the error message."""
    for number in itertools.count(first):
        assert (number - first) * size <= 2 * LIMIT
        try:
            await put_numbered(sim, number, size)
        except DiskFull as error:
            return number, error.message
    raise AssertionError


def fail_writes(node, number, suffix=""):
    def fault(call, path):
        return number * (call == "write" and path.startswith(DATA) and path.endswith(suffix))

    node.files.fail_if(fault)


async def take_room(node, fault):
    if fault == "limit":
        await limit(node, LIMIT)
        node.running.space.metadata_bytes = lambda: LIMIT
    else:
        fail_writes(node, getattr(errno, fault))


async def give_room(node):
    node.files.fail_if(None)
    await limit(node, None)
