"""The production implementation of `Files`: thin, blocking system calls without retries.

The module knows no file format. All durable state of a node is written through this interface, so
the simulated implementation in the tests sees every call that a disk can lose, tear or reject.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import mmap
import os
import stat
from collections.abc import Callable, Sequence
from functools import cache
from typing import Final

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Buffer, OpenMode, VolumeState

PAGE_BYTES: Final = 4 * KIB
_BUFFERS_MAX: Final = 512
"""Maximum number of buffers passed to one pwritev call. The kernel accepts 1024."""
_JOURNAL_BUFFER_BYTES: Final = MIB
_DIRECT: Final[int] = getattr(os, "O_DIRECT", 0)
_WOULD_BLOCK: Final = frozenset({errno.EAGAIN, errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL})
_PUNCH_HOLE: Final = 0x02 | 0x01
"""FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE"""
_BTRFS_MAGIC: Final = 0x9123683E

_FLAGS: Final = {
    OpenMode.READ: os.O_RDONLY,
    OpenMode.CREATE: os.O_RDWR | os.O_CREAT | os.O_EXCL,
    OpenMode.UPDATE: os.O_RDWR,
}


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> None:
    """Raise the error of a call into the C library, if it failed."""
    if result:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


@cache
def _fallocate() -> Callable[[int, int, int, int], int]:
    """Return the C library's fallocate with 64-bit offsets. Python offers it only without flags."""
    function = getattr(_libc(), "fallocate64", None) or _libc().fallocate
    function.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]
    return function


def _write_all(descriptor: int, offset: int, buffers: Sequence[Buffer]) -> None:
    for start in range(0, len(buffers), _BUFFERS_MAX):
        waiting = [memoryview(b).cast("B") for b in buffers[start : start + _BUFFERS_MAX] if b]
        while waiting:
            written = os.pwritev(descriptor, waiting, offset)
            if written == 0:
                raise OSError(errno.EIO, "nothing was written")
            offset += written
            while waiting and written >= len(waiting[0]):
                written -= len(waiting.pop(0))
            if written:
                waiting[0] = waiting[0][written:]


