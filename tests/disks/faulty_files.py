"""A `Files` on which each directory can misbehave like a disk. It wraps real or simulated files.

A hang blocks the calling thread, so it needs real threads and not the simulator's event loop.
"""

import errno
import os
import threading

from garage_lite.core.ports import OpenMode, VolumeState

_WRITES = {
    "write_at", "sync", "truncate", "punch_hole", "create", "make_directory", "rename", "link",
    "remove", "remove_directory", "sync_directory", "sync_file_system", "make_directory_beside",
    "start_writeback", "wait_for_writeback",
}  # fmt: skip
_GROWS = {"write_at", "create", "make_directory", "make_directory_beside", "link"}
_CACHED = {
    "exists", "free_bytes", "total_bytes", "volume", "device", "keeps_partial_extents", "size",
    "close", "read_cached", "uncache",
}  # fmt: skip
"""The calls that the kernel usually answers without the device."""


def _error(number, path):
    return OSError(number, os.strerror(number), path)


class FaultyDisk:
    """The faults of one directory and all below it. Set its attributes."""

    def __init__(self, path, device):
        self.path, self.device = str(path), device
        self.is_dead = False
        """Whether every call that needs the device fails with EIO."""
        self.is_read_only = False
        self.is_full = False
        self.is_gone = False
        """Whether the directory looks like an empty mount point."""
        self.mounts = 0
        """How often it came back, as another device. Files opened before that stay unusable."""
        self.bad_bytes = set()
        """The (path, offset) of bytes that can't be read."""
        self.bad_content = None
        """A read fails if it would return these bytes, wherever they were written."""
        self.stray_writes = []
        """The paths that were to be created in the empty mount point."""
        self.waiting = 0
        """The calls that hang now."""
        self.device_calls = 0
        """The calls that would have woken the disk."""
        self._answers = threading.Event()
        self._answers.set()
        self._hangs_cached = False

    def hang(self, *, cached_too=False):
        self._hangs_cached = cached_too
        self._answers.clear()

    def set_hung(self, is_hung):
        (self._answers.clear if is_hung else self._answers.set)()

    def recover(self):
        """End every fault except the bad sectors."""
        self.is_dead = self.is_read_only = self.is_full = self.is_gone = False
        self._answers.set()

    @property
    def is_hung(self):
        return not self._answers.is_set()

    def check(self, call, path):
        needs_device = call not in _CACHED
        self.device_calls += needs_device
        if self.is_hung and (needs_device or (self._hangs_cached and call != "read_cached")):
            self.waiting += 1
            self._answers.wait()
            self.waiting -= 1
        if self.is_dead and needs_device:
            raise _error(errno.EIO, path)
        if self.is_read_only and (call in _WRITES or call == "update"):
            raise _error(errno.EROFS, path)
        if self.is_full and call in _GROWS:
            raise _error(errno.ENOSPC, path)

    def is_bad(self, path, offset, length):
        return any(at == path and offset <= byte < offset + length for at, byte in self.bad_bytes)


class FaultyFiles:
    def __init__(self, files):
        self.files, self.disks = files, []

    def disk(self, path):
        """Make a directory a file system of its own."""
        self.disks.append(FaultyDisk(path, 1000 + len(self.disks)))
        return self.disks[-1]

    def recover(self):
        for disk in self.disks:
            disk.recover()

    def _disk_of(self, path):
        return next((d for d in self.disks if f"{path}/".startswith(f"{d.path}/")), None)

    def open(self, path, mode):
        if (disk := self._disk_of(path)) is None:
            return self.files.open(path, mode)
        if mode is OpenMode.CACHED:
            if disk.is_gone:
                raise _error(errno.ENOENT, path)
            if disk.is_hung or disk.is_dead:
                raise _error(errno.EAGAIN, path)
            return _FaultyFile(self.files.open(path, mode), disk, path)
        call = {OpenMode.READ: "open", OpenMode.CREATE: "create"}.get(mode, "update")
        self._check(disk, call, path)
        return _FaultyFile(self.files.open(path, mode), disk, path)

    def _check(self, disk, call, path):
        if disk.is_gone and path != disk.path:
            if call == "make_directory" or (
                call == "create" and os.path.dirname(path) == disk.path
            ):
                disk.stray_writes.append(path)
            raise _error(errno.ENOENT, path)
        disk.check(call, path)

    def __getattr__(self, call):
        inner = getattr(self.files, call)

        def checked(path, *arguments):
            if (disk := self._disk_of(path)) is None:
                return inner(path, *arguments)
            if disk.is_gone and call == "exists":
                return path == disk.path
            self._check(disk, call, path)
            if call == "device":
                return 999 if disk.is_gone else disk.device + 100 * disk.mounts
            if disk.is_gone and call == "names":
                return []
            if disk.is_full and call == "free_bytes":
                return 0
            if disk.is_read_only and call == "volume":
                return VolumeState(writable=False, is_read_only=True)
            return inner(path, *arguments)

        return checked


class _FaultyFile:
    def __init__(self, file, disk, path):
        self._file, self._disk, self._path, self._mount = file, disk, path, disk.mounts

    @property
    def _is_gone(self):
        return self._disk.is_gone or self._mount != self._disk.mounts

    def read_at(self, offset, length):
        self._check("read_at")
        if self._disk.is_bad(self._path, offset, length):
            raise _error(errno.EIO, self._path)
        data = self._file.read_at(offset, length)
        if self._disk.bad_content and self._disk.bad_content in data:
            raise _error(errno.EIO, self._path)
        return data

    def read_cached(self, offset, length):
        disk = self._disk
        is_bad = disk.is_bad(self._path, offset, length)
        if disk.is_hung or disk.is_dead or self._is_gone or is_bad:
            return None
        return self._file.read_cached(offset, length)

    def _check(self, call):
        if self._is_gone and call not in _CACHED:
            raise _error(errno.EIO, self._path)
        self._disk.check(call, self._path)

    def __getattr__(self, call):
        inner = getattr(self._file, call)

        def checked(*arguments):
            self._check(call)
            return inner(*arguments)

        return checked
