"""No worker deletes a block that only set-aside rows refer to."""

import asyncio

import pytest

from garage_lite.core.workers.block.reclaim import ReclaimWorker
from garage_lite.core.workers.block.scrub import ScrubWorker
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run


async def until_idle(worker):
    while (await worker.work()).state is not WorkerState.IDLE:
        pass


async def wait_for_the_delay(node, blocks):
    await node.settle()


async def run_short_of_space(node, blocks):
    async def is_short():
        return True

    async def unreferenced(asked):
        return list(asked)

    node.store.files.space.is_short = is_short
    await asyncio.sleep(60)  # a tenth of the usual delay
    await until_idle(ReclaimWorker(node.store, unreferenced))


async def scrub_damaged_blocks(node, blocks):
    """A damaged copy is kept too, because a disk may read it correctly again."""
    for block in blocks:
        node.rot(block, 0)
    scrub = ScrubWorker(node.store, node.state, node.variables, node.entropy, True)
    for _ in range(2):
        await scrub.command("start")
        await until_idle(scrub)
        await node.settle()


@pytest.mark.parametrize("delete", [wait_for_the_delay, run_short_of_space, scrub_damaged_blocks])
def test_only_the_other_block_is_deleted(delete):
    async def scenario():
        node = await Node.open()
        kept, other = await node.put(b"set aside", 1), await node.put(b"nobody's", 2)
        node.set_aside.add(kept)
        await node.forget(kept, 1)
        await node.forget(other, 2)
        await delete(node, [kept, other])
        assert [name.block for name in await node.copies()] == [kept]

    run(scenario())
