"""Tests for the repair of SSTables from parity and of the manifest from its copy."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm import live_files, recovery
from garage_lite.core.disk.lsm.doctor import REDUNDANCY_CHECK
from garage_lite.core.disk.lsm.recovery import MANIFEST, MANIFEST_COPY
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.lsm.scrubber import RETRY_SECONDS
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import DamagedRow, StorageFailed
from garage_lite.core.limits import KIB, MIB
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.disk.lsm.examination import copied, look, rows_of
from tests.core.disk.lsm.metadata_world import (
    DIRECTORY,
    Model,
    everything,
    open_store,
    remove_redundancy,
)
from tests.core.disk.lsm.parity_store import (
    DAMAGE,
    MODEL,
    OPTIONS,
    a_store,
    content,
    named,
    overwrite,
)
from tests.sim.harness.files import PAGE_BYTES, SimFiles
from tests.sim.harness.loop import run

FIRST, SECOND = f"{DIRECTORY}/{MANIFEST}", f"{DIRECTORY}/{MANIFEST_COPY}"


async def assert_repaired(store: MetadataStore, files: SimFiles, path: str, good: bytes) -> None:
    await asyncio.sleep(1)
    status = store.status()
    assert not status.damage and status.repairs == 1 and path in status.repaired[0]
    assert content(files, path) == good
    assert await store.scrub()
    assert store.status().repairs == 1
    await store.close()
    assert look(copied(files))[1].sound


async def read_all(store: MetadataStore) -> None:
    assert all(store.get(key) == value for key, value in MODEL.items())


async def snapshot(store: MetadataStore) -> None:
    await store.snapshot("s")


@pytest.mark.tier("medium")
@pytest.mark.parametrize("kind", DAMAGE)
@pytest.mark.parametrize("use", [read_all, MetadataStore.scrub, snapshot])
def test_any_page_is_repaired(kind: str, use: Callable[[MetadataStore], Awaitable[None]]) -> None:
    async def scenario(at: int) -> None:
        files, path, good = a_store()
        DAMAGE[kind](files, path, at)
        store = await open_store(files, OPTIONS)
        await use(store)
        await assert_repaired(store, files, path, good)

    size = len(a_store()[2])
    assert size > 8 * PAGE_BYTES and size % PAGE_BYTES
    for at in range(0, size, PAGE_BYTES):
        run(scenario(at))


@pytest.mark.parametrize("change", [-1, -17, -PAGE_BYTES, 5])
def test_a_changed_length_is_repaired(change: int) -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        overwrite(files, path, good[:change] if change < 0 else good + b"x" * change)
        store = await open_store(files, OPTIONS)
        await read_all(store)
        await assert_repaired(store, files, path, good)

    run(scenario())


def test_adjacent_pages_are_repaired_and_two_of_one_stripe_are_reported() -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        DAMAGE["garbage"](files, path, PAGE_BYTES + 100)
        store = await open_store(files, OPTIONS)
        await read_all(store)
        await assert_repaired(store, files, path, good)

        store = await open_store(files, OPTIONS)
        for page in (1, 3):
            DAMAGE["zeros"](files, path, page * PAGE_BYTES)
        (parity,) = named(files, "parity-")
        before = content(files, path), content(files, parity)
        assert not await store.scrub()
        assert store.status().damage and not store.status().repairs
        with pytest.raises(DamagedRow):
            everything(store)
        await store.compact()
        await store.close()
        assert (content(files, path), content(files, parity)) == before

    run(scenario())


def test_compaction_reads_through_damage_and_reports_it() -> None:
    async def scenario() -> None:
        files, path, _ = a_store()
        files.spoil(path, 2 * PAGE_BYTES)
        files.fail_if(lambda call, at: errno.EIO if call == "write" and path in at else 0)
        store = await open_store(files, OPTIONS)
        await store.commit([(key, None) for key in list(MODEL)[:10]])
        await store.compact()
        await asyncio.sleep(1)
        assert everything(store) == dict(list(MODEL.items())[10:])
        status = store.status()
        assert status.repairs == 1 and not status.damage and not status.sstables_without_parity
        assert path not in files.paths()
        assert len(named(files, "parity-")) == len(named(files, "segment-"))
        await store.close()

    run(scenario())


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EROFS])
def test_a_disk_that_refuses_writes_serves_the_right_rows_and_is_repaired_later(error: int) -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        store = await open_store(files, OPTIONS)
        await asyncio.sleep(10)
        DAMAGE["zeros"](files, path, PAGE_BYTES)
        files.fail_if(lambda call, _: error if call in ("write", "sync") else 0)
        await read_all(store)
        await asyncio.sleep(1)
        assert store.status().repairs == 1 and content(files, path) != good
        assert everything(store) == MODEL
        files.fail_if(None)
        await asyncio.sleep(RETRY_SECONDS)
        await assert_repaired(store, files, path, good)

    run(scenario())


def test_a_repair_needs_no_free_space_and_reaches_linked_snapshots() -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        store = await open_store(files, OPTIONS)
        folder = await store.snapshot("s")
        assert named(files, "parity-", folder) and files.exists(f"{folder}/{MANIFEST_COPY}")
        files.capacity = files.used_bytes()
        DAMAGE["garbage"](files, path, 0)
        await store.scrub()
        assert content(files, path.replace(DIRECTORY, folder)) == good
        await assert_repaired(store, files, path, good)

    run(scenario())


def test_a_snapshot_on_another_file_system_gets_the_right_bytes_and_parity() -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        store = await open_store(files, OPTIONS)
        files.spoil(path, 0)

        def fault(call: str, at: str) -> int:
            return (
                errno.EXDEV if call == "link" else errno.EROFS * (call == "rename" and path in at)
            )

        files.fail_if(fault)
        folder = await store.snapshot("s", "/other")
        assert content(files, path.replace(DIRECTORY, folder)) == good
        assert named(files, "parity-", folder) and look(files, folder)[1].sound
        await store.close()

    run(scenario())


def test_an_sstable_that_is_deleted_while_open_is_written_again() -> None:
    async def scenario() -> None:
        files, path, good = a_store()
        store = await open_store(files, OPTIONS)
        files.remove(path)
        await store.scrub()
        await assert_repaired(store, files, path, good)

    run(scenario())


@pytest.mark.tier("medium")
def test_a_power_cut_during_a_repair_loses_nothing() -> None:
    async def scenario() -> None:
        damaged, path, _ = a_store()
        DAMAGE["garbage"](damaged, path, PAGE_BYTES)
        overwrite(damaged, FIRST, b"")
        files = copied(damaged)
        store = await open_store(files, OPTIONS)
        await store.scrub()
        await store.close()
        assert store.status().repairs == 2
        for crash in files.crashes(1, variants=2):
            again = await open_store(crash.files, OPTIONS)
            assert everything(again) == MODEL and not again.status().damage, crash.kind
            await again.close()

    run(scenario())


@pytest.mark.parametrize("kind", DAMAGE)
def test_the_scrub_rewrites_damaged_parity(kind: str) -> None:
    async def scenario(at: int) -> None:
        files, _, _ = a_store()
        (path,) = named(files, "parity-")
        good = content(files, path)
        DAMAGE[kind](files, path, at)
        store = await open_store(files, OPTIONS)
        await store.scrub()
        await assert_repaired(store, files, path, good)

    for at in (0, PAGE_BYTES, 2 * PAGE_BYTES):
        run(scenario(at))


def test_sstables_gain_parity_once_there_is_space_but_not_if_they_are_damaged() -> None:
    async def scenario(is_damaged: bool) -> None:
        files, path, _ = a_store()
        remove_redundancy(files)
        if is_damaged:
            files.rot(path, 100)
        files.capacity = files.used_bytes() + 500 * KIB
        store = await open_store(files, OPTIONS)
        await asyncio.sleep(1)
        assert store.status().sstables_without_parity == 1 and files.exists(SECOND)
        files.capacity = 1 << 40
        await asyncio.sleep(RETRY_SECONDS + 1)
        status = store.status()
        assert files.exists(path.replace("segment", "parity")) != is_damaged
        assert bool(status.damage) == is_damaged and not status.repairs
        assert status.parity_bytes == sum(map(files.file_size, named(files, "parity-")))
        await store.close()

    run(scenario(is_damaged=False))
    run(scenario(is_damaged=True))


def test_the_parity_of_another_sstable_with_the_same_number_is_not_used() -> None:
    async def scenario() -> None:
        other = SimFiles()
        store = await open_store(other, OPTIONS)
        await store.commit([(key, b"other") for key in list(MODEL)[:50]])
        await store.flush()
        await store.close()
        files, path, good = a_store()
        (parity,) = named(files, "parity-")
        right = content(files, parity)
        overwrite(files, parity, content(other, named(other, "parity-")[0]))
        assert look(files)[1].sound
        store = await open_store(files, OPTIONS)
        await store.scrub()
        assert (content(files, path), content(files, parity)) == (good, right)
        assert not store.status().repairs
        await store.close()

    run(scenario())


@pytest.mark.parametrize("room", [0, MIB])
def test_a_filter_that_rots_while_open_hides_no_row(
    room: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With no room, the filter is read from the file at each lookup."""
    for module in (recovery, live_files):
        monkeypatch.setattr(module, "MEMORY_BLOOM_FILTERS", room)

    async def scenario() -> None:
        store = await MetadataStore.open(
            LocalFiles(), str(tmp_path), SystemClock(), SystemEntropy(), OPTIONS
        )
        await store.commit(list(MODEL.items()))
        await store.flush()
        (path,) = [tmp_path / n for n in LocalFiles().names(str(tmp_path)) if "segment" in n]
        good = path.read_bytes()
        with path.open("r+b") as file:
            file.seek(len(good) - 3000)
            file.write(bytes(2000))
        await read_all(store)
        await store.scrub(paced=False)
        assert path.read_bytes() == good and store.status().repairs == 1
        await read_all(store)
        await store.close()

    asyncio.run(scenario())


