"""Tests that the scrub reads packs in order, and skips no block that moves."""

from __future__ import annotations

import pytest

from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.block.scrub import ScrubWorker
from tests.core.blocks_on_disk import named
from tests.core.workers.block.packed_node import CONTENTS, filled, finish, restarted
from tests.sim.harness.blocks import sequential_share
from tests.sim.harness.loop import run


async def move_all_blocks(node) -> None:
    files = node.store.files
    PackWorker(node.store, files)
    files.compaction.is_in_doubt = bool
    for pack in files.pack_sizes().keys() - files.packs.appender.open_packs.keys():
        async for _ in files.compaction.compact(pack, merge=True):
            pass
    assert files.compaction.moved_bytes


@pytest.mark.parametrize("is_compacted", [False, True])
def test_scrub(is_compacted: bool) -> None:
    async def scenario() -> None:
        node = await restarted(await filled())
        node.rot(named(CONTENTS[-1]), 5)
        scrub = ScrubWorker(node.store, node.state, node.variables, node.entropy)
        await scrub.command("start")
        node.disk.reads = []
        await scrub.work()
        if is_compacted:
            await move_all_blocks(node)
        await finish(scrub)
        assert node.store.files.counts.corrupted == 1
        assert is_compacted or sequential_share(node.disk) > 0.95

    run(scenario())
