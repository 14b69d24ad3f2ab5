"""Runs the build of a bucket's file index as a job (core/cluster/table/index_queries.py)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.text.coded import coded
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)


def start_index_build(
    runner: WorkerRunner,
    update_final: asyncio.Event | None,
    work: Callable[[], Coroutine[Any, Any, None]],
) -> asyncio.Task[None] | None:
    """Return the job's task, or None while an update is on trial.

    A failed update may go back to a release before 0.2.0, whose runs leave no trace after a crash.
    """
    if update_final is not None and not update_final.is_set():
        return None
    name = coded("worker.file_index", "File index builder")
    return runner.start_job(Job(name, work, _finish)).task


async def _finish(state: JobState, error: str | None) -> None:
    if state is JobState.FAILED:
        log.warning("A file index could not be built, so its bucket is scanned instead: %s", error)
