"""One run of a long job: its cancellation, its checkpoints and its outcome.

Unlike a worker, a job is one coroutine, and an error ends it. `WorkerRunner.start_job` runs it. The
job's owner keeps the record of it in a `JobStore`.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import KW_ONLY, dataclass, field
from enum import StrEnum
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import said

log = logging.getLogger(__name__)

SAVE_SECONDS: Final = 10


class JobState(StrEnum):
    WAITING = "waiting"
    RUNNING = "running"
    FINISHED = "finished"
    FAILED = "failed"
    CANCELED = "canceled"


class _Canceled(Exception):
    """Ends the work of a cooperative job."""


@dataclass(eq=False, slots=True)
class Job:
    name: str
    work: Callable[[], Coroutine[Any, Any, None]]
    finish: Callable[[JobState, str | None], Awaitable[None]]
    """Records the final state and the error. It is not called if the job is interrupted, and
    neither `cancel` nor `interrupt` cuts it short."""
    _: KW_ONLY
    progress: Callable[[], str] = str
    """Returns the text for `worker list`."""
    sample: Callable[[], object] = bool
    """Called every second, for estimates."""
    save: Callable[[], Awaitable[None]] | None = None
    """Stores the job's record: every SAVE_SECONDS, and after an interruption."""
    expected: tuple[type[Exception], ...] = ()
    """The errors, besides GarageLiteError, whose text is fit for users."""
    is_cooperative: bool = False
    """Whether `cancel` leaves it to the work to call `check_canceled`, as a thread must."""
    stays_listed: bool = False
    """Whether `worker list` still shows the job when it has ended."""
    delays_restart: bool = False
    """Whether a restart for a system update waits for the job, which the owner has started."""
    failure: str | None = field(default=None, init=False)
    """What was left undone. The work sets it if it returns although some of its items failed."""
    task: asyncio.Task[None] | None = field(default=None, init=False)
    is_canceled: bool = field(default=False, init=False)
    _is_interrupted: bool = field(default=False, init=False)
    _working: asyncio.Task[None] | None = field(default=None, init=False)

    def cancel(self) -> None:
        """End the job for good, at the owner's request."""
        self.is_canceled = True
        if not self.is_cooperative:
            self._cancel_work()

    def interrupt(self) -> None:
        """Stop the work without an outcome, so that the record stays that of a running job."""
        self._is_interrupted = True
        self._cancel_work()

    def _cancel_work(self) -> None:
        # A second cancellation would interrupt the cleanup of the first.
        if self._working is not None and not self._working.cancelling():
            self._working.cancel()

    def check_canceled(self) -> None:
        """End the work here if the job was canceled or interrupted. Any thread may call this."""
        if self.is_canceled or self._is_interrupted:
            raise _Canceled

    async def wait(self) -> None:
        """Return when the job has ended and its record is saved."""
        if self.task is not None:
            await asyncio.wait([self.task])

    async def checkpoint(self) -> None:
        """Save the record. An error is only logged, so that a job can run on a full disk."""
        if self.save is not None:
            await self._recording(self.save())

    async def _recording(self, change: Awaitable[None]) -> None:
        try:
            await change
        except Exception as error:
            is_bug = not isinstance(error, GarageLiteError | OSError)
            log.error("%s: its state could not be saved: %s", self.name, error, exc_info=is_bug)

    async def run(self) -> None:
        """Do the work and record the outcome. Only `WorkerRunner` calls this."""
        state, message = JobState.FINISHED, None
        try:
            self.check_canceled()
            async with in_background(self._follow()):
                self._working = asyncio.create_task(self.work())
                await self._working
        except asyncio.CancelledError, _Canceled:
            # Work that is cooperative and was interrupted may not have reached a safe point.
            if not self.is_canceled or (self.is_cooperative and self._is_interrupted):
                self.failure = "It was interrupted."
                return await self.checkpoint()
            state = JobState.CANCELED
        except Exception as error:
            state, message = JobState.FAILED, str(error)
            if not isinstance(error, (GarageLiteError, *self.expected)):
                log.exception("%s failed", self.name)
                kind = type(error).__name__
                message = said(t"An internal error occurred ({kind}). See the node's log.")
        self.failure = "It was canceled." if state is JobState.CANCELED else message or self.failure
        await self._recording(self.finish(state, message))

    async def _follow(self) -> None:
        for seconds in itertools.count(1):
            self.sample()
            await asyncio.sleep(1)
            if seconds % SAVE_SECONDS == 0:
                await self.checkpoint()
