"""Counts what large transfers cost a spinning disk, with real ext4 and a real browser."""

import itertools
import os
from contextlib import closing

import pytest

from tests.bench.spinning import backup_and_restore, box_on, large_transfers
from tests.bench.spinning_disk import spinning_disk
from tests.durability.power import own_mounts
from tests.support.requirements import require_programs, require_root, unavailable

MIB = 1 << 20


@pytest.fixture
def disk(tmp_path):
    require_root("mount loop devices")
    require_programs("mkfs.ext4")
    if not os.path.exists("/dev/fuse"):
        unavailable("this machine has no FUSE")
    with own_mounts(), spinning_disk(tmp_path / "disk") as found:
        yield found
    (tmp_path / "film").unlink(missing_ok=True)


def test_uploads_flush_rarely_and_a_file_from_the_console_streams(disk, browser, tmp_path):
    size = 768 * MIB
    with box_on(disk, tmp_path / "film", size) as box:
        costs = itertools.islice(large_transfers(box, disk, browser), 4)
        drive, whole, console, from_console = (cost.counts for _, cost in costs)
    assert drive.flushes <= 60 * size / 1e9, drive
    assert console.flushes <= 100 * size / 1e9, console
    assert max(drive.written_bytes, console.written_bytes) <= 1.05 * size
    assert whole.busy_seconds <= 1.5 * size / 120e6, "reads out of order take twice as long"
    assert from_console.busy_seconds <= 1.2 * whole.busy_seconds


def test_a_backup_and_a_restore_seek_rarely(disk, tmp_path):
    """The seeks vary by up to a sixth between runs, so the lower of two counts is checked."""
    size = 256 * MIB
    (again := tmp_path / "again").mkdir()
    backup, restore = (cost.counts for _, cost in backup_and_restore(tmp_path, disk, size))
    with (
        spinning_disk(again / "disk") as other,
        closing(backup_and_restore(again, other, size)) as costs,
    ):
        _, repeated = next(costs)
    seeks = min(backup.seeks, repeated.counts.seeks)
    assert seeks <= 4 * size / (6.5 * MIB), "each pack took eight when it had its own syncs"
    assert restore.written_bytes <= size + 64 * MIB, "only the metadata store adds to it"
