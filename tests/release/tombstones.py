"""Writes the pinned cluster that stopped between marking tombstones and dropping them.

The first node has collected the tombstones of the files that were deleted. The tests expect the
files below in every release's archive, so do not change them.
"""

from pathlib import Path
from typing import Any

from tests.release.dataset import noise
from tests.release.small_cluster import new_cluster

KEPT = {"kept/inline": noise("kept inline", 100), "kept/block": noise("kept block", 4000)}
MARKED = ("marked/inline", "marked/block")
"""Every node has marked their tombstones, and the first node has queued them to be dropped."""
LEFT_OVER = ("left over/inline", "left over/block")
"""Their tombstones were marked too. Only the last node has missed the request to drop them."""

_COLLECTOR = """
from garage_lite.core.table import tombstones, write_batch
write_batch.TOMBSTONE_DELAY_MS = tombstones.STAGGER_US = 1000
tombstones.RETRY_US = 200_000
from garage_lite.core.workers.table import tombstone_gc as worker
worker.POLL_SECONDS = 0.2
def postpone_marked(todo, now_us):
    if b"left over/" in todo:
        now_us -= tombstones.MARKED_WAIT_US
    else:
        print("queued a marked tombstone", flush=True)
    return tombstones.postpone_marked(todo, now_us)
worker.postpone_marked = postpone_marked
from garage_lite.core.cluster.sync.tombstone_gc import TombstoneCollector
collect = TombstoneCollector.collect
async def logged(self, owners, rows):
    dropped = await collect(self, owners, rows)
    for key, value in dropped:
        if tombstones.marked_aborted(key, value):
            print("dropped a marked tombstone", flush=True)
    return dropped
TombstoneCollector.collect = logged
"""
"""Collects after a second instead of a day, and does not wait before it drops those of
LEFT_OVER."""
_WITHOUT_DROPS = """
from garage_lite.core.cluster.sync.tombstone_gc import TombstoneCollector
assert TombstoneCollector._on_forget
async def ignore(self, request):
    pass
TombstoneCollector._on_forget = ignore
"""


def contents(names: tuple[str, ...], seed: str) -> dict[str, bytes]:
    return {name: noise(name + seed, 100 if name.endswith("inline") else 4000) for name in names}


def write_tombstones(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=5) as small:
        first, _, last = small.nodes
        first.preamble, last.preamble = _COLLECTOR, _WITHOUT_DROPS
        small.create(KEPT | contents(MARKED + LEFT_OVER, "old"))
        small.delete(first, MARKED + LEFT_OVER)

        def has_collected() -> bool:
            log = first.log.read_text()
            counts = log.count("queued a marked"), log.count("dropped a marked")
            return counts == (len(MARKED), len(LEFT_OVER))

        small.cluster.until(has_collected)
        last.stop()  # Anti-entropy would send its tombstones back to the others.
        return small.archived(small.nodes)
