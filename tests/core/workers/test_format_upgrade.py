"""Tests when a store moves to the current data format, and that it stays there."""

import asyncio
import errno
import random

import pytest

from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.lsm.recovery import MANIFEST
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.errors import DiskFull
from garage_lite.core.lsm.manifest import FORMAT, FORMAT_MIN, decode_manifest
from garage_lite.core.workers.format_upgrade import RETRY_SECONDS, upgrading_format
from tests.core.disk.lsm.examination import look
from tests.core.disk.lsm.metadata_world import DIRECTORY, everything, open_store
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

ROWS = {b"\x20\x00row %d" % number: bytes(100) for number in range(60)}


def stored_format(files, directory=DIRECTORY):
    return decode_manifest(read_file(files, f"{directory}/{MANIFEST}")).format


class Packs:
    """Records whether packs were enabled, and checks that the format was durable by then."""

    def __init__(self, files, failures=0):
        self.files, self.failures, self.enabled = files, failures, False

    async def enable(self):
        assert stored_format(self.files.crash(random.Random(0), keep=0)) == FORMAT
        if self.failures:
            self.failures -= 1
            raise DiskFull
        self.enabled = True


async def commit_rows(store):
    for row in ROWS.items():
        await store.commit([row])
    await store.flush()


def test_a_trial_keeps_the_old_format_until_the_update_is_final():
    async def main():
        files, final = SimFiles(), asyncio.Event()
        store, packs = await open_store(files), Packs(files)
        async with upgrading_format(store, packs.enable, final):
            await commit_rows(store)
            await asyncio.sleep(10 * RETRY_SECONDS)
            before = await store.snapshot("before")
            assert stored_format(files) == FORMAT_MIN and not packs.enabled
            final.set()
            await asyncio.sleep(1)
            assert packs.enabled
        await commit_rows(store)
        await store.compact()
        await store.forget_damage()
        after = await store.snapshot("after")
        await store.close()
        assert stored_format(files, before) == FORMAT_MIN
        assert stored_format(files) == stored_format(files, after) == FORMAT

        store, packs = await open_store(files), Packs(files)
        async with upgrading_format(store, packs.enable, asyncio.Event()):
            assert packs.enabled, "a later trial has no reason to wait"
        await store.close()

    run(main(), 0)


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EIO])
@pytest.mark.parametrize("call", ["open", "write", "sync", "rename", "sync_directory"])
def test_a_disk_error_delays_the_upgrade_but_not_the_start(error, call):
    async def main():
        files = SimFiles()
        store, packs = await open_store(files), Packs(files, failures=1)
        await commit_rows(store)
        await asyncio.sleep(1)
        files.fail_if(lambda name, _: error if name == call else 0)
        async with upgrading_format(store, packs.enable, None):
            assert store.format == FORMAT_MIN and not packs.enabled
            files.fail_if(None)
            await commit_rows(store)
            await asyncio.sleep(RETRY_SECONDS + 1)
            assert store.format == FORMAT and not packs.enabled
            await asyncio.sleep(RETRY_SECONDS)
            assert packs.enabled
        await store.close()

    run(main(), 0)


async def upgraded(files):
    store, packs = await open_store(files), Packs(files)
    await commit_rows(store)
    files.mark("filled")
    async with upgrading_format(store, packs.enable, None):
        assert packs.enabled
        files.mark("upgraded")
    await store.close()


@pytest.mark.tier("simulated-disks")
def test_a_power_cut_during_the_upgrade_loses_nothing():
    files, formats = SimFiles(), set()
    run(upgraded(files), 0)

    async def check(crash):
        store = await open_store(crash.files)
        assert everything(store) == ROWS
        assert store.format == FORMAT or "upgraded" not in crash.marks
        formats.add(store.format)
        await store.close()

    for crash in files.crashes(0, variants=1):
        if "filled" in crash.marks:
            run(check(crash), 0)
    assert formats == {FORMAT_MIN, FORMAT}


@pytest.mark.parametrize("damage", ["flipped bit", "lost manifest"])
def test_a_repair_keeps_the_format(damage):
    files = SimFiles()
    run(upgraded(files), 0)
    if damage == "flipped bit":
        files.rot(f"{DIRECTORY}/{MANIFEST}", 40)
    else:
        files.remove(f"{DIRECTORY}/{MANIFEST}")
    found, _ = look(files)
    assert repair(found)
    found.close()
    assert stored_format(files) == FORMAT
