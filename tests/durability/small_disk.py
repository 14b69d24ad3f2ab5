"""An in-memory file system of a few megabytes, for tests that fill a disk."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.durability.power import own_mounts
from tests.support.requirements import require_programs, unavailable

PAGE = 4096
_FUSE_DISKS = {
    "exFAT": (["mkfs.exfat"], ["mount.exfat-fuse"]),
    "NTFS": (["mkntfs", "-qFf"], ["ntfs-3g", "-o", "windows_names"]),
}


@contextlib.contextmanager
def small_disk(directory: Path, mib: int) -> Iterator[Path]:
    """Mount a disk of `mib` MiB at `directory`. Skip the test if mounting is not permitted."""
    directory.mkdir()
    options = f"size={mib}m,mode=0700"
    mount = ["mount", "-t", "tmpfs", "-o", options, "tmpfs", str(directory)]
    if os.geteuid() != 0 or subprocess.run(mount, capture_output=True).returncode != 0:
        unavailable("only root can mount a small disk")
    try:
        yield directory
    finally:
        subprocess.run(["umount", "--lazy", str(directory)], check=True)


def free_bytes(directory: Path) -> int:
    figures = os.statvfs(directory)
    return figures.f_bavail * figures.f_frsize


def fill_up(path: Path) -> None:
    """Append to a file until the disk is completely full."""
    with path.open("ab", buffering=0) as file:
        for piece in (bytes(256 * PAGE), bytes(PAGE)):
            with contextlib.suppress(OSError):
                while file.write(piece):
                    pass


@contextlib.contextmanager
def fuse_disk(file: Path, directory: Path, mib: int, kind: str = "exFAT") -> Iterator[None]:
    """Mount an exFAT or NTFS disk, which has no holes and no modes."""
    make, mount = _FUSE_DISKS[kind]
    if os.geteuid() != 0 or not os.path.exists("/dev/fuse"):
        unavailable(f"{kind} can be mounted only by root, with FUSE")
    require_programs(make[0], mount[0])
    directory.mkdir()
    with file.open("wb") as content:
        content.truncate(mib << 20)
    subprocess.run([*make, file], check=True, capture_output=True)
    with own_mounts(), contextlib.ExitStack() as stack:
        attached = subprocess.run(["losetup", "-f", "--show", file], capture_output=True, text=True)
        if attached.returncode:
            unavailable("this machine has no loop devices")
        device = attached.stdout.strip()
        stack.callback(subprocess.run, ["losetup", "-d", device], check=True)
        if subprocess.run([*mount, device, directory], capture_output=True).returncode:
            unavailable("this machine mounts no FUSE file systems")
        stack.callback(subprocess.run, ["umount", directory], check=True)
        yield
