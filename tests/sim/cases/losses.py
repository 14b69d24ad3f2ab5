"""Stops simulated nodes, replaces their files with older ones, and accepts the loss."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.health.losses import LossKind
from garage_lite.core.limits import MIB
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.table.schema import Update
from garage_lite.node import Node
from tests.sim.cases.limited_space import BLOCK, put_numbered
from tests.sim.cases.scripted import BUCKET
from tests.sim.harness.cluster import Cluster, SimNode
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimLoop, run

META = "/node/meta"
METALOG = f"{META}/metalog"
PAST_DELAYS = 25 * 60
"""Seconds in which a cascade runs and an unreferenced block is deleted."""


def simulate(
    test: Callable[[Cluster], Coroutine[Any, Any, None]], nodes: int = 1, copies: int = 1
) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        cluster = Cluster(loop, 3, nodes=nodes, copies=copies, block_bytes=BLOCK)
        await cluster.start()
        row = Update(catalog_row(Table.BUCKET, BUCKET.id), BUCKET.encode())
        await cluster.nodes[0].run(lambda node: node.tables.write([row]))
        await asyncio.sleep(12)
        await test(cluster)
        for node in cluster.up():
            await node.stop()

    run(main(), 3)


async def on(sim: SimNode, call: Callable[[Node], object]) -> None:
    async def work(node: Node) -> None:
        call(node)

    await sim.run(work)


async def start(sim: SimNode, seconds: float = 15) -> None:
    """Start a node as the server does, and let its checks finish."""
    await sim.start()
    await on(sim, lambda node: node.workers.check_presence())
    await asyncio.sleep(seconds)


async def restart(sim: SimNode) -> None:
    await sim.stop()
    await start(sim)


async def accept(sim: SimNode) -> None:
    await sim.run(lambda node: node.workers.losses.accept(set(LossKind)))


async def put_all(sim: SimNode, numbers: range, size: int = BLOCK) -> None:
    for number in numbers:
        await put_numbered(sim, number, size)


def contents(files: SimFiles, directory: str) -> dict[str, bytes]:
    names = (name for name in files.names(directory) if not name.endswith("/"))
    return {name: read_whole(files, f"{directory}/{name}", MIB) or b"" for name in names}


def put_back(files: SimFiles, saved: dict[str, bytes], directory: str = METALOG) -> None:
    for name in contents(files, directory):
        files.remove(f"{directory}/{name}")
    for name, data in saved.items():
        replace_whole(files, directory, name, data)


async def stopped_copy(sim: SimNode) -> dict[str, bytes]:
    await sim.stop()
    saved = contents(sim.files, METALOG)
    await start(sim)
    return saved


async def go_back(sim: SimNode, saved: dict[str, bytes]) -> None:
    await sim.stop()
    put_back(sim.files, saved)
    await start(sim)
