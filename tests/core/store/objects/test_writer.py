"""Tests that a data writer renews its pending row while it runs, and fails once it is fenced."""

from __future__ import annotations

import asyncio
import hashlib
import threading
import time
import zlib
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from blake3 import blake3

from garage_lite.core.cluster.block.staging import StagedBatch
from garage_lite.core.errors import DiskFull, StorageFailed, Unavailable
from garage_lite.core.ids import DataId
from garage_lite.core.limits import PENDING_LEASE_MS
from garage_lite.core.model.block_lists import Pending, PendingState, decode_page
from garage_lite.core.model.rowkeys import Table, pending_row
from garage_lite.core.store.objects import checksums, hashing, writer
from garage_lite.core.store.objects.checksums import MD5, MultiDigest
from garage_lite.core.store.objects.hashing import PlainBlock, hash_batch
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.reader import PIECE_BYTES
from garage_lite.core.store.objects.sse_c import SseCipher
from garage_lite.core.store.objects.writer import DataWriter, StoreOptions
from garage_lite.core.table.schema import Update
from tests.core.store.objects.customer_keys import ENCRYPTION, KEY
from tests.core.store.world import BLOCK, OPTIONS, World, pattern
from tests.support.objects import Bytes
from tests.support.waiting import until_async

DATA = DataId(b"d" * 16)


async def pending(w: World) -> Pending:
    row = await w.tables.get(pending_row(w.bucket.id, DATA))
    assert row is not None
    return Pending.decode(row)


async def write(attempt: DataWriter, content: bytes) -> None:
    for at in range(0, len(content), 400):
        await attempt.add(content[at : at + 400])


async def write_committed(w: World, attempt: DataWriter, content: bytes) -> None:
    """Write whole blocks, and wait until their rows are committed or that has failed."""
    w.storage.options = replace(OPTIONS, batch_blocks=1, staged_blocks=1)
    await write(attempt, content)
    await attempt._wait_below(1)


async def test_committed_blocks_are_owned_by_a_pending_row(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await write_committed(w, attempt, pattern(3 * BLOCK))
        digests = await attempt.end()
        assert digests == {MD5: hashlib.md5(pattern(3 * BLOCK)).digest()}
        assert attempt.size == 3 * BLOCK
        owner = await pending(w)
        assert (owner.state, owner.boot) == (PendingState.WRITING, w.storage.boot)
        pages = [decode_page(value) async for _, value in w.rows(Table.PAGE)]
        assert [block.size for page in pages for block in page] == [BLOCK] * 3
    await w.nothing_left()


@pytest.mark.parametrize("most", [1, 5])
async def test_batches_in_flight_are_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, most: int
) -> None:
    async with World(tmp_path, replace(OPTIONS, blocks_in_flight=most)) as w:
        put, running, seen = StagedBatch.add, 0, set()

        async def counted(*arguments: Any, **named: Any) -> None:
            nonlocal running
            running += 1
            seen.add(running)
            await until_async(lambda: most in seen)
            await asyncio.sleep(0.005)
            await put(*arguments, **named)
            running -= 1

        monkeypatch.setattr(StagedBatch, "add", counted)
        async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
            await write(attempt, pattern(40 * BLOCK))
            await attempt.end()
        assert max(seen) == most


