"""The constants, system calls and standard modules that a Python or a kernel may lack.

What a Python offers depends on the headers and libraries that it was built with: conda-forge uses
old ones, and pyenv takes what is installed. A kernel or a seccomp filter may also refuse a call
that exists. No other module names any of these, and each function here states its fallback.

The module must also import on macOS and BSD, where commands can control a remote node.
"""

from __future__ import annotations

import array
import contextlib
import errno
import importlib
import mmap
import os
import socket
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from types import ModuleType
from typing import Any, Final
lazy import logging

from garage_lite.core.ports import Buffer

EUCLEAN: Final[int] = getattr(errno, "EUCLEAN", 117)
"""The file system has found itself damaged."""
NO_ADDRESS_ERRORS: Final[tuple[int, ...]] = (
    socket.EAI_NONAME,
    getattr(socket, "EAI_NODATA", -5),
    getattr(socket, "EAI_ADDRFAMILY", -9),
)
"""The results of getaddrinfo which say that a name has no address of the wanted family."""
O_DIRECT: Final[int] = getattr(os, "O_DIRECT", 0)
"""0 if unknown, because the value differs by architecture. Durability does not depend on it."""
O_NOATIME: Final[int] = getattr(os, "O_NOATIME", 0)

_REFUSED: Final = frozenset({errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM})
"""How a kernel without a call, or a seccomp filter, responds. The call has then done nothing."""
_LINUX_SOCKET_OPTIONS: Final = {
    "TCP_KEEPIDLE": 4,
    "TCP_KEEPINTVL": 5,
    "TCP_KEEPCNT": 6,
    "TCP_NOTSENT_LOWAT": 25,
}
"""From linux/tcp.h. They are the same on every architecture."""
_LINUX_CLOCK_BOOTTIME: Final = 7
_LINUX_FADV_DONTNEED: Final = 4
_PUNCH_HOLE: Final = 0x02 | 0x01
"""FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE"""
_SYNC_FILE_RANGE_WAIT_BEFORE: Final = 1
_SYNC_FILE_RANGE_WRITE: Final = 2
_OPENAT2: Final = 437
"""The number of the system call, on all supported architectures."""
_AT_FDCWD: Final = -100
_RESOLVE_CACHED: Final = 0x20
_OPEN_QUIETLY: Final = os.O_RDONLY | os.O_CLOEXEC | O_NOATIME
"""Updating the access time could wait for the file system's journal."""
_CACHED_OPEN_HOW: Final = array.array("Q", [_OPEN_QUIETLY, 0, _RESOLVE_CACHED]).tobytes()
_MADV_DONTNEED: Final = 4
_MAP_LOCKED: Final = 0x2000
_MAP_POPULATE: Final = 0x8000
"""These two are the same on all supported architectures."""
_PR_SET_PDEATHSIG: Final = 1
_NO_DESCRIPTOR: Final = 2**31 - 1
_CTYPES_NAMES: Final = {
    "int": "c_int",
    "long": "c_long",
    "int64_t": "c_int64",
    "unsigned long": "c_ulong",
    "char *": "c_char_p",
}


def is_linux() -> bool:
    return sys.platform.startswith(("linux", "android"))


def _is_unavailable(error: Exception) -> bool:
    """Return whether an error says that a call is missing or refused, and not that it failed."""
    if isinstance(error, OSError):
        return error.errno in _REFUSED
    return isinstance(error, AttributeError | NotImplementedError)


@cache
def _warn_once(message: str) -> None:
    if is_linux():
        logging.getLogger(__name__).warning(message)


# --- standard modules


def sqlite() -> ModuleType | None:
    """Return the module sqlite3, or None if this Python was built without it."""
    try:
        import sqlite3
    except ImportError:
        return None
    return sqlite3


# --- other libraries


@cache
def library_functions(file: str | None, *declared: tuple[str, str]) -> tuple[Any, list[Any]] | None:
    """Return cffi's FFI and some functions of a shared library, each given as (name, C type).

    Return None if the system lacks the library. The first call reads files.
    """
    backend = importlib.import_module("_cffi_backend")
    ffi = backend.FFI()
    try:
        library = backend.load_library(file)
        functions = [library.load_function(ffi.typeof(kind), name) for name, kind in declared]
    except OSError, AttributeError:
        return None
    _LIBRARIES.append(library)
    return ffi, functions


