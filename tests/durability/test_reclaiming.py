"""Tests reclaiming and conversion on real disks that fill up or lose power, with defaults."""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
from functools import partial

import pytest

from garage_lite.core.block.space import is_low
from garage_lite.core.disk.pack.compaction import RESERVE_MIB
from tests.durability.crashes import start_with_bucket
from tests.durability.large_objects import BUCKET, MIB, Work, check, delete, putting
from tests.durability.power import cut_power, disk
from tests.durability.small_disk import fill_up, free_bytes, fuse_disk, small_disk
from tests.release.nodes import program
from tests.release.released_code import extract_release
from tests.support import process
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs
from tests.support.stored_blocks import pack_bytes, pack_files, single_files
from tests.support.waiting import until

DISK_MIB = 128
SMALL_BYTES = 8000
PROMISED_SECONDS = 60
"""A refused client is told that the space of deleted objects is usable within a minute."""
CUTS = 3


def names(prefix):
    return (f"{prefix}/{number:05}" for number in itertools.count())


def is_compact(node, live_bytes):
    """One whole pack is allowed on top, but that would be more than these disks hold."""
    return pack_bytes(node.directory / "data") <= 1.25 * live_bytes + MIB / 4


def check_all(node, key, *objects):
    with node.s3_client(key) as client:
        check(client, *objects)


