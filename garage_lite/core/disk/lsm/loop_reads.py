"""Keeps the event loop's reads of SSTables from waiting for a hung disk without end.

Rows are read synchronously, so a page that the kernel has not cached holds up the loop. That read
goes to a thread, and the loop waits for it only until the disk counts as not responding. From then
on such reads fail at once, with DiskNotResponding. It is neither an OSError nor a DamagedRow, so it
is never taken for damage.

Failing sooner would turn a disk that spins up into errors. Only callers that can repeat a read
(`retries_slow_reads`) or do without it (`without_waiting`) release the loop earlier.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any, Final, ParamSpec, TypeVar

from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.executor import ThreadPool
from garage_lite.core.ports import File, Files, OpenMode

T = TypeVar("T")
P = ParamSpec("P")

BRIEF_SECONDS: Final = 0.1
"""How long the loop waits for a caller that need not wait. A working disk needs less."""
_IMPATIENT: Final[set[asyncio.Task[Any] | None]] = set()
"""The tasks that need not wait now. Unlike a context variable, it is not passed on to the tasks
and callbacks that they start."""


class _StillReading(DiskNotResponding):
    def __init__(self, disk: Disk, job: asyncio.Future[None]) -> None:
        super().__init__(disk.not_responding().message)
        self.disk, self.job = disk, job


@contextmanager
def without_waiting() -> Iterator[None]:
    """Have this task's reads of rows raise DiskNotResponding rather than wait for a slow disk."""
    task = asyncio.current_task()
    is_outermost = task not in _IMPATIENT
    _IMPATIENT.add(task)
    try:
        yield
    finally:
        if is_outermost:
            _IMPATIENT.discard(task)


def retries_slow_reads(
    read: Callable[P, Coroutine[Any, Any, T]],
) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a coroutine that can be repeated, so that other tasks run while it waits for a slow
    disk. It starts again when the disk has answered."""

    @wraps(read)
    async def retrying(*arguments: P.args, **options: P.kwargs) -> T:
        task = asyncio.current_task()
        if task not in _IMPATIENT:  # This is `without_waiting`, at a fifth of the cost.
            _IMPATIENT.add(task)
            try:
                return await read(*arguments, **options)
            except _StillReading as slow:
                await slow.disk.wait(slow.job)
            finally:
                _IMPATIENT.discard(task)
        return await read(*arguments, **options)

    return retrying


class LoopReads:
    """The `Files` of a running metadata store. Create it on the event loop.

    The calls of other threads, and all changes, are passed on unchanged.
    """

    def __init__(self, files: Files, disk: Disk) -> None:
        """`files` must report to `disk`."""
        self._files, self._disk = files, disk
        self._loop_thread = threading.get_ident()
        self._thread = ThreadPool(1, "metadata-read")
        self._has_cache: bool | None = None
        """Whether `read_cached` works on this file system, once that is known."""
        self._late: threading.Event | None = None
        """Is set when the last call that a caller has left behind has ended."""
        self._free_bytes: dict[str, int] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._files, name)

    def open(self, path: str, mode: OpenMode) -> Any:
        if mode is not OpenMode.READ:
            return self._files.open(path, mode)
        return _ReadFile(self, self._call(self._files.open, path, mode))

    def free_bytes(self, path: str) -> int:
        """The loop gets the last result while the disk is slow."""
        is_known = path in self._free_bytes and threading.get_ident() == self._loop_thread
        if not (is_known and self._disk.is_slow):
            self._free_bytes[path] = self._files.free_bytes(path)
        return self._free_bytes[path]

    def read(self, file: File, offset: int, length: int) -> bytes:
        if threading.get_ident() != self._loop_thread:
            return file.read_at(offset, length)
        if self._has_cache is False:
            if not self._disk.is_slow:  # A thread for every read would slow the cached ones.
                return file.read_at(offset, length)
        elif (cached := _cached(file, offset, length)) is not None:
            self._has_cache = True
            return cached
        data = self._call(file.read_at, offset, length)
        if self._has_cache is None and len(data) == length:
            self._has_cache = _cached(file, offset, length) is not None
        return data

    def _call(self, function: Callable[..., T], *arguments: Any) -> T:
        if threading.get_ident() != self._loop_thread:
            return function(*arguments)
        disk, done = self._disk, threading.Event()
        disk.check_responding()
        results: list[T] = []
        errors: list[Exception] = []

        def run() -> None:
            try:
                results.append(function(*arguments))
            except Exception as error:
                errors.append(error)
            done.set()

        job = self._thread.submit(run)
        if asyncio.current_task() in _IMPATIENT:
            is_behind = self._late is not None and not self._late.is_set()
            if not done.wait(0 if is_behind else BRIEF_SECONDS):
                if not is_behind:
                    self._late = done
                    job = asyncio.shield(job)  # It must run, to set `_late`.
                raise _StillReading(disk, job)
        while not done.wait(disk.seconds_until_stalled):
            if disk.is_stalled:
                job.cancel()
                raise disk.not_responding()
        if errors:
            raise errors.pop()
        return results[0]


def _cached(file: File, offset: int, length: int) -> bytes | None:
    try:
        return file.read_cached(offset, length)
    except OSError:  # `read_at` reports it
        return None


class _ReadFile:
    __slots__ = ("_file", "_read")

    def __init__(self, reads: LoopReads, file: File) -> None:
        self._read, self._file = reads.read, file

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)

    def read_at(self, offset: int, length: int) -> bytes:
        return self._read(self._file, offset, length)