_LIBRARIES: Final[list[object]] = []
"""A library is unloaded when its last reference goes."""


# --- the C library


@cache
def _c_function(name: str, *types: str) -> tuple[Callable[..., int], Callable[[], int]]:
    """Return a function of the C library that returns an int, and a function that returns errno.

    The variant with 64-bit offsets is preferred. Raises AttributeError if there is neither.
    """
    try:
        import ctypes
    except ImportError:
        return _cffi_function(name, types)
    library = ctypes.CDLL(None, use_errno=True)
    function = getattr(library, f"{name}64", None) or getattr(library, name)
    function.argtypes = [getattr(ctypes, _CTYPES_NAMES[each]) for each in types]
    return function, ctypes.get_errno


def _cffi_function(name: str, types: Sequence[str]) -> tuple[Callable[..., int], Callable[[], int]]:
    """For a Python without ctypes. PyNaCl has loaded cffi's backend, which brings its own libffi.

    cffi's front end is avoided, because it imports a C parser.
    """
    backend = importlib.import_module("_cffi_backend")
    signature = backend.FFI().typeof(f"int(*)({', '.join(types)})")
    library = backend.load_library(None)
    try:
        return library.load_function(signature, f"{name}64"), backend.get_errno
    except AttributeError:
        return library.load_function(signature, name), backend.get_errno


def _call_c(name: str, *arguments: tuple[str, Any]) -> int:
    """Call a function of the C library with arguments given as (C type, value).

    Raises OSError if it returns -1, and with ENOSYS if the library does not have it.
    """
    try:
        function, get_errno = _c_function(name, *(kind for kind, _ in arguments))
    except AttributeError:
        raise OSError(errno.ENOSYS, f"the C library has no {name}") from None
    result = function(*(value for _, value in arguments))
    if result == -1:
        number = get_errno()
        raise OSError(number, os.strerror(number))
    return result


def send_file(target: int, file: int, offset: int, length: int) -> int:
    """Send up to `length` bytes of a file, without a copy where that works. Return how many."""
    try:
        if hasattr(os, "sendfile"):
            return os.sendfile(target, file, offset, length)
    except OSError as error:
        if error.errno not in (errno.EINVAL, *_REFUSED):
            raise
    return os.write(target, os.pread(file, min(length, 1 << 18), offset))


def set_malloc_option(option: int, value: int) -> None:
    """Call glibc's mallopt. musl lacks it, and already has one heap for all threads."""
    with contextlib.suppress(OSError):
        _call_c("mallopt", ("int", option), ("int", value))


def unmap_pages(address: int, length: int) -> None:
    """Call madvise(MADV_DONTNEED), if it is allowed. This discards changes to private pages."""
    with contextlib.suppress(OSError):
        span = ("unsigned long", address), ("unsigned long", length)
        _call_c("madvise", *span, ("int", _MADV_DONTNEED))


def unmap_file_pages(content: Buffer) -> None:
    """Take a file that is mapped read-only out of the resident memory, if that is allowed.

    The content stays readable, from the page cache. Any other buffer is left alone.
    """
    advise = getattr(memoryview(content).obj, "madvise", None)
    if advise is not None:
        with contextlib.suppress(OSError):
            advise(_MADV_DONTNEED)


def trim_heap() -> None:
    """Call glibc's malloc_trim. musl lacks it, and returns free memory by itself."""
    with contextlib.suppress(OSError):
        _call_c("malloc_trim", ("unsigned long", 0))


# --- files


def _open_cached(path: bytes) -> int:
    call, get_errno = _c_function("syscall", "long", "long", "char *", "char *", "unsigned long")
    descriptor = call(_OPENAT2, _AT_FDCWD, path, _CACHED_OPEN_HOW, len(_CACHED_OPEN_HOW))
    if descriptor == -1:
        number = get_errno()
        raise OSError(number, os.strerror(number), os.fsdecode(path))
    return descriptor


@cache
def can_open_if_cached() -> bool:
    """Return whether openat2 takes RESOLVE_CACHED. It needs Linux 5.12, and systemd's
    RestrictSUIDSGID forbids it."""
    if not is_linux() or sys.platform == "android":  # its filter kills the process instead
        return False
    try:
        os.close(_open_cached(b""))
    except (AttributeError, OSError) as error:
        return isinstance(error, FileNotFoundError)
    return False


