"""Checks regularly that the domain still leads to this node.

The history is saved, because a power cut both restarts the node and changes the home's address.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.records import pack, unpack
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import Scheduler
from garage_lite.services.certificates.diagnosis import Observations
from garage_lite.services.certificates.drift import DomainHistory

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 300.0
HISTORY_NAME: Final = "checks"


class DomainMonitor:
    def __init__(
        self,
        runner: WorkerRunner,
        files: JobFiles,
        observe: Callable[[str], Awaitable[Observations]],
    ) -> None:
        self._files, self._observe = files, observe
        self.history = self._saved = DomainHistory()
        self._scheduler = Scheduler(runner, self._next_job)
        self._due_s, self._counts = 0.0, True

    async def load(self) -> None:
        try:
            if saved := await self._files.read(HISTORY_NAME):
                self.history = self._saved = unpack(DomainHistory, saved)
        except (OSError, ValueError) as error:
            log.error("The earlier checks of the domain can't be read: %s", error)

    def start(self, domain: str) -> None:
        if domain != self.history.domain:
            self.history = DomainHistory(domain)
        self._due_s = 0.0
        self._counts = not self.history.failures  # restarts in quick succession must not add up
        self._scheduler.start()

    async def stop(self) -> None:
        await self._scheduler.stop()
        await self._files.flush()

    async def clear(self) -> None:
        """Forget the domain, after `stop`. Raises OSError."""
        self.history = self._saved = DomainHistory()
        await self._files.remove(HISTORY_NAME)

    def confirm(self, seen: Observations) -> None:
        """Take a check outside the schedule. It can end the alert, but not raise it."""
        history = self.history.after(seen)
        if seen.domain == history.domain and not history.problem:
            self.history = history

    async def _next_job(self, trusted_now_ms: int | None) -> Job | float:
        if (seconds := self._due_s - asyncio.get_running_loop().time()) > 0:
            return seconds
        return Job("Domain check", self._check, self._end_check, expected=(OSError,))

    async def _check(self) -> None:
        seen = await self._observe(self.history.domain)
        if self._counts:
            self.history = self.history.after(seen)
        else:
            self.confirm(seen)
        if (history := self.history) != self._saved:
            await self._files.save(HISTORY_NAME, pack(history))
            self._saved = history

    async def _end_check(self, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The check of the domain failed: %s", error)
        self._due_s, self._counts = asyncio.get_running_loop().time() + CHECK_SECONDS, True
