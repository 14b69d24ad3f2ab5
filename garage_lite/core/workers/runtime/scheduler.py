"""Starts the jobs of one schedule when they are due, one at a time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.tasks import cancel_and_wait, wait_for_event
from garage_lite.core.workers.runtime.job import Job
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 10.0
"""The longest wait, so that a change of the wall clock is noticed."""


class Scheduler:
    """`next_job(now_ms)` returns the job to start, or else the seconds until it should be asked
    again. `now_ms` is None while the clock can't be trusted, so that only jobs that the owner has
    requested start. `rest_seconds` pass after each job, unless `wake` is called."""

    def __init__(
        self,
        runner: WorkerRunner,
        next_job: Callable[[int | None], Awaitable[Job | float]],
        rest_seconds: float = 0,
    ) -> None:
        self._runner, self._next_job, self._rest_seconds = runner, next_job, rest_seconds
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self.job: Job | None = None
        """The running job."""

    def wake(self) -> None:
        """Ask `next_job` again as soon as no job runs."""
        self._wake.set()

    def start(self) -> None:
        self._task = asyncio.create_task(self.run())

    async def stop(self) -> None:
        """Interrupt the running job, which is then still due. `start` may be called again."""
        await cancel_and_wait(self._task)

    async def run(self) -> None:
        """What `start` runs. It returns when the node stops."""
        while not self._runner.is_stopping:
            self._wake.clear()
            try:
                found = await self._next_job(self._runner.trusted_now_ms())
            except Exception as error:
                is_bug = not isinstance(error, GarageLiteError | OSError)
                log.error("A scheduled job can't start: %s", error, exc_info=is_bug)
                found = POLL_SECONDS
            if isinstance(found, Job):
                await self._run_job(found)
                found = self._rest_seconds
            await wait_for_event(self._wake, min(found, POLL_SECONDS))

    async def _run_job(self, job: Job) -> None:
        self.job = self._runner.start_job(job)
        try:
            await job.wait()
        except asyncio.CancelledError:
            job.interrupt()
            await job.wait()
            raise
        finally:
            self.job = None
