"""Tests that replicas sync the blocks of an upload together, whatever happens meanwhile."""

from __future__ import annotations

import asyncio
import errno
import random
from collections import Counter

import pytest

from garage_lite.core.cluster.block.replica_batches import COMMIT_AFTER_SECONDS, WAITING_MAX
from garage_lite.core.cluster.block.service import COMMIT, PUT, BlockService
from garage_lite.core.disk.pack.appender import PackAppender
from garage_lite.core.errors import BadDigest, DiskFull
from garage_lite.core.model.rowkeys import Table, block_refs_prefix, object_prefix
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.wire.mux import PeerFailed
from tests.core.blocks_on_disk import named
from tests.sim.cases.multipart import begun, complete, part
from tests.sim.cases.scripted import ABSENT, BUCKET, at, get, put, run_on
from tests.sim.harness.blocks import fail_packs, index_errors, stored_blocks
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.convergence import raw_rows
from tests.sim.harness.loop import fast_forward
from tests.support.objects import Bytes

BLOCK = 4096
CONTENT = random.Random(1).randbytes(12 * BLOCK)
BLOCKS = [CONTENT[start : start + BLOCK] for start in range(0, len(CONTENT), BLOCK)]


def run(test, **options):
    run_on(test, **{"block_bytes": BLOCK, "round_trip": 0.002, **options})


class Paused(Bytes):
    """A body whose client stops after half of it, until `resume` is set."""

    def __init__(self, **options):
        super().__init__(CONTENT, BLOCK, **options)
        self.paused, self.resume = asyncio.Event(), asyncio.Event()

    async def read(self):
        if self.asked == len(BLOCKS) // 2:
            self.paused.set()
            await self.resume.wait()
        return await super().read()


async def half_staged(cluster, **options):
    """Start an upload on node 0. Return a function that finishes it."""
    body = Paused(**options)
    request = PutRequest(BUCKET, b"key", body)
    writing = asyncio.create_task(at(cluster, 0, lambda node: node.objects.put(request)))
    await body.paused.wait()
    await asyncio.sleep(0.2)
    assert not any(counts(cluster))

    async def finish():
        body.resume.set()
        await writing

    return finish


def counts(cluster):
    return [len(stored_blocks(node)) for node in cluster.up()]


def fewest_copies(nodes):
    copies = Counter(block for node in nodes for block in stored_blocks(node))
    return min(copies[named(block).hex()] for block in BLOCKS)


def ignore_tickets(patching):
    """Make replicas sync each block by itself, for comparison."""
    keep = BlockService.keep

    def without_ticket(self, *arguments, verify):
        return keep(self, *arguments[:4], verify=verify)

    patching.setattr(BlockService, "keep", without_ticket)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("kind", "nodes"), [("put", 3), ("put", 5), ("part", 3), ("encrypted", 3), ("copy", 3)]
)
def test_many_blocks_share_their_syncs(kind, nodes, monkeypatch):
    content = random.Random(2).randbytes(64 * BLOCK)

    async def test(cluster):
        def store(key, body, sse_s3):
            request = PutRequest(BUCKET, key, Bytes(body, BLOCK), sse_s3=sse_s3)
            return at(cluster, 0, lambda node: node.objects.put(request))

        def syncs():
            return sum(name == "sync" for node in cluster.nodes for name, _ in node.files.journal)

        await store(b"source", content if kind == "copy" else b"x", sse_s3=True)
        upload = await begun(cluster)
        await asyncio.sleep(2)
        before, blocks = syncs(), sum(counts(cluster))
        if kind == "part":
            await complete(cluster, 0, upload, await part(cluster, 0, upload, 1, content))
        elif kind == "copy":
            copy = CopyRequest(CopySource(BUCKET.id, b"source", authorize=None), BUCKET, b"key")
            await at(cluster, 0, lambda node: node.copies.copy_object(copy))
        else:
            await store(b"key", content, sse_s3=kind == "encrypted")
        await asyncio.sleep(0.5)
        assert sum(counts(cluster)) - blocks == 3 * 64
        assert syncs() - before <= 64 * 1.2
        assert await get(cluster, 1) == content

    monkeypatch.setattr("tests.sim.harness.cluster.PACK_BLOCKS", 1000)
    run(test, nodes=nodes)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("blocks", "rate", "condition"), [(2, 1e6, None), (16, 1e6, ABSENT), (40, 20_000, None)]
)
def test_batches_take_no_longer_on_a_slow_link(blocks, rate, condition, monkeypatch):
    seconds = []

    async def test(cluster):
        cluster.network.link_conditions.bytes_per_second = rate
        body = Bytes(random.Random(3).randbytes(blocks * BLOCK), BLOCK)
        request, start = PutRequest(BUCKET, b"key", body, guard=condition), cluster.loop.time()
        await at(cluster, 0, lambda node: node.objects.put(request))
        seconds.append(cluster.loop.time() - start)

    run(test, round_trip=0.2)
    ignore_tickets(monkeypatch)
    run(test, round_trip=0.2)
    assert seconds[0] <= 1.03 * seconds[1]


