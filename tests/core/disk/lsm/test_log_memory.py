"""A running node reads whole WAL files for each backup, and must not keep them resident."""

import os
from pathlib import Path

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.doctor import Thoroughness, examine
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.findings import Findings
from garage_lite.core.lsm import wal
from garage_lite.system import SystemEntropy
from tests.core.store.world import TestClock

KEY, LAST_VALUE = b"\x10\x00row", b"the last value"
RESIDENT_KIB_MAX = 4096
"""The kernel may map the page cache in units of 2 MiB, and a record can lie in two of them."""


async def opened(directory):
    options = MetadataOptions(fsync=False)
    return await MetadataStore.open(
        LocalFiles(), str(directory), TestClock(), SystemEntropy(), options
    )


async def with_long_log(directory):
    """Return a store with one row, whose earlier values take 12 MB of one WAL file."""
    store = await opened(directory)
    for _ in range(120):
        await store.commit([(KEY, os.urandom(100_000))])
    await store.commit([(KEY, LAST_VALUE)])
    return store


def append_zeros_to_log(directory, count):
    (log,) = Path(directory).glob("log-*")
    with log.open("ab") as file:
        file.write(bytes(count))


def mapped_kib(directory):
    total, is_counted = 0, False
    with open("/proc/self/smaps") as lines:
        for line in lines:
            name, value, *rest = line.split()
            if not name.endswith(":"):
                is_counted = rest[-1].startswith(str(directory))
            elif name == "Rss:" and is_counted:
                total += int(value)
    return total


@pytest.fixture
def samples(tmp_path, monkeypatch):
    """The resident KiB of the test's mapped files, each time a reader has ended a run of records
    or has searched the rest of its file."""
    found, search = [], wal.WalReader._later_batch

    def measured_search(reader, bad):
        found.append(mapped_kib(tmp_path))
        offset = search(reader, bad)
        found.append(mapped_kib(tmp_path))
        return offset

    monkeypatch.setattr(wal.WalReader, "_later_batch", measured_search)
    return found


async def test_a_snapshot_is_verified_and_opened_with_little_of_its_log_resident(tmp_path, samples):
    store = await with_long_log(tmp_path / "meta")
    path = await store.snapshot("copy", for_backup=True)
    await store.close()
    assert 0 < max(samples) <= RESIDENT_KIB_MAX

    samples.clear()
    copy = await opened(path)
    assert copy.get(KEY) == LAST_VALUE
    await copy.close()
    assert 0 < max(samples) <= RESIDENT_KIB_MAX


async def test_a_backup_examines_its_snapshot_with_little_of_the_log_resident(tmp_path, samples):
    store = await with_long_log(tmp_path / "meta")
    path = await store.snapshot("copy", for_backup=True)
    await store.close()

    samples.clear()
    rows = examine(LocalFiles(), path, {}, bytes(16), Findings(), check=Thoroughness.FOOTERS)
    assert rows.get(KEY) == LAST_VALUE
    rows.close()
    assert 0 < max(samples) <= RESIDENT_KIB_MAX


async def test_the_unwritten_rest_of_a_log_does_not_stay_resident(tmp_path, samples):
    store = await opened(tmp_path / "meta")
    await store.commit([(KEY, LAST_VALUE)])
    path = await store.snapshot("copy", for_backup=True)
    await store.close()
    append_zeros_to_log(path, 12_000_000)

    samples.clear()
    copy = await opened(path)
    assert copy.get(KEY) == LAST_VALUE
    await copy.close()
    assert 0 < max(samples) <= RESIDENT_KIB_MAX
