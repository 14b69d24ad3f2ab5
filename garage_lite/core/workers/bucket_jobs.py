"""What the jobs that an owner runs over one bucket's versions share: state, paging and limits.

Jobs are kept in memory only. Each leaves alone what is already done, so an interrupted job is
finished by starting it again.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Hashable
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple, TypeVar

from garage_lite.core.errors import GarageLiteError, OperationAborted, TooBusy, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.workers.runtime.runner import (
    DONE,
    StepResult,
    WorkerProgress,
    WorkerRunner,
    WorkerState,
)

RUNNING_MAX: Final = 4
"""Maximum jobs, previews included, that run on one node at a time."""
JOBS_MAX: Final = 16
"""Maximum jobs whose reports are kept, including the running ones."""
EXAMPLES_MAX: Final = 10
"""Maximum keys that a report names for each action."""
FAILURES_MAX: Final = 100
"""Maximum failed keys that a report names. All are counted."""
_RETRY: Final = StepResult(WorkerState.THROTTLED, 2_000_000)


class JobState(Enum):
    RUNNING = "running"
    FINISHED = "finished"
    CANCELED = "canceled"
    FAILED = "failed"
    """The job stopped before it had seen every key."""


class JobServices(NamedTuple):
    catalog: CatalogCache
    listing: Listing
    objects: Objects
    copies: Copies
    uploads: Uploads
    clock: Clock
    entropy: Entropy


@dataclass(slots=True)
class KeyTally:
    """The keys that received one action."""

    count: int = 0
    size: int = 0
    examples: list[bytes] = field(default_factory=list)

    def add(self, key: bytes, size: int) -> None:
        self.count += 1
        self.size += size
        if len(self.examples) < EXAMPLES_MAX and key not in self.examples:
            self.examples.append(key)


class BucketJob(ABC):
    """A job or its preview. It is a worker that handles one page of versions in each step."""

    name: str
    log: logging.Logger
    busy_message: str
    """Why another job can't change the bucket while this one does."""

    def __init__(
        self, services: JobServices, bucket: BucketId, request: Hashable, preview: bool
    ) -> None:
        self.id = services.entropy.token(8).hex()
        self.bucket = bucket
        self.is_preview = preview
        self.identity = bucket, request, preview
        """Equal for jobs that do the same."""
        self.started_ms = services.clock.now_ms()
        self.state = JobState.RUNNING
        self.error: str | None = None
        self.examined = 0
        self.failed = 0
        self.failures: list[tuple[bytes, str]] = []
        self._services = services
        self._attempts = 0
        self._is_canceled = False

    @abstractmethod
    async def _step(self) -> StepResult: ...

    @abstractmethod
    def _summary(self) -> str:
        """Return what the job has changed, for the log."""

    @abstractmethod
    def progress(self) -> WorkerProgress: ...

    @property
    def is_running(self) -> bool:
        return self.state is JobState.RUNNING

    def cancel(self) -> None:
        """Stop after the keys that are being written."""
        self._is_canceled = True

    async def wait(self) -> None:  # noqa: B027
        """A job is never idle."""

    async def work(self) -> StepResult:
        try:
            return await self._step()
        except GarageLiteError as error:
            return self._end(JobState.FAILED, error.message)
        except Exception:
            # The runner would repeat the step, which could skip the rest of the page.
            self.log.exception("%s failed", self.name)
            return self._end(
                JobState.FAILED, "An internal error occurred. See the node's log for details."
            )

    def _retry(self, error: Unavailable, attempts_max: int) -> StepResult:
        """Ask for the step to be repeated, or raise `error` if it has failed too often in a row."""
        self._attempts += 1
        if self._attempts >= attempts_max:
            raise error
        return _RETRY

    def _add_failure(self, key: bytes, reason: str) -> None:
        self.failed += 1
        if len(self.failures) < FAILURES_MAX:
            self.failures.append((key, reason))

    def _end(self, state: JobState, error: str | None = None) -> StepResult:
        self.state, self.error = state, error
        if not self.is_preview:
            outcome = error or state.value
            self.log.info("%s: %s, %d failed: %s", self.name, self._summary(), self.failed, outcome)
        return DONE


J = TypeVar("J", bound=BucketJob)


class BucketJobs:
    """The running and recent jobs of one node."""

    def __init__(self, services: JobServices, runner: WorkerRunner) -> None:
        self.services = services
        self._runner = runner
        self._jobs: list[BucketJob] = []

    def of(self, bucket: BucketId, kind: type[J]) -> list[J]:
        """Return a bucket's jobs of one kind, newest first."""
        return [j for j in reversed(self._jobs) if j.bucket == bucket and isinstance(j, kind)]

    def start(self, new: J) -> J:
        """Start a job, or return the running one that does the same.

        Raises OperationAborted or TooBusy.
        """
        running = [job for job in self._jobs if job.is_running]
        for job in running:
            if isinstance(job, type(new)) and job.identity == new.identity:
                return job
            if job.bucket == new.bucket and not (new.is_preview or job.is_preview):
                raise OperationAborted(job.busy_message)
        if len(running) >= RUNNING_MAX:
            raise TooBusy(f"{RUNNING_MAX} restores or previews are running on this node already.")
        if len(self._jobs) >= JOBS_MAX:
            ended = (job for job in self._jobs if not job.is_running)
            self._jobs.remove(min(ended, key=lambda job: not job.is_preview))
        self._jobs.append(new)
        self._runner.add(new, at_once=True)
        return new