@pytest.mark.parametrize("trouble", ["dead", "frozen", "full", "failed sync"])
def test_one_replica_in_trouble_delays_nothing_and_catches_up(trouble):
    async def test(cluster):
        third = cluster.nodes[2]
        finish = await half_staged(cluster)
        if trouble == "dead":
            third.kill(power=True, keep=0)
        elif trouble == "frozen":
            cluster.freeze(2)
        else:
            fail_packs(
                third, *(("write", errno.ENOSPC) if trouble == "full" else ("sync", errno.EIO))
            )
        await asyncio.wait_for(finish(), 0.3)
        assert fewest_copies(cluster.nodes[:2]) == 2
        await asyncio.sleep(1)
        await cluster.mend()
        await cluster.until(lambda: fewest_copies(cluster.nodes) == 3, 600, pause=1)

    run(test)


def test_replicas_on_a_fast_link_sync_once_for_64_blocks(monkeypatch):
    syncs, sync = Counter(), PackAppender._run

    def counted(appender, queue, jobs):
        syncs[appender] += any(job.sync for job in jobs)
        return sync(appender, queue, jobs)

    async def test(cluster):
        monkeypatch.setattr(PackAppender, "_run", counted)
        request = PutRequest(BUCKET, b"key", Bytes(random.Random(3).randbytes(190 * BLOCK), BLOCK))
        await at(cluster, 0, lambda node: node.objects.put(request))
        await cluster.until(lambda: counts(cluster) == [190] * 3, 10)
        assert len(syncs) == 3 and max(syncs.values()) <= 4

    run(test)


def test_a_replica_that_pauses_for_a_sync_misses_no_block():
    async def test(cluster):
        cluster.nodes[0].running.storage.blocks.sender.stragglers.total = 3 * BLOCK
        await put(cluster, 0, random.Random(4).randbytes(48 * BLOCK), None)
        cluster.freeze(2)
        cluster.loop.call_later(0.1, cluster.thaw)
        await put(cluster, 0, CONTENT, None)
        await asyncio.sleep(0.3)
        assert fewest_copies(cluster.nodes) == 3

    run(test)


def test_concurrent_uploads_of_equal_blocks_leave_one_copy_on_each_node(monkeypatch):
    async def test(cluster):
        content = BLOCKS[0] * 20
        await asyncio.gather(*(put(cluster, number, content, None) for number in range(3)))
        assert await get(cluster, 0) == content
        await asyncio.sleep(1)
        assert counts(cluster) == [1, 1, 1]
        assert not any(index_errors(node.running.metadata, node.files) for node in cluster.nodes)

    # The replicas also have to commit without being asked.
    monkeypatch.setattr("garage_lite.core.cluster.block.replica_batches.REPLICA_STAGED_BLOCKS", 5)
    run(test)


def test_blocks_that_their_only_other_replica_loses_are_put_again():
    async def test(cluster):
        fail_packs(cluster.nodes[2], "write", errno.ENOSPC)
        finish = await half_staged(cluster)
        cluster.nodes[2].files.fail_if(None)
        cluster.nodes[1].kill(power=False)
        await finish()
        assert fewest_copies(cluster.up()) == 2

    run(test)


def test_an_upload_fails_if_two_replicas_find_their_disks_full_when_they_sync():
    async def test(cluster):
        await put(cluster, 0, b"old")
        finish = await half_staged(cluster)
        for node in cluster.nodes[1:]:
            fail_packs(node, "sync", errno.ENOSPC)
        with pytest.raises(DiskFull):
            await finish()
        assert await get(cluster, 0) == b"old"

    run(test)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("is_slow", [False, True])
