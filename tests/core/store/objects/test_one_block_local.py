"""Tests of the batches in which a single node stores concurrent objects of one block."""

from __future__ import annotations

import asyncio
import errno
from collections import Counter
from contextlib import ExitStack
from dataclasses import replace

import pytest
from blake3 import blake3

from garage_lite.core.cluster.block.staging import StagedBatch
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.fs.files import LocalFile
from garage_lite.core.disk.pack.appender import PackAppender
from garage_lite.core.errors import (
    BadDigest,
    DamagedRow,
    DiskFull,
    DiskUnavailable,
    NoSuchBucket,
    NoSuchKey,
    PreconditionFailed,
    QuotaExceeded,
)
from garage_lite.core.model.buckets import BucketState, Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, bucket_state_row, object_prefix
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from garage_lite.core.table.schema import Update
from tests.core.store.objects.customer_keys import KEY
from tests.core.store.world import BLOCK, World, pattern
from tests.core.tables_on_disk import as_if_in_a_cluster
from tests.support.objects import Bytes
from tests.support.waiting import until_async

A, B, C = CONTENTS = [pattern(300, seed) for seed in range(3)]
NEW = WriteCondition(if_none_match="*")


def put_all(w, *others):
    """Put the three contents under their own bytes as keys, and run `others` at the same time."""
    puts = (w.put(content.hex()[:8].encode(), content) for content in CONTENTS)
    return asyncio.gather(*puts, *others, return_exceptions=True)


async def assert_all_stored(w):
    assert [await w.get(content.hex()[:8].encode()) for content in CONTENTS] == CONTENTS
    await assert_nothing_held(w)


async def assert_nothing_held(w):
    await w.storage.wait_for_cleanups()
    assert w.budget.free == w.budget.total and not w.budget.reservation_count
    assert not len(w.blocks.store.leases) and not w.tables.layout._writing
    assert not any(pack.unresolved for pack in w.files.packs.appender.open_packs.values())


@pytest.fixture
def cost(w, monkeypatch):
    counts = Counter()

    def count(owner, name, label):
        function = getattr(owner, name)

        def counted(*arguments, **named):
            counts[label] += 1
            return function(*arguments, **named)

        monkeypatch.setattr(owner, name, counted)

    count(PackAppender, "_run", "jobs")
    count(PackAppender, "append", "appends")
    count(PackAppender, "_sync", "syncs")
    count(w.metadata, "commit", "records")
    return counts


@pytest.fixture
def paused(monkeypatch):
    """Hold each batch after its sync, until the second event is set."""
    reached, proceed, add = asyncio.Event(), asyncio.Event(), StagedBatch.add_synced

    async def add_and_wait(*arguments):
        await add(*arguments)
        reached.set()
        await proceed.wait()

    monkeypatch.setattr(StagedBatch, "add_synced", add_and_wait)
    return reached, proceed


@pytest.mark.parametrize("kind", ["plain", "versioned", "quota"])
async def test_concurrent_puts_share_a_job_a_sync_and_a_record(w, cost, kind):
    if kind == "versioned":
        w.versioning(Versioning.ENABLED)
    if kind == "quota":
        w.quotas(10 * BLOCK, 10)
    await put_all(w, w.put(b"secret", A, customer_key=KEY))
    assert cost == {"jobs": 1, "appends": 1, "syncs": 1, "records": 1}
    assert await w.get(b"secret", customer_key=KEY) == A
    assert (await w.counters())[:2] == (4, 1200)
    await assert_all_stored(w)


async def test_puts_that_arrive_during_a_batch_form_the_next_one(w, cost, paused):
    puts = [asyncio.create_task(w.put(b"first", pattern(200, 9)))]
    await paused[0].wait()
    for content in CONTENTS:
        held = w.budget.detached + len(content)
        puts.append(asyncio.create_task(w.put(content.hex()[:8].encode(), content)))
        await until_async(lambda held=held: w.budget.detached == held, pause=0)
    paused[1].set()
    await asyncio.gather(*puts)
    assert (cost["syncs"], cost["records"]) == (2, 2)
    await assert_all_stored(w)


async def test_a_bad_digest_and_a_failed_condition_fail_alone(w):
    *stored, bad, first, second = await put_all(
        w,
        w.put(b"bad", Bytes(pattern(300, 7), expected={"MD5": bytes(16)})),
        w.put(b"once", pattern(300, 8), guard=NEW),
        w.put(b"once", pattern(300, 9), guard=NEW),
    )
    assert [type(each) for each in (bad, first, second)] == [
        BadDigest,
        ObjectVersion,
        PreconditionFailed,
    ]
    assert await w.count(Table.BLOCK_LOCATION) == await w.count(Table.BLOCK_REF) == len(stored) + 1
    await assert_all_stored(w)


async def test_only_the_put_beyond_the_quota_fails(w):
    w.quotas(1000, None)
    results = await put_all(w, w.put(b"more", pattern(300, 9)))
    assert Counter(map(type, results)) == {ObjectVersion: 3, QuotaExceeded: 1}
    assert await w.count(Table.BLOCK_LOCATION) == 3
    await assert_nothing_held(w)