# --- the manifest

MANIFEST_DAMAGE: dict[str, Callable[[SimFiles, str, int], None]] = {
    **DAMAGE,
    "truncated": lambda files, path, _: overwrite(files, path, content(files, path)[:40]),
    "empty": lambda files, path, _: overwrite(files, path, b""),
    "deleted": lambda files, path, _: files.remove(path),
}


@pytest.mark.parametrize("kind", MANIFEST_DAMAGE)
@pytest.mark.parametrize("path", [FIRST, SECOND])
@pytest.mark.parametrize("is_open", [False, True])
def test_any_damage_to_a_manifest_is_repaired(kind: str, path: str, is_open: bool) -> None:
    async def scenario() -> None:
        files, _, _ = a_store()
        good = content(files, path)
        if not is_open:
            MANIFEST_DAMAGE[kind](files, path, 0)
        store = await open_store(files, OPTIONS)
        if is_open:
            MANIFEST_DAMAGE[kind](files, path, 0)
            await store.scrub()
        assert everything(store) == MODEL
        if (kind, path) == ("deleted", SECOND):  # as an older release leaves it
            assert content(files, path) == good and not store.status().repairs
            await store.close()
        else:
            await assert_repaired(store, files, path, good)

    run(scenario())


async def write_more(files: SimFiles, how: str) -> Model:
    store = await open_store(files, OPTIONS)
    await store.commit([(b"\x20\x00more", b"1"), (next(iter(MODEL)), None)])
    await (store.compact() if how == "compact" else store.flush())
    if how == "write":
        await store.commit([(b"\x20\x00last", b"1")])
    rows = everything(store)
    await store.close()
    return rows


