"""Runs the build of a bucket's file index as a job (core/cluster/table/index_queries.py)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)


def start_index_build(
    runner: WorkerRunner, work: Callable[[], Coroutine[Any, Any, None]]
) -> asyncio.Task[None]:
    name = coded("worker.file_index", "File index builder")
    task = runner.start_job(Job(name, work, _finish)).task
    assert task is not None
    return task


async def _finish(state: JobState, error: str | None) -> None:
    if state is JobState.FAILED:
        log.warning("A file index could not be built, so its bucket is scanned instead: %s", error)
