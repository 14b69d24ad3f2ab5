"""Runs the blocking jobs of the block store, times them, and translates their errors."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager, nullcontext
from typing import Protocol, TypeVar

from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.errors import DiskFull, NodeError, StorageFailed
from garage_lite.core.metrics import Histogram
from garage_lite.core.tracing import current, step

log = logging.getLogger(__name__)

T = TypeVar("T")


class RunJob(Protocol):
    """`run_job` with its pool and message chosen."""

    async def __call__(self, job: Callable[[], T], /) -> T: ...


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
    return StorageFailed(f"{what}: {error.strerror or error}")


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
    if not future.cancelled() and (error := future.exception()) is not None:
        log.warning("a cancelled block operation failed: %s", error)