@pytest.mark.parametrize("how", ["flush", "write", "compact", "retire the log"])
def test_a_copy_that_an_older_release_left_behind_is_not_trusted(how: str) -> None:
    async def scenario() -> None:
        files, _, _ = a_store()
        ignored = [SECOND, *named(files, "parity-"), *named(files, "sequence-")]
        left = {path: content(files, path) for path in ignored}
        rows = await write_more(files, how)
        for path in named(files, "parity-") + named(files, "sequence-"):
            files.remove(path)
        for path, data in left.items():
            overwrite(files, path, data)
        if how == "retire the log":
            for path in named(files, "log-") + named(files, "sequence-"):
                files.remove(path)
        damaged = copied(files)
        overwrite(damaged, FIRST, bytes(100))
        before = damaged.paths()
        with pytest.raises(StorageFailed, match="manifest"):
            await open_store(damaged, OPTIONS)
        assert damaged.paths() == before and look(damaged)[0].possible_losses

        store = await open_store(files, OPTIONS)
        assert everything(store) == rows and content(files, SECOND) == content(files, FIRST)
        await store.scrub()
        status = store.status()
        assert not (status.damage or status.repairs or status.sstables_without_parity)
        assert len(named(files, "parity-")) == status.sstables
        await store.close()

    run(scenario())


