"""Tests the real disk tools on an image file. No test needs root or touches a device."""

from __future__ import annotations

import json
import re
import struct
import subprocess
from pathlib import Path

import pytest

from garage_lite.privileged.commands import CommandResult, LocalSystem
from garage_lite.privileged.disks import Disks, Owner
from garage_lite.privileged.protocol import Refused
from tests.support.requirements import require_programs

SIZE = 64 * 2**20
DEVICE = "/dev/sda"


class FileDisk(LocalSystem):
    """A host whose only disk is an image file.

    Its services are only recorded. The file system details that lsblk gets from udev are read from
    the image instead.
    """

    def __init__(self, image: Path) -> None:
        super().__init__()
        require_programs("blkid", "mkfs.ext4", "wipefs")
        self.image, self.units = image, dict[str, str]()
        with image.open("wb") as file:
            file.truncate(SIZE)

    def run(self, *words: str, given: str = "", seconds: float = 60) -> CommandResult:
        match words[0]:
            case "lsblk":
                return CommandResult(0, json.dumps({"blockdevices": [self._told()]}), "")
            case "wipefs" | "mkfs.ext4":
                there = [str(self.image) if word == DEVICE else word for word in words]
                assert there != list(words)
                return super().run(*there, given=given, seconds=seconds)
            case "systemctl" | "systemd-run":
                return CommandResult(0, "", "")
        raise Refused("missing", f"{words[0]} is not for tests")

    def _told(self) -> dict[str, object]:
        tags = {"fstype": "TYPE", "label": "LABEL", "uuid": "UUID"}
        return {
            "name": "sda", "type": "disk", "size": SIZE, "model": "File", "serial": None,
            "wwn": None, "tran": "usb", "rm": False, "ro": False, "mountpoints": [None],
            **{name: self.tag(tag) or None for name, tag in tags.items()},
        }  # fmt: skip

    def tag(self, name: str) -> str:
        """Return the value of a blkid tag, read from the image."""
        words = ("blkid", "-p", "-o", "value", "-s", name, str(self.image))
        return super().run(*words).output.strip()

    def is_free(self, device: str) -> bool:
        return device == DEVICE

    def read_start(self, device: str, length: int) -> bytes:
        assert device == DEVICE
        return super().read_start(str(self.image), length)

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        self.units[path] = text


@pytest.fixture
def world(tmp_path: Path) -> FileDisk:
    return FileDisk(tmp_path / "disk")


def test_a_disk_from_empty_to_in_use(world: FileDisk) -> None:
    disks = Disks(world, Owner(1234, 5678))
    (disk,) = disks.all()
    assert (disk.state, disk.size) == ("empty", SIZE)
    disks.format(disk.id, "")
    (disk,) = disks.all()
    assert disk.state == "ours"
    with pytest.raises(Refused, match="not confirmed with its name"):
        disks.format(disk.id, "")
    (unit,) = world.units.values()
    assert f"What=/dev/disk/by-uuid/{world.tag('UUID')}\n" in unit
    asked = ["/sbin/debugfs", "-R", "stat /", str(world.image)]
    root = subprocess.run(asked, capture_output=True, text=True, check=True).stdout
    assert re.search(r"User: +1234 +Group: +5678\b", root), root


def test_partitions_go_with_the_disk(world: FileDisk) -> None:
    disks = Disks(world, Owner(0, 0))
    table = bytearray(512)
    table[446:462] = struct.pack("<4xB3xII", 0x83, 2048, 4096)  # one Linux partition
    table[510:] = b"\x55\xaa"
    with world.image.open("r+b") as file:
        file.write(table)
    (disk,) = disks.all()
    assert disk.state == "full"
    disks.format(disk.id, "sda")
    traces = world.run("wipefs", "--no-act", "--noheadings", DEVICE).output
    assert "ext4" in traces and "dos" not in traces
