"""Pruning never removes the last good copy of a needed blob, wherever it stops."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from garage_lite.services.backup.repository import prune as prune_module
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.prune import SMALL_FILES_MAX, prune, reclaim
from garage_lite.services.backup.repository.second_copies import NEEDED_TWICE
from tests.services.backup.repository.memory import Memory, ignore, name_of, noise, simulated

A, B, C = noise(1, 70_000), noise(2, 70_000), noise(3, 70_000)


async def keep(memory, *contents, check=False, **options):
    async with memory.session() as writer:
        await writer.blobs.check(ignore, everything=check)
        await writer.blobs.need(map(name_of, contents))
        await prune(writer, **options)


@simulated
async def test_only_needed_blobs_remain_and_a_second_prune_changes_nothing(memory):
    await memory.add_pack(A, B)
    await memory.add_pack(C)
    await memory.add_pack(b"")
    await keep(memory, A, b"")
    assert await memory.readable([A, B, C, b""]) == [A, b""]
    before = dict(memory.stored)
    await keep(memory, A, b"")
    assert memory.stored == before


@pytest.mark.parametrize("is_offsite", [False, True])
@simulated
async def test_less_is_rewritten_off_site(is_offsite):
    memory, contents = Memory(), [noise(n) for n in range(10)]
    memory.is_offsite = is_offsite
    path = await memory.add_pack(*contents)
    await keep(memory, *contents[1:])
    assert (path in memory.stored) == is_offsite


@pytest.mark.parametrize("has_index", [True, False])
@simulated
async def test_a_pack_that_is_unreadable_for_a_while_stays(memory, has_index):
    memory.unreadable = {await memory.add_pack(A, B)}
    if not has_index:
        memory.drop_index()
    await keep(memory, A, check=True)
    memory.unreadable = set()
    assert await memory.readable([A]) == [A]


@simulated
async def test_an_unreadable_pack_goes_once_nothing_is_absent_and_other_files_stay(memory):
    await memory.add_pack(A)
    junk = f"packs/11/{'1' * 64}"
    memory.stored |= {junk: b"junk", "packs/notes.txt": b"mine"}
    await keep(memory, A, B)
    assert junk in memory.stored
    await keep(memory, A)
    assert junk not in memory.stored and "packs/notes.txt" in memory.stored


@pytest.mark.parametrize("damaged", [0, 1])
@simulated
async def test_the_good_one_of_two_copies_survives_two_prunes_of_one_session(memory, damaged):
    paths = [await memory.add_pack(A), await memory.add_pack(A)]
    memory.flip(paths[damaged], 100)
    async with memory.session() as writer:
        await writer.blobs.need([name_of(A)])
        await prune(writer, rewrite=False)
        await prune(writer)
        assert await writer.blobs.read(name_of(A)) == A
    assert await memory.readable([A]) == [A]


@simulated
async def test_a_full_disk_gets_back_what_the_failed_run_added(memory):
    kept = await memory.add_pack(A, B)
    async with memory.session() as writer:
        await writer.store(Kind.DATA, C)
        await writer.flush()
        memory.is_full = True
        await writer.store(Kind.DATA, noise(4))
        with pytest.raises(DestinationFull):
            await writer.flush()
        await writer.blobs.need([name_of(A)])
        await prune(writer, rewrite=False)
    assert memory.below("packs") == [kept]


@pytest.mark.parametrize("at", [100, -10])
@simulated
async def test_a_damaged_pack_is_replaced_once_its_blobs_are_stored_again(memory, at):
    memory.flip(await memory.add_pack(A, B), at)
    async with memory.session() as writer:
        assert await writer.blobs.check(ignore, everything=True)
        await writer.blobs.need([await writer.store(Kind.DATA, each) for each in (A, B)])
        await prune(writer)
    memory.drop_index()
    async with memory.session() as writer:
        assert not await writer.blobs.check(ignore, everything=True)
    assert await memory.readable([A, B]) == [A, B]


@simulated
async def test_a_damaged_index_is_replaced(memory):
    await memory.add_pack(A)
    memory.flip(memory.below("indexes")[0], 3)
    await keep(memory, A)
    memory.reads = 0
    async with memory.session() as writer:
        assert not writer.blobs.is_index_damaged and memory.reads == 1


@simulated
async def test_the_small_files_of_many_runs_are_merged(memory):
    contents = [noise(n) for n in range(SMALL_FILES_MAX + 2)]
    async with memory.session() as writer:
        for content in contents:
            await writer.store(Kind.DATA, content)
            await writer.write_index()
    await keep(memory, *contents)
    assert len(memory.stored) == 2 and await memory.readable(contents) == contents


@simulated
async def test_only_the_index_files_that_list_mostly_removed_packs_are_replaced(monkeypatch):
    monkeypatch.setattr(prune_module, "_SMALL_BYTES", 1)
    memory, files = Memory(), []
    for numbers in (range(0, 9), range(9, 18)):
        async with memory.session() as writer:
            for number in numbers:
                await writer.add(Kind.DATA, *stored_form(noise(number)))
                await writer.add(Kind.DATA, *stored_form(noise(number)[1:]))
                await writer.flush()
            await writer.write_index()
        files += set(memory.below("indexes")) - set(files)
    await keep(memory, *(noise(number)[at:] for number in range(1, 11) for at in (0, 1)))
    assert [each in memory.stored for each in files] == [True, False]
    memory.reads = 0
    async with memory.session():
        assert memory.reads == 2


async def keep_twice(memory, contents):
    async with memory.session() as writer:
        await writer.blobs.need(map(name_of, contents))
        await writer.blobs.scratch.query(NEEDED_TWICE)
        names = [(name_of(each),) for each in contents]
        await writer.blobs.scratch.for_each("INSERT INTO needed_twice VALUES (?)", names)
        await prune(writer)


def copies(files, content):
    return sum(content in data for data in files.values())


@pytest.mark.parametrize("damaged", [None, 0, 1, 2])
@simulated
async def test_metadata_has_two_copies_in_every_state(damaged):
    memory, (a, b, c, unused) = Memory(), map(noise, range(4))
    layout = [(a, b, unused), (a, c, unused), (a, unused), (b, c, unused)]
    paths = [await memory.add_pack(*each, kind=Kind.METADATA) for each in layout]
    if damaged is not None:
        memory.flip(paths[damaged], 0)
    memory.states = []
    await keep_twice(memory, [a, b, c])
    assert min(copies(state, each) for state in memory.states for each in (a, b, c)) == 2
    assert [copies(memory.stored, each) for each in (b, c, unused)] == [2, 2, 0]


@simulated
async def test_an_interrupted_rewrite_is_not_repeated():
    memory = Memory()
    await memory.add_pack(A, B)
    await memory.add_pack(C, B)
    memory.changes_left = 0
    with pytest.raises(BackupFailed, match="response was lost"):
        await keep(memory, A, C)
    memory.changes_left, memory.written_bytes = None, 0
    await keep(memory, A, C)
    assert memory.written_bytes < 1000 and await memory.readable([A, B, C]) == [A, C]


@pytest.mark.parametrize(("lacking", "left"), [(1, 1), (1002, 0), (3000, 2)])
@simulated
async def test_tolerated_unused_data_is_reclaimed_only_as_far_as_that_helps(lacking, left):
    memory, unused = Memory(), [noise(4), noise(5)]
    await memory.add_pack(A, unused[0])
    await memory.add_pack(B, unused[1])
    async with memory.session() as writer:
        await writer.blobs.need(map(name_of, (A, B)))
        await prune(writer)
        await reclaim(writer, lacking)
    assert len(await memory.readable([A, B, *unused])) == 2 + left


NUMBERS = st.lists(st.integers(0, 5), min_size=1, max_size=4, unique=True)
FAULTS = st.sampled_from([None, None, "first", "last", "tail", "short", "for now"])


@pytest.mark.tier("slow")
@settings(max_examples=max(settings().max_examples, 100))
@given(
    packs=st.lists(st.tuples(NUMBERS, FAULTS), min_size=1, max_size=5),
    needed=NUMBERS,
    has_index=st.booleans(),
    check=st.booleans(),
    rewrites=st.lists(st.booleans(), min_size=1, max_size=2),
    changes=st.none() | st.integers(0, 4),
)
@simulated
async def test_every_state_has_every_needed_blob_that_was_readable(
    packs, needed, has_index, check, rewrites, changes
):
    memory, unreadable = Memory(), set()
    for numbers, fault in packs:
        path = await memory.add_pack(*map(noise, numbers))
        if fault == "for now":
            unreadable.add(path)
        elif fault == "short":
            memory.stored[path] = memory.stored[path][:1010]
        elif fault:
            memory.flip(path, {"first": 0, "last": 1000 * len(numbers) - 1, "tail": -9}[fault])
    if not has_index:
        memory.drop_index()
    readable = await memory.readable(map(noise, needed))
    memory.states, memory.unreadable, memory.changes_left = [], unreadable, changes
    async with memory.session() as writer:
        await writer.blobs.check(ignore, everything=check)
        await writer.blobs.need(name_of(noise(number)) for number in needed)
        for rewrite in rewrites:
            try:
                await prune(writer, rewrite=rewrite)
            except BackupFailed:
                assert memory.changes_left < 0
    for state in [*memory.states, memory.stored]:
        assert await Memory(stored=state).readable(readable) == readable
