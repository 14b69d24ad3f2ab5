"""Tests for automatic snapshots: their schedule, retention and location."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import StorageFailed
from garage_lite.core.workers.runtime.runner import IDLE
from garage_lite.core.workers.snapshots import (
    PRUNED_NAME_PATTERN,
    SNAPSHOTS_KEPT,
    STARTUP_US,
    SnapshotWorker,
    snapshot_name,
    with_jitter,
)
from garage_lite.system import SystemEntropy
from tests.core.disk.lsm.restoring import restore_snapshot
from tests.core.store.world import TestClock
from tests.core.workers.expiration import Memory
from tests.durability.small_disk import small_disk

HOUR_MS = 3_600_000
HOUR_US = HOUR_MS * 1000
KEY, VALUE = b"\x10\x00row", b"value"


class MaximumJitter:
    """An entropy source that always gives an interval the maximum jitter."""

    def token(self, length: int) -> bytes:
        return b"\xff" * length


async def opened(directory: Path, snapshots: Path) -> MetadataStore:
    options = MetadataOptions(
        fsync=False, log_file_bytes=1 << 20, snapshots_directory=str(snapshots)
    )
    store = await MetadataStore.open(
        LocalFiles(), str(directory), TestClock(), SystemEntropy(), options
    )
    store.has_unaccepted_loss = lambda: False
    return store


def names(snapshots: Path) -> list[str]:
    return sorted(path.name for path in snapshots.iterdir()) if snapshots.exists() else []


def test_names_are_in_order_of_time() -> None:
    assert snapshot_name(1_700_000_000_123_456) == "2023-11-14T22-13-20.123456Z"
    moments = [1_700_000_000_000_000 + more for more in (0, 9, 10, 999_999, 1_000_000)]
    assert [snapshot_name(moment) for moment in moments] == sorted(map(snapshot_name, moments))
    assert len(set(map(snapshot_name, moments))) == len(moments)


def test_an_interval_grows_by_up_to_a_fifth() -> None:
    assert [with_jitter(1000, chance) for chance in (0, 255)] == [1000, 1200]


async def test_one_in_every_interval_and_the_last_two_stay(tmp_path: Path) -> None:
    snapshots = tmp_path / "elsewhere"
    store = await opened(tmp_path / "meta", snapshots)
    clock = TestClock()
    worker = SnapshotWorker(store, Memory(), clock, MaximumJitter(), HOUR_MS)
    assert await worker.work() == IDLE and names(snapshots) == []
    clock.us += HOUR_US // 2
    taken = []
    for number in range(4):
        assert await worker.work() == IDLE
        assert await worker.work() == IDLE, "not twice"
        taken.append(names(snapshots)[-1])
        assert len(set(taken)) == number + 1
        assert names(snapshots) == taken[-SNAPSHOTS_KEPT:]
        clock.us += HOUR_US
        assert await worker.work() == IDLE
        assert names(snapshots)[-1] == taken[-1], "an interval and a fifth"
        clock.us += HOUR_US // 5
    assert worker.progress().freeform == ("4 since the start",)
    await store.close()


async def test_a_node_that_is_never_on_for_half_an_interval_takes_them_too(tmp_path: Path) -> None:
    snapshots, rows, clock = tmp_path / "elsewhere", Memory(), TestClock()
    store = await opened(tmp_path / "meta", snapshots)
    days = []
    for day in range(15):
        worker = SnapshotWorker(store, rows, clock, MaximumJitter(), 7 * 24 * HOUR_MS)
        before = names(snapshots)
        clock.us += STARTUP_US
        await worker.work()
        days += [day] * (names(snapshots) != before)
        clock.us += 24 * HOUR_US - STARTUP_US
    assert days == [0, 7, 14]
    await store.close()


async def test_those_of_a_clock_that_was_ahead_displace_no_new_one(tmp_path: Path) -> None:
    snapshots, clock = tmp_path / "elsewhere", TestClock()
    store = await opened(tmp_path / "meta", snapshots)
    for hours in (90_000, 90_001):
        await store.snapshot(snapshot_name(clock.now_us() + hours * HOUR_US))
    worker, taken = SnapshotWorker(store, Memory(), clock, MaximumJitter(), HOUR_MS), []
    for _ in range(2):
        clock.us += 2 * HOUR_US
        await worker.work()
        taken.append(snapshot_name(clock.now_us())[:16])
    assert [name[:16] for name in names(snapshots)] == taken
    await store.close()


async def test_a_failure_is_shown_and_tried_again(tmp_path: Path) -> None:
    """The snapshot directory's path is occupied by a file."""
    snapshots = tmp_path / "elsewhere"
    snapshots.write_text("")
    store = await opened(tmp_path / "meta", snapshots)
    clock = TestClock()
    worker = SnapshotWorker(store, Memory(), clock, MaximumJitter(), HOUR_MS)
    clock.us += HOUR_US // 2
    with pytest.raises(StorageFailed, match=f"could not be made: {snapshots} is a file"):
        await worker.work()
    snapshots.unlink()
    await worker.work()
    assert len(names(snapshots)) == 1
    await store.close()