async def test_a_long_upload_renews_its_lease(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await write_committed(w, attempt, pattern(BLOCK))
        first = await pending(w)
        w.clock.us += PENDING_LEASE_MS * 1000 * 2 // 3
        await write_committed(w, attempt, pattern(BLOCK, seed=1))
        await attempt.end()
        assert (await pending(w)).lease_until_ms > first.lease_until_ms
    await w.nothing_left()


async def test_fenced_data_becomes_part_of_nothing(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await write_committed(w, attempt, pattern(2 * BLOCK))
        await attempt.end()
        gone = Pending(PendingState.REMOVED, 0, w.storage.node, w.storage.boot)
        await w.tables.write([Update(pending_row(w.bucket.id, DATA), gone.encode())])
        with pytest.raises(Unavailable):
            await attempt.commit([])
    await w.nothing_left()


async def test_nothing_is_written_for_an_attempt_that_never_began(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await attempt.add(b"too little for a block")
    await w.nothing_left()
    assert await w.count(Table.CASCADE) == 0


async def test_a_refused_attempt_takes_no_room(w: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """A full disk reserves some space for deletions, which retrying clients must not use up."""
    written = []

    async def full(*arguments: Any, deletes_only: bool = False) -> None:
        if deletes_only:
            written.append(arguments)
            return
        raise DiskFull

    monkeypatch.setattr(w.tables, "write", full)
    with pytest.raises(DiskFull):
        async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
            await write_committed(w, attempt, pattern(3 * BLOCK))
            await attempt.end()
    assert not written


@pytest.mark.parametrize("streams", [1, 100], ids=["parallel", "serial"])
@pytest.mark.parametrize("encrypted", [False, True])
async def test_a_batch_is_hashed_as_it_is_stored(streams: int, encrypted: bool) -> None:
    size = hashing.PARALLEL_BYTES_MIN
    content = blake3().digest(2 * size)
    batch = [
        PlainBlock([content[at : at + 200], content[at + 200 : at + size]], at, size)
        for at in (0, size)
    ]
    digests = MultiDigest([MD5, "SHA256", "CRC32"])
    cipher = SseCipher(ENCRYPTION, KEY, DATA) if encrypted else None
    hashed = await hash_batch(None, digests, batch, cipher, streams)
    for at, (name, parts) in zip((0, size), hashed, strict=True):
        stored = b"".join(parts)
        assert name == blake3(stored).digest()
        assert (cipher.decrypt(stored, at) if cipher else stored) == content[at : at + size]
    assert digests.size == len(content)
    assert digests.results() == {
        MD5: hashlib.md5(content).digest(),
        "SHA256": hashlib.sha256(content).digest(),
        "CRC32": zlib.crc32(content).to_bytes(4, "big"),
    }


async def test_the_hashes_of_one_stream_run_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    barrier = threading.Barrier(3, timeout=30)
    monkeypatch.setattr(checksums, "_update", lambda *_: barrier.wait())
    monkeypatch.setattr(hashing, "hash_block", lambda *_: barrier.wait())
    size = hashing.PARALLEL_BYTES_MIN
    await hash_batch(
        None, MultiDigest([MD5, "SHA256"]), [PlainBlock([bytes(size)], 0, size)], None, 1
    )
    assert not barrier.broken


def record_batches(w: World, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that receives the number of blocks in each batch."""
    put, sizes = StagedBatch.add, []

    async def recorded(batch: StagedBatch, blocks: Any, **named: bool) -> None:
        sizes.append(len(blocks))
        await put(batch, blocks, **named)

    monkeypatch.setattr(StagedBatch, "add", recorded)
    return sizes


@pytest.mark.parametrize(("others", "expected"), [(0, [4, 4]), (7, [2] * 4), (100, [1] * 8)])
async def test_batches_shrink_to_a_share_of_the_budget(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, others: int, expected: list[int]
) -> None:
    monkeypatch.setattr(writer, "_BATCH_WAIT_S", 3600)
    async with World(tmp_path, budget=MemoryBudget(20 * BLOCK)) as w:
        sizes = record_batches(w, monkeypatch)
        for _ in range(others):
            w.budget.reservation(lambda: None)
        await w.put(b"key", pattern(8 * BLOCK))
        assert sizes == expected
        assert w.budget.free == w.budget.total
        assert await w.get(b"key") == pattern(8 * BLOCK)


async def test_a_batch_does_not_wait_for_a_stalled_client(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await attempt.add(pattern(2 * BLOCK))
        await until_async(lambda: w.budget.free >= w.budget.total, 30)
        assert w.files.counts.written == 2
    await w.nothing_left()


async def test_an_abandoned_batch_is_dropped(w: World) -> None:
    async with w.storage.data_writer(w.bucket.id, DATA) as attempt:
        await attempt.add(pattern(2 * BLOCK))
    assert (w.budget.free, w.budget.detached, w.files.counts.written) == (w.budget.total, 0, 0)
    await w.nothing_left()


async def test_a_batch_is_leased_until_its_rows_are_durable(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit, seen = w.tables.write, []

    async def observed(*arguments: Any, **named: Any) -> None:
        await commit(*arguments, **named)
        seen.append((await w.count(Table.BLOCK_REF), len(w.blocks.store.leases)))

    monkeypatch.setattr(writer, "_BATCH_WAIT_S", 3600)
    monkeypatch.setattr(w.tables, "write", observed)
    content = bytes(2 * BLOCK) + pattern(BLOCK) + bytes(BLOCK)
    await w.put(b"key", content)
    assert seen == [(2, 2)]
    assert not len(w.blocks.store.leases)
    assert await w.get(b"key") == content
    await w.objects.delete(w.bucket, b"key")
    await w.nothing_left()


async def test_blocks_are_digested_in_order_however_slow_a_thread_is(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    hash_serially = hashing.hash_serially

    def slow(digests: MultiDigest, batch: list[PlainBlock], cipher: SseCipher | None) -> Any:
        if batch[0].offset == 0:
            time.sleep(0.03)
        return hash_serially(digests, batch, cipher)

    monkeypatch.setattr(hashing, "hash_serially", slow)
    version = await w.put(b"key", pattern(12 * BLOCK))
    assert version.etag == hashlib.md5(pattern(12 * BLOCK)).digest()


async def test_large_blocks_are_sent_in_pieces(w: World) -> None:
    w.storage.options = StoreOptions(block_bytes=PIECE_BYTES * 2 + 5)
    content = pattern(PIECE_BYTES * 5)
    w.budget.total = w.budget.free = 4 * len(content)
    version = await w.put(b"key", Bytes(content, chunk=100_000))
    stream = await w.objects.read(w.bucket.id, version, 1, version.size)
    pieces = [piece async for piece in stream]
    assert b"".join(pieces) == content[1:]
    assert max(map(len, pieces)) == PIECE_BYTES


async def test_a_read_ahead_that_fails_unheard_is_no_fault(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    version = await w.put(b"key", pattern(4 * BLOCK))
    get, calls = w.files.get, 0

    async def failing(block: object, **_: bool) -> bytes:
        nonlocal calls
        calls += 1
        if calls > 1:
            raise StorageFailed
        return await get(block)  # type: ignore[arg-type]

    monkeypatch.setattr(w.files, "get", failing)
    stream = await w.objects.read(w.bucket.id, version, 0, version.size)
    await anext(stream)
    await asyncio.sleep(0.01)
    await stream.aclose()
    assert w.budget.free == w.budget.total
    calls = 0
    stream = await w.objects.read(w.bucket.id, version, 0, version.size)
    await anext(stream)
    with pytest.raises(StorageFailed):
        await anext(stream)
    with pytest.raises(StopAsyncIteration):
        await anext(stream)


async def test_a_version_that_went_before_it_was_read(w: World) -> None:
    for size in (50, 3 * BLOCK):
        version = await w.put(b"key", pattern(size))
        await w.objects.delete(w.bucket, b"key")
        await w.cascade()
        with pytest.raises(Unavailable):
            await w.objects.read(w.bucket.id, version, 0, version.size)
        assert not len(w.blocks.store.leases)
