"""Tests what a node without a quorum reads from its own copy, and the age that it gives for it."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, asynccontextmanager, suppress

import pytest

from garage_lite.core.errors import NoSuchKey, NotAllowedHere, QuorumNotReached
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.own_copy import OwnObjects, own_storage
from garage_lite.core.workers.table.anti_entropy import ROUND_SECONDS
from tests.sim.cases.scripted import BUCKET, at, run_on
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.loop import fast_forward
from tests.support.objects import Bytes, put

pytestmark = pytest.mark.tier("simulator")

DAY_US = 86_400 * 10**6
ROUND_MS = 1200 * ROUND_SECONDS
"""The longest interval between two rounds."""


@asynccontextmanager
async def checking(cluster, number=0):
    """Run a node's check as the server does. The last node's clock gives the agreed time."""
    node = cluster.nodes[number]
    check, tasks = node.running.workers.copy_check, []

    async def run(_):
        tasks.append(asyncio.current_task())
        await check.run(cluster.nodes[-1].clock.now_us)

    outer = asyncio.create_task(node.run(run))
    try:
        yield check
    finally:
        for task in tasks:
            task.cancel()
        with suppress(asyncio.CancelledError, NodeDied):
            await outer


async def write(cluster, number, key, content=b"small"):
    await at(cluster, number, put, BUCKET, key, content)


async def read_own(cluster, key):
    async def read(node):
        objects = OwnObjects(own_storage(node.storage))
        version = await objects.head(BUCKET.id, key)
        async with aclosing(await objects.read(BUCKET.id, version, 0, version.size)) as content:
            return b"".join([piece async for piece in content])

    return await at(cluster, 0, read)


def now_ms(cluster):
    return cluster.nodes[-1].clock.now_ms()


@pytest.mark.parametrize("skew_us", [0, 600 * 10**6], ids=["right clock", "clock ahead"])
def test_the_time_is_before_every_missed_write_also_after_a_power_cut(skew_us):
    async def test(cluster):
        home = cluster.nodes[0]
        home.clock.skew_us += skew_us
        async with checking(cluster) as check:
            assert check.stores_all() and not check.is_cut_off() and not check.complete_ms
            await write(cluster, 1, b"old", bytes(5000))
            await fast_forward(3600)
            cluster.isolate([0])
            cut_ms = now_ms(cluster)
            await write(cluster, 1, b"missed")
            await fast_forward(120)
            since_ms = check.complete_ms
            assert check.is_cut_off() and cut_ms - ROUND_MS - 60_000 < since_ms <= cut_ms
            home.kill(power=True)
        for node in cluster.nodes:
            node.clock.skew_us += 30 * DAY_US
        await home.start()
        async with checking(cluster) as check:
            await fast_forward(120)
            assert check.is_cut_off() and check.complete_ms == since_ms
            assert await read_own(cluster, b"old") == bytes(5000)
            with pytest.raises(NoSuchKey):
                await read_own(cluster, b"missed")

    run_on(test)


def test_a_connected_node_that_has_missed_a_write_keeps_its_time():
    async def test(cluster):
        async with checking(cluster) as check:
            await fast_forward(120)
            cluster.isolate([0])
            cut_ms = now_ms(cluster)
            await write(cluster, 1, b"missed")
            await fast_forward(120)
            worker, resumed = cluster.nodes[0].running.workers.sync, asyncio.Event()
            exchanges = [node.running.workers.sync._exchange for node in cluster.nodes]
            for exchange in exchanges:

                async def later(*arguments, sync_shard=exchange.sync_shard):
                    await resumed.wait()
                    await sync_shard(*arguments)

                exchange.sync_shard = later
            # Without this, the test would only show that the worker's own flag is used.
            check._lacks_blocks = lambda: False
            await cluster.mend()
            await fast_forward(1800)
            assert not check.is_cut_off() and 0 < check.complete_ms <= cut_ms
            resumed.set()
            resumed_ms = now_ms(cluster)
            worker.sync_all_now()
            await fast_forward(120)
            assert check.complete_ms >= resumed_ms - 1
            assert await read_own(cluster, b"missed") == b"small"

    run_on(test)


def test_the_time_advances_during_continuous_uploads():
    async def test(cluster):
        async with checking(cluster) as check:
            await asyncio.sleep(20)
            begun_ms = now_ms(cluster)
            cluster.nodes[0].running.workers.sync.sync_all_now()
            for number in range(60):
                await write(cluster, 1, b"%d" % number)
            assert check.complete_ms >= begun_ms - 1

    run_on(test)


def test_peers_that_are_connected_but_serve_no_reads_are_no_quorum():
    async def test(cluster):
        home, *others = cluster.nodes
        check, patch = home.running.workers.copy_check, pytest.MonkeyPatch()
        for node in others:
            patch.setattr(node.running.tables.rows, "can_serve", lambda key: False)
        await asyncio.sleep(10)
        with pytest.raises(QuorumNotReached):
            await at(cluster, 0, lambda node: node.catalog.ensure_fresh())
        assert check.is_cut_off()
        patch.undo()
        await asyncio.sleep(3)
        assert not check.is_cut_off()

    run_on(test)


def test_the_check_lets_an_idle_disk_sleep():
    async def test(cluster):
        home, calls = cluster.nodes[0], []
        async with checking(cluster) as check:
            await write(cluster, 0, b"key")
            await fast_forward(1800)
            written = home.running.metadata.position
            home.running.state.refresh = lambda *call: calls.append(call)
            await fast_forward(3600)
            assert check.complete_ms > now_ms(cluster) - ROUND_MS - 60_000
            assert (calls, home.running.metadata.position) == ([], written)

    run_on(test)


def test_a_node_has_no_full_copy_among_four_or_while_it_recovers():
    async def test(cluster):
        async with checking(cluster) as check:
            await fast_forward(120)
            assert check.complete_ms
            cluster.isolate([0])
            await at(cluster, 0, lambda _: check._sync.recovering.begin("a test", stale=False))
            assert not check.complete_ms
            await cluster.mend()
            await fast_forward(300)
            assert check.complete_ms
            await cluster.add_node().start()
            await cluster.mend()
            await cluster.change_layout(0, range(4))
            await fast_forward(120)
            assert not check.stores_all() and not check.complete_ms

    run_on(test)


def test_missing_blocks_are_no_first_copy_and_no_loss():
    async def test(cluster):
        home, content = cluster.nodes[0], cluster.random.randbytes(3 << 20)
        await home.stop()
        await write(cluster, 1, b"big", content)
        await home.start()

        async def refuse(block):
            raise QuorumNotReached("the link is too slow")

        resync = home.running.workers.resync
        fetch, resync._fetch, resync.start_bulk_fetch = resync._fetch, refuse, None
        async with checking(cluster) as check:
            await fast_forward(300)
            assert not check.complete_ms
            cluster.isolate([0])
            with pytest.raises(NotAllowedHere, match="does not have all of this file"):
                await read_own(cluster, b"big")
            await fast_forward(300)
            assert home.running.losses.unaccepted is None and not resync.not_found
            resync._fetch = fetch
            await cluster.mend()
            await fast_forward(300)
            assert check.complete_ms and await read_own(cluster, b"big") == content

    run_on(test)


def test_the_own_copy_lists_past_deletions_takes_no_write_and_changes_no_other_read():
    async def test(cluster):
        keys = [b"%04d" % number for number in range(400)]
        await asyncio.gather(*(write(cluster, 1, key) for key in keys))
        doomed = [DeleteKey(key) for key in keys[:-1]]
        await at(cluster, 1, lambda node: node.objects.delete_many(BUCKET, doomed))
        await asyncio.sleep(5)
        cluster.isolate([0])

        async def check(node):
            storage = own_storage(node.storage)
            page = await Listing(storage.tables).objects(BUCKET.id, limit=5)
            assert [entry.key for entry in page.entries] == keys[-1:]
            with pytest.raises(QuorumNotReached, match="read-only"):
                await OwnObjects(storage).put(PutRequest(BUCKET, b"new", Bytes(b"x")))
            assert await OwnObjects(storage).head(BUCKET.id, keys[-1])
            with pytest.raises(QuorumNotReached):
                await node.objects.head(BUCKET.id, keys[-1])

        await at(cluster, 0, check)

    run_on(test)
