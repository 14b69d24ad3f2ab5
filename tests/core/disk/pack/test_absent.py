"""Tests which blocks the store reports as absent, and of which it can't tell."""

import pytest

from garage_lite.core.errors import DiskUnavailable
from tests.core.blocks_on_disk import named
from tests.core.workers.block.block_node import Node
from tests.core.workers.block.packed_node import packs, restarted
from tests.sim.harness.loop import run

CONTENT = b"a photo"
BLOCK = named(CONTENT)


async def with_block(*, is_packed=True):
    node = await Node.open(packs=is_packed)
    await node.put(CONTENT, 1)
    return await restarted(node)


@pytest.mark.parametrize("is_packed", [True, False])
@pytest.mark.parametrize(
    ("damage", "absent"),
    [
        pytest.param(lambda node: None, [], id="intact"),
        pytest.param(lambda node: node.disk.remove(node.position(BLOCK)[0]), [BLOCK], id="removed"),
        pytest.param(
            lambda node: node.store.files.context.unreadable.add(BLOCK), [BLOCK], id="unreadable"
        ),
    ],
)
def test_a_block_without_a_readable_copy_is_reported_once(damage, absent, is_packed):
    async def scenario():
        node = await with_block(is_packed=is_packed)
        damage(node)
        assert await node.store.files.absent([BLOCK, BLOCK]) == absent

    run(scenario())


@pytest.mark.parametrize("is_packed", [True, False])
def test_a_block_on_an_unmounted_disk_is_unknown(is_packed):
    async def scenario():
        node = await with_block(is_packed=is_packed)
        node.disk.rename("/data", "/away")
        unknown = []
        assert await node.store.files.absent([BLOCK], unknown) == []
        assert unknown == [BLOCK]
        with pytest.raises(DiskUnavailable):
            await node.store.files.absent([BLOCK])

    run(scenario())


def test_a_block_that_is_stored_again_during_the_check_is_not_absent():
    async def scenario():
        node = await with_block()
        node.disk.remove(*packs(node))
        unindexed = node.store.files.unindexed
        ask = unindexed.absent

        async def store_and_ask(blocks, **options):
            await node.put(CONTENT, 2)
            return await ask(blocks, **options)

        unindexed.absent = store_and_ask
        assert await node.store.files.absent([BLOCK]) == []

    run(scenario())
