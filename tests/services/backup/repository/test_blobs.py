"""Reads and writes blobs, in destinations that fail or alter what they hold."""

import asyncio
import tracemalloc

import pytest

from garage_lite.core.limits import BACKUP_PACKS_IN_MEMORY, KIB, MIB
from garage_lite.services.backup.repository import index, pack
from garage_lite.services.backup.repository.backend import (
    BackupDamaged,
    BackupFailed,
    DestinationFull,
)
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.keys import SEALED_SEGMENT_BYTES
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.prune import prune
from tests.services.backup.repository.memory import (
    ENCRYPTED,
    Memory,
    ignore,
    name_of,
    noise,
    simulated,
)

CONTENTS = [noise(1, 100_000), b"", b"text " * 5000, noise(2, 70_000), b"x"]


@pytest.mark.parametrize("has_index", [True, False])
@simulated
async def test_blobs_are_read_back_with_or_without_the_index(memory, has_index):
    await memory.add_pack(*CONTENTS)
    await memory.add_pack(*(b"%d" % n for n in range(2000)))  # more than a segment of entries
    if not has_index:
        memory.drop_index()
    wanted = [*CONTENTS, b"1999"]
    assert await memory.readable([*wanted, b"other"]) == wanted
    async with memory.session() as writer:
        blobs = writer.blobs
        await blobs.need(map(name_of, [*wanted, b"other"]))
        assert [row async for rows in blobs.absent() for row in rows] == [(name_of(b"other"),)]
        async with blobs.read_needed() as batches:
            found = [blob.content async for batch in batches for blob in batch]
        assert sorted(found) == sorted(wanted)
        assert await blobs.check(ignore, everything=True) == []
        assert not blobs.is_index_damaged


