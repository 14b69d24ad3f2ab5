"""The production implementation of `Files`: thin, blocking system calls without retries.

The module knows no file format. All durable state of a node is written through this interface, so
the simulated implementation in the tests sees every call that a disk can lose, tear or reject.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import accumulate
from typing import Final

from garage_lite.core import optional
from garage_lite.core.disk.fs.foreign import is_foreign
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Buffer, OpenMode, VolumeState

PAGE_BYTES: Final = 4 * KIB
NO_DIRECTORY_SYNC_ERRNOS: Final = frozenset({errno.EINVAL, errno.EOPNOTSUPP, errno.ENOSYS})
_BUFFERS_MAX: Final = 512
"""Maximum number of buffers passed to one pwritev call. The kernel accepts 1024."""
_JOURNAL_BUFFER_BYTES: Final = MIB
_JOURNAL_FLAGS: Final = os.O_RDWR | os.O_DSYNC | os.O_CLOEXEC
_BTRFS_MAGIC: Final = 0x9123683E
_REMOTE_MAGICS: Final = frozenset(
    {0x65735546, 0x6969, 0xFF534D42, 0xFE534D42, 0x01021997, 0x00C36400, 0x786F4256}
)
"""FUSE, NFS, CIFS, SMB2, 9P, Ceph and VirtualBox's shared folders."""
_RECENT_NS: Final = 5_000_000_000
_RECENT_MAX: Final = 1024

_FLAGS: Final = {
    OpenMode.READ: os.O_RDONLY,
    OpenMode.CREATE: os.O_RDWR | os.O_CREAT | os.O_EXCL,
    OpenMode.UPDATE: os.O_RDWR,
}


def _write_all(descriptor: int, offset: int, buffers: Sequence[Buffer]) -> None:
    for start in range(0, len(buffers), _BUFFERS_MAX):
        waiting = [memoryview(b).cast("B") for b in buffers[start : start + _BUFFERS_MAX] if b]
        while waiting:
            written = optional.write_some(descriptor, offset, waiting)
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
        return optional.read_if_cached(self._descriptor, offset, length)

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        _write_all(self._descriptor, offset, buffers)

    def sync(self) -> None:
        optional.sync_data(self._descriptor)

    def start_writeback(self, offset: int, length: int) -> None:
        optional.start_writeback(self._descriptor, offset, length)

    def wait_for_writeback(self, offset: int, length: int) -> None:
        optional.wait_for_writeback(self._descriptor, offset, length)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)

    def punch_hole(self, offset: int, length: int) -> None:
        optional.punch_hole(self._descriptor, offset, length)

    def map(self, offset: int, length: int) -> memoryview:
        end = min(offset + length, self.size())
        if offset >= end:
            return memoryview(b"")
        start = offset - offset % mmap.ALLOCATIONGRANULARITY
        mapped = partial(
            mmap.mmap, self._descriptor, end - start, prot=mmap.PROT_READ, offset=start
        )
        try:
            pages = mapped()
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            pages = mapped(flags=mmap.MAP_PRIVATE)  # FUSE without a page cache, such as mergerfs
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
            count = optional.read_into(self._descriptor, start, pages)
            if count is None:  # No other call reads into aligned memory.
                self._disable_direct()
                return super().read_at(offset, length)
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
        """Open the file again, because a FUSE driver does not learn of changed flags."""
        try:
            other = os.open(f"/proc/self/fd/{self._descriptor}", _JOURNAL_FLAGS)
        except FileNotFoundError:  # /proc is not mounted
            flags = fcntl.fcntl(self._descriptor, fcntl.F_GETFL)
            fcntl.fcntl(self._descriptor, fcntl.F_SETFL, flags & ~optional.O_DIRECT)
        else:
            os.dup2(other, self._descriptor, inheritable=False)
            os.close(other)
        self._direct = False

    def close(self) -> None:
        super().close()
        with suppress(BufferError):  # The traceback of a failed write has a view, and frees it.
            self._buffer.close()


def _open_journal(path: str) -> JournalFile:
    flags = _JOURNAL_FLAGS
    try:
        return JournalFile(os.open(path, flags | optional.O_DIRECT), bool(optional.O_DIRECT))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
    return JournalFile(os.open(path, flags), direct=False)


_opened_ns: dict[str, int] = {}
"""When some files were last opened, if the kernel can't tell what is in its cache."""


def _note_opened(path: str) -> None:
    if not optional.can_open_if_cached():
        if len(_opened_ns) >= _RECENT_MAX:
            _opened_ns.clear()
        _opened_ns[path] = optional.boot_clock()()


