"""A disk job relies on a copy only after it has read that copy back from the new disk."""

from __future__ import annotations

import asyncio
import errno

import pytest

from garage_lite.core.health.disks import DiskState
from garage_lite.core.ports import OpenMode
from garage_lite.core.workers.block.emptying import job, service
from garage_lite.core.workers.block.emptying.copying import COPIES_MAX
from garage_lite.core.workers.runtime.job import JobState
from tests.core.blocks_on_disk import named
from tests.core.workers.block.emptying_node import CONTENTS, Box, eventually, files_in, filled
from tests.sim.harness.loop import run

FORMS = pytest.mark.parametrize("stored_in_packs", [True, False])
LOST = CONTENTS[5][4000:4032]


def lose_copies(box, fault, times=10**6):
    """Make the new disk lose the first copies of one block. Return the list of their paths.

    Like the page cache, it returns what was written until the file is uncached.
    """
    sim, open_file, uncache = box.sim, box.sim.open, box.sim.uncache
    lost, cached = [], set()

    def opened(path, mode):
        file = open_file(path, mode)
        write_at, read_at = file.write_at, file.read_at

        def write(offset, buffers):
            cached.add(path)
            write_at(offset, buffers)

        def read(offset, length):
            data = read_at(offset, length)
            if LOST not in data or path in cached or len(lost) >= times:
                return data
            lost.append(path)
            if fault == "error":
                raise OSError(errno.EIO, "Input/output error")
            return data.replace(LOST, bytes(len(LOST)))

        if path.startswith("/new/"):
            file.write_at, file.read_at = write, read
        return file

    sim.open, sim.uncache = opened, lambda path, *part: (cached.discard(path), uncache(path, *part))
    return lost


async def check_failed(box):
    await eventually(lambda: box.status().phase is None, box.status)
    status = box.status()
    assert status.state is JobState.FAILED and not status.can_unplug and status.outcome is None
    assert status.error.startswith("The new disk, /new, is faulty")
    assert (status.record.unreadable_blocks, status.record.lost_blocks) == (0, 0)
    assert box.directory("/new").disk.state is DiskState.FAILING
    await box.jobs.cancel(box.directory("/old"))
    await asyncio.sleep(20)
    assert not box.directory("/old").is_leaving and files_in(box.sim, "/new/tmp") == {}
    assert any(LOST in content for content in files_in(box.sim, "/old").values())
    await box.check()


@FORMS
@pytest.mark.parametrize("fault", ["error", "other bytes"])
def test_a_new_disk_that_loses_a_copy_fails_the_job(stored_in_packs, fault):
    async def scenario():
        box = await Box.open(await filled(packs=stored_in_packs))
        lost = lose_copies(box, fault)
        await box.start()
        await check_failed(box)
        assert len(lost) == COPIES_MAX
        assert box.directory("/old").disk.state is DiskState.WORKING

    run(scenario())


@FORMS
def test_what_fails_is_copied_again(stored_in_packs):
    async def scenario():
        box = await Box.open(await filled(packs=stored_in_packs))
        lost = lose_copies(box, "other bytes", COPIES_MAX - 1)
        await box.start()
        assert (await box.finished()).can_unplug and len(lost) == COPIES_MAX - 1
        box.old.is_gone = True
        await box.check()

    run(scenario())


def test_a_block_from_a_bad_area_is_read_back_too():
    async def scenario():
        box = await Box.open(await filled())
        at = box.files.index.location(named(CONTENTS[5]))
        box.old.bad_bytes.add((f"/old/packs/{at.pack.hex()}.pack", at.offset))  # its header
        lose_copies(box, "error")
        await box.start()
        await check_failed(box)

    run(scenario())


@FORMS
def test_a_copy_from_just_before_a_restart_is_not_trusted(stored_in_packs):
    async def scenario():
        box = await Box.open(await filled(packs=stored_in_packs))
        uncache, crashed = box.sim.uncache, []

        def crash_before_reading(path, *part):
            if not crashed and LOST in files_in(box.sim, "/new").get(path, b""):
                crashed.append(box.sim.copy())
            uncache(path, *part)

        box.sim.uncache = crash_before_reading
        await box.start()
        await box.finished()
        await box.close()
        box = await Box.open(sim := crashed[0])
        for path, content in files_in(sim, "/new").items():
            if LOST in content:
                sim.open(path, OpenMode.UPDATE).write_at(content.index(LOST), [b"lost"])
        assert (await box.finished()).record.unreadable_blocks == 0
        box.old.is_gone = True
        await box.check()

    run(scenario())


def test_the_job_ends_when_the_node_has_closed_its_files(monkeypatch):
    held = ["/old/backup-cache/a.sqlite"]
    for module in (job, service):
        monkeypatch.setattr(module, "open_below", lambda _: held)

    async def scenario():
        box = await Box.open(await filled())
        await box.start()
        await box.waiting("still has /old/backup-cache/a.sqlite open")
        await asyncio.sleep(job.CLOSE_SECONDS)
        status = await box.finished()
        assert (status.can_unplug, status.outcome, status.still_open) == (False, "shared", held)
        held.clear()
        assert box.status().can_unplug and box.status().outcome == "free"

    run(scenario())
