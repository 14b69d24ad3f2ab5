"""A backup's cache saves requests, and misleads no job when it is out of date, damaged or gone."""

import asyncio
import random
from collections import Counter

import pytest

from garage_lite.services.backup.repository import blobs as blobs_module
from garage_lite.services.backup.repository import caches, pack
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.cache import open_cache
from garage_lite.services.backup.repository.caches import Caches, Place, with_sound_cache
from garage_lite.services.backup.repository.pack import Kind
from tests.services.backup.repository.memory import Memory, name_of, noise, simulated
from tests.services.backup.world import SimHost

ONE, TWO = noise(1), noise(2)


class Cached(Memory):
    def __init__(self, disks=("/usb",)):
        super().__init__()
        self.host, self.requests = SimHost(), Counter()
        self.caches = Caches(self.host, b"secret", lambda: list(map(Place, disks)))

    async def read(self, name, offset, length):
        self.requests[name.partition("/")[0]] += 1
        return await super().read(name, offset, length)

    async def files(self, directory):
        self.requests["list"] += 1
        async for batch in super().files(directory):
            yield batch

    async def elsewhere(self, *contents):
        """Add a pack as another machine would."""
        other = Memory(self.keys, self.stored)
        path = await other.add_pack(*contents)
        self.stored = other.stored
        return path

    async def believed(self, contents):
        async with self.session() as writer:
            has, run = writer.blobs.has, writer.blobs.scratch.run
            return await run(lambda: [each for each in contents if has(name_of(each))])

    async def found(self, contents):
        async with self.session(trust_cache=True) as writer:
            return [c for c in contents if (await writer.blobs.find(name_of(c))).content == c]


@simulated
async def test_a_run_only_lists_and_a_reader_reads_only_its_blob():
    memory = Cached()
    await memory.add_pack(ONE)
    memory.requests.clear()
    assert await memory.believed([ONE, TWO]) == [ONE]
    assert memory.requests == {"list": 2}
    assert await memory.found([ONE]) == [ONE]
    assert memory.requests == {"list": 2, "packs": 1}


@simulated
async def test_a_reader_finds_what_another_machine_has_added_or_moved():
    memory = Cached()
    path = await memory.add_pack(ONE)
    await memory.elsewhere(ONE, TWO)
    del memory.stored[path]
    assert await memory.found([ONE, TWO]) == [ONE, TWO]


@simulated
async def test_a_run_believes_in_no_lost_pack_and_finds_those_that_are_back(monkeypatch):
    monkeypatch.setattr(blobs_module, "_TAILS_MAX", 1)
    memory = Cached()
    paths = [await memory.add_pack(ONE), await memory.add_pack(TWO)]
    lost = {path: memory.stored.pop(path) for path in paths}
    assert await memory.believed([ONE, TWO]) == []
    memory.stored |= lost
    memory.requests.clear()
    assert await memory.believed([ONE, TWO]) == [ONE, TWO]
    assert not memory.requests["packs"]


@simulated
async def test_known_damage_is_remembered_but_a_restore_tries_the_copy():
    memory = Cached()
    path = await memory.add_pack(ONE, TWO)
    async with memory.session() as writer:
        await writer.blobs.forget(pack.name_in(path), [name_of(ONE)])
    assert await memory.believed([ONE, TWO]) == [TWO]
    assert await memory.found([ONE]) == [ONE]


@simulated
async def test_a_reader_beside_a_run_sees_its_packs_and_does_not_list():
    memory = Cached()
    async with memory.session() as writer:
        await writer.add(Kind.DATA, *stored_form(ONE))
        await writer.flush()
        memory.requests.clear()
        assert await memory.found([ONE, TWO]) == [ONE]
        assert not memory.requests["list"]


@simulated
async def test_two_jobs_rebuild_a_cache_once():
    memory = Cached()
    await memory.elsewhere(ONE)
    assert await asyncio.gather(memory.found([ONE]), memory.found([ONE])) == [[ONE], [ONE]]
    assert memory.requests["indexes"] == 1


