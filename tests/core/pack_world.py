"""A pack store with its real metadata store, on a real or a simulated disk."""

from __future__ import annotations

from contextlib import asynccontextmanager, closing

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.move import PackMover
from garage_lite.core.disk.pack.stale import remove_stale_packs
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.blocks_on_disk import allow_freeing


@asynccontextmanager
async def packed_blocks(files, root, *, names=("data",), clock=None, entropy=None, **options):
    """Open the store in `root`/meta and the data directories `root`/NAME."""
    clock, entropy = clock or SystemClock(), entropy or SystemEntropy()
    settings = MetadataOptions(suffix_bytes=SUFFIX_BYTES, log_file_bytes=256 * 1024)
    metadata = await MetadataStore.open(files, f"{root}/meta", clock, entropy, settings)
    try:
        replica = Replica(metadata)
        store = await PackedBlocks.open(
            Disks(files, clock),
            [DataDirectory(f"{root}/{name}", 1) for name in names],
            NodeState(replica, clock),
            PackIndex(replica, clock),
            entropy,
            BlockOptions(**{"reserve_bytes": 0, **options}),
        )
        allow_freeing(store)
        try:
            yield store
        finally:
            await store.close()
    finally:
        await metadata.close()


async def compact_once(store):
    """Do one pass of the pack worker, and return whether it found garbage."""
    async for _ in store.rescan.steps():
        pass
    await store.compaction.update_open_packs()
    found = first = store.index.next_garbage(b"")
    while found is not None:
        async for _ in store.compaction.compact(*found):
            pass
        found = store.index.next_garbage(found[0])
    return first is not None


async def maintain(store):
    """Do what the pack worker does, until nothing is left to do."""
    for _ in range(20):
        if not await compact_once(store):
            return
    raise AssertionError("compaction does not come to an end")


async def move_packs(store, source, target):
    """Move all packs of a directory, and remove their old files."""
    with closing(PackMover(store)) as mover:
        for pack in store.packs.io.packs_in(source):
            copy = await mover.copy(pack, source, target)
            await mover.retry(copy)
            if not copy.bad:
                await mover.commit(copy)
    async for _ in remove_stale_packs(store):
        pass