class LocalFile:
    """An open file, accessed through its descriptor."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    def read_at(self, offset: int, length: int) -> bytes:
        data = os.pread(self._descriptor, length, offset)
        if len(data) == length or not data:
            return data
        parts = [data]
        missing = length - len(data)
        while missing:
            data = os.pread(self._descriptor, missing, offset + length - missing)
            if not data:
                break
            parts.append(data)
            missing -= len(data)
        return b"".join(parts)

    def read_cached(self, offset: int, length: int) -> bytes | None:
        buffer = bytearray(length)
        try:
            count = os.preadv(self._descriptor, [buffer], offset, os.RWF_NOWAIT)
        except OSError as error:
            if error.errno not in _WOULD_BLOCK:
                raise
            return None
        return bytes(buffer) if count == length else None

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        _write_all(self._descriptor, offset, buffers)

    def sync(self) -> None:
        os.fdatasync(self._descriptor)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)

    def punch_hole(self, offset: int, length: int) -> None:
        _check(_fallocate()(self._descriptor, _PUNCH_HOLE, offset, length))

    def map(self, offset: int, length: int) -> memoryview:
        end = min(offset + length, self.size())
        if offset >= end:
            return memoryview(b"")
        start = offset - offset % mmap.ALLOCATIONGRANULARITY
        pages = mmap.mmap(self._descriptor, end - start, prot=mmap.PROT_READ, offset=start)
        return memoryview(pages)[offset - start :]

    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        os.close(descriptor)


class JournalFile(LocalFile):
    """A file whose writes are durable on return. It uses O_DSYNC, and O_DIRECT where supported.

    O_DIRECT requires aligned memory, so writes are copied into a mapped buffer. If the file system
    rejects O_DIRECT (some do so only at the first write), writes go through the page cache instead.
    """

    def __init__(self, descriptor: int, direct: bool) -> None:
        super().__init__(descriptor)
        self._direct = direct
        self._buffer = mmap.mmap(-1, _JOURNAL_BUFFER_BYTES)

    def read_at(self, offset: int, length: int) -> bytes:
        start = offset - offset % PAGE_BYTES
        room = -(-(offset + length - start) // PAGE_BYTES) * PAGE_BYTES
        with mmap.mmap(-1, max(room, PAGE_BYTES)) as pages:
            count = os.preadv(self._descriptor, [pages], start)
            return pages[offset - start : max(offset - start, min(count, offset - start + length))]

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        data = memoryview(b"".join(buffers))
        if offset % PAGE_BYTES or len(data) % PAGE_BYTES:
            raise ValueError("a journal is written in whole pages")
        for start in range(0, len(data), _JOURNAL_BUFFER_BYTES):
            piece = data[start : start + _JOURNAL_BUFFER_BYTES]
            self._buffer[: len(piece)] = piece
            self._write_pages(offset + start, len(piece))

    def _write_pages(self, offset: int, length: int) -> None:
        with memoryview(self._buffer) as whole, whole[:length] as pages:
            try:
                _write_all(self._descriptor, offset, [pages])
            except OSError as error:
                if error.errno != errno.EINVAL or not self._direct:
                    raise
                self._disable_direct()
                _write_all(self._descriptor, offset, [pages])

    def _disable_direct(self) -> None:
        flags = fcntl.fcntl(self._descriptor, fcntl.F_GETFL)
        fcntl.fcntl(self._descriptor, fcntl.F_SETFL, flags & ~_DIRECT)
        self._direct = False

    def close(self) -> None:
        super().close()
        self._buffer.close()


def _open_journal(path: str) -> JournalFile:
    flags = os.O_RDWR | os.O_DSYNC | os.O_CLOEXEC
    try:
        return JournalFile(os.open(path, flags | _DIRECT), direct=bool(_DIRECT))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
    return JournalFile(os.open(path, flags), direct=False)


class LocalFiles:
    """The local file system."""

    def open(self, path: str, mode: OpenMode) -> LocalFile:
        if mode is OpenMode.JOURNAL:
            return _open_journal(path)
        return LocalFile(os.open(path, _FLAGS[mode] | os.O_CLOEXEC, 0o600))

    def exists(self, path: str) -> bool:
        return os.path.lexists(path)

    def file_size(self, path: str) -> int:
        return os.stat(path).st_size

    def allocated_bytes(self, path: str) -> int:
        return os.stat(path).st_blocks * 512

    def file_mode(self, path: str) -> int:
        return stat.S_IMODE(os.stat(path).st_mode)

    def names(self, directory: str) -> list[str]:
        with os.scandir(directory) as entries:
            return sorted(e.name + "/" if e.is_dir() else e.name for e in entries)

    def make_directory(self, path: str) -> None:
        os.makedirs(path, mode=0o700, exist_ok=True)

    def rename(self, source: str, target: str) -> None:
        os.rename(source, target)

    def link(self, source: str, target: str) -> None:
        os.link(source, target)

    def uncache(self, path: str, offset: int = 0, length: int = 0) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.posix_fadvise(descriptor, offset, length, os.POSIX_FADV_DONTNEED)
        finally:
            os.close(descriptor)

    def remove(self, path: str) -> None:
        os.unlink(path)

    def remove_directory(self, path: str) -> None:
        os.rmdir(path)

    def sync_directory(self, path: str) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def free_bytes(self, path: str) -> int:
        figures = os.statvfs(path)
        return figures.f_bavail * figures.f_frsize

    def total_bytes(self, path: str) -> int:
        figures = os.statvfs(path)
        return figures.f_blocks * figures.f_frsize

    def volume(self, path: str) -> VolumeState:
        figures = os.statvfs(path)
        return VolumeState(os.access(path, os.W_OK), figures.f_favail, figures.f_files)

    def keeps_partial_extents(self, path: str) -> bool:
        figures = (ctypes.c_ulong * 64)()  # larger than struct statfs, which begins with the type
        statfs = getattr(_libc(), "statfs64", None) or _libc().statfs
        _check(statfs(os.fsencode(path), figures))
        return bool(figures[0] == _BTRFS_MAGIC)

    def sync_file_system(self, path: str) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            _check(_libc().syncfs(descriptor))
        finally:
            os.close(descriptor)

    def device(self, path: str) -> int:
        return os.stat(path).st_dev