@simulated
async def test_a_change_anywhere_in_any_file_is_noticed_and_yields_no_wrong_content(memory):
    contents = [noise(1, 100_000), noise(2, 70_000)]
    path = await memory.add_pack(*contents)
    for name, data in memory.stored.items():
        size = len(data)
        places = {*range(0, size, size // 7), size - 1, size - 5, size - 60}
        for at in [*places, "shorter", "longer", "empty"]:
            other = Memory(memory.keys, memory.stored)
            if isinstance(at, int):
                other.flip(name, at)
            else:
                other.stored[name] = {"shorter": data[:-1], "longer": data + b"0", "empty": b""}[at]
            async with other.session() as writer:
                for content in contents:
                    found = (await writer.blobs.find(name_of(content))).content
                    assert found == content or (found is None and name == path)
                damaged = await writer.blobs.check(ignore, everything=True)
                assert damaged == ([path] if name == path else []), (name, at)
                assert writer.blobs.is_index_damaged == (name != path), (name, at)


@pytest.mark.parametrize("has_index", [True, False])
@simulated
async def test_swapped_packs_are_damaged(memory, has_index):
    one, other = await memory.add_pack(noise(1)), await memory.add_pack(noise(2))
    memory.stored[one], memory.stored[other] = memory.stored[other], memory.stored[one]
    if not has_index:
        memory.drop_index()
    async with memory.session() as writer:
        with pytest.raises(BackupDamaged, match=one if has_index else "missing or damaged"):
            await writer.blobs.read(name_of(noise(1)))


@pytest.mark.tier("medium")
@simulated
async def test_segments_of_padding_are_all_different_and_cannot_be_swapped():
    memory, size = Memory(ENCRYPTED), SEALED_SEGMENT_BYTES
    paths = [await memory.add_pack(b"same"), await memory.add_pack(b"same")]
    parts = [memory.stored[p][at : at + size] for p in paths for at in range(0, 4 * size, size)]
    assert len({part[100:132] for part in parts}) == 8
    memory.stored[paths[0]] = b"".join(parts[at] for at in (0, 2, 1, 3))
    async with memory.session() as writer:
        assert await writer.blobs.check(ignore, everything=True) == paths[:1]


@simulated
async def test_encrypted_files_do_not_reveal_a_small_blob_or_its_size():
    sizes = set()
    for size in (40, 3000, 250_000):
        memory, content = Memory(ENCRYPTED), noise(size, size)
        await memory.add_pack(content)
        everything = "".join(memory.stored).encode() + b"".join(memory.stored.values())
        for secret in (content[:16], name_of(content), name_of(content).hex().encode()):
            assert secret not in everything
        sizes.add(tuple(sorted(map(len, memory.stored.values()))))
    assert len(sizes) == 1


@simulated
async def test_a_damaged_copy_is_passed_over(memory):
    paths = [await memory.add_pack(noise(1)), await memory.add_pack(noise(1))]
    for path in paths:
        memory.unreadable = {path}
        async with memory.session() as writer:
            await writer.blobs.need([name_of(noise(1))])
            async with writer.blobs.read_needed() as batches:
                assert [blob.content async for batch in batches for blob in batch] == [noise(1)]


@pytest.mark.parametrize("batch", [[], [("packs/junk", 1)], [(f"packs/00/{'0' * 64}", 1)]])
@simulated
async def test_an_endless_listing_fails(monkeypatch, batch):
    class Endless(Memory):
        async def files(self, directory):
            while True:
                yield batch

    monkeypatch.setattr(index, "FILES_MAX", 50)
    with pytest.raises(BackupFailed, match="more files"):
        await Endless().readable([])


@pytest.mark.parametrize("size", [-1, 1 << 33, 1 << 70])
@simulated
async def test_false_sizes_and_long_responses_do_no_harm(memory, size):
    class Lying(Memory):
        async def files(self, directory):
            yield [(name, size) for name in self.below("packs")]
            yield [(f"indexes/{'1' * 64}", size), (f"packs/11/{'1' * 64}", size)]

        async def read(self, name, offset, length):
            return (await super().read(name, offset, length) or b"") + b"\xff" * MIB

    await memory.add_pack(noise(1))
    assert await Lying(memory.keys, memory.stored).readable([noise(1)]) == []


@simulated
async def test_reading_very_compressible_blobs_takes_little_memory():
    memory, count = Memory(), 40
    await memory.add_pack(*(bytes([n]) * MIB for n in range(count)))
    async with memory.session() as writer:
        await writer.blobs.need([name_of(bytes([n]) * MIB) for n in range(count)])
        tracemalloc.start()
        try:
            async with writer.blobs.read_needed() as batches:
                firsts = [blob.content[0] async for batch in batches for blob in batch]
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert firsts == list(range(count)) and peak < 8 * MIB


@simulated
async def test_a_failed_background_write_fails_every_later_flush(memory):
    async with memory.session() as writer:
        memory.is_full = True
        await writer.store(Kind.DATA, noise(1))
        for _ in range(2):
            with pytest.raises(DestinationFull):
                await writer.flush()
            memory.is_full = False
        assert not await writer.blobs.scratch.run(writer.blobs.has, name_of(noise(1)))


@simulated
async def test_a_stalled_destination_holds_back_the_writer_and_cancelling_ends_all(monkeypatch):
    class Stalled(Memory):
        async def write(self, name, buffers):
            await asyncio.Event().wait()

    monkeypatch.setitem(pack.TARGET_BYTES, Kind.DATA, KIB)
    added, tasks = 0, asyncio.all_tasks()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(60), Stalled().session() as writer:
            for number in range(10):
                await writer.store(Kind.DATA, noise(number))
                added += 1
    assert added == BACKUP_PACKS_IN_MEMORY and asyncio.all_tasks() == tasks


@simulated
async def test_nothing_is_pruned_after_the_temporary_disk_was_full(memory):
    await memory.add_pack(noise(1))
    before = dict(memory.stored)
    async with memory.session() as writer:
        await writer.blobs.scratch.query("PRAGMA max_page_count = 12")
        with pytest.raises(BackupFailed, match="TMPDIR"):
            await writer.blobs.need(name_of(b"%d" % n) for n in range(5000))
        with pytest.raises(BackupFailed, match="TMPDIR"):
            await prune(writer, rewrite=False)
    assert memory.stored == before


@pytest.mark.tier("medium")
def test_the_work_of_the_database_grows_linearly(monkeypatch):
    monkeypatch.setattr(pack, "BLOBS_MAX", 2)
    counts = []

    @simulated
    async def measure(count):
        steps = []
        async with Memory().session() as writer:
            blobs = writer.blobs
            blobs.scratch.db.set_progress_handler(lambda: steps.append(0), 100)
            for number in range(count):
                await writer.add(Kind.DATA, *stored_form(b"%d" % number))
            await writer.write_index()
            await blobs.need(name_of(b"%d" % n) for n in range(0, count, 3))
            async with blobs.read_needed() as batches:
                assert sum([len(batch) async for batch in batches]) == count // 3
            assert not await blobs.check(ignore, everything=True)
            await prune(writer)
        counts.append(len(steps))

    measure(150)
    measure(600)
    assert counts[1] < 4.4 * counts[0]
