"""Tests for `repair blocks` on a simulated node."""

from __future__ import annotations

import errno

import pytest

from garage_lite.core.errors import DiskFull, StorageFailed
from garage_lite.core.workers.block.rebalance import BlockRepairWorker
from garage_lite.core.workers.block.resync import failed_entries
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.core.blocks_on_disk import named, noise
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run

pytestmark = pytest.mark.usefixtures("block_format")

FILES = 30


async def finish(worker: BlockRepairWorker) -> None:
    while (await worker.work()).state is not WorkerState.DONE:
        pass


def test_repair_looks_at_all_that_is_referenced_or_there() -> None:
    async def scenario() -> None:
        node = await Node.open()
        kept = await node.put(b"kept", 1)
        await node.refer(kept, 2)
        lost = await node.put(b"lost", 3)
        node.peer[lost] = b"lost"
        await node.store.files.delete(lost)
        orphan = await node.orphan(b"orphan")
        worker = BlockRepairWorker(node.store)
        await finish(worker)
        assert worker.queued == 3
        assert worker.progress().freeform == ["3 blocks queued"]
        await node.settle()
        files = node.store.files
        assert files.has(kept) and files.has(lost) and not files.has(orphan)
        assert node.entries() == 0

    run(scenario())


def test_repair_leaves_what_waits_and_tries_again_what_failed() -> None:
    async def scenario() -> None:
        node = await Node.open()
        dying = await node.put(b"dying", 1)
        await node.forget(dying, 1)
        missing = named(b"missing")
        await node.refer(missing, 2)
        await node.store.queue_resync(missing)
        await node.drain()
        assert len(await failed_entries(node.store)) == 1
        node.peer[missing] = b"missing"
        worker = BlockRepairWorker(node.store)
        await finish(worker)
        assert worker.queued == 1
        await node.drain()
        assert node.store.files.has(missing) and node.store.files.has(dying)
        await node.settle()
        assert not node.store.files.has(dying)

    run(scenario())


def test_a_repair_that_could_not_write_leaves_nothing_out() -> None:
    async def scenario() -> None:
        node = await Node.open()
        for number in range(FILES):
            await node.put(noise(number, 40), number)
        worker = BlockRepairWorker(node.store)

        async def full(*_: object) -> None:
            raise DiskFull

        with pytest.MonkeyPatch.context() as patching, pytest.raises(DiskFull):
            patching.setattr(node.replica, "apply", full)
            await worker.work()
        await finish(worker)
        assert worker.queued == FILES

    run(scenario())


def test_a_repair_whose_walk_broke_off_has_failed() -> None:
    async def scenario() -> None:
        node = await Node.open(packs=False)
        await node.orphan(b"orphan")
        node.disk.fail_nth(1, errno.EIO, only="names")
        worker = BlockRepairWorker(node.store)
        with pytest.raises(StorageFailed):
            await finish(worker)
        await finish(worker)
        assert "not all blocks were found" in (worker.progress().failure or "")

    run(scenario())


def test_a_block_whose_entry_can_not_be_read_makes_the_repair_incomplete(monkeypatch) -> None:
    def unreadable(*_: object) -> None:
        raise StorageFailed("bad sector")

    async def scenario() -> None:
        node = await Node.open()
        await node.put(b"kept", 1)
        worker = BlockRepairWorker(node.store)
        with monkeypatch.context() as patch, pytest.raises(StorageFailed):
            patch.setattr(type(node.store), "entry", unreadable)
            await worker.work()
        await finish(worker)
        assert "bad sector" in worker.progress().failure

    run(scenario())
