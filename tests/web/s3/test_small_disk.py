"""Tests a disk that is repeatedly filled and emptied.

Space freed by deletions must be available to new writes, and rejected writes must leave nothing
behind. The clock is advanced past the block deletion delay.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS, KIB
from garage_lite.core.store.objects.writer import StoreOptions
from garage_lite.core.workers.block.resync import ResyncQueue
from tests.core.pack_world import maintain
from tests.core.store.world import pattern
from tests.core.workers.block.block_node import always_used
from tests.durability.small_disk import small_disk
from tests.support.stored_blocks import pack_files
from tests.web.world import S3World

DISK_MIB = 24
OBJECT_BYTES = 700 * KIB
OBJECTS_MAX = 2 * DISK_MIB
OPTIONS = StoreOptions(block_bytes=64 * KIB, inline_bytes=3 * KIB)


async def collect_garbage(w: S3World) -> None:
    """Run all garbage collection that follows a deletion, skipping the deletion delay."""
    await w.cascade()
    w.clock.offset_s += BLOCK_DELETE_DELAY_MS // 1000 + 1
    blocks = w.blocks
    queue = ResyncQueue(
        blocks.store, blocks.fetcher.fetch, blocks.handoff.offer, blocks.costs.estimate, always_used
    )
    while await queue.step():
        pass
    await maintain(w.files)
    # Clients sign with the real time.
    w.clock.offset_s = 0


async def fill_disk(w: S3World, seed: int) -> int:
    """Fill the disk and return how many objects fit. Assert that PUT and UploadPart then fail."""
    upload = await w.begin_upload("/bucket/mp")
    for number in range(OBJECTS_MAX):
        content = pattern(OBJECT_BYTES, seed + number)
        answer = await w.call("PUT", f"/bucket/{number}", body=content)
        if answer.status != 200:
            break
        assert (await w.call("GET", f"/bucket/{number}")).body == content
    assert (answer.status, answer.code) == (503, "ServiceUnavailable")
    assert b"disk full" in answer.body
    # Compaction may free some megabytes at any time, so the part is too large for that.
    content = pattern(DISK_MIB // 2 * 1024 * KIB, seed + OBJECTS_MAX)
    part = await w.call("PUT", "/bucket/mp", f"partNumber=1&uploadId={upload}", body=content)
    assert (part.status, part.code) == (503, "ServiceUnavailable")
    assert (await w.call("DELETE", "/bucket/mp", f"uploadId={upload}")).status == 204
    return number


async def test_deletions_make_room(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", DISK_MIB) as disk:
        async with S3World(disk, OPTIONS) as w:
            w.files.space.metadata_has_room = w.metadata.accepts_data
            assert (await w.call("PUT", "/bucket")).status == 200
            fitted = []
            for turn in range(3):
                count = await fill_disk(w, 1000 * turn)
                fitted.append(count)
                for number in range(count):
                    assert (await w.call("DELETE", f"/bucket/{number}")).status == 204
                await w.nothing_left()
                await collect_garbage(w)
                assert pack_files(disk / "data") == []
            # The WAL and its spare files take up a few megabytes as they grow.
            assert min(fitted) == pytest.approx(max(fitted), abs=5)
            assert min(fitted) > DISK_MIB // 2
