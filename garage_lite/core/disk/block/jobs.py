"""Runs the blocking jobs of the block store, times them, and translates their errors.

Each disk has its own threads, so one that hangs takes no others. core/disk/waiting.py ends the
waits for such a disk, here with DiskUnavailable.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager, nullcontext
from typing import Any, Final

from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS, Disk
from garage_lite.core.disk.waiting import JobWatch
from garage_lite.core.errors import DiskFull, DiskIoFailed, DiskSlow, DiskUnavailable, NodeError
from garage_lite.core.health.disks import Cause
from garage_lite.core.metrics import Histogram
from garage_lite.core.text.message import said
from garage_lite.core.tracing import current, step

STOP_SECONDS: Final = 2.0


@contextmanager
def timed(times: Histogram, name: str, blocks: int = 1) -> Iterator[None]:
    """Record the duration in `times` for each of the blocks, and as a span of the current request
    if that is traced."""
    parent = current()
    clock = asyncio.get_running_loop().time
    begun = clock()
    try:
        with step(parent, name) if parent is not None else nullcontext():
            yield
    finally:
        duration = int((clock() - begun) * 1_000_000)
        for _ in range(blocks):
            times.observe(duration)


def storage_error(error: OSError, what: str) -> NodeError:
    if error.errno in NO_SPACE_ERRNOS:
        return DiskFull(said(t"disk full: {what:message}"))
    if isinstance(error, PermissionError) and error.filename:
        what = said(t"{what:message}: {error.filename}")
    return DiskIoFailed(said(t"{what:message}: {error.strerror or error:message}"))


def not_responding(disk: Disk) -> DiskUnavailable:
    return DiskUnavailable(f"the disk of {disk.path} is not responding")


class DiskJobs(JobWatch):
    """The threads of one data disk, and the deadline of their jobs. Use it on the event loop."""

    def __init__(self, disk: Disk, readers: Executor, writers: Executor) -> None:
        super().__init__(disk, readers, writers)
        self._disk, self.readers, self.writers = disk, readers, writers
        self.slow_turns: dict[object, asyncio.Lock] = defaultdict(asyncio.Lock)
        """A lock for each memory budget, so that only one of its reads waits for a slow disk."""
        self.is_stopping = False
        """Whether the node is shutting down, and waits only `STOP_SECONDS` for an operation."""
        self._reads: dict[asyncio.Future[Any], bool] = {}
        """The reads that callers wait for, and whether they do so while the disk is slow."""

    @property
    def is_stalled(self) -> bool:
        """A disk that has stalled takes no job until its state says that it has responded."""
        disk = self._disk
        # No call reaches a closed directory, so no job can hang on it.
        if self._abandoned or (Cause.STALLED in disk.health.causes and not disk.is_closed):
            return True
        return self.is_stopping and disk.oldest_operation_seconds >= STOP_SECONDS

    def refusal(self) -> NodeError:
        return not_responding(self._disk)

    def _too_slow(self) -> DiskSlow:
        return DiskSlow(f"the disk of {self._disk.path} is slow")

    async def run[T](self, pool: Executor, job: Callable[[], T], what: str) -> T:
        """Run a blocking job in `readers` or `writers`. See `wait`."""
        self.check_responding()
        return await self.wait(asyncio.get_running_loop().run_in_executor(pool, job), what)

    async def read[T](self, job: Callable[[], T], what: str, *, wait_if_slow: bool = True) -> T:
        """Like `run`, for a job that changes nothing, so that a cancelled caller need not wait.

        Without `wait_if_slow`, raise DiskSlow as soon as the disk is slow.
        """
        self.check_responding()
        if not wait_if_slow and self._disk.operations and self._disk.is_slow:
            raise self._too_slow()
        future = asyncio.get_running_loop().run_in_executor(self.readers, job)
        self._reads[future] = wait_if_slow
        self._start_watching()
        try:
            return await future
        except OSError as error:
            raise storage_error(error, what) from error
        finally:
            del self._reads[future]
            del future  # see `JobWatch.result`

    async def wait[T](self, future: asyncio.Future[T], what: str) -> T:
        """Return a job's result, for which a cancelled caller waits too. Raises DiskUnavailable.

        An OSError is raised as a `storage_error` that begins with `what`.
        """
        try:
            return await self.result(future, must_finish=True)
        except OSError as error:
            raise storage_error(error, what) from error
        finally:
            del future  # see `JobWatch.result`

    def _watch(self) -> None:
        """A read is awaited directly, which is faster, so its own future gets the error."""
        super()._watch()
        for future, waits in self._reads.items():
            if future.done():
                continue
            if self.is_stalled:
                future.set_exception(self.refusal())
            elif self._disk.is_slow and not waits:
                future.set_exception(self._too_slow())
            else:
                self._start_watching()
