"""Tests of how many pack syncs and WAL records an upload takes, and of what keeps that safe."""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from dataclasses import replace

import pytest
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.service import ReferenceRow
from garage_lite.core.disk.pack.appender import PackAppender
from garage_lite.core.errors import BadDigest
from garage_lite.core.limits import MIB
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table, block_ref_row
from garage_lite.core.store.objects import writer
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.writer import StoreOptions
from tests.core.blocks_on_disk import put_batch
from tests.core.store.objects.customer_keys import KEY
from tests.core.store.world import BLOCK, OPTIONS, pattern
from tests.core.tables_on_disk import as_if_in_a_cluster
from tests.support.objects import Bytes
from tests.support.waiting import until_async

CONTENT = pattern(BLOCK // 2)
HASH = blake3(CONTENT).digest()


@pytest.fixture
def cost(w, monkeypatch):
    counts, sync, commit = Counter(), PackAppender._sync, w.metadata.commit

    def counted_sync(*arguments):
        counts["syncs"] += 1
        sync(*arguments)

    def counted_commit(*arguments, **named):
        counts["records"] += 1
        return commit(*arguments, **named)

    monkeypatch.setattr(PackAppender, "_sync", counted_sync)
    monkeypatch.setattr(w.metadata, "commit", counted_commit)
    monkeypatch.setattr(writer, "_STAGED_WAIT_S", 3600)
    return counts


@pytest.mark.parametrize("kind", ["plain", "conditional", "quota", "versioned", "sse-c", "unsized"])
async def test_one_block_is_one_sync_and_one_record(w, cost, kind):
    key = KEY if kind == "sse-c" else None
    guard = WriteCondition(if_none_match="*") if kind == "conditional" else None
    if kind == "quota":
        w.quotas(BLOCK, 1)
    if kind == "versioned":
        w.versioning(Versioning.ENABLED)
    await w.put(b"key", Bytes(CONTENT, announced=kind != "unsized"), guard=guard, customer_key=key)
    assert cost == {"syncs": 1, "records": 1}
    assert await w.get(b"key", customer_key=key) == CONTENT


async def test_a_large_upload_commits_many_batches_at_once(w, cost):
    w.storage.options = replace(OPTIONS, staged_blocks=16)
    await w.put(b"key", pattern(60 * BLOCK))
    assert cost["syncs"] <= 4 and 2 <= cost["records"] <= 4
    assert await w.get(b"key") == pattern(60 * BLOCK)
    await w.objects.delete(w.bucket, b"key")
    await w.nothing_left()


@pytest.mark.tier("medium")
async def test_an_upload_is_synced_once_for_64_blocks_of_the_default_size(w, cost):
    w.storage.options = StoreOptions(compress=False)
    w.storage.budget = MemoryBudget(20 * MIB)
    await w.put(b"key", Bytes(os.urandom(100 * MIB), MIB))
    assert cost == {"syncs": 2, "records": 2}


async def test_a_replica_stores_concurrent_blocks_with_one_sync_and_a_record_each(w, cost):
    async def keep(content):
        block = blake3(content).digest()
        reference = ReferenceRow(block_ref_row(block, bytes(16)), BlockRef(w.bucket.id).encode())
        await w.blocks.service.keep(block, StoredBlock(False, [content]), [reference], verify=True)
        assert await w.files.get(block) == content

    await asyncio.gather(*(keep(pattern(BLOCK, seed)) for seed in range(3)))
    assert cost == {"syncs": 1, "records": 3}


async def test_a_rejected_upload_writes_no_record(w, cost):
    with pytest.raises(BadDigest):
        await w.put(b"key", Bytes(CONTENT, expected={"MD5": bytes(16)}))
    assert not cost["records"] and not w.files.has(HASH) and not len(w.blocks.store.leases)
    await w.nothing_left()


async def test_an_upload_waits_for_a_deletion_that_has_begun(w):
    await put_batch(w.files, [(HASH, [CONTENT])], compress=False)
    async with w.blocks.store.locks.hold(HASH):
        put = asyncio.create_task(w.put(b"key", CONTENT))
        await until_async(lambda: w.blocks.store.leases.held(HASH) or put.done(), pause=0)
        await w.files.delete(HASH)
    await put
    assert await w.get(b"key") == CONTENT


async def test_a_cancelled_commit_keeps_its_blocks_open(w, monkeypatch):
    write, reached, proceed = w.tables.write, asyncio.Event(), asyncio.Event()

    async def delayed(*arguments, **named):
        reached.set()
        await proceed.wait()
        assert w.blocks.store.leases.held(HASH)
        await write(*arguments, **named)

    monkeypatch.setattr(w.tables, "write", delayed)
    put = asyncio.create_task(w.put(b"key", CONTENT))
    await reached.wait()
    put.cancel()
    for _ in range(10):
        await asyncio.sleep(0)
    proceed.set()
    await asyncio.wait([put])
    await w.storage.wait_for_cleanups()
    assert await w.get(b"key") == CONTENT and not len(w.blocks.store.leases)


async def test_staged_rows_stay_on_a_node_that_joins_a_cluster(w, monkeypatch):
    sent = []

    async def quorum_write(changes, guard, *, checks):
        sent.extend(changes)

    async with w.storage.data_writer(w.bucket.id, bytes(16)) as attempt:
        await attempt.add(CONTENT)
        await attempt.end()
        with monkeypatch.context() as patching, as_if_in_a_cluster(w.tables):
            patching.setattr(w.blocks._layout, "single_node", False)
            await attempt.commit([], by=quorum_write)
    assert not sent and w.files.has(HASH)
    assert [await w.count(table) for table in (Table.PENDING, Table.PAGE)] == [1, 1]