async def test_a_damaged_key_fails_alone(w, monkeypatch):
    with_prefix, damaged = w.metadata.with_prefix, object_prefix(w.bucket.id, b"damaged")

    def failing(prefix, *arguments, **named):
        if prefix == damaged:
            raise DamagedRow
        return with_prefix(prefix, *arguments, **named)

    monkeypatch.setattr(w.metadata, "with_prefix", failing)
    *_, error = await put_all(w, w.put(b"damaged", pattern(300, 9)))
    assert isinstance(error, DamagedRow) and await w.count(Table.BLOCK_LOCATION) == 3
    await assert_all_stored(w)


async def test_the_blocks_that_fit_a_full_disk_are_stored(w, monkeypatch):
    monkeypatch.setattr(BlockDirectory, "has_room", lambda _, size: size < 500)
    *_, error = await put_all(w, w.put(b"large", Bytes(pattern(BLOCK), chunk=BLOCK)))
    assert isinstance(error, DiskFull) and len(w.stored()) == 3
    await assert_all_stored(w)


async def test_a_failed_sync_acknowledges_none_of_the_batch(tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, "Input/output error")

    async with World(tmp_path, fsync=True) as w:
        with monkeypatch.context() as patching:
            patching.setattr(LocalFile, "sync", fail)
            assert [type(each) for each in await put_all(w)] == [DiskUnavailable] * 3
        assert not await w.count(Table.OBJECT)
        await w.nothing_left()
        await assert_nothing_held(w)


async def test_a_cancelled_put_is_left_out_of_the_record(w, paused):
    gone = asyncio.create_task(w.put(b"gone", pattern(300, 9)))
    puts = put_all(w)
    await paused[0].wait()
    gone.cancel()
    await asyncio.sleep(0)
    paused[1].set()
    await asyncio.wait([puts, gone])
    assert gone.cancelled() and await w.count(Table.BLOCK_LOCATION) == 3
    with pytest.raises(NoSuchKey):
        await w.get(b"gone")
    await assert_all_stored(w)


async def test_a_bucket_that_is_deleted_meanwhile_gets_nothing(w, paused):
    puts = put_all(w)
    await paused[0].wait()
    await w.keep_bucket(replace(w.bucket, deleted=True))
    paused[1].set()
    assert [type(each) for each in await puts] == [NoSuchBucket] * 3
    for block in (blake3(content).digest() for content in CONTENTS):
        assert not w.files.has(block)
    await w.nothing_left()
    await assert_nothing_held(w)


async def test_versioning_that_is_enabled_meanwhile_applies(w, paused):
    puts = put_all(w)
    await paused[0].wait()
    state = BucketState(w.bucket.versioning.set(int(Versioning.ENABLED), 1))
    await w.tables.write([Update(bucket_state_row(w.bucket.id), state.encode())])
    paused[1].set()
    assert [version.null for version in await puts] == [False] * 3
    await assert_all_stored(w)


async def test_equal_blocks_and_equal_keys_in_flight_together(w):
    await put_all(w, w.put(b"same", A), w.put(b"same", B), w.put(b"same", A))
    assert await w.get(b"same") == A and (await w.counters())[:2] == (4, 1200)
    await w.objects.delete(w.bucket, b"same")
    assert (await w.left()).live_refs == 3
    await assert_all_stored(w)


async def test_a_batch_keeps_its_rows_on_a_node_that_joins_a_cluster(w, paused, monkeypatch):
    sent = []

    async def quorum_write(changes, *_, **__):
        sent.extend(change.key[0] for change in changes)

    async def clock_to_exceed(_):
        return 0

    puts = put_all(w)
    await paused[0].wait()
    with ExitStack() as stack:
        patching = stack.enter_context(monkeypatch.context())
        stack.enter_context(as_if_in_a_cluster(w.tables))
        patching.setattr(w.tables, "write", quorum_write)
        patching.setattr(w.tables, "clock_to_exceed", clock_to_exceed)
        paused[1].set()
        assert [type(each) for each in await puts] == [ObjectVersion] * 3
    assert sent == [Table.OBJECT] * 3
    assert [await w.count(table) for table in (Table.PENDING, Table.BLOCK_LOCATION)] == [3, 3]
    await assert_nothing_held(w)


@pytest.mark.parametrize("is_free", [True, False])
async def test_content_that_has_arrived_whole_counts_against_the_budget(w, is_free):
    other = w.budget.reservation(lambda: None)
    await other.acquire(1 if is_free else w.budget.total, 0)
    body = Bytes(b"")
    body.size = len(A)
    put = asyncio.create_task(w.objects.put(PutRequest(w.bucket, b"key", body, content=A)))
    await asyncio.sleep(0)
    assert (w.budget.detached, w.budget.waiter_count) == ((len(A), 0) if is_free else (0, 1))
    other.close()
    await put
    assert await w.get(b"key") == A
    await assert_nothing_held(w)


@pytest.mark.tier("slow")
async def test_a_hundred_stalled_bodies_of_one_block_stop_nobody(tmp_path):
    resume = asyncio.Event()

    class Stalled(Bytes):
        async def read(self):
            if self.asked == 1:
                await resume.wait()
            return await super().read()

    async with World(tmp_path, budget=MemoryBudget(4 * BLOCK, reclaim_after_s=0.002)) as w:
        contents = {b"%d" % number: pattern(900, number) for number in range(100)}
        stalled = asyncio.gather(*(w.put(key, Stalled(each)) for key, each in contents.items()))
        await until_async(lambda: w.budget.waiter_count, pause=0)
        await put_all(w)
        resume.set()
        await stalled
        assert {key: await w.get(key) for key in contents} == contents
        assert not await w.count(Table.PENDING)
        await assert_all_stored(w)