@pytest.mark.parametrize("how", ["flush", "write", "compact"])
@pytest.mark.parametrize("has_copy", [True, False])
def test_an_older_manifest_deletes_no_sstable(how: str, has_copy: bool) -> None:
    async def scenario() -> None:
        files, _, _ = a_store()
        older = content(files, FIRST)
        rows = await write_more(files, how)
        overwrite(files, FIRST, older)
        if not has_copy:
            files.remove(SECOND)
        sstables = {content(files, path) for path in named(files, "segment-")}
        store = await open_store(files, OPTIONS)
        if has_copy:
            assert everything(store) == rows and store.status().repairs == 1
        assert bool(store.status().damage) != has_copy
        await store.close()
        assert sstables <= {content(files, path) for path in files.paths()}

    run(scenario())


@pytest.mark.tier("medium")
def test_either_manifest_suffices_after_a_power_cut() -> None:
    files, _, _ = a_store()
    rows = run(write_more(files, "compact"))

    async def check() -> int:
        differed = 0
        for crash in files.crashes(3, variants=1):
            if content(crash.files, FIRST) != content(crash.files, SECOND):
                differed += 1
                for path in (FIRST, SECOND):
                    damaged = copied(crash.files)
                    overwrite(damaged, path, b"")
                    store = await open_store(damaged, OPTIONS)
                    assert everything(store) == rows and not store.status().damage, crash.kind
                    await store.close()
        return differed

    assert run(check()) > 10


# --- a stopped store


@pytest.mark.parametrize("kind", DAMAGE)
@pytest.mark.parametrize("name", ["segment-", "parity-", MANIFEST, MANIFEST_COPY])
def test_offline_tools_read_through_damage_and_the_doctor_repairs_it(kind: str, name: str) -> None:
    files, sstable, good = a_store()
    path = named(files, name)[0]
    DAMAGE[kind](files, path, (files.file_size(path) - 1) // PAGE_BYTES * PAGE_BYTES)
    files = copied(files)
    with closing(ReadableRows(files, DIRECTORY, OPTIONS.suffix_bytes)) as exported:
        assert sum(len(keys) for keys, _ in exported.scan(b"", b"\xff")) == len(MODEL)
        assert not exported.losses and not exported.gaps(b"", b"\xff")
    found, findings = look(files)
    assert [(each.check, each.where) for each in findings.reported] == [(REDUNDANCY_CHECK, path)]
    assert rows_of(found) == MODEL and not found.losses
    assert not files.journal, "a check changes nothing"
    assert repair(found)
    found.close()
    found, findings = look(copied(files))
    assert not findings.reported and rows_of(found) == MODEL and content(files, sstable) == good


def test_the_doctor_salvages_only_what_parity_cannot_restore() -> None:
    files, path, _ = a_store()
    for page in (1, 3):
        DAMAGE["zeros"](files, path, page * PAGE_BYTES)
    expected = rows_of(look(files)[0])
    DAMAGE["zeros"](files, path, 6 * PAGE_BYTES)
    found, _ = look(files)
    assert repair(found) and found.losses
    assert rows_of(look(files)[0]) == expected and 0 < len(expected) < len(MODEL)
