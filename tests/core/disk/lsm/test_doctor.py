"""Tests for the doctor on metadata after a power failure or bit rot.

A power failure damages nothing, so the doctor must find nothing and change nothing. After real
damage, every row that was readable before a repair must be readable after it. A second repair must
find nothing to do, and a repair that is interrupted at any point can be restarted.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.disk.lsm.recovery import MANIFEST, QUARANTINE_DIRECTORY
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.errors import DamagedRow, DataDirError, StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.lsm.doctor import LostRange, block_at
from garage_lite.core.lsm.sstable import BLOCK_BYTES
from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.core.ports import OpenMode
from tests.core.disk.lsm.crash_workloads import Step, histories, random_key, random_rows, workload
from tests.core.disk.lsm.examination import LOG, NEW_ID, SEGMENT, copied, look, rows_of, truncate
from tests.core.disk.lsm.metadata_world import (
    DIRECTORY,
    SMALL,
    SUFFIXED,
    Model,
    everything,
    open_store,
    remove_redundancy,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

KEYS = [
    bytes((table, 0)) + b"key-%03dtail" % number
    for table in (SUFFIXED, 0x20)
    for number in range(150)
]


@pytest.mark.tier("simulated-disks")
@pytest.mark.parametrize("seed", range(3))
def test_a_power_cut_at_any_moment_leaves_nothing_to_repair(seed: int) -> None:
    files = SimFiles()
    steps: list[Step] = []
    run(workload(files, random.Random(seed), steps, 120), seed)
    states = histories(steps)
    checked = 0
    for crash in files.crashes(seed, variants=1):
        if not crash.files.exists(DIRECTORY):
            continue
        found, findings = look(crash.files)
        assert findings.sound, (crash.kind, findings.reported)
        least = max([mark for mark in crash.marks if isinstance(mark, int)], default=0)
        assert rows_of(found) in states[least:], crash.kind
        assert repair(found) == [] and not crash.files.journal, crash.kind
        found.close()
        checked += 1
    assert checked > 1200


def a_store(seed: int = 1, records: int = 90) -> SimFiles:
    """Return the files of a closed store that has several runs and some rows in its WAL.

    It has no redundancy, like one of an older release. test_parity.py covers the other case.
    """

    async def write() -> None:
        chance = random.Random(seed)
        store = await open_store(files)
        for number in range(records):
            await store.room()
            await store.commit(random_rows(chance))
            if number == records // 2:
                await store.drop_range(*sorted((random_key(chance), random_key(chance))))
        await store.close()

    files = SimFiles()
    run(write(), seed)
    remove_redundancy(files)
    return files.crash(random.Random(0), 1.0)


Answers = dict[bytes, bytes | None]


def answers(files: SimFiles) -> Answers | None:
    """Return the result of `get` for every readable key, or None if the store does not open."""

    async def ask() -> Answers | None:
        try:
            store = await open_store(files)
        except StorageFailed, DataDirError:
            return None
        found: Answers = {}
        for key in KEYS:
            try:
                found[key] = store.get(key)
            except DamagedRow:
                continue
        await store.close()
        return found

    return run(ask())


def check_repair(files: SimFiles) -> tuple[list[str], Findings]:
    """Repair the store, and assert that no readable row is lost and nothing is left to repair."""
    before = answers(copied(files))
    paths = set(files.paths())
    contents = [bytes(files.disk.file(path).content) for path in paths if "manifest" not in path]
    found, findings = look(files)
    told = repair(found)
    found.close()
    assert bool(told) != findings.sound, findings.reported
    left = {bytes(files.disk.file(path).content) for path in files.paths()}
    assert all(content in left for content in contents), "nothing is deleted nor written over"
    again, second = look(files)
    assert second.sound and repair(again) == [], second.reported
    rows = rows_of(again)
    again.close()
    after = answers(files)
    assert after is not None and len(after) == len(KEYS)
    assert {key: value for key, value in after.items() if value is not None} == rows
    for key, value in (before or {}).items():
        assert after[key] == value
    return told, findings


STORE = a_store()
FILES = [path for path in STORE.paths() if "spare" not in path and "sequence" not in path]


@pytest.mark.tier("medium")
@given(st.sampled_from(FILES), st.integers(0, 1 << 20), st.integers(0, 7), st.integers(0, 2))
def test_flipped_bits_are_found_and_repaired(path: str, byte: int, bit: int, more: int) -> None:
    files = copied(STORE)
    size = files.file_size(path)
    for step in range(more + 1):
        files.rot(path, (byte + 61 * step) % size, bit)
    check_repair(files)


@pytest.mark.tier("medium")
@given(st.lists(st.tuples(st.sampled_from(FILES), st.integers(0, 1 << 20)), max_size=3))
def test_what_bad_sectors_leave_is_found_and_repaired(sectors: list[tuple[str, int]]) -> None:
    files = copied(STORE)
    for path, byte in sectors:
        files.spoil(path, byte % files.file_size(path))
    check_repair(files)


@pytest.mark.tier("medium")
@given(st.lists(st.tuples(st.sampled_from(FILES), st.integers(0, 1 << 20)), max_size=5))
def test_torn_files_are_found_and_repaired(tears: list[tuple[str, int]]) -> None:
    files = copied(STORE)
    for path, place in tears:
        if MANIFEST not in path:
            inode = files.disk.file(path)
            del inode.content[place % max(1, len(inode.content)) :]
            inode.durable = inode.content.copy()
    check_repair(files)


@pytest.mark.parametrize("path", FILES)
def test_any_missing_file_leaves_the_rest(path: str) -> None:
    files = copied(STORE)
    files.remove(path)
    found, findings = look(files)
    assert MANIFEST not in path or not findings.sound
    repair(found)
    found.close()
    assert answers(files) is not None


@pytest.mark.tier("medium")
def test_every_flip_of_a_bit_of_the_manifest_is_undone() -> None:
    path = f"{DIRECTORY}/{MANIFEST}"
    before = answers(copied(STORE))
    for byte in range(0, STORE.file_size(path), 3):
        files = copied(STORE)
        files.rot(path, byte, byte % 8)
        found, findings = look(files)
        assert not findings.sound
        repair(found)
        found.close()
        assert answers(files) == before
        kept = [
            bytes(files.disk.file(p).content) for p in files.paths() if QUARANTINE_DIRECTORY in p
        ]
        assert kept and not look(files)[0].manifest.damage, "nothing was lost"


def test_a_lost_manifest_is_made_again_from_segments_and_log() -> None:
    files = copied(STORE)
    before = answers(copied(files))
    files.remove(f"{DIRECTORY}/{MANIFEST}")
    found, findings = look(files)
    assert [finding.check for finding in findings.reported] == ["manifest"]
    repair(found)
    found.close()
    after = answers(files)
    assert before is not None and after is not None
    live = {key for key, value in before.items() if value is not None}
    assert live <= {key for key, value in after.items() if value is not None}
    again, _ = look(files)
    assert again.manifest.store_id == NEW_ID and "order" in again.manifest.damage[0]


def test_a_repair_that_lost_rows_is_told_to_the_node() -> None:
    files = copied(STORE)
    path = next(path for path in FILES if SEGMENT in path)
    files.rot(path, 40)
    told, findings = check_repair(files)
    assert any("rows are lost" in finding.text for finding in findings.reported)

    async def damage() -> tuple[str, ...]:
        store = await open_store(files)
        lines = store.status().damage
        await store.close()
        return lines

    assert any("rows are lost" in line for line in run(damage()))
    assert any(QUARANTINE_DIRECTORY in line for line in told)


@pytest.mark.tier("simulated-disks")
def test_a_repair_cut_at_any_point_can_be_begun_again() -> None:
    damaged = copied(STORE)
    for part in (SEGMENT, LOG):
        path = [path for path in FILES if part in path][-1]
        damaged.rot(path, 60)
    before = answers(copied(damaged))
    assert before is not None
    files = copied(damaged)
    found, _ = look(files)
    assert repair(found)
    found.close()
    cuts = 0
    for crash in files.crashes(7, variants=2):
        check_repair(crash.files)
        after = answers(crash.files)
        assert after is not None and before.items() <= after.items(), crash.kind
        cuts += 1
    assert cuts > 30


def test_a_directory_of_something_else_is_refused() -> None:
    files = SimFiles()
    files.make_directory(DIRECTORY)
    found, findings = look(files)
    assert findings.sound and repair(found) == []
    files.make_directory(f"{DIRECTORY}/holiday")
    with pytest.raises(DataDirError, match="no metadata"):
        look(files)
    with pytest.raises(StorageFailed):
        look(files, "/nowhere")


def test_rows_written_by_a_repair_are_the_newest() -> None:
    files = copied(STORE)
    found, _ = look(files)
    assert repair(found, lambda _, new: new.add([(KEYS[0], b"from the repair")]))
    found.close()
    after = answers(files)
    assert after is not None and after[KEYS[0]] == b"from the repair"

    async def write() -> bytes | None:
        store = await open_store(files, replace(SMALL, fan_in=3))
        await store.commit([(KEYS[0], b"later")])
        await asyncio.sleep(0)
        value = store.get(KEYS[0])
        await store.close()
        return value

    assert run(write()) == b"later"
    again = answers(files)
    assert again is not None and again[KEYS[0]] == b"later"


def test_everything_is_read_as_the_store_reads_it() -> None:
    found, findings = look(copied(STORE))

    async def stored() -> Model:
        store = await open_store(copied(STORE))
        rows = everything(store)
        await store.close()
        return rows

    assert findings.sound and rows_of(found) == run(stored())
    assert all(found.get(key) == rows_of(found).get(key) for key in KEYS[:20])
    found.close()


@pytest.mark.parametrize("size", [100, PAGE_BYTES, 2 * PAGE_BYTES - 1])
def test_a_truncated_newest_log_is_damage(size: int) -> None:
    async def write() -> None:
        store = await open_store(files)
        await store.commit([(KEYS[0], random.Random(0).randbytes(PAGE_BYTES + 500))])
        await store.close()

    files = SimFiles()
    run(write())
    log = max(path for path in files.paths() if "/log-" in path)
    spare = files.open(f"{DIRECTORY}/spare-{0xFFFF:016x}", OpenMode.CREATE)
    spare.write_at(0, [bytes(files.file_size(log))])
    spare.close()
    truncate(files, log, size)
    _, findings = check_repair(files)
    assert any("truncated" in each.text for each in findings.reported) and not findings.sound


def test_a_missing_log_gets_a_warning() -> None:
    files = a_store()
    for path in [path for path in files.paths() if "/log-" in path or "/sequence-" in path]:
        files.remove(path)
    found, _ = look(files)
    assert found.warnings == [f"{DIRECTORY}: it has no log file"]
    found.close()


def test_the_rows_behind_the_last_block_of_a_truncated_sstable_are_unknown() -> None:
    async def write() -> None:
        store = await open_store(files)
        for key in KEYS[:30]:
            await store.room()
            await store.commit([(key, random.Random(key).randbytes(BLOCK_BYTES // 8))])
        await store.compact()
        await store.close()

    files = SimFiles()
    run(write())
    remove_redundancy(files)
    found, _ = look(files)
    found.close()
    entry = max(found.manifest.sstables, key=lambda each: each.rows)
    path = f"{DIRECTORY}/segment-{entry.number:016x}"
    first = block_at(memoryview(bytes(files.disk.file(path).content)), 0)
    assert first is not None and first.keys[-1] < entry.last
    truncate(files, path, first.end)
    found, _ = look(files)
    assert found.gaps == {entry.number: [LostRange(first.keys[-1], None)]}
    found.close()