@simulated
async def test_a_cache_that_is_deleted_during_a_run_is_rebuilt():
    memory = Cached()
    await memory.add_pack(ONE)
    async with memory.session() as writer:
        for path in memory.host.real_directory.glob("*/*"):
            path.unlink()
        assert await memory.found([ONE]) == [ONE]
        await writer.add(Kind.DATA, *stored_form(TWO))
        await writer.write_index()
    assert await memory.found([ONE, TWO]) == [ONE, TWO]


@simulated
async def test_cached_values_are_sealed():
    memory, text = Cached(), b"the secret key of a user" * 3
    async with memory.session() as writer:
        await writer.blobs.cache.put("position", text)
        await writer.blobs.cache.put_metadata(bytes(32), text)
    (file,) = memory.host.cache_files()
    assert text[:20] not in file.read_bytes()
    for secret, expected in ((b"secret", text), (b"another node", None)):
        memory.caches = Caches(memory.host, secret, lambda: [Place("/usb")])
        async with memory.session() as writer:
            assert await writer.blobs.cache.get("position") == expected


@simulated
async def test_a_job_moves_on_when_the_disk_of_its_cache_is_full():
    memory, places = Cached(["/usb", "/"]), []
    await memory.add_pack(ONE)

    async def work():
        async with memory.session() as writer:
            places.append(writer.blobs.cache.path)
            if places[-1] is not None:
                await writer.blobs.scratch.query("PRAGMA cache.max_page_count = 1")
            await writer.blobs.cache.put_metadata(bytes(32), noise(3, 100_000))

    await with_sound_cache(work)
    assert len(set(places)) == 3 and places[-1] is None
    assert not memory.host.cache_files() and await memory.found([ONE]) == [ONE]


@simulated
async def test_only_the_caches_of_a_few_scheduled_backups_are_kept(monkeypatch):
    monkeypatch.setattr(caches, "BACKUPS_PER_ADDRESS", 2)
    memory = Cached()
    for address, backup in (("/a", b"1"), ("/a", b"2"), ("/a", b"3"), ("/b", b"1")):
        async with open_cache(memory.caches, address, backup) as cache:
            await cache.publish()
    assert len(memory.host.cache_files()) == 3
    await memory.caches.keep_only(["/b"])
    assert len(memory.host.cache_files()) == 1


def damaged(data, chance):
    """Flip a bit, or lose or swap a page, or cut the file."""
    data, kind = bytearray(data), chance.randrange(10)
    page, other = (4096 * chance.randrange(len(data) // 4096) for _ in range(2))
    if kind == 0:
        return data[:page]
    if kind < 3:
        data[page : page + 4096] = bytes(4096) if kind == 1 else data[other : other + 4096]
        return data
    while not any(data[(at := chance.randrange(len(data))) : at + 4]):
        pass
    data[at] ^= 1 << chance.randrange(8)
    return data


@pytest.mark.parametrize(
    "count",
    [
        pytest.param(40, marks=pytest.mark.tier("medium")),
        pytest.param(2000, marks=pytest.mark.tier("slow")),
    ],
)
@simulated
async def test_a_damaged_cache_neither_makes_up_a_blob_nor_hides_one_from_a_restore(count):
    memory, contents = Cached(), [noise(number, 20) for number in range(240)]
    paths = [await memory.add_pack(*contents[at : at + 60]) for at in range(0, 240, 60)]
    (file,) = memory.host.cache_files()
    sound, kept = file.read_bytes(), contents[60::7]
    del memory.stored[paths[0]]
    for seed in range(count):
        memory.caches = Caches(memory.host, b"secret", lambda: [Place("/usb")])
        file.write_bytes(damaged(sound, random.Random(seed)))
        if seed % 2:
            assert await with_sound_cache(lambda: memory.believed(contents[:60])) == [], seed
        assert await with_sound_cache(lambda: memory.found(kept)) == kept, seed
