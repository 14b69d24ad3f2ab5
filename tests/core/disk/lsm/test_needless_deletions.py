"""Tests that the memtable forgets a deletion only if it hides no older row."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.sstable_files import SSTableSet
from garage_lite.core.errors import DamagedRow
from garage_lite.core.lsm.memtable import Memtable
from tests.core.disk.lsm.metadata_world import check_reads, open_store
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

KEY, SIBLING = b"\x10name0001", b"\x10name0002"


def deletions(store):
    batches = store.scan_with_deletions(b"", b"\xff")
    return [k for batch in batches for k, v in zip(*batch, strict=True) if v is None]


@pytest.mark.parametrize("one_write", [False, True])
@pytest.mark.parametrize("flushed", [KEY, SIBLING])
def test_a_deletion_stays_only_above_a_flushed_copy_of_its_row(flushed, one_write):
    async def scenario():
        files = SimFiles()
        store = await open_store(files)
        await store.commit([(flushed, b"old")])
        await store.flush()
        written = store.commit([(KEY, b"new")])
        if not one_write:
            await written
        await store.commit([(KEY, None)])
        for _ in ("before the restart", "after it"):
            assert deletions(store) == ([KEY] if flushed == KEY else [])
            check_reads(store, {} if flushed == KEY else {SIBLING: b"old"}, absent=[KEY])
            await store.close()
            store = await open_store(files)
        await store.close()

    run(scenario(), 0)


def test_a_deletion_stays_above_a_damaged_sstable():
    async def scenario():
        store = await open_store(SimFiles())
        await store.commit([(KEY, b"new")])
        with patch.object(SSTableSet, "get", side_effect=DamagedRow):
            await store.commit([(KEY, None)])
        assert deletions(store) == [KEY]
        await store.close()

    run(scenario(), 0)


def test_a_deletion_stays_above_the_frozen_memtable_and_a_live_row_always_stays():
    memtables = Memtables(Memtable())
    memtables.active.update({KEY: b"old"}, 1)
    memtables.freeze(1)
    memtables.active.update({KEY: None, SIBLING: b"", b"\x10gone0001": None}, 1)
    memtables.remove_needless_deletions([KEY, SIBLING, b"\x10gone0001", b"none"], lambda _: False)
    assert memtables.active.rows == {KEY: None, SIBLING: b""}
    assert memtables.active.keys() == [KEY, SIBLING]
