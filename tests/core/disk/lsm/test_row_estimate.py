"""Tests that row estimates are exact in memtables, approximate in SSTables, and never negative."""

from __future__ import annotations

from pathlib import Path

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.stats import CommitTimes
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.system import SystemClock, SystemEntropy


def rows(table: int, count: int) -> list[tuple[bytes, bytes | None]]:
    return [(bytes((table,)) + f"{number:06}".encode(), b"value") for number in range(count)]


async def test_rows_are_estimated_by_table_wherever_they_are(tmp_path: Path) -> None:
    directory = str(tmp_path / "meta")
    store = await MetadataStore.open(LocalFiles(), directory, SystemClock(), SystemEntropy())
    wanted = {0x01: 3, 0x10: 5000, 0x14: 7, 0x20: 2500}
    for table, count in wanted.items():
        await store.commit(rows(table, count))
    assert store.status().rows_by_table == wanted, "in memory it is exact"
    before = store.status().compacted_bytes
    await store.flush()
    found = store.status()
    assert set(found.rows_by_table) == set(wanted)
    for table, count in wanted.items():
        assert abs(found.rows_by_table[table] - count) <= 32, "but for a block's rows"
    assert found.rows == sum(wanted.values())
    assert found.compacted_bytes == before + found.sstable_bytes
    await store.commit([(b"\xff\xff", b"")])
    assert store.status().rows_by_table[0xFF] == 1
    assert store.commits.records == store.commits.times.count() == 6
    await store.close()


def test_commit_times_tell_of_all_writes_and_of_the_last() -> None:
    commits = CommitTimes()
    assert (commits.percentile_us(50), commits.records_per_write) == (0, 0)
    for number in range(1000):
        commits.written(number, 2)
    assert commits.records == 2000 and commits.times.count() == 1000
    assert commits.percentile_us(50) == 488 + 256 and commits.records_per_write == 2
