"""Tests that block transfers leave no block in a reference cycle.

An error refers to the frames that it passed through, and to their callers. If one of them refers
back to the error, their blocks stay in memory until the cyclic garbage collector runs. It counts
objects and not bytes, so that can take hundreds of megabytes.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import gc
from collections.abc import Iterator

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.ports import OpenMode
from tests.sim.cases.bulk import put_many, queue_of
from tests.sim.cases.scripted import at, run_on
from tests.sim.harness.blocks import block_bytes, packs, stored_blocks
from tests.sim.harness.cluster import Cluster, SimNode

COUNT, SIZE = 6, 100_000


@contextlib.contextmanager
def no_block_in_a_cycle() -> Iterator[None]:
    gc.collect()
    gc.freeze()  # a node that was stopped before may become garbage only now
    gc.disable()
    try:
        yield
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        held = gc.get_referents(*gc.garbage)
        sizes = {id(each): len(each) for each in held if isinstance(each, bytes | bytearray)}
        frames = {each.f_code.co_qualname for each in gc.garbage if hasattr(each, "f_code")}
        assert sum(sizes.values()) < SIZE, sorted(frames)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.unfreeze()
        gc.enable()


async def with_empty_data_disk(cluster: Cluster) -> SimNode:
    """Return a node whose resync queue is about to fetch every block."""
    await at(cluster, 0, lambda node: put_many(node, COUNT, SIZE))
    await asyncio.sleep(5)
    node = cluster.nodes[2]
    await node.stop()
    marker = f"/node/data/{MARKER_NAME}"
    for path in (*packs(node.files), marker):
        node.files.remove(path)
    node.files.open(marker, OpenMode.CREATE).close()
    await node.start()
    return node


def fail_packs(node: SimNode, failing: str, error: int) -> None:
    node.files.fail_if(lambda call, path: error * (call == failing and path.endswith(".pack")))


@pytest.mark.parametrize("fault", ["none", "a source cannot read", "the disk refuses writes"])
def test_a_refill(fault: str) -> None:
    async def test(cluster: Cluster) -> None:
        node = await with_empty_data_disk(cluster)
        if fault == "a source cannot read":
            fail_packs(cluster.nodes[0], "read", errno.EIO)
        elif fault == "the disk refuses writes":
            fail_packs(node, "write", errno.ENOSPC)
        with no_block_in_a_cycle():
            await cluster.until(lambda: queue_of(node).received >= COUNT, 900)
            await asyncio.sleep(1)

    run_on(test)


def test_a_drain() -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 0, lambda node: put_many(node, COUNT, SIZE))
        old, new = cluster.nodes[2], cluster.add_node()
        await new.start()
        fail_packs(new, "write", errno.ENOSPC)
        with no_block_in_a_cycle():
            await cluster.change_layout(0, [0, 1, 3])
            await cluster.until(lambda: queue_of(new).gate.reason, 900)
            await asyncio.sleep(60)
            new.files.fail_if(None)
            await cluster.until(
                lambda: not block_bytes(old) and bool(block_bytes(new)), 1800, pause=1
            )
            await cluster.until(lambda: len(stored_blocks(new)) == COUNT, 1800, pause=1)

    run_on(test)


@pytest.mark.parametrize("full", [0, 2], ids=["coordinator", "replica"])
def test_uploads_beside_a_full_disk(full: int) -> None:
    async def test(cluster: Cluster) -> None:
        fail_packs(cluster.nodes[full], "write", errno.ENOSPC)
        with no_block_in_a_cycle():
            await at(cluster, 0, lambda node: put_many(node, COUNT, SIZE))
            await asyncio.sleep(30)

    run_on(test)


def test_reads_from_peers_that_are_abandoned() -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 0, lambda node: put_many(node, COUNT, SIZE))
        await asyncio.sleep(5)
        with no_block_in_a_cycle():
            for block in map(bytes.fromhex, stored_blocks(cluster.nodes[0])):
                for milliseconds in (110, 201, 205):
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(milliseconds / 1000):
                            await queue_of(cluster.nodes[2])._fetch(block)
            await asyncio.sleep(5)

    run_on(test)
