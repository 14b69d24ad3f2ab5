"""Lists the machine's mounted file systems and their disks, as Linux reports them.

The information comes from /proc/self/mountinfo and /sys/block, which need no privileges. The module
makes no decisions.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final

from garage_lite.core.health.file_systems import Risk, risk_of
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode

_DISK_FILE_SYSTEMS: Final = frozenset(
    {
        "btrfs",
        "exfat",
        "ext2",
        "ext3",
        "ext4",
        "f2fs",
        "fuseblk",
        "jfs",
        "ntfs3",
        "vfat",
        "xfs",
        "zfs",
    }
)
MEMORY: Final = "memory"
_IN_MEMORY: Final = re.compile(r"z?ram\d+")
_NO_HARD_DISK: Final = re.compile(r"SSD|NVMe|Flash|SanDisk|QEMU|VBOX|Virtual", re.I)
_LOOPS_MAX: Final = 3
"""An image can be mounted over its own folder, and then seems to hold itself."""
_SMALL_READ: Final = 4096
_OCTAL: Final = re.compile(r"\\([0-7]{3})")


@dataclass(frozen=True, slots=True)
class Mount:
    """A mounted file system."""

    path: str
    file_system: str
    device: str
    """Name of the disk under /sys/block, without the partition; "" if it has no entry there."""
    read_only: bool
    """True only if every mount of the device is read-only. A service sandboxed by systemd sees its
    disk as read-only except for a few directories."""


def parse_mounts(text: str) -> list[Mount]:
    """Parse mountinfo (see proc(5)) and return the disk-backed mounts, each device once at its
    shortest path."""
    found: dict[str, Mount] = {}
    for line in text.splitlines():
        before, dash, after = line.partition(" - ")
        fields, source = before.split(), after.split()
        if not dash or len(fields) < 6 or len(source) < 2 or source[0] not in _DISK_FILE_SYSTEMS:
            continue
        path = _unescaped(fields[4])
        read_only = "ro" in fields[5].split(",")
        mount = Mount(path, source[0], disk_of(source[1]), read_only)
        known = found.get(fields[2])
        if known is not None:
            shortest = min(mount, known, key=lambda each: len(each.path))
            mount = replace(shortest, read_only=mount.read_only and known.read_only)
        found[fields[2]] = mount
    return sorted(found.values(), key=lambda mount: mount.path)


def _unescaped(path: str) -> str:
    return _OCTAL.sub(lambda match: chr(int(match[1], 8)), path)


def file_system_of(files: Files, path: str) -> tuple[str, list[str]]:
    """Return the type and options of the mount that holds a path without links. The type is "" if
    the system does not report it. An ext4 without a journal has the extra option `nojournal`."""
    device, _, (kind, _, listed) = _mount_of(files, path, _device_number(files, path))
    options = listed.split(",")
    if kind == "ext4" and _lacks_journal(files, device):
        options.append("nojournal")
    return kind, options


def mount_point(files: Files, path: str) -> str:
    """Return the mount point above a path without links, or "/" if unknown. No disk is asked."""
    return _mount_of(files, path, None)[1]


def _mount_of(files: Files, path: str, number: int | None) -> tuple[str, str, list[str]]:
    """Return the MAJOR:MINOR of a path without links, its mount point, and its mount's type, source
    and options. `number` is that of its file system, if known."""
    device = f"{number >> 8 & 0xFFF}:{number & 0xFF | number >> 12 & 0xFFF00}" if number else ""
    best, found = (False, 0), (device, "/", ["", "", ""])
    for line in _text(files, "/proc/self/mountinfo", MIB).splitlines():
        before, _, after = line.partition(" - ")
        fields, source = before.split(), after.split(" ")
        if len(fields) < 6 or len(source) < 3:
            continue
        point = _unescaped(fields[4]).rstrip("/") + "/"
        # The device tells a mount from one that it hides. A btrfs subvolume has its own number.
        rank = (fields[2] == device, len(point) * f"{path}/".startswith(point))
        if any(rank) and rank >= best:
            best, found = rank, (device or fields[2], point[:-1] or "/", source[:3])
    return found


def drives_holding(files: Files, path: str) -> list[str]:
    """Return the names of all whole disks below a path without links, through partitions, LVM,
    dm-crypt, md and btrfs. There are none for a network file system or ZFS."""
    device, _, (kind, source, _) = _mount_of(files, path, _device_number(files, path))
    return _drives_of(files, device, kind, source)


def storage_of(files: Files, path: str, number: int | None = None, depth: int = 0) -> set[str]:
    """Return names for all that a path depends on: its file system, its ZFS pool and
    its drives, also those below a loop device, or MEMORY. Paths with a common name fail together.

    `number` is that of its file system. Without it, the path must have no links. No disk is asked,
    so none wakes up or hangs.
    """
    device, _, (kind, source, _) = _mount_of(files, path, number)
    found = {device, f"zfs {source.partition('/')[0]}" if kind == "zfs" else ""} - {""}
    drives = _drives_of(files, device, kind, source)
    if risk_of(kind, ()) is Risk.MEMORY or any(map(_IN_MEMORY.fullmatch, drives)):
        return found | {MEMORY}
    for drive in drives:
        image = _text(files, f"/sys/block/{drive}/loop/backing_file", _SMALL_READ).strip()
        if image and depth < _LOOPS_MAX:
            found |= storage_of(files, image, None, depth + 1)
    return found.union(drives)


def _drives_of(files: Files, device: str, kind: str, source: str) -> list[str]:
    name = _block_name(files, f"/sys/dev/block/{device}") or _source_name(files, source)
    names = [name] if name else []
    for each in _entries(files, "/sys/fs/btrfs") if kind == "btrfs" else ():
        if name in (members := _entries(files, f"/sys/fs/btrfs/{each}/devices")):
            names = members
    return sorted({drive for each in names for drive in _drives_below(files, each)})


def _source_name(files: Files, source: str) -> str:
    """Return the kernel's name for the source of a mount, or "" if that is no block device."""
    name = source.rpartition("/")[2]
    if source.startswith("/dev/mapper/"):
        for each in _entries(files, "/sys/block"):
            if _text(files, f"/sys/block/{each}/dm/name", _SMALL_READ).strip() == name:
                return each
    return _block_name(files, f"/sys/class/block/{name}") if source.startswith("/dev/") else ""


