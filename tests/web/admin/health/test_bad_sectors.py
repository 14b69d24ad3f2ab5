"""Tests that a loss of blocks lasts until they are read, and that none is reported too early."""

import errno
import os

import pytest

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk.fs.files import LocalFile
from garage_lite.core.errors import StorageFailed, Unavailable
from garage_lite.core.workers.block.presence import ATTEMPTS_MIN, missing_blocks
from tests.core.blocks_on_disk import named
from tests.core.workers.block.block_node import MINUTE_US, Node, always_used
from tests.sim.harness.loop import run
from tests.support.stored_blocks import stored_blocks
from tests.support.waiting import until_async
from tests.web.admin.conftest import lone_node
from tests.web.admin.health.layouts import lay_out

CONTENT = os.urandom(300_000)
BLOCK = named(CONTENT)


@pytest.fixture
def bad_sector(monkeypatch):
    """A list which makes the block unreadable while it is not empty."""
    is_bad, read_at = [], LocalFile.read_at

    def read(file, offset, length):
        if is_bad and length == len(CONTENT):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return read_at(file, offset, length)

    monkeypatch.setattr(LocalFile, "read_at", read)
    return is_bad


async def troubles(lone):
    return {each["kind"]: each for each in (await lone.do("ListClusterTroubles"))["troubles"]}


async def check_blocks(lone):
    workers = lone.context.workers
    workers.resync._use_of = always_used  # the fixture's tables have another node's id
    workers.check_presence()
    workers.start()
    await until_async(lambda: not workers.is_checking())


async def store_object(lone):
    await lay_out(lone, "z")
    await lone.put(await lone.bucket(), b"a", CONTENT)


@pytest.mark.parametrize("was_reported", [True, False])
async def test_a_bad_sector_is_reported_until_it_is_read(tmp_path, bad_sector, was_reported):
    async with lone_node(tmp_path) as lone:
        await store_object(lone)
        bad_sector.append(True)
        with pytest.raises(StorageFailed):
            await lone.context.blocks.files.get_stored(BLOCK)
        if was_reported:
            await lone.context.workers.resync.step()
            assert (await troubles(lone))["blocks_missing"]["detail"]["objectCount"] == 1
    async with lone_node(tmp_path) as lone:
        await check_blocks(lone)
        await lone.context.workers.resync.step()
        assert not lone.context.blocks.files.has(BLOCK)
        found = await troubles(lone)
        assert {"blocks_missing", "disk_failing"} <= found.keys()
        assert not was_reported or found["blocks_missing"]["detail"]["objects"][0].endswith("/a")
    bad_sector.clear()
    async with lone_node(tmp_path) as lone:
        await check_blocks(lone)
        assert "blocks_missing" not in await troubles(lone)


async def test_a_pack_that_returns_damaged_ends_no_loss(tmp_path):
    async with lone_node(tmp_path) as lone:
        await store_object(lone)
        copy = stored_blocks(tmp_path / "data")[BLOCK]
        good = copy.path.read_bytes()
        copy.path.unlink()
        await lone.context.blocks.queue_if_missing(BLOCK)
        await lone.context.workers.resync.step()
        assert (await troubles(lone))["blocks_missing"]["detail"]["objectCount"] == 1
        copy.path.write_bytes(good[:5000] + bytes(100) + good[5100:])
        assert (await troubles(lone))["blocks_missing"]["detail"]["objectCount"] == 1


@pytest.mark.parametrize("failures", [1, ATTEMPTS_MIN])
def test_a_lost_connection_is_no_missing_block(failures):
    async def scenario():
        node, is_connected = await Node.open(), False

        async def fetch(block):
            if not is_connected:
                raise Unavailable("not connected")
            return StoredBlock(False, [CONTENT])

        node.queue._fetch = fetch
        await node.refer(BLOCK, 1)
        await node.store.queue_resync(BLOCK)
        for _ in range(failures):
            while not await node.queue.step():
                await node.queue.until_due()
        assert await missing_blocks(node.queue) == ((0, 1) if failures == 1 else (1, 0))
        is_connected, begun_us = True, node.clock.monotonic_us()
        node.queue.retry_soon()
        await node.queue.step()
        assert node.store.files.has(BLOCK) and node.clock.monotonic_us() - begun_us < MINUTE_US
        await node.close()

    run(scenario(), 1)
