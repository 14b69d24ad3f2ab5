"""An ext4 disk with simulated power failures, which lose whatever the kernel had not yet written.

The file system is shut down with `EXT4_IOC_SHUTDOWN`, which kernel developers use for crash
testing. It replays its journal when it is mounted again. The mount is private to the test.
Otherwise a program started meanwhile in its own mount namespace, such as `ip netns exec`, would
inherit the mount and keep the disk in its old state.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from selftest import family
from tests.support.process import NodeProcess
from tests.support.requirements import require_root, unavailable

SHUTDOWN: Final = 0x8004587D
WITHOUT_FLUSH: Final = struct.pack("I", 2)


class Disk:
    """A disk image that is mounted at `directory`, except during a power failure."""

    def __init__(self, file: Path, directory: Path) -> None:
        self.file, self.directory = file, directory

    def mount(self) -> bool:
        mount = ["mount", "-o", "loop", str(self.file), str(self.directory)]
        return subprocess.run(mount, capture_output=True).returncode == 0

    def unmount(self) -> None:
        subprocess.run(["umount", str(self.directory)], check=True)

    def cut_power(self) -> None:
        """Shut the file system down, discarding everything that has not reached the disk."""
        opened = os.open(self.directory, os.O_RDONLY)
        try:
            fcntl.ioctl(opened, SHUTDOWN, WITHOUT_FLUSH)
        finally:
            os.close(opened)

    def restore_power(self) -> None:
        """Remount the disk. No process may be using its files."""
        self.unmount()
        assert self.mount(), "the disk can't be mounted again"


@contextlib.contextmanager
def own_mounts() -> Iterator[None]:
    """Give this thread and its children a private mount namespace."""
    folder = Path.cwd()
    before = os.open("/proc/thread-self/ns/mnt", os.O_RDONLY)
    try:
        os.unshare(os.CLONE_NEWNS)
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        try:
            yield
        finally:
            os.setns(before, os.CLONE_NEWNS)
            os.chdir(folder)
    finally:
        os.close(before)


@contextlib.contextmanager
def disk(file: Path, directory: Path, mib: int, kind: str = "ext4") -> Iterator[Disk]:
    """Create and mount a disk of `mib` MiB. Skip the test if mounting is not permitted.

    Only ext4 can lose power.
    """
    require_root("mount a disk")
    directory.mkdir()
    with file.open("wb") as content:
        content.truncate(mib << 20)
    options = ["-b4096", "-m0"] if kind == "ext4" else []
    subprocess.run([f"mkfs.{kind}", "-q", *options, str(file)], check=True, capture_output=True)
    made = Disk(file, directory)
    with own_mounts():
        if not made.mount():
            unavailable("this machine mounts no disks of its own")
        try:
            yield made
        finally:
            made.unmount()
            file.unlink()


def cut_power(node: NodeProcess, disk: Disk) -> None:
    """Cut the power. The node is suspended first, so that it acknowledges nothing afterwards."""
    assert node.process is not None
    for process in family(node.process.pid):
        os.kill(process, signal.SIGSTOP)
    disk.cut_power()
    node.kill()
    disk.restore_power()
