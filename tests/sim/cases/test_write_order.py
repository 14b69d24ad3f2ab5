"""Tests that every kind of write is ordered after earlier ones, and takes effect only once."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import LEARN
from garage_lite.core.cluster.table.service import READ, WRITE, ReadOp
from garage_lite.core.crdt import Lww
from garage_lite.core.hlc import MAX_LEAD_US
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    catalog_row,
    inline_row,
    object_prefix,
    object_row,
)
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.multipart.service import PartRequest
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.lifecycle_scan import expire_current
from tests.sim.cases import scripted
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, VERSIONED, at, run_on
from tests.sim.workloads.pairs import small_and_late
from tests.support.objects import Bytes, begin_upload, get_or_none, put, put_multipart

SUSPENDED = Bucket(BucketId(b"s" * 32), 0, versioning=Lww(1, int(Versioning.SUSPENDED)))
LIMITED = Bucket(BucketId(b"q" * 32), 0, quotas=Lww(1, [10**9, None]))
SMALL, LARGE = b"small", b"large" * 2000


async def add_bucket(cluster, bucket):
    row = Update(catalog_row(Table.BUCKET, bucket.id), bucket.encode())
    await at(cluster, 0, lambda node: node.tables.write([row]))
    await asyncio.sleep(2)


async def reconnect(cluster):
    """End a partition, and discard the messages that it held back."""
    for pair in ((0, 1), (0, 2), (1, 2)):
        cluster.network.drop(*cluster.ids(pair))
    await asyncio.sleep(0.5)
    cluster.network.heal()
    await asyncio.sleep(5)


async def round_trips(cluster, work):
    begun = cluster.loop.time()
    await work
    return round((cluster.loop.time() - begun) / ROUND_TRIP, 1)


def writes(node, bucket):
    """Return each kind of write as a function of the key, with the content that it leaves."""

    def putting(body):
        return lambda key: put(node, bucket, key, body)

    def copying(source):
        request = CopyRequest(CopySource(bucket.id, source, authorize=None), bucket, b"")
        return lambda key: node.copies.copy_object(replace(request, key=key))

    async def complete(key):
        await put_multipart(node, bucket, key, LARGE, initiator="GK1")

    async def expire(key):
        version = await node.objects.head(bucket.id, key)
        assert await expire_current(node.objects, bucket, [(key, version)]) == 1

    def delete_many(key):
        return node.objects.delete_many(bucket, [DeleteKey(b"other"), DeleteKey(key)])

    return {
        b"put small": (putting(SMALL), SMALL),
        b"put empty": (putting(b""), b""),
        b"put large": (putting(LARGE), LARGE),
        b"copy small": (copying(b"small"), SMALL),
        b"copy large": (copying(b"large"), LARGE),
        b"delete": (lambda key: node.objects.delete(bucket, key), None),
        b"delete many": (delete_many, None),
        b"complete": (complete, LARGE),
        b"expire": (expire, None),
    }


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    "bucket", [BUCKET, VERSIONED, SUSPENDED, LIMITED], ids=["off", "enabled", "suspended", "quota"]
)
def test_every_write_follows_a_missed_one_from_a_faster_clock(bucket):
    async def test(cluster):
        await add_bucket(cluster, bucket)
        await at(cluster, 0, put, bucket, b"small", SMALL)
        await at(cluster, 0, put, bucket, b"large", LARGE)
        kinds = writes(cluster.nodes[2].running, bucket)
        cluster.isolate([2])
        for number, key in enumerate(kinds):
            # Each is further ahead, so that what node 2 learns from one key is no use for the next.
            cluster.nodes[0].clock.skew_us += 300_000_000
            for _ in range(1 + number % 2 * 4):  # Every other key has a long history.
                await at(cluster, 0, put, bucket, key, b"earlier")
        await reconnect(cluster)
        for key, (write, expected) in kinds.items():
            await at(cluster, 2, lambda _, write=write, key=key: write(key))
            assert await at(cluster, 1, get_or_none, bucket, key) == expected, key

    with small_and_late():
        run_on(test)


def test_a_part_and_an_attribute_follow_missed_ones_from_a_faster_clock():
    async def test(cluster):
        upload = await at(cluster, 0, begin_upload, BUCKET, b"key", "GK1")
        await at(cluster, 0, put, BUCKET, b"key", SMALL)

        async def write(node, text):
            await node.uploads.put_part(PartRequest(BUCKET, b"key", upload, 1, Bytes(text)))
            await node.objects.set_attribute(BUCKET.id, b"key", None, "name", text)

        cluster.isolate([2])
        cluster.nodes[0].clock.skew_us += 600_000_000
        await at(cluster, 0, lambda node: write(node, b"earlier"))
        await reconnect(cluster)
        await at(cluster, 2, lambda node: write(node, b"last"))
        page = await at(cluster, 1, lambda node: node.uploads.list_parts(BUCKET.id, b"key", upload))
        assert [part.size for _, part in page.parts] == [len(b"last")]
        version = await at(cluster, 1, lambda node: node.objects.head(BUCKET.id, b"key"))
        assert version.attributes.get("name") == b"last"

    with small_and_late():
        run_on(test)


def test_the_timestamp_read_includes_an_undecided_write():
    async def test(cluster):
        learning = cluster.network.hold(lambda _, called, __: called == LEARN)
        await scripted.put(cluster, 0, b"chosen")
        cluster.isolate([0])
        prefix = object_prefix(BUCKET.id, b"key")
        assert await at(cluster, 1, lambda node: node.tables.active.newest_clocks([prefix])) == {
            prefix: 0
        }
        await at(cluster, 1, put, BUCKET, b"key", b"last")
        learning.let_go()
        await reconnect(cluster)
        assert await at(cluster, 0, get_or_none, BUCKET, b"key") == b"last"

    run_on(test)


def planted(key, clock, body):
    stamp = VersionTimestamp(clock, 0, VersionId(body.ljust(16)))
    version = ObjectVersion(stamp, VersionKind.INLINE, 0, len(body), supersedes=Supersedes.ALL)
    row = Update(object_row(object_prefix(BUCKET.id, key), stamp), version.encode())
    return [row, Update(inline_row(BUCKET.id, stamp.id), body)]


def test_a_key_far_in_the_future_is_overwritten_without_advancing_the_clock():
    async def test(cluster):
        future = cluster.nodes[0].clock.now_us() + 100 * MAX_LEAD_US
        await at(cluster, 0, lambda node: node.tables.write(planted(b"key", future, b"earlier")))
        for number in (1, 1, 2):
            await at(cluster, number, put, BUCKET, b"key", b"%d" % number)
            assert await at(cluster, 0, get_or_none, BUCKET, b"key") == b"%d" % number
        assert all(node.running.tables.timestamps.newest < future for node in cluster.nodes)

    run_on(test)


def test_a_listed_version_stays_visible_if_it_is_replaced_during_read_repair():
    """Only node 0 has either version, and it is unreachable after the listing."""

    async def test(cluster):
        now = cluster.nodes[0].clock.now_us()

        def plant(clock, body):
            return at(cluster, 0, lambda node: node.tables.rows.write(planted(b"key", clock, body)))

        await plant(now, b"listed")
        cluster.isolate([2])
        fetch = cluster.network.hold(
            lambda _, called, call: called == READ and call.payload[1] == ReadOp.GET
        )
        listing = asyncio.ensure_future(at(cluster, 1, lambda n: n.listing.objects(BUCKET.id)))
        await fetch.met.wait()
        await plant(now + 1, b"newer")
        fetch.let_go()
        assert [entry.key for entry in (await listing).entries] == [b"key"]
        await reconnect(cluster)
        cluster.isolate([0])
        assert await at(cluster, 2, get_or_none, BUCKET, b"key") == b"newer"

    with small_and_late():
        run_on(test)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("deletes", [False, True], ids=["put", "delete"])
@pytest.mark.parametrize("conditional", [False, True], ids=["plain", "conditional"])
def test_a_write_that_a_versioning_change_rejects_keeps_its_place(deletes, conditional):
    """It is read and overwritten while it is in flight, and then has to be sent again."""

    async def test(cluster):
        await at(cluster, 0, put, BUCKET, b"key", b"first")
        writer, others = cluster.nodes[0].id, cluster.ids([1, 2])
        slow = cluster.network.hold(
            lambda node, called, call: (
                (called, call.peer) == (WRITE, writer) and node in others and bool(call.payload[3])
            )
        )
        writing = asyncio.ensure_future(
            at(cluster, 0, lambda node: node.objects.delete(BUCKET, b"key"))
            if deletes
            else at(cluster, 0, put, BUCKET, b"key", b"slow")
        )
        await slow.met.wait()
        assert await at(cluster, 0, get_or_none, BUCKET, b"key") == (None if deletes else b"slow")
        guard = WriteCondition(if_none_match="*") if deletes else WriteCondition(if_match="*")
        await at(cluster, 1, put, BUCKET, b"key", b"last", guard=guard if conditional else None)
        await at(
            cluster, 1, lambda node: node.buckets.set_versioning(BUCKET.id, Versioning.ENABLED)
        )
        slow.let_go()
        await writing
        assert await at(cluster, 2, get_or_none, BUCKET, b"key") == b"last"

    run_on(test)


def test_writes_to_a_busy_key_take_two_round_trips_whatever_the_clocks():
    async def test(cluster):
        for number, node in enumerate(cluster.nodes):
            node.clock.skew_us += number * 30_000_000

        async def client(number):
            await asyncio.sleep(number / 50)
            for _ in range(4):
                write = at(cluster, number % 3, put, BUCKET, b"key", b"%d" % number)
                costs.append(await round_trips(cluster, write))

        costs = []
        for number in range(3):  # Each node takes its settings lease first.
            await at(cluster, number, put, BUCKET, b"key", SMALL)
        await asyncio.gather(*map(client, range(9)))
        assert max(costs) <= 2.1

    run_on(test)


@pytest.mark.tier("medium")
def test_quotas_and_long_histories_cost_no_further_round_trip():
    async def test(cluster):
        await add_bucket(cluster, LIMITED)
        await at(cluster, 0, put, LIMITED, b"key", SMALL)
        await asyncio.sleep(1)
        assert await round_trips(cluster, at(cluster, 0, put, LIMITED, b"key", SMALL)) == 2
        keys = [DeleteKey(b"%d" % number) for number in range(100)]
        for _ in range(6):
            deletion = at(cluster, 0, lambda node: node.objects.delete_many(VERSIONED, keys))
            assert await round_trips(cluster, deletion) == 2

    run_on(test)