def open_if_cached(path: str) -> int:
    """Open a file for reading. With `can_open_if_cached`, raise BlockingIOError instead of waiting
    for the disk, and otherwise wait."""
    if can_open_if_cached():
        return _open_cached(os.fsencode(path))
    return os.open(path, _OPEN_QUIETLY)


def read_if_cached(descriptor: int, offset: int, length: int) -> bytes | None:
    """Read exactly `length` bytes from the page cache, or return None without waiting for the disk.

    Without RWF_NOWAIT the result is always None, so the caller reads in a thread.
    """
    try:
        flags, buffer = os.RWF_NOWAIT, bytearray(length)
        count = os.preadv(descriptor, [buffer], offset, flags)
    except Exception as error:
        would_block = isinstance(error, OSError) and error.errno in (errno.EAGAIN, errno.EINVAL)
        if would_block or _is_unavailable(error):
            return None
        raise
    return bytes(buffer) if count == length else None


def read_into(descriptor: int, offset: int, buffer: Any) -> int | None:
    """Read into the caller's memory and return the count. Return None without preadv."""
    try:
        return os.preadv(descriptor, [buffer], offset)
    except Exception as error:
        if not _is_unavailable(error):
            raise
    return None


def write_some(descriptor: int, offset: int, buffers: Sequence[Buffer]) -> int:
    """Write the buffers or a first part of them, and return the count. Without pwritev, only the
    first buffer is written."""
    try:
        return os.pwritev(descriptor, buffers, offset)
    except Exception as error:
        if not _is_unavailable(error):
            raise
    return os.pwrite(descriptor, buffers[0], offset)


def sync_data(descriptor: int) -> None:
    """Make a file's content and size durable, with fdatasync or else with fsync.

    A sync that has failed is never repeated, because the second one would report success. A network
    file system can fail it with any error number, so a refusal counts only if it is also the
    response to a descriptor that does not exist.
    """
    try:
        os.fdatasync(descriptor)
    except Exception as error:
        if not _is_unavailable(error) or _has_fdatasync():
            raise
        os.fsync(descriptor)


def _has_fdatasync() -> bool:
    try:
        os.fdatasync(_NO_DESCRIPTOR)
    except Exception as error:
        return not _is_unavailable(error)
    return True


def _sync_file_range(descriptor: int, offset: int, length: int, flags: int) -> None:
    span = (("int64_t", offset), ("int64_t", length))
    _call_c("sync_file_range", ("int", descriptor), *span, ("int", flags))


@cache
def _has_sync_file_range() -> bool:
    """Ask about a descriptor that does not exist. As in `sync_data`, the error of a real file could
    be a lost write, which the kernel reports only once."""
    try:
        _sync_file_range(_NO_DESCRIPTOR, 0, 0, 0)
    except OSError as error:
        return not _is_unavailable(error)
    return True


def start_writeback(descriptor: int, offset: int, length: int) -> None:
    """Begin to write a range's dirty pages. Without sync_file_range, dropping them from the page
    cache has that effect too."""
    if _has_sync_file_range():
        _sync_file_range(descriptor, offset, length, _SYNC_FILE_RANGE_WRITE)
    else:
        drop_cached_pages(descriptor, offset, length)


def wait_for_writeback(descriptor: int, offset: int, length: int) -> None:
    """Wait for a range's pages that are being written. Without sync_file_range, return at once."""
    try:
        if _has_sync_file_range():
            _sync_file_range(descriptor, offset, length, _SYNC_FILE_RANGE_WAIT_BEFORE)
    except OSError as error:
        if error.errno != errno.ENOSYS:  # A sandbox may have the call without this flag.
            raise


def sync_file_system(descriptor: int) -> None:
    """Sync the file system that holds a file. Without syncfs, sync all file systems."""
    try:
        _call_c("syncfs", ("int", descriptor))
    except OSError as error:
        if not _is_unavailable(error):
            raise
        os.sync()


def punch_hole(descriptor: int, offset: int, length: int) -> None:
    """Free a range of a file. Without fallocate, raise EOPNOTSUPP like a file system without holes,
    on which compaction frees the space."""
    span = (("int64_t", offset), ("int64_t", length))
    try:
        _call_c("fallocate", ("int", descriptor), ("int", _PUNCH_HOLE), *span)
    except OSError as error:
        if not _is_unavailable(error):
            raise
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP)) from error