def _open_cached(path: str) -> int:
    """If the kernel can't tell, only a file that was opened moments ago counts as cached."""
    if optional.can_open_if_cached() or (
        optional.boot_clock()() - _opened_ns.get(path, -_RECENT_NS) < _RECENT_NS
    ):
        with suppress(PermissionError):  # Only its owner may leave a file's access time alone.
            descriptor = optional.open_if_cached(path)
            _note_opened(path)
            return descriptor
    raise BlockingIOError(errno.EAGAIN, "opening it may need the disk", path)


def _is_directory(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_dir()
    except OSError:  # It may be a link into a folder that this user may not read.
        if not is_foreign(entry.name):
            raise
        return False


def _sync_directory(path: str) -> bool:
    """Return False if the file system has no such operation. The node warns of that at startup."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in NO_DIRECTORY_SYNC_ERRNOS:
            raise
        return False
    finally:
        os.close(descriptor)
    return True


def can_sync_directory(path: str) -> bool:
    """Return False only if the file system is known to lack the operation."""
    try:
        return _sync_directory(path)
    except OSError:  # The code that uses the directory reports that.
        return True


def real_path(path: str) -> str:
    return os.path.realpath(path)


def is_link(path: str) -> bool:
    return os.path.islink(path)


def changed_ms(path: str) -> int:
    """Return when an entry was last changed or renamed. Raises OSError."""
    return os.lstat(path).st_ctime_ns // 1_000_000


def open_below(folder: str) -> list[str]:
    """Return what this process has open in a folder without links, where /proc tells that.

    That includes its working directory and its program. No disk is asked.
    """
    links, found = ["cwd", "exe"], set()
    with suppress(OSError):
        links += [f"fd/{name}" for name in os.listdir("/proc/self/fd")]
    for link in links:
        with suppress(OSError):  # It has been closed since.
            found.add(os.readlink(f"/proc/self/{link}").removesuffix(" (deleted)"))
    return sorted(path for path in found if f"{path}/".startswith(f"{folder}/"))


class LocalFiles:
    """The local file system."""

    def open(self, path: str, mode: OpenMode) -> LocalFile:
        if mode is OpenMode.JOURNAL:
            return _open_journal(path)
        if mode is OpenMode.CACHED:
            return LocalFile(_open_cached(path))
        try:
            file = LocalFile(os.open(path, _FLAGS[mode] | os.O_CLOEXEC, 0o600))
        except OSError as error:
            if error.errno == errno.EINVAL and mode is OpenMode.CREATE:
                error.strerror = "The file system does not accept this name"
            raise
        _note_opened(path)
        return file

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
            return sorted(e.name + "/" if _is_directory(e) else e.name for e in entries)

    def make_directory(self, path: str) -> None:
        os.makedirs(path, mode=0o700, exist_ok=True)

    def make_directory_beside(self, marker: str, relative: str) -> None:
        parent, name = os.path.split(marker)
        descriptor = os.open(parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.lstat(name, dir_fd=descriptor)
            for path in accumulate(relative.split("/"), os.path.join):
                try:
                    os.mkdir(path, 0o700, dir_fd=descriptor)
                except OSError as error:
                    # For a directory that exists, some file systems report EROFS or EACCES first.
                    if not os.path.isdir(f"{parent}/{path}"):
                        raise OSError(error.errno, error.strerror, f"{parent}/{path}") from None
        finally:
            os.close(descriptor)

    def rename(self, source: str, target: str) -> None:
        os.rename(source, target)

    def link(self, source: str, target: str) -> None:
        os.link(source, target)

    def uncache(self, path: str, offset: int = 0, length: int = 0) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            optional.drop_cached_pages(descriptor, offset, length)
        finally:
            os.close(descriptor)

    def remove(self, path: str) -> None:
        os.unlink(path)

    def remove_directory(self, path: str) -> None:
        os.rmdir(path)

    def sync_directory(self, path: str) -> None:
        _sync_directory(path)

    def free_bytes(self, path: str) -> int:
        figures = os.statvfs(path)
        return figures.f_bavail * figures.f_frsize

    def total_bytes(self, path: str) -> int:
        figures = os.statvfs(path)
        return figures.f_blocks * figures.f_frsize

    def volume(self, path: str) -> VolumeState:
        figures = os.statvfs(path)
        is_local = optional.file_system_type(path) not in _REMOTE_MAGICS
        inodes, is_read_only = (figures.f_favail, figures.f_files), figures.f_flag & os.ST_RDONLY
        reserved = 0 if os.geteuid() else (figures.f_bfree - figures.f_bavail) * figures.f_frsize
        is_writable = os.access(path, os.W_OK)
        return VolumeState(is_writable, *inodes, is_local, bool(is_read_only), max(reserved, 0))

    def keeps_partial_extents(self, path: str) -> bool:
        return optional.file_system_type(path) == _BTRFS_MAGIC

    def sync_file_system(self, path: str) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            optional.sync_file_system(descriptor)
        finally:
            os.close(descriptor)

    def device(self, path: str) -> int:
        return os.stat(path).st_dev
