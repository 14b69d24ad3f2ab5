"""Waits for a thread's job until the disk that it works on counts as not responding.

The disk's queued jobs are then dropped, and every waiter gets an error. A running job can't be
stopped. It is *abandoned*: it may still finish after its caller has released its locks. That is
safe because a job changes only its own disk, and `check_responding` refuses new jobs until the
abandoned ones have ended.
"""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import Executor
from functools import partial
from typing import Any, Final, Protocol

from garage_lite.core.errors import DiskNotResponding, DiskUnavailable, NodeError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import DiskEvent

log = logging.getLogger(__name__)


WATCH_SECONDS: Final = 0.5
"""How often the state of a disk is checked while a caller waits for it."""


class WatchedDisk(Protocol):
    """The part of monitor.py's `Disk` that waiting needs."""

    @property
    def is_slow(self) -> bool: ...

    @property
    def is_stalled(self) -> bool: ...

    def note(self, event: DiskEvent) -> None: ...

    def not_responding(self) -> NodeError: ...


class JobWatch:
    """The deadline of a disk's jobs in `pools`. Jobs that touch no disk have none.

    Use it on the event loop. One timer serves all waiters, and it stops when nobody waits.
    """

    def __init__(self, disk: WatchedDisk | None, *pools: Executor) -> None:
        self._watched, self.pools = disk, pools
        self._waiters: dict[asyncio.Future[None], asyncio.Future[Any]] = {}
        """The job that each caller waits for."""
        self._abandoned: set[asyncio.Future[Any]] = set()
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_stalled(self) -> bool:
        """Whether no job is accepted."""
        return (self._watched is not None and self._watched.is_stalled) or bool(self._abandoned)

    def refusal(self) -> NodeError:
        assert self._watched is not None
        return self._watched.not_responding()

    def check_responding(self) -> None:
        """Raise the `refusal` if no job is accepted. Call it before submitting one."""
        if self.is_stalled:
            raise self.refusal()

    async def result[T](self, job: asyncio.Future[T], *, must_finish: bool) -> T:
        """Return a job's result, or abandon the job and raise an error once its disk has stalled.

        A cancelled caller cancels the job. With `must_finish`, it first waits for the job or the
        stall instead, so that it does not release a lock on which the job depends.
        """
        cancelled: asyncio.CancelledError | None = None
        try:
            while not job.done() and job not in self._abandoned:
                waiter: asyncio.Future[None] = job.get_loop().create_future()
                self._waiters[waiter] = job
                job.add_done_callback(partial(_wake, waiter))
                if self._timer is None and self._watched is not None:
                    self._start_watching()
                try:
                    await waiter
                except asyncio.CancelledError as error:
                    if not must_finish and job not in self._abandoned:
                        job.cancel()
                        raise
                    cancelled = error
                finally:
                    del self._waiters[waiter]
            if cancelled is not None:
                if job.done():
                    _log_failure(job)
                raise cancelled
            if not job.done():
                raise self.refusal()
            return job.result()
        finally:
            # The job's error refers to this frame and its callers, which may hold blocks. With the
            # job they would form a cycle, and stay in memory until the garbage collector runs.
            del job, cancelled

    def _start_watching(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(WATCH_SECONDS, self._watch)

    def _watch(self) -> None:
        self._timer = None
        if self.is_stalled:
            self._abandon()
        elif self._waiters:
            self._start_watching()

    def _abandon(self) -> None:
        for pool in self.pools:
            if isinstance(pool, ThreadPool):
                pool.fail_queued(self.refusal)
        for waiter, job in self._waiters.items():
            if not job.done() and job not in self._abandoned:
                self._abandoned.add(job)
                job.add_done_callback(self._forget)
            _wake(waiter, job)

    def _forget(self, job: asyncio.Future[Any]) -> None:
        self._abandoned.remove(job)
        _log_failure(job)
        if not self._abandoned and self._watched is not None and not self._watched.is_slow:
            self._watched.note(DiskEvent.RESPONDED)


def _wake(waiter: asyncio.Future[None], _: asyncio.Future[Any]) -> None:
    if not waiter.done():
        waiter.set_result(None)


def _log_failure(job: asyncio.Future[Any]) -> None:
    error = None if job.cancelled() else job.exception()
    if error is not None and not isinstance(error, DiskUnavailable | DiskNotResponding):
        log.warning("a cancelled disk operation failed: %s", error)
