"""Tests for which folders the appliance proposes for data, which it rejects, and why."""

from __future__ import annotations

import pytest

from garage_lite.appliance.data_locations import (
    FREE_BYTES_MIN,
    describe_location,
    probe_location,
    suggest_locations,
)
from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.disk.fs.mounts import Mount, disk_of, parse_mounts
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.system import SystemClock
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimEntropy

MOUNTS = """\
22 28 0:21 / /proc rw,relatime - proc proc rw
28 1 179:2 / / rw,noatime - ext4 /dev/mmcblk0p2 rw
29 28 179:1 / /boot/firmware rw,relatime - vfat /dev/mmcblk0p1 rw
46 28 179:2 /run/netns /run/netns rw shared:1 - ext4 /dev/mmcblk0p2 rw
50 28 8:1 / /mnt/big\\040disk rw,relatime shared:9 - ext4 /dev/sda1 rw
51 28 8:17 / /media/stick rw,relatime - exfat /dev/sdb1 rw
52 28 8:33 / /media/old ro,relatime - ext4 /dev/sdc1 ro
"""


@pytest.fixture
def files() -> SimFiles:
    """Simulate the file system of a Raspberry Pi with two USB disks."""
    found = SimFiles()
    for directory, name, text in (
        ("/proc/self", "mountinfo", MOUNTS),
        ("/sys/block/sda/device", "model", "Samsung T7  \n"),
        ("/sys/block/sdb", "removable", "1\n"),
    ):
        found.make_directory(directory)
        replace_whole(found, directory, name, text.encode())
    return found


def test_mounts_are_those_of_disks_each_once() -> None:
    found = parse_mounts(MOUNTS)
    assert [mount.path for mount in found] == [
        "/", "/boot/firmware", "/media/old", "/media/stick", "/mnt/big disk",
    ]  # fmt: skip
    assert found[0] == Mount("/", "ext4", "mmcblk0", False)
    assert disk_of("/dev/nvme0n1p3") == "nvme0n1" and disk_of("tmpfs") == ""


def test_the_best_comes_first_and_the_unfit_last(files: SimFiles) -> None:
    disk, card, stick = suggest_locations(files, "/var/lib/garage-lite")
    assert (disk.path, disk.kind, disk.model) == ("/mnt/big disk/garage-lite", "disk", "Samsung T7")
    assert (card.path, card.kind) == ("/var/lib/garage-lite/storage", "sd")
    assert (stick.kind, stick.problem, stick.unsafe_file_system) == ("usb", "", "exFAT")
    assert not disk.unsafe_file_system


def test_a_folder_is_tried_and_left_empty(files: SimFiles) -> None:
    place = probe_location(files, "/mnt/big disk/mine", SimEntropy(), SystemClock())
    assert not place.problem and files.names(place.path) == []


@pytest.mark.parametrize(("step_us", "mb", "speed"), [(40_000, 64, 104), (1_000_000, 16, 4)])
def test_how_fast_a_disk_writes(files: SimFiles, step_us: int, mb: int, speed: int) -> None:
    """The speed probe writes at most 64 MiB, and stops early on a slow disk."""

    class SteppingClock(SystemClock):
        looks = -1

        def monotonic_us(self) -> int:
            self.looks += 1
            return self.looks * step_us

    clock = SteppingClock()
    place = probe_location(files, "/mnt/big disk/mine", SimEntropy(), clock)
    assert (clock.looks * 4, place.speed // 1_000_000) == (mb, speed)


def test_folders_that_are_refused(files: SimFiles) -> None:
    files.make_directory("/mnt/big disk/photos")
    replace_whole(files, "/mnt/big disk/photos", "cat.jpeg", b"x")
    assert describe_location(files, "/mnt/big disk/photos").problem == "occupied"
    assert describe_location(files, "/media/old/data").problem == "readonly"
    for name in ("@eaDir", "$RECYCLE.BIN", "System Volume Information"):
        files.make_directory(f"/media/stick/data/{name}")
    assert not probe_location(files, "/media/stick/data", SimEntropy(), SystemClock()).problem
    files.capacity = FREE_BYTES_MIN // 2
    assert describe_location(files, "/mnt/big disk/mine").problem == "small"


def test_a_node_s_own_data_are_recognised(files: SimFiles) -> None:
    key = load_or_create_node_key(files, "/mnt/big disk/garage-lite/meta", SimEntropy())
    place = suggest_locations(files, "/var/lib/garage-lite")[0]
    assert place.existing_node == key.node.hex() and not place.problem
