"""Scenarios in which one node is short of space, so that deleted data is removed early."""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.cluster.block.service import PUT, REFER
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.limits import MIB
from garage_lite.node import Node
from tests.sim.harness.blocks import block_bytes, stored_blocks
from tests.sim.harness.simulation import Run
from tests.sim.workloads.aborts import LONG_BYTES
from tests.sim.workloads.directed import SYNC, holding, outsider
from tests.support.objects import put

MINUTE: Final = 60.0


async def make_short(run: Run, number: int) -> None:
    """Give a node a storage limit that is always near, but that the scenario does not reach."""
    await run.cluster.nodes[number].run(lambda node: node.space.set_limit(32 * MIB))


async def delete(run: Run, key: bytes) -> None:
    await run.cluster.nodes[0].run(lambda node: node.objects.delete(run.bucket, key))


async def space_is_short(run: Run) -> None:
    """Delete two objects, one of which a node that is not their replica is reading slowly."""
    reader, full = outsider(run), run.cluster.nodes[run.random.randrange(4)]
    content = run.random.randbytes(LONG_BYTES)
    await make_short(run, full.number)
    await run.cluster.nodes[0].run(put, run.bucket, b"read", content)
    await asyncio.sleep(5)
    of_read = set(stored_blocks(full))
    await run.cluster.nodes[0].run(put, run.bucket, b"unread", run.random.randbytes(LONG_BYTES))

    async def slowly(node: Node) -> bytes:
        version = await node.objects.head(run.bucket.id, b"read")
        stream = await node.objects.read(run.bucket.id, version, 0, version.size)
        started.set()
        pieces = []
        async for piece in stream:
            pieces.append(piece)
            await asyncio.sleep(pause)
        return b"".join(pieces)

    async def read() -> None:
        try:
            if await run.cluster.nodes[reader].run(slowly) != content:
                run.wrong.append("the slow reader received other content")
        except GarageLiteError as error:
            run.wrong.append(f"the slow read failed: {error!r}")

    async def delete_both() -> None:
        await started.wait()
        await delete(run, b"read")
        await delete(run, b"unread")
        await asyncio.sleep(MINUTE)
        if set(stored_blocks(full)) - of_read:
            run.wrong.append("the blocks of a deleted object remain after a minute")

    # The longer read outlasts the time after which it requests a lease from its peers.
    started, pause = asyncio.Event(), run.random.choice((4.0, 10.0))
    await run.together(read(), delete_both())
    await asyncio.sleep(MINUTE)
    if block_bytes(full):
        run.wrong.append("blocks remain a minute after their last read")


async def a_reference_is_late(run: Run) -> None:
    """Delete an object whose block a second object shares, which one node has yet to learn."""
    full, content = run.cluster.nodes[2], run.random.randbytes(4096)
    await make_short(run, full.number)
    await run.cluster.nodes[0].run(put, run.bucket, b"first", content)
    await run.cluster.until(lambda: bool(stored_blocks(full)))
    holds = [holding(run, endpoint, [full.number]) for endpoint in (PUT, REFER, SYNC)]
    holds.append(holding(run, SYNC, [0, 1], [full.number]))
    await run.cluster.nodes[0].run(put, run.bucket, b"second", content)
    await delete(run, b"first")
    await asyncio.sleep(MINUTE)
    if not stored_blocks(full):
        run.wrong.append("a block was deleted although other nodes have a reference to it")
    for hold in holds:
        hold.let_go()