def _drives_below(files: Files, name: str) -> list[str]:
    folder = f"/sys/class/block/{name}"
    if files.exists(f"{folder}/partition"):
        below = [_block_name(files, f"{folder}/..")]
    else:
        below = _entries(files, f"{folder}/slaves")
    return [each for lower in below if lower for each in _drives_below(files, lower)] or [name]


def _block_name(files: Files, folder: str) -> str:
    found = re.search(r"^DEVNAME=(.+)$", _text(files, f"{folder}/uevent", _SMALL_READ), re.M)
    return "" if found is None else found[1]


def _entries(files: Files, folder: str) -> list[str]:
    try:
        return [name.rstrip("/") for name in files.names(folder)]
    except OSError:
        return []


def disk_mounts_text(files: Files) -> str:
    """Return a text that changes when a disk is mounted or unmounted."""
    lines = _text(files, "/proc/self/mountinfo", MIB).splitlines()
    found = (line.split() for line in lines if " /dev/" in line.partition(" - ")[2])
    return " ".join(sorted({f"{fields[2]}:{fields[4]}" for fields in found if fields[3] == "/"}))


def io_count(files: Files, drive: str) -> int:
    """Return the number of sectors that a whole disk has read and written, or 0 if unknown."""
    fields = _text(files, f"/sys/block/{drive}/stat", _SMALL_READ).split()
    return int(fields[2]) + int(fields[6]) if len(fields) > 6 else 0


