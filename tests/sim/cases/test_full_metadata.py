"""Tests of simulated nodes whose metadata disks, storage limits or quotas a client has used up."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
from dataclasses import replace

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN
from garage_lite.core.cluster.table.usage import USAGE
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import DiskFull, NoSuchKey, QuotaExceeded
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.object_lock.configuration import PERMANENT_VERSIONING
from garage_lite.core.model.rowkeys import Table, after_prefix, catalog_row, in_bucket
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.table.schema import Update
from garage_lite.core.table.write_batch import UNQUEUED
from tests.sim.cases.limited_space import content, limit, simulate
from tests.sim.cases.scripted import ABSENT, BUCKET
from tests.sim.harness import cluster as harness
from tests.support.objects import Bytes, begin_upload, get, put

VERSIONED = Bucket(BucketId(b"v" * 32), 0, versioning=Lww(1, int(Versioning.ENABLED)))
LIMITED = replace(VERSIONED, quotas=Lww(1, [300_000, None]))
HOUR = 3600
CHANCE = random.Random(1)


def name() -> bytes:
    return CHANCE.randbytes(500).hex().encode()


async def add_bucket(cluster, bucket):
    row = Update(catalog_row(Table.BUCKET, bucket.id), bucket.encode())
    await cluster.nodes[0].run(lambda node: node.tables.write([row]))
    await asyncio.sleep(2)


async def shrink_disks(cluster, room=200 * KIB):
    await asyncio.sleep(10)
    for sim in cluster.nodes:
        sim.files.capacity = sim.files.used_bytes() + room


async def repeat(sim, write, error=DiskFull):
    """Return the results of a write until it has been refused three times, with pauses."""
    results = []
    for _ in range(3):
        with contextlib.suppress(error):
            while True:
                results.append(await sim.run(write))
                assert len(results) < 3000, "it was never refused"
        await asyncio.sleep(1)
    return results


def add_markers(bucket):
    async def write(node):
        keys = [DeleteKey(name()) for _ in range(8)]
        results = await node.objects.delete_many(bucket, keys)
        if isinstance(results[0], QuotaExceeded):
            raise results[0]
        return [DeleteKey(key.key, one.version_id) for key, one in zip(keys, results, strict=True)]

    return write


def rows(sim, prefix):
    scan = sim.running.metadata.scan(prefix, after_prefix(prefix))
    return sum(len(keys) for keys, _ in scan)


async def abort_new_upload(node):
    key = name()
    upload = await begin_upload(node, VERSIONED, key, "GK1")
    await node.uploads.abort(VERSIONED.id, key, upload)


JUNK = {
    "markers": add_markers(VERSIONED),
    "aborted uploads": abort_new_upload,
    "k2v tombstones": lambda node: node.k2v.insert(VERSIONED.id, [Insert(b"p", name(), None)]),
}


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("junk", JUNK)
def test_junk_leaves_the_reserve_to_the_owner_and_to_real_deletions(junk, nodes):
    async def test(cluster):
        first, last = cluster.nodes[0], cluster.nodes[-1]
        await add_bucket(cluster, VERSIONED)
        key = await first.run(lambda node: node.keys.create("stolen"))
        for bucket in (BUCKET, VERSIONED):
            await first.run(put, bucket, b"real", content(5000, 5000))
        await shrink_disks(cluster)
        assert await repeat(first, JUNK[junk])
        await repeat(first, JUNK["markers"])
        for sim in cluster.nodes:
            assert "disk full" in await sim.run(lambda node: node.space.refusal())
            assert len(list(filter(_is_spare, sim.files.names(_metalog(sim))))) >= 2
            sim.kill(power=True)
            await sim.start()
        await asyncio.sleep(10)
        await last.run(lambda node: node.keys.delete(key.id))
        await last.run(lambda node: node.buckets.configure(BUCKET.id, {"quotas": [1, 1]}))
        await last.run(lambda node: node.buckets.configure(BUCKET.id, {"encryption": None}))
        await last.run(lambda node: node.objects.delete(BUCKET, b"never existed"))
        for bucket in (BUCKET, VERSIONED):
            await last.run(lambda node, bucket=bucket: node.objects.delete(bucket, b"real"))
            with pytest.raises(NoSuchKey):
                await first.run(lambda node, bucket=bucket: node.objects.head(bucket.id, b"real"))

    simulate(test, nodes)


async def fill_disks(cluster):
    for sim in cluster.nodes:
        sim.files.capacity = sim.files.used_bytes()
        assert "disk full" in await sim.run(lambda node: node.space.refusal())


def undecided_on(cluster, bucket):
    return [sim for sim in cluster.nodes if rows(sim, in_bucket(Table.UNDECIDED, bucket.id))]


def test_full_nodes_list_a_bucket_while_one_has_not_learned_of_a_removal():
    async def test(cluster):
        first, slow, _ = cluster.nodes
        await add_bucket(cluster, locked := replace(VERSIONED, versioning=PERMANENT_VERSIONING))
        await first.run(put, locked, b"kept", b"data")
        junk = DeleteKey(b"junk", (await first.run(put, locked, b"junk", b"data")).version_id)
        await shrink_disks(cluster)
        await fill_disks(cluster)
        cluster.network.hold(lambda to, endpoint, _: (to, endpoint) == (slow.id, LEARN))
        await first.run(lambda node: node.objects.delete_many(locked, [junk]))
        await asyncio.sleep(1)
        assert undecided_on(cluster, locked) == [slow]
        page = await slow.run(lambda node: node.listing.versions(locked.id))
        assert [each.key for each in page.entries] == [b"kept"]

    simulate(test)


def test_full_nodes_read_a_key_whose_conditional_write_only_one_had_room_for():
    async def test(cluster):
        first = cluster.nodes[0]
        await shrink_disks(cluster)
        hold = cluster.network.hold(lambda _, endpoint, __: endpoint == ACCEPT)
        writing = asyncio.ensure_future(first.run(put, BUCKET, b"key", b"new", guard=ABSENT))
        await asyncio.sleep(1)
        await fill_disks(cluster)
        hold.let_go()
        with pytest.raises(DiskFull):
            await writing
        assert undecided_on(cluster, BUCKET) == [first]
        assert await first.run(get, BUCKET, b"key") == b"new"
        with pytest.raises(DiskFull):
            await first.run(put, BUCKET, b"other", b"new", guard=ABSENT)
        assert [rows(sim, in_bucket(Table.BALLOT, BUCKET.id)) for sim in cluster.nodes] == [1] * 3

    simulate(test)


def _is_spare(file_name):
    return file_name.startswith("spare-")


def _metalog(sim):
    return f"{sim.running.config.metadata_dir}/metalog"


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_owner_keeps_control_when_the_space_for_deletions_is_gone(nodes, monkeypatch):
    async def test(cluster):
        first = cluster.nodes[0]
        keys = [await first.run(lambda node: node.keys.create("stolen")) for _ in range(2)]
        await shrink_disks(cluster)
        for sim in cluster.nodes:

            def waste(node):
                row = Update(bytes((Table.NODE,)) + name(), CHANCE.randbytes(30_000))
                return node.tables.replica.apply([row], 0, None, True)

            await repeat(sim, waste)
        await first.run(lambda node: node.keys.delete(keys[0].id))
        for sim in cluster.nodes:
            await sim.stop()
            await sim.start()
        await asyncio.sleep(10)
        await first.run(lambda node: node.keys.delete(keys[1].id))
        await first.run(lambda node: node.space.set_limit(10 * MIB))

    monkeypatch.setattr(harness, "LOG_FILE_BYTES", 2 * MIB)  # The owner has a sixteenth of one.
    simulate(test, nodes)


@pytest.mark.parametrize("nodes", [1, 3])
def test_removed_markers_give_their_space_back(nodes, monkeypatch):
    """A cluster keeps their tombstones for a day, but needs no more space meanwhile."""

    async def test(cluster):
        first, objects = cluster.nodes[0], in_bucket(Table.OBJECT, VERSIONED.id)
        await add_bucket(cluster, VERSIONED)
        await shrink_disks(cluster, 400 * KIB)
        batches = await repeat(first, JUNK["markers"])
        for batch in batches:
            await first.run(lambda node, batch=batch: node.objects.delete_many(VERSIONED, batch))
        if nodes > 1:
            await asyncio.sleep(2)  # The third replica must date the last batch before the jump.
            for hours, is_kept in ((24, True), (2, False)):
                for sim in cluster.nodes:
                    sim.clock.skew_us += hours * HOUR * 1_000_000
                await asyncio.sleep(180)
                assert (rows(first, objects) >= 8 * len(batches)) == is_kept
        await asyncio.sleep(60)
        for sim in cluster.nodes:  # A node waits for more dead rows than these disks hold.
            await sim.run(lambda node: node.metadata.compact())
        assert not any(rows(sim, UNQUEUED) for sim in cluster.nodes)
        assert len(await repeat(first, JUNK["markers"])) > 0.7 * len(batches)

    monkeypatch.setattr(harness, "LOG_FILE_BYTES", MIB)  # Its space is what a rewrite has.
    simulate(test, nodes)


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("junk", JUNK)
def test_the_storage_limit_counts_junk(junk, nodes):
    async def test(cluster):
        first = cluster.nodes[0]
        await add_bucket(cluster, VERSIONED)
        await first.run(put, VERSIONED, b"real", content(1_800_000, 1_800_000))
        for sim in cluster.nodes:
            await limit(sim)
        assert await repeat(first, JUNK[junk])
        assert first.running.space.used_bytes < 2 * MIB + 64 * KIB
        assert (await first.run(lambda node: node.objects.delete(VERSIONED, b"real"))).delete_marker

    simulate(test, nodes)


@pytest.mark.parametrize("state", ["all up", "one down", "one failing"])
def test_a_cluster_counts_parts_once(state):
    async def test(cluster):
        await add_bucket(cluster, LIMITED)
        if state == "one down":
            await cluster.nodes[2].stop()
        elif state == "one failing":
            cluster.nodes[2].fail_requests(USAGE)
        sims = itertools.cycle(cluster.nodes[:2])
        for key in (b"one", b"two", b"three"):
            create = CreateUploadRequest(LIMITED, key, "GK1")
            upload, _ = await next(sims).run(lambda node, one=create: node.uploads.create(one))
            parts = []
            for number in (1, 2):
                request = PartRequest(LIMITED, key, upload, number, Bytes(content(number, 75_000)))
                writing = next(sims).run(lambda node, one=request: node.uploads.put_part(one))
                if key == b"three":
                    with pytest.raises(QuotaExceeded):
                        await writing
                    return
                parts.append(CompletedPart(number, (await writing).etag_text))
            done = CompleteRequest(LIMITED, key, upload, parts)
            await next(sims).run(lambda node, done=done: node.uploads.complete(done))

    simulate(test)


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_quota_counts_markers_and_k2v_items_also_after_a_restart(nodes):
    def insert(key, value):
        return lambda node: node.k2v.insert(LIMITED.id, [Insert(key, b"", value)])

    async def test(cluster):
        first, last = cluster.nodes[0], cluster.nodes[-1]
        await add_bucket(cluster, LIMITED)
        value = bytes(100_000)
        stored = await repeat(first, lambda node: insert(name(), value)(node), QuotaExceeded)
        assert len(stored) == 13
        assert await repeat(first, add_markers(LIMITED), QuotaExceeded)
        for sim in cluster.nodes:
            await sim.stop()
            await sim.start()
        await asyncio.sleep(10)
        assert not await repeat(last, add_markers(LIMITED), QuotaExceeded)

    simulate(test, nodes)