@contextlib.contextmanager
def node_on(kind, tmp_path):
    """Provide a stopped node. On exFAT, which has no holes, are only the blocks."""
    root = tmp_path / "disk"
    with contextlib.ExitStack() as stack:
        if kind == "tmpfs":
            stack.enter_context(small_disk(root, DISK_MIB))
        elif kind == "ext4":
            stack.enter_context(disk(tmp_path / "disk.img", root, DISK_MIB))
        else:
            root.mkdir()
            stack.enter_context(fuse_disk(tmp_path / "disk.img", root / "data", DISK_MIB))
        node = NodeProcess(root)
        node.log = tmp_path / "log"
        stack.callback(node.kill)
        yield node


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("kind", "size"),
    [*itertools.product(["tmpfs", "ext4"], [SMALL_BYTES, 1_500_000]), ("exfat", SMALL_BYTES)],
)
def test_deletes_make_room_on_a_full_disk(tmp_path, kind, size):
    with node_on(kind, tmp_path) as node:
        key = start_with_bucket(node, BUCKET)
        count = max(8 * MIB // size, 15)
        stored = Work(node, key, itertools.islice(names("old"), count), putting(size)).wait()
        assert len(stored) == count
        ballast = node.directory / "data" / "ballast"
        fill_up(ballast)
        if kind == "exfat":
            # Without holes, compaction needs the 1% that the node itself always leaves free.
            os.truncate(ballast, ballast.stat().st_size - shutil.disk_usage(ballast).total // 101)
        assert not Work(node, key, ["refused"], putting(size)).wait()

        kept = sorted(stored)[::3]
        gone = sorted(set(stored) - set(kept))
        assert len(Work(node, key, gone, delete).wait()) == len(gone)
        with node.s3_client(key) as client:
            until(
                lambda: putting(size)(client, "again"),
                PROMISED_SECONDS,
                pause=0.2,
                log=node.log_tail,
            )
        kept.append("again")
        until(lambda: is_compact(node, len(kept) * size), pause=0.2, log=node.log_tail)
        check_all(node, key, kept, size, gone[:50])


@contextlib.contextmanager
def node_with_disk(kind, tmp_path, *, with_metadata):
    """Provide a stopped node with its blocks on a disk of the least size that XFS accepts."""
    require_programs(f"mkfs.{kind}")
    root = tmp_path / "node"
    if not with_metadata:
        root.mkdir()
    with disk(tmp_path / "disk.img", root if with_metadata else root / "data", 300, kind):
        node = NodeProcess(root)
        node.log = tmp_path / "log"
        with node:
            yield node


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("kind", "size", "every", "with_metadata"),
    [
        ("xfs", 200_000, 2, True),
        ("btrfs", 200_000, 2, True),
        ("btrfs", 5_500_000, 2, False),
        ("btrfs", SMALL_BYTES, 2, True),
        ("btrfs", 20_000, 10, False),
    ],
)
def test_deleting_part_of_each_pack_frees_a_full_disk(tmp_path, kind, size, every, with_metadata):
    """The file system's own count decides. On btrfs, `du` falls even if a hole frees nothing."""
    with node_with_disk(kind, tmp_path, with_metadata=with_metadata) as node:
        data, key = node.directory / "data", start_with_bucket(node, BUCKET)
        count = min(48 * MIB // size, 1600) + 2
        stored = sorted(
            Work(node, key, itertools.islice(names("old"), count), putting(size)).wait()
        )
        assert len(stored) == count
        until(
            lambda: kind != "btrfs" or (data / "packs" / "reserve").exists(),
            pause=0.2,
            log=node.log_tail,
        )
        fill_up(data / "ballast")
        assert not Work(node, key, ["refused"], putting(size)).wait()
        before = free_bytes(data)

        gone = stored[::every]
        assert len(Work(node, key, gone, delete).wait()) == len(gone)

        def freed_bytes():
            reserve = data / "packs" / "reserve"
            lent = RESERVE_MIB * MIB * (kind == "btrfs" and not reserve.exists())
            return free_bytes(data) - before - lent

        until(
            lambda: freed_bytes() >= 0.7 * size * len(gone),
            PROMISED_SECONDS,
            pause=0.2,
            log=node.log_tail,
        )
        with node.s3_client(key) as client:
            until(
                lambda: putting(size)(client, "again"),
                PROMISED_SECONDS,
                pause=0.2,
                log=node.log_tail,
            )
        check_all(node, key, sorted({*stored, "again"} - {*gone})[::5], size, gone[:20])


def test_deletes_work_on_btrfs_that_another_program_keeps_full(tmp_path):
    """The log's preallocated pages are of no use there, because every write needs new space."""
    with node_with_disk("btrfs", tmp_path, with_metadata=True) as node:
        key = start_with_bucket(node, BUCKET)
        stored = sorted(Work(node, key, itertools.islice(names("old"), 6), putting(200_000)).wait())
        until(
            lambda: len([*node.directory.glob("meta/metalog/spare-*")]) == 2,
            pause=0.2,
            log=node.log_tail,
        )
        for name in stored[:2]:
            for _ in range(2):
                fill_up(node.directory / "ballast")
                os.sync()
            with node.s3_client(key) as client:
                assert delete(client, name), node.log_tail()
        check_all(node, key, stored[2:], 200_000, stored[:2])


def has_moved_records(pack, size):
    """Return whether compaction has cut a step off a pack of `size` bytes, or has removed it."""
    try:
        return pack.stat().st_size < size - MIB
    except FileNotFoundError:
        return True


@pytest.mark.timeout(600)
def test_power_cuts_while_space_is_reclaimed(tmp_path):
    """The first cut follows the first hole, and the others each follow a step of compaction."""
    large = 200_000
    with disk(tmp_path / "disk.img", tmp_path / "disk", DISK_MIB) as power:
        node = NodeProcess(power.directory)
        node.log = tmp_path / "log"
        data = node.directory / "data"
        with node:
            key = start_with_bucket(node, BUCKET)
            works = {
                size: Work(node, key, itertools.islice(names(size), count), putting(size))
                for size, count in ((SMALL_BYTES, 400), (large, 100))
            }
            stored = {size: sorted(work.wait()) for size, work in works.items()}
            (first,) = pack_files(data)
            assert is_low(free_bytes(data), DISK_MIB * MIB), "or deleted blocks stay ten minutes"
            os.sync()
            kept = {size: some[::5] for size, some in stored.items()}
            gone = [name for size in stored for name in stored[size] if name not in kept[size]]
            assert len(Work(node, key, gone, delete).wait()) == len(gone)

            allocated = pack_bytes(data)
            until(lambda: pack_bytes(data) < allocated, pause=0.001, log=node.log_tail)
            cut_power(node, power)
            cuts_in_compaction = 0
            while first.exists() and cuts_in_compaction < CUTS:
                size = first.stat().st_size
                node.launch()
                until(partial(has_moved_records, first, size), pause=0.001, log=node.log_tail)
                cut_power(node, power)
                cuts_in_compaction += first.exists()
            assert cuts_in_compaction
            node.start()
            until(
                lambda: is_compact(node, sum(size * len(kept[size]) for size in kept)),
                pause=0.2,
                log=node.log_tail,
            )
            for size, some in kept.items():
                check_all(node, key, some, size, gone[::20])


@pytest.mark.timeout(600)
def test_power_cuts_while_single_files_are_converted(tmp_path):
    released_tree = extract_release("1225d80", tmp_path)  # the release with data format 1
    with disk(tmp_path / "disk.img", tmp_path / "disk", 2 * DISK_MIB) as power:
        node = NodeProcess(power.directory)
        node.log = tmp_path / "log"
        data = node.directory / "data"
        with node:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(process, "PROGRAM", program(released_tree))
                key = start_with_bucket(node, BUCKET)
                stored = {
                    size: Work(
                        node, key, itertools.islice(names(size), count), putting(size)
                    ).wait()
                    for size, count in ((SMALL_BYTES, 300), (1_500_000, 20))
                }
                node.stop()
            os.sync()
            assert len(single_files(data)) == 340 and not pack_files(data)
            cuts_in_conversion = 0
            while (left := single_files(data)) and cuts_in_conversion < CUTS:
                node.launch()
                # Files are converted in this order. Each cut comes at another point of a step.
                watched = left[min(10 + 20 * cuts_in_conversion, len(left) - 1)]
                until(lambda path=watched: not path.exists(), pause=0.001, log=node.log_tail)
                cut_power(node, power)
                cuts_in_conversion += bool(single_files(data))
            assert cuts_in_conversion
            node.start()
            until(lambda: not single_files(data), pause=0.2, log=node.log_tail)
            until(
                lambda: is_compact(node, sum(size * len(stored[size]) for size in stored)),
                pause=0.2,
                log=node.log_tail,
            )
            for size, some in stored.items():
                check_all(node, key, some, size)
