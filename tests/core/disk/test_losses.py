"""Tests of the file that records unaccepted losses."""

from __future__ import annotations

import errno

import pytest

from garage_lite.core.disk.losses import LossRecord, read_losses, record_loss
from garage_lite.core.health.losses import COPY_BYTES, Loss, LossKind, unaccepted
from tests.sim.harness.files import SimFiles

META = "/meta"
PATH = "/meta/losses"
WAL = Loss(LossKind.DAMAGED_WAL, 5, ("log-1: records 3 to 4 are damaged",))
ROWS = Loss(LossKind.ROWS_LOST, 7, (), ("photos/a", "photos/b"), 9)


def empty_disk() -> SimFiles:
    files = SimFiles()
    files.make_directory(META)
    files.sync_directory("/")
    return files


def test_losses_of_one_kind_are_merged() -> None:
    files = empty_disk()
    assert read_losses(files, META) == ()
    for loss in (WAL, ROWS, WAL, Loss(LossKind.ROWS_LOST, 8, ("x",), ("photos/b", "photos/c"))):
        record_loss(files, META, loss)
    names = ("photos/a", "photos/b", "photos/c")
    assert read_losses(files, META) == (WAL, Loss(LossKind.ROWS_LOST, 7, ("x",), names, 9))


def test_a_repair_without_a_loss_holds_nothing_back() -> None:
    files = empty_disk()
    record_loss(files, META, Loss(LossKind.DAMAGED_METADATA, 1))
    record_loss(files, META, Loss(LossKind.REPAIRED, 2), replaces={LossKind.DAMAGED_METADATA})
    assert [loss.kind for loss in read_losses(files, META)] == [LossKind.REPAIRED]
    assert unaccepted(read_losses(files, META)) is None


@pytest.mark.tier("medium")
def test_long_names_are_left_out_but_counted() -> None:
    files = empty_disk()
    names = tuple(f"b/{number}{'é' * 500}\udcff" for number in range(5000))
    for kind in LossKind:
        record_loss(files, META, Loss(kind, 1, names, names))
    assert files.file_size(PATH) == 2 * COPY_BYTES
    assert all(loss.objects and loss.object_count == 5000 for loss in read_losses(files, META))


def test_a_power_cut_leaves_the_old_or_the_new_losses() -> None:
    files = empty_disk()
    record_loss(files, META, WAL)
    files = files.copy()
    record_loss(files, META, ROWS)
    seen = {read_losses(crash.files, META) for crash in files.crashes(seed=1, variants=8)}
    assert seen == {(WAL,), (WAL, ROWS)}


@pytest.mark.parametrize("first", [0, COPY_BYTES])
async def test_a_damaged_copy_is_restored_from_the_other(first: int) -> None:
    files = empty_disk()
    record_loss(files, META, WAL)
    files.rot(PATH, first + 30)
    assert (await LossRecord.load(files, META, 9)).open == (WAL,)
    files.rot(PATH, COPY_BYTES - first + 30)
    assert read_losses(files, META) == (WAL,)


async def test_an_unreadable_file_is_a_loss_until_it_is_accepted() -> None:
    files = empty_disk()
    await LossRecord.load(files, META, 1)
    files.rot(PATH, 21)
    files.spoil(PATH, COPY_BYTES)
    for _ in range(2):
        record = await LossRecord.load(files, META, 9)
        assert record.has_metadata_loss
        assert [(loss.kind, loss.at_ms) for loss in record.open] == [
            (LossKind.UNREADABLE_RECORD, 9)
        ]
    await record.change(lambda _: ())
    assert read_losses(files, META) == ()


async def test_a_full_disk_takes_a_loss() -> None:
    files = empty_disk()
    record = await LossRecord.load(files, META, 1)
    files.capacity = files.used_bytes()
    await record.record(ROWS)
    assert read_losses(files, META) == (ROWS,)


async def test_a_refused_write_is_made_up_for() -> None:
    files = empty_disk()
    record = await LossRecord.load(files, META, 1)
    files.fail_nth(0, errno.ENOSPC, forever=True, only="write")
    await record.record(WAL)
    assert (record.unaccepted, record.is_saved) == (WAL, False)
    files.fail_if(None)
    await record.save()
    assert read_losses(files, META) == (WAL,)