def test_the_layout_changes_during_an_upload_and_does_not_wait_for_its_client(is_slow):
    async def test(cluster):
        def has_ended():
            return all(list(node.running.layout.lookup.versions) == [2] for node in cluster.nodes)

        finish = await half_staged(cluster)
        await cluster.change_layout(0, [2, 3, 4])
        if is_slow:
            await cluster.until(has_ended, 600, pause=1)
        await finish()
        await cluster.until(
            lambda: has_ended() and fewest_copies(cluster.nodes[2:]) == 3, 900, pause=1
        )
        assert await get(cluster, 4) == CONTENT

    run(test, spare=2)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("crashes", [False, True])
def test_an_upload_that_is_given_up_leaves_nothing(crashes):
    async def test(cluster):
        finish = await half_staged(cluster, expected={"MD5": bytes(16)})
        if crashes:
            cluster.nodes[0].kill(power=True, keep=0)
            await cluster.nodes[0].start()
        with pytest.raises(NodeDied if crashes else BadDigest):
            await finish()
        await asyncio.sleep(2 * COMMIT_AFTER_SECONDS)
        await fast_forward(2400)
        assert counts(cluster) == [0, 0, 0]
        for node in (each.running for each in cluster.nodes):
            assert not any(raw_rows(node, bytes([Table.PAGE]), bytes([Table.PAGE + 1])).values())
            assert not node.storage.blocks.store.leases and not node.layout._writing

    run(test)


@pytest.mark.tier("simulated-disks")
def test_a_power_cut_at_any_point_leaves_a_replica_what_it_has_acknowledged():
    """The third node is down, so this replica is part of every quorum."""

    async def test(cluster):
        await cluster.nodes[2].stop()
        replica = cluster.nodes[1]
        files, handlers = replica.files, replica.running.cluster.endpoints.handlers
        commit, first = handlers[COMMIT], len(files.journal)

        async def marking(request):
            durable = await commit(request)
            assert durable == [True] * len(BLOCKS)
            files.mark("acknowledged")
            return durable

        async def read_all(node):
            return [await node.storage.blocks.store.files.get(named(one)) for one in BLOCKS]

        handlers[COMMIT] = marking
        await put(cluster, 0, CONTENT, None)
        last = len(files.journal)
        cluster.cut_power()
        seen = set()
        for point in range(first, last + 1):
            for keep in (0, 0.5):
                replica.files = files.crash(random.Random(point), keep, point)
                await replica.start()
                assert not index_errors(replica.running.metadata, replica.files)
                rows = replica.running.tables.durable()
                has_version = bool(rows.with_prefix(object_prefix(BUCKET.id, b"key")))
                is_acknowledged = bool(files.marks(point))
                seen.add((is_acknowledged, has_version))
                if is_acknowledged:
                    assert await replica.run(read_all) == BLOCKS
                    assert all(rows.with_prefix(block_refs_prefix(named(one))) for one in BLOCKS)
                await replica.stop()
        assert seen == {(False, False), (True, False), (True, True)}

    run(test)


def test_a_commit_acknowledges_no_unknown_block_and_waits_within_bounds():
    async def test(cluster):
        async def ask(payload, endpoint=COMMIT):
            to = cluster.nodes[1].id
            try:
                reply = await at(
                    cluster, 0, lambda node: node.cluster.call(to, endpoint, payload, timeout=99)
                )
            except PeerFailed as error:
                return str(error)
            return reply.payload

        assert await ask([1, [b"unknown"], []]) == [False]
        assert "no longer in use" in await ask([0, [b"unknown"], []])
        for payload in (None, [1, [1], []], [1, [], [b"a"]], [1, [b"a"] * 2000, []]):
            assert "malformed" in await ask(payload)
        for content, why in ((1, "malformed"), (b"ab", "not as long"), (b"b", "does not match")):
            assert why in await ask(
                [1, named(b"a"), False, 1, 1, [], [], False, None, content], PUT
            )
        said = await asyncio.gather(*(ask([1, [b"a"], [b"a"]]) for _ in range(WAITING_MAX + 1)))
        assert sum("too many" in words for words in said) == 1
        assert sum("did not arrive" in words for words in said) == WAITING_MAX

    run(test)