def drop_cached_pages(descriptor: int, offset: int, length: int) -> None:
    """Drop a range from the page cache. If Python lacks posix_fadvise, call the C library's.

    If the kernel refuses it, the pages stay and a warning is logged once.
    """
    try:
        try:
            os.posix_fadvise(descriptor, offset, length, os.POSIX_FADV_DONTNEED)
        except AttributeError:
            span = (("int64_t", offset), ("int64_t", length))
            advice = ("int", _LINUX_FADV_DONTNEED)
            if number := _call_c("posix_fadvise", ("int", descriptor), *span, advice):
                raise OSError(number, os.strerror(number)) from None
    except OSError as error:
        if not _is_unavailable(error):
            raise
        _warn_once(
            "This system refuses posix_fadvise, so checks of stored data may read the page cache"
            " instead of the disk. After a disk error, restart the machine and not only the node."
        )


def map_resident(descriptor: int, length: int) -> mmap.mmap:
    """Map the start of a file, so that it stays in the page cache.

    If the process may not lock memory, the kernel drops the pages when memory is short.
    """
    flags = mmap.MAP_SHARED | _MAP_POPULATE
    try:
        return mmap.mmap(descriptor, length, flags | _MAP_LOCKED, mmap.PROT_READ)
    except OSError:
        return mmap.mmap(descriptor, length, flags, mmap.PROT_READ)


def file_system_type(path: str) -> int | None:
    """Return the magic number of the file system that holds a path, or None without statfs."""
    figures = array.array("L", [0] * 64)  # larger than struct statfs, which begins with the type
    address = ("unsigned long", figures.buffer_info()[0])  # as wide as a pointer on Linux
    try:
        _call_c("statfs", ("char *", os.fsencode(path)), address)
    except OSError as error:
        if not _is_unavailable(error):
            raise
        return None
    return figures[0]


# --- sockets


def tune_socket(sock: socket.socket, level: int, options: Mapping[str, int]) -> None:
    """Set socket options, given by name, that a connection also works without.

    An option that Python does not know is set by its number on Linux. One that the kernel refuses
    keeps the kernel's default, which is a bound too, and the others are still set.
    """
    for name, value in options.items():
        number = getattr(socket, name, _LINUX_SOCKET_OPTIONS.get(name) if is_linux() else None)
        if number is not None:
            with contextlib.suppress(OSError):
                sock.setsockopt(level, number, value)


# --- the process


@cache
def boot_clock() -> Callable[[], int]:
    """Return a monotonic clock in nanoseconds that also advances while the machine is suspended.

    If the kernel has none, a warning is logged once and the clock stops during a suspension.
    """
    clock = getattr(time, "CLOCK_BOOTTIME", _LINUX_CLOCK_BOOTTIME if is_linux() else None)
    if clock is not None:
        with contextlib.suppress(AttributeError, OSError):
            time.clock_gettime_ns(clock)
            return partial(time.clock_gettime_ns, clock)
    _warn_once(
        "This system has no CLOCK_BOOTTIME, so a node can't measure how long its machine was"
        " suspended. Stop a node of a cluster before you suspend its machine."
    )
    return time.monotonic_ns


def usable_cores() -> int:
    """Return the number of CPU cores that this process may use, or else those of the machine."""
    try:
        return len(os.sched_getaffinity(0))
    except AttributeError, OSError:
        return os.cpu_count() or 1


def physical_memory_bytes() -> int:
    """Return the size of the machine's memory, or 0 if the system does not tell it."""
    try:
        return max(os.sysconf("SC_PHYS_PAGES"), 0) * os.sysconf("SC_PAGE_SIZE")
    except AttributeError, OSError, ValueError:
        return 0


def lower_priority(steps: int) -> None:
    """Make the process nicer. Where a sandbox forbids that, it keeps its priority."""
    with contextlib.suppress(AttributeError, OSError):
        os.nice(steps)


def signal_when_parent_ends(number: int) -> None:
    """Ask for a signal when the parent process ends. Without prctl, the process then continues,
    and its lock on the metadata directory keeps a second node out."""
    unused = [("unsigned long", 0)] * 3
    with contextlib.suppress(OSError):
        _call_c("prctl", ("int", _PR_SET_PDEATHSIG), ("unsigned long", number), *unused)
