"""A `Files` that tells each `Disk` which calls are waiting for it, and which have failed.

It only observes. Calls outside the disks' directories are passed on unchanged.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable, Sequence
from threading import get_ident
from typing import Any

from garage_lite.core.disk.monitor import Disk, Disks
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.ports import Buffer, File, Files, OpenMode, VolumeState


class MonitoredFiles:
    """Implements `Files` on the files of `disks`."""

    def __init__(self, disks: Disks, only: Disk | None = None) -> None:
        """With `only`, the calls in the directories of other disks are not observed."""
        self._disks, self._files, self._only = disks, disks.files, only
        self._now_us = disks.clock.monotonic_us

    def disk_of(self, path: str) -> Disk | None:
        for disk in self._disks.by_path if self._only is None else (self._only,):
            root = disk.path
            if path.startswith(root) and path[len(root) : len(root) + 1] in "/":
                return disk
        return None

    def observe[T](
        self, disk: Disk | None, is_write: bool, call: Callable[..., T], *arguments: Any
    ) -> T:
        """Make a blocking call as an operation of `disk`."""
        if disk is None:
            return call(*arguments)
        thread, operations = get_ident(), disk.operations
        is_nested = thread in operations  # in `Disk.call`
        operations[thread] = self._now_us()
        try:
            return call(*arguments)
        except OSError as error:
            disk.note_error(error, is_write=is_write)
            raise
        finally:
            if is_nested:
                operations[thread] = self._now_us()
            else:
                operations.pop(thread, None)

    def open(self, path: str, mode: OpenMode) -> File:
        if mode is OpenMode.CACHED:
            return self._files.open(path, mode)
        disk = self.disk_of(path)
        file = self.observe(disk, mode is not OpenMode.READ, self._files.open, path, mode)
        return file if disk is None else _MonitoredFile(self, disk, file)

    def exists(self, path: str) -> bool:
        return self.observe(self.disk_of(path), False, self._files.exists, path)

    def file_size(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.file_size, path)

    def allocated_bytes(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.allocated_bytes, path)

    def file_mode(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.file_mode, path)

    def names(self, directory: str) -> list[str]:
        return self.observe(self.disk_of(directory), False, self._files.names, directory)

    def make_directory(self, path: str) -> None:
        self.observe(self.disk_of(path), True, self._files.make_directory, path)

    def make_directory_beside(self, marker: str, relative: str) -> None:
        disk = self.disk_of(marker)
        self.observe(disk, True, self._files.make_directory_beside, marker, relative)

    def rename(self, source: str, target: str) -> None:
        self.observe(self.disk_of(source), True, self._files.rename, source, target)

    def link(self, source: str, target: str) -> None:
        self.observe(self.disk_of(source), True, self._files.link, source, target)

    def uncache(self, path: str, offset: int = 0, length: int = 0) -> None:
        self.observe(self.disk_of(path), False, self._files.uncache, path, offset, length)

    def remove(self, path: str) -> None:
        self.observe(self.disk_of(path), True, self._files.remove, path)

    def remove_directory(self, path: str) -> None:
        self.observe(self.disk_of(path), True, self._files.remove_directory, path)

    def sync_directory(self, path: str) -> None:
        self.observe(self.disk_of(path), True, self._files.sync_directory, path)

    def free_bytes(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.free_bytes, path)

    def total_bytes(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.total_bytes, path)

    def volume(self, path: str) -> VolumeState:
        return self.observe(self.disk_of(path), False, self._files.volume, path)

    def keeps_partial_extents(self, path: str) -> bool:
        return self.observe(self.disk_of(path), False, self._files.keeps_partial_extents, path)

    def device(self, path: str) -> int:
        return self.observe(self.disk_of(path), False, self._files.device, path)

    def sync_file_system(self, path: str) -> None:
        self._files.sync_file_system(path)  # It can take minutes on a working disk.


async def run_on_disk[T](files: Files, path: str, function: Callable[..., T], *arguments: Any) -> T:
    """Call a function that blocks on `path`, with `Disk.run` if `files` monitor its disk.

    A disk that is not responding raises OSError, like any other fault of the function's calls.
    """
    disk = files.disk_of(path) if isinstance(files, MonitoredFiles) else None
    if disk is None:
        return await asyncio.to_thread(function, *arguments)
    try:
        return await disk.run(function, *arguments)
    except DiskNotResponding as error:
        raise OSError(errno.EIO, "Its disk is not responding", path) from error


class _MonitoredFile:
    __slots__ = ("_disk", "_file", "_observe", "close")

    def __init__(self, files: MonitoredFiles, disk: Disk, file: File) -> None:
        self._observe, self._disk, self._file = files.observe, disk, file
        self.close = file.close
        """A finalizer that holds it must not keep the disks, and so the whole node, in memory."""

    def size(self) -> int:
        return self._file.size()

    def read_at(self, offset: int, length: int) -> bytes:
        return self._observe(self._disk, False, self._file.read_at, offset, length)

    def read_cached(self, offset: int, length: int) -> bytes | None:
        return self._file.read_cached(offset, length)

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        self._observe(self._disk, True, self._file.write_at, offset, buffers)

    def sync(self) -> None:
        self._observe(self._disk, True, self._file.sync)

    def start_writeback(self, offset: int, length: int) -> None:
        self._observe(self._disk, True, self._file.start_writeback, offset, length)

    def wait_for_writeback(self, offset: int, length: int) -> None:
        self._observe(self._disk, True, self._file.wait_for_writeback, offset, length)

    def truncate(self, size: int) -> None:
        self._observe(self._disk, True, self._file.truncate, size)

    def punch_hole(self, offset: int, length: int) -> None:
        self._observe(self._disk, True, self._file.punch_hole, offset, length)

    def map(self, offset: int, length: int) -> memoryview:
        return self._file.map(offset, length)
