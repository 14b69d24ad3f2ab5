"""The presence check on a node with a disk that is not responding."""

from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.workers.block import presence
from garage_lite.core.workers.block.presence import PresenceCheck
from tests.core.blocks_on_disk import noise
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run


def test_the_check_leaves_a_hung_disk_for_the_end(monkeypatch):
    monkeypatch.setattr(presence, "BATCH_BLOCKS", 4)

    async def scenario():
        node = await Node.open(directories={"/data": 1, "/more": 1}, packs=True)
        files = node.store.files
        blocks = [await node.put(noise(number, 40), number) for number in range(20)]
        hung = files.directories[0]
        on_good = [block for block in blocks if files.directory_of(block) is not hung]
        for path in {node.position(block)[0] for block in blocks}:
            node.disk.remove(path)
        hung.disk.note(DiskEvent.STALLED)
        check = PresenceCheck(node.store, node.queue)
        for _ in range(10):
            await check.work()
        assert not check.is_done and 0 < len(on_good) < len(blocks)
        assert [block for block in blocks if node.store.entry(block)] == on_good
        hung.disk.note(DiskEvent.RESPONDED)
        while not check.is_done:
            await check.work()
        assert (check.checked, check.missing) == (len(blocks), len(blocks))

    run(scenario())
