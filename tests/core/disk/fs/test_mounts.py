"""Tests for parsing the mounted disks from /proc/self/mountinfo."""

from __future__ import annotations

from garage_lite.core.disk.fs.mounts import Mount, parse_mounts

PLAIN = """\
22 1 254:1 / / rw,relatime - ext4 /dev/vda1 rw
23 22 0:21 / /proc rw - proc proc rw
40 22 8:17 / /mnt/my\\040disk rw - ext4 /dev/sdb1 rw
41 22 8:33 / /media/old ro - ext4 /dev/sdc1 ro
"""
SHUT_IN = """\
22 1 254:1 / / ro,relatime - ext4 /dev/vda1 rw
30 22 254:1 /var/lib/garage-lite /var/lib/garage-lite rw,relatime - ext4 /dev/vda1 rw
41 22 8:33 / /media/old ro - ext4 /dev/sdc1 ro
"""


def test_each_disk_is_there_once() -> None:
    assert parse_mounts(PLAIN) == [
        Mount("/", "ext4", "vda", False),
        Mount("/media/old", "ext4", "sdc", True),
        Mount("/mnt/my disk", "ext4", "sdb", False),
    ]


def test_a_disk_that_is_writable_somewhere_is_no_read_only_disk() -> None:
    """This is how a service sees its disk under systemd's ProtectSystem=strict."""
    assert parse_mounts(SHUT_IN) == [
        Mount("/", "ext4", "vda", False),
        Mount("/media/old", "ext4", "sdc", True),
    ]
