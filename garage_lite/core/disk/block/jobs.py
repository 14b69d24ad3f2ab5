"""Runs the blocking jobs of the block store, times them, and translates their errors.

Each disk has its own threads, so one that hangs takes no others. When it counts as not responding,
its queued jobs are dropped, and every waiter gets DiskUnavailable. A running job can't be stopped.
It is *abandoned*: it may still finish after its caller has released its locks. That is safe because
a job changes only its own disk, and that disk takes no new job until the abandoned ones have ended.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any, Final, TypeVar

from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS, Disk
from garage_lite.core.errors import DiskFull, DiskIoFailed, DiskSlow, DiskUnavailable, NodeError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import Cause, DiskEvent
from garage_lite.core.metrics import Histogram
from garage_lite.core.tracing import current, step

log = logging.getLogger(__name__)

T = TypeVar("T")

WATCH_SECONDS: Final = 0.5
"""How often the state of a disk is checked while a caller waits for it."""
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
        return DiskFull(f"disk full: {what}")
    if isinstance(error, PermissionError) and error.filename:
        what = f"{what}: {error.filename}"
    return DiskIoFailed(f"{what}: {error.strerror or error}")


def not_responding(disk: Disk) -> DiskUnavailable:
    return DiskUnavailable(f"the disk of {disk.path} is not responding")


def _too_slow(disk: Disk) -> DiskSlow:
    return DiskSlow(f"the disk of {disk.path} is slow")


class DiskJobs:
    """The threads of one data disk, and the deadline of their jobs. Use it on the event loop.

    With several disks, it is for jobs that may touch any of them, and stops if one of them does.
    """

    def __init__(self, disks: Sequence[Disk], readers: Executor, writers: Executor) -> None:
        self.readers, self.writers = readers, writers
        self.slow_turns: dict[object, asyncio.Lock] = defaultdict(asyncio.Lock)
        """A lock for each memory budget, so that only one of its reads waits for a slow disk."""
        self.is_stopping = False
        """Whether the node is shutting down, and waits only `STOP_SECONDS` for an operation."""
        self._reads: dict[asyncio.Future[Any], bool] = {}
        """The reads that callers wait for, and whether they do so while the disk is slow."""
        self._disks = disks
        self._waiters: dict[asyncio.Future[None], asyncio.Future[Any]] = {}
        """The job that each caller waits for."""
        self._abandoned: dict[asyncio.Future[Any], Disk] = {}
        self._timer: asyncio.TimerHandle | None = None

    @property
    def stalled(self) -> Disk | None:
        """The disk because of which no job is accepted, if any."""
        for disk in self._disks:
            # No call reaches a closed directory, so no job can hang on it.
            if Cause.STALLED in disk.health.causes and not disk.is_closed:
                return disk
            if self.is_stopping and disk.oldest_operation_seconds >= STOP_SECONDS:
                return disk
        return next(iter(self._abandoned.values())) if self._abandoned else None

    @property
    def slow(self) -> Disk | None:
        """The disk because of which a job would have to wait, if any."""
        for disk in self._disks:
            if disk.operations and disk.is_slow:
                return disk
        return None

    def check_responding(self) -> None:
        """Raise DiskUnavailable if no job is accepted. Call it before using a pool directly."""
        if (disk := self.stalled) is not None:
            raise not_responding(disk)

    async def run(self, pool: Executor, job: Callable[[], T], what: str) -> T:
        """Run a blocking job in `readers` or `writers`. See `wait`."""
        self.check_responding()
        return await self.wait(asyncio.get_running_loop().run_in_executor(pool, job), what)

    async def read(self, job: Callable[[], T], what: str, *, wait_if_slow: bool = True) -> T:
        """Like `run`, for a job that changes nothing, so that a cancelled caller need not wait.

        Without `wait_if_slow`, raise DiskSlow as soon as the disk is slow.
        """
        self.check_responding()
        if not wait_if_slow and (disk := self.slow) is not None:
            raise _too_slow(disk)
        future = asyncio.get_running_loop().run_in_executor(self.readers, job)
        self._reads[future] = wait_if_slow
        self._start_watching()
        try:
            return await future
        except OSError as error:
            raise storage_error(error, what) from error
        finally:
            del self._reads[future]
            del future  # see `wait_for_job`

    async def wait(self, future: asyncio.Future[T], what: str) -> T:
        """Like `wait_for_job`, but abandon the job and raise DiskUnavailable once the disk counts
        as not responding. That also ends the wait of a cancelled caller."""
        cancelled: asyncio.CancelledError | None = None
        try:
            while not future.done() and future not in self._abandoned:
                waiter = self._add_waiter(future)
                try:
                    await waiter
                except asyncio.CancelledError as error:
                    cancelled = error
                finally:
                    del self._waiters[waiter]
            if cancelled is not None:
                if future.done():
                    _log_failure(future)
                raise cancelled
            if not future.done():
                raise not_responding(self._abandoned[future])
            return future.result()
        except OSError as error:
            raise storage_error(error, what) from error
        finally:
            del future, cancelled  # see `wait_for_job`

    def _add_waiter(self, future: asyncio.Future[Any]) -> asyncio.Future[None]:
        loop = future.get_loop()
        waiter: asyncio.Future[None] = loop.create_future()
        self._waiters[waiter] = future
        future.add_done_callback(partial(_wake, waiter))
        self._start_watching()
        return waiter

    def _start_watching(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(WATCH_SECONDS, self._watch)

    def _watch(self) -> None:
        self._timer = None
        if (disk := self.stalled) is not None:
            self.abandon(disk)
        elif self._waiters or self._reads:
            self._start_watching()
            if (disk := self.slow) is not None:
                for future, waits in self._reads.items():
                    if not (waits or future.done()):
                        future.set_exception(_too_slow(disk))

    def abandon(self, disk: Disk) -> None:
        """Give up all jobs because of `disk`."""
        for pool in (self.readers, self.writers):
            if isinstance(pool, ThreadPool):
                pool.fail_queued(partial(not_responding, disk))
        for future in self._reads:
            if not future.done():
                future.set_exception(not_responding(disk))
        for waiter, future in self._waiters.items():
            if not future.done() and future not in self._abandoned:
                self._abandoned[future] = disk
                future.add_done_callback(self._forget)
            _wake(waiter, future)

    def _forget(self, future: asyncio.Future[Any]) -> None:
        disk = self._abandoned.pop(future)
        _log_failure(future)
        if not self._abandoned and not disk.is_slow:
            disk.note(DiskEvent.RESPONDED)


def _wake(waiter: asyncio.Future[None], _: asyncio.Future[Any]) -> None:
    if not waiter.done():
        waiter.set_result(None)


async def run_job(pool: Executor, job: Callable[[], T], what: str) -> T:
    """Run a blocking job in the pool. See `wait_for_job`."""
    return await wait_for_job(asyncio.get_running_loop().run_in_executor(pool, job), what)


async def wait_for_job(future: asyncio.Future[T], what: str) -> T:
    """Return a job's result. An OSError is raised as a `storage_error` that begins with `what`.

    A cancelled caller first waits for the job to finish. Otherwise its lock would be released while
    the job still depends on it.
    """
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        await _wait_until_done(future)
        raise
    except OSError as error:
        raise storage_error(error, what) from error
    finally:
        # The job's error refers to this frame and its callers, which may hold blocks. With the
        # future they would form a cycle, and stay in memory until the garbage collector runs.
        del future


async def _wait_until_done(future: asyncio.Future[T]) -> None:
    """Wait for a job whose result is no longer needed, ignoring further cancellations."""
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError:
            continue
    _log_failure(future)


def _log_failure(future: asyncio.Future[Any]) -> None:
    error = None if future.cancelled() else future.exception()
    if error is not None and not isinstance(error, DiskUnavailable):
        log.warning("a cancelled block operation failed: %s", error)
