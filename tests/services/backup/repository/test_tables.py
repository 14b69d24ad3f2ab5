"""Compares stored tables with dicts, over many generations."""

import random
from unittest import mock

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.services.backup.repository import tables
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.tables import Chunk, Manifest
from tests.services.backup.repository.memory import Memory, noise, simulated

HASH = bytes(32)


def small_chunks(size=200):
    return mock.patch.object(tables, "CHUNK_BYTES", size)


async def write(writer, rows, previous=(), batch=7):
    async def batches():
        ordered = sorted(rows.items()) if isinstance(rows, dict) else rows
        for at in range(0, len(ordered), batch):
            yield ordered[at : at + batch]
            yield []

    chunks = await tables.write_table(writer, batches(), previous)
    await writer.flush()
    return chunks


async def read(writer, chunks, *bounds):
    return [row async for rows in tables.scan(writer.blobs, chunks, *bounds) for row in rows]


def key(number):
    return b"%03d" % number


VALUES = st.none() | st.binary(max_size=30) | st.just(b"v" * 500) | st.just((HASH, 300))
CHANGES = st.tuples(st.integers(0, 99), st.sampled_from([1, 1, 1, 8, 60]), VALUES)


@pytest.mark.tier("slow")
@given(
    runs=st.lists(st.lists(CHANGES, max_size=4), min_size=2, max_size=8),
    batch=st.sampled_from([1, 7, 500]),
    bounds=st.tuples(st.integers(0, 160), st.integers(0, 160)),
)
@simulated
async def test_every_generation_equals_its_dict(runs, batch, bounds):
    rows, chunks, generations = {key(n): b"first" for n in range(20, 80)}, [], []
    start, end = map(key, bounds)
    with small_chunks():
        async with Memory().session() as writer:
            for changes in [[], *runs]:
                for first, count, value in changes:
                    rows |= dict.fromkeys(map(key, range(first, first + count)), value)
                rows = {name: value for name, value in rows.items() if value is not None}
                chunks = await write(writer, rows, chunks, batch)
                generations.append((chunks, sorted(rows.items())))
            visited = set()

            async def visit(found):
                visited.update(found)

            for chunks, expected in generations:
                assert await read(writer, chunks) == expected
                within = [row for row in expected if start <= row[0] < end]
                assert await read(writer, chunks, start, end) == within
            kept = generations[1::2]
            await tables.visit_rows(writer.blobs, [c for each, _ in kept for c in each], visit)
            assert visited == {row for _, expected in kept for row in expected}


@pytest.mark.tier("medium")
@simulated
async def test_steady_change_writes_a_small_share_and_leaves_few_chunks():
    memory, chance = Memory(), random.Random(1)
    rows = {chance.randbytes(8): chance.randbytes(100) for _ in range(1500)}
    with small_chunks(16_000):
        async with memory.session() as writer:
            chunks = await write(writer, rows, batch=500)
            whole, count, written = memory.written_bytes, len(chunks), []
            assert await write(writer, rows, chunks) == chunks and memory.written_bytes == whole
            for _ in range(40):
                for name in chance.sample(sorted(rows), 15):
                    del rows[name]
                    rows[chance.randbytes(8)] = chance.randbytes(100)
                before = memory.written_bytes
                chunks = await write(writer, rows, chunks, batch=500)
                written.append(memory.written_bytes - before)
            assert await read(writer, chunks) == sorted(rows.items())
    assert written[0] < whole / 30 and sum(written) / 40 < whole / 5 and len(chunks) <= 2 * count


@simulated
async def test_a_damaged_base_is_written_again(memory):
    rows = {key(n): noise(n, 50) for n in range(30)}
    async with memory.session() as writer:
        chunks = await write(writer, rows)
    memory.flip(memory.below("packs")[0], 20)
    async with memory.session() as writer:
        with pytest.raises(BackupDamaged):
            await read(writer, chunks)
        assert await read(writer, await write(writer, rows, chunks)) == sorted(rows.items())


@pytest.mark.parametrize("batch", [1, 5])
@pytest.mark.parametrize("second", [b"a", b"b"])
@simulated
async def test_rows_out_of_order_are_never_stored(batch, second):
    async with Memory().session() as writer:
        with pytest.raises(AssertionError, match="out of order"):
            await write(writer, [(b"b", b""), (second, b"")], batch=batch)


@simulated
async def test_a_long_manifest_with_a_path_that_is_not_utf8_is_read_back(memory):
    chunks = [Chunk(b"%06d" % n + bytes(500), HASH, None) for n in range(2000)]
    manifest = Manifest({"path": "/caf\udce9"}, {3: chunks, 4: []})
    async with memory.session() as writer:
        pieces = await tables.write_manifest(writer, manifest)
        await writer.flush()
        assert len(pieces) == 2 and await tables.read_manifest(writer.blobs, pieces) == manifest


@pytest.mark.parametrize(
    "value",
    [7, [[1, b""]], [[b"", 1]], [[b"", [b"short", 1]]], [[], []], [{}, [[1, [[1, 2, 3]]]]]],
)
@simulated
async def test_blobs_of_another_shape_are_damage(value):
    async with Memory().session() as writer:
        name = await writer.store(Kind.METADATA, msgpack.packb(value))
        await writer.flush()
        with pytest.raises(BackupDamaged):
            await read(writer, [Chunk(b"", name, None)])
        with pytest.raises(BackupDamaged):
            await tables.read_manifest(writer.blobs, [name.hex()])