def _lacks_journal(files: Files, device: str) -> bool:
    """Return whether Linux says that the ext4 on a device has no journal. That needs /sys."""
    name = _block_name(files, f"/sys/dev/block/{device}")
    if not name:
        return False
    return _text(files, f"/sys/fs/ext4/{name}/journal_task", _SMALL_READ).strip() == "<none>"


def disk_of(source: str) -> str:
    """Return the disk that a partition belongs to.

    For example, /dev/sda1 gives sda, /dev/mmcblk0p2 gives mmcblk0, and /dev/nvme0n1p1 gives
    nvme0n1.
    """
    name = source.rpartition("/")[2]
    match = re.fullmatch(r"(mmcblk\d+|nvme\d+n\d+)(p\d+)?|([shv]d[a-z]+)\d*", name)
    return "" if match is None else match[1] or match[3]


def mounts(files: Files) -> list[Mount]:
    """Return this machine's mounts, or an empty list if the system does not report them."""
    return parse_mounts(_text(files, "/proc/self/mountinfo", MIB))


def _device_number(files: Files, path: str) -> int | None:
    """Return the number of the file system that holds `path`, or would hold it."""
    while path != "/" and not files.exists(path):
        path = path.rpartition("/")[0] or "/"
    try:
        return files.device(path)
    except OSError:
        return None


def disk_holding(files: Files, path: str) -> str:
    """Return the name of the disk that holds `path` or would hold it, or "" if that is unknown."""
    number = _device_number(files, path)
    if number is None:
        return ""
    return next((m.device for m in mounts(files) if _device_number(files, m.path) == number), "")


def shares_disk(files: Files, first: str, second: str) -> bool:
    """Return whether two paths are on one file system, or on one physical disk."""
    one, other = (storage_of(files, path, _device_number(files, path)) for path in (first, second))
    return not one.isdisjoint(other)


def model(files: Files, device: str) -> str:
    """Return the model name that a disk reports, or "" if it reports none."""
    return _text(files, f"/sys/block/{device}/device/model", _SMALL_READ).strip() if device else ""


def is_removable(files: Files, device: str) -> bool:
    return bool(device) and _text(files, f"/sys/block/{device}/removable", 2).startswith("1")


def is_card_beside_unused_disk(files: Files, path: str, number: int | None) -> bool:
    """Return whether a path is on a memory card, while a larger disk has nothing mounted."""

    def size(drive: str) -> int:
        return int(_text(files, f"/sys/block/{drive}/size", _SMALL_READ) or 0)

    cards = [size(each) for each in storage_of(files, path, number) if each.startswith("mmcblk")]
    used = (storage_of(files, each.path) for each in mounts(files))
    unused = set(_entries(files, "/sys/block")).difference(*used) if cards else ()
    return any(each.startswith(("sd", "nvme")) and size(each) > max(cards) for each in unused)


def lacks_flushes(files: Files, drive: str) -> bool:
    """Return whether a drive is a USB hard disk to which Linux sends no flushes. No disk is asked.

    Linux calls a drive rotational unless it says otherwise, which few do over USB. Sticks and card
    readers are removable, and most SSDs and virtual disks have a name that tells them apart.
    """

    def read(name: str) -> str:
        return _text(files, f"/sys/block/{drive}/{name}", _SMALL_READ).strip()

    return (
        read("queue/write_cache") == "write through"
        and read("queue/rotational") == "1"
        and read("device/../../../bInterfaceClass") == "08"  # USB mass storage
        and not is_removable(files, drive)
        and not _NO_HARD_DISK.search(read("device/vendor") + model(files, drive))
    )


def _text(files: Files, path: str, size_max: int) -> str:
    try:
        file = files.open(path, OpenMode.READ)
        try:
            return file.read_at(0, size_max).decode("utf-8", "replace")
        finally:
            file.close()
    except OSError:
        return ""
