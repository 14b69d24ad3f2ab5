"""Keeps the event loop's reads of SSTables from waiting for seeks, or for a hung disk without end.

Rows are read synchronously, so a page that the kernel has not cached holds up the loop. That read
goes to a thread, and the loop waits for it only until the disk counts as not responding. From then
on such reads fail at once, with DiskNotResponding. It is neither an OSError nor a DamagedRow, so it
is never taken for damage.

Failing sooner would turn a disk that spins up into errors. Only callers that can repeat a read
(`retries_slow_reads`) or do without it (`without_waiting`) release the loop earlier.

With `read_off_loop` for a lookup, and `RowScan` for a range, the loop does not wait for seeks.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, Final

from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.executor import ThreadPool
from garage_lite.core.lsm.merge import SkippedKeys
from garage_lite.core.ports import File, Files, OpenMode

BRIEF_SECONDS: Final = 0.1
"""How long the loop waits for a caller that need not wait. A working disk needs less."""
_IMPATIENT: Final[set[asyncio.Task[Any] | None]] = set()
"""The tasks that need not wait now. Unlike a context variable, it is not passed on to the tasks
and callbacks that they start."""
QUICK_SECONDS: Final = 0.001
QUICK_READS_MAX: Final = 8
"""`read_off_loop` lets the loop wait for a few reads that need no seek, which saves attempts."""
ATTEMPTS_MAX: Final = 128
_COLD_READS: Final = 64
"""Where the cache can't be asked, this many reads after a slow one are expected to be slow too."""


class _Attempts:
    """What one call of `read_off_loop` has had a thread read."""

    def __init__(self) -> None:
        self.results: dict[tuple[File, int, int], bytes | Exception] = {}
        self.quick_reads = 0


_ATTEMPTS: Final[ContextVar[_Attempts | None]] = ContextVar("attempts", default=None)


class _NotCached(Exception):
    def __init__(self, disk: Disk, job: asyncio.Future[None]) -> None:
        self.disk, self.job = disk, job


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


def retries_slow_reads[**P, T](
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


async def read_off_loop[T](read: Callable[..., T], *arguments: Any) -> T:
    """Return the result of a short function that only reads rows.

    If it needs a page that is not cached, other tasks run while a thread reads that, and the
    function is called again. No task runs between its last call and the return.
    """
    attempts = _Attempts()
    while len(attempts.results) < ATTEMPTS_MAX:
        token = _ATTEMPTS.set(attempts)
        try:
            return read(*arguments)
        except _NotCached as miss:
            disk, job = miss.disk, miss.job
        finally:
            _ATTEMPTS.reset(token)
        await disk.wait(job)
        attempts.quick_reads = 0
    return read(*arguments)


class RowScan[T]:
    """Iterates asynchronously over `scan(start, end)`, with `read_off_loop` for each batch.

    Cached rows are returned at once, so a long scan must still yield to the loop now and then. It
    is not an async generator, because an abandoned one would keep its SSTables open for a while.
    """

    def __init__(
        self,
        scan: Callable[[bytes, bytes], Iterator[tuple[list[bytes], T]]],
        start: bytes,
        end: bytes,
    ) -> None:
        self._scan, self._start, self._end = scan, start, end
        self._batches: Iterator[tuple[list[bytes], T]] | None = None

    def __aiter__(self) -> RowScan[T]:
        return self

    async def __anext__(self) -> tuple[list[bytes], T]:
        if (batch := await read_off_loop(self._next)) is None:
            raise StopAsyncIteration
        if (keys := batch[0]) or isinstance(keys, SkippedKeys):
            self._start = (keys.last if isinstance(keys, SkippedKeys) else keys[-1]) + b"\0"
        return batch

    def _next(self) -> tuple[list[bytes], T] | None:
        batches, self._batches = self._batches or self._scan(self._start, self._end), None
        batch = next(batches, None)  # After an exception, a new scan continues from `_start`.
        self._batches = batches
        return batch


class LoopReads:
    """The `Files` of a running metadata store. Create it on the event loop.

    The calls of other threads, and all changes, are passed on unchanged.
    """

    def __init__(self, files: Files, disk: Disk) -> None:
        """`files` must report to `disk`."""
        self._files, self._disk = files, disk
        self._loop_thread = threading.get_ident()
        self._thread = ThreadPool(1, "metadata-read")
        self._aside = ThreadPool(1, "metadata-scan")
        """For `read_off_loop`, so that the reads for which the loop waits do not queue up."""
        self._cold_reads = 0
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
        attempts = _ATTEMPTS.get()
        if self._has_cache is False:
            # A thread for every read would slow the cached ones.
            if not (self._disk.is_slow or (attempts is not None and self._cold_reads > 0)):
                begun = (time := asyncio.get_running_loop().time)()
                data = file.read_at(offset, length)
                if time() - begun > QUICK_SECONDS:
                    self._cold_reads = _COLD_READS
                return data
        elif (cached := _cached(file, offset, length)) is not None:
            self._has_cache = True
            return cached
        if attempts is None:
            data = self._call(file.read_at, offset, length)
        else:
            data = self._read_aside(attempts, (file, offset, length))
        if self._has_cache is None and len(data) == length:
            self._has_cache = _cached(file, offset, length) is not None
        return data

    def _read_aside(self, attempts: _Attempts, place: tuple[File, int, int]) -> bytes:
        if place not in attempts.results:
            self._disk.check_responding()
            done = threading.Event()

            def run() -> None:
                try:
                    attempts.results[place] = place[0].read_at(*place[1:])
                except Exception as error:
                    attempts.results[place] = error
                done.set()

            job = self._aside.submit(run)
            attempts.quick_reads += 1
            self._cold_reads -= 1
            if attempts.quick_reads > QUICK_READS_MAX or not done.wait(QUICK_SECONDS):
                self._cold_reads = _COLD_READS
                raise _NotCached(self._disk, job)
        if isinstance(result := attempts.results[place], Exception):
            raise result
        return result

    def _call[T](self, function: Callable[..., T], *arguments: Any) -> T:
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