async def test_a_snapshot_on_another_disk_is_a_whole_copy(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", 16) as disk:
        store = await opened(tmp_path / "meta", disk / "snapshots")
        await store.commit([(KEY, VALUE)])
        await store.flush()
        await store.commit([(KEY + b"2", VALUE)])
        path = await store.snapshot("one")
        assert path == str(disk / "snapshots" / "one")
        assert store.status().sstables == 1
        await store.close()
        restore_snapshot(LocalFiles(), path, str(tmp_path / "restored"), b"r" * 16)
        restored = await opened(tmp_path / "restored", disk / "none")
        assert (restored.get(KEY), restored.get(KEY + b"2")) == (VALUE, VALUE)
        await restored.close()


async def test_strangers_in_the_directory_stay(tmp_path: Path) -> None:
    """Unrelated files in the directory are kept. Partial snapshots from a crash are removed."""
    snapshots = tmp_path / "elsewhere"
    (snapshots / "0-photos").mkdir(parents=True)
    (snapshots / "0-photos" / "cat.jpeg").write_text("miaow")
    (snapshots / "1-empty").mkdir()
    (snapshots / "notes").write_text("")
    (snapshots / "2-half").mkdir()
    (snapshots / "2-half" / "log-0000000000000002").write_text("")
    (snapshots / "2-half" / "manifest.new").write_text("")
    store = await opened(tmp_path / "meta", snapshots)
    for name in ("a", "b", "c"):
        await store.snapshot(name)
    await store.prune_snapshots(2)
    assert names(snapshots) == ["0-photos", "1-empty", "b", "c", "notes"]
    await store.prune_snapshots(0)
    assert names(snapshots) == ["0-photos", "1-empty", "notes"]
    assert (snapshots / "0-photos" / "cat.jpeg").read_text() == "miaow"
    await store.close()


async def test_one_that_was_given_another_name_is_kept_beside_the_last_two(tmp_path: Path) -> None:
    snapshots = tmp_path / "elsewhere"
    store = await opened(tmp_path / "meta", snapshots)
    for kept in ("before-update", "old"):
        shutil.move(await store.snapshot(snapshot_name(0)), snapshots / kept)
    taken = [snapshot_name(number) for number in range(3)]
    for name in taken:
        await store.snapshot(name)
        await store.prune_snapshots(SNAPSHOTS_KEPT, PRUNED_NAME_PATTERN)
    assert names(snapshots) == [*taken[1:], "before-update", "old"]
    await store.close()


async def test_a_start_removes_nothing_but_unfinished_ones(tmp_path: Path) -> None:
    snapshots = tmp_path / "meta" / "snapshots"
    store = await opened(tmp_path / "meta", snapshots)
    whole = Path(await store.snapshot("whole"))
    await store.close()
    shutil.copytree(whole, snapshots / "half")
    (snapshots / "half" / "manifest").unlink()
    (snapshots / "half" / "manifest.copy").unlink()
    (whole / "manifest").unlink()  # One copy is enough.
    (snapshots / "mine" / "photos").mkdir(parents=True)
    (snapshots / "mine" / "notes").write_text("where the key is")
    store = await opened(tmp_path / "meta", snapshots)
    assert names(snapshots) == ["mine", "whole"]
    assert names(snapshots / "mine") == ["notes", "photos"]
    await store.close()
