"""Examines the configured data directories at the start of a node, even if some of them hang."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import STALL_SECONDS


class DirectorySurvey:
    """Runs blocking jobs on several paths at once. A path that has hung once is left out."""

    def __init__(self, seconds: float = STALL_SECONDS) -> None:
        """`seconds` is the time that a job may take."""
        self.seconds = seconds
        self.hung: set[str] = set()

    async def run[T](self, paths: Iterable[str], job: Callable[[str], T]) -> dict[str, T]:
        """Return the result of `job` for each path that responds. Raises what a job raises."""
        loop, jobs = asyncio.get_running_loop(), {}
        for path in dict.fromkeys(paths):
            if _normal(path) not in self.hung:
                thread = ThreadPool(1, "disk-start")
                jobs[path] = loop.run_in_executor(thread, job, path)
                thread.shutdown(wait=False)
        if jobs:
            await asyncio.wait(jobs.values(), timeout=self.seconds)
        self.hung.update(_normal(path) for path, each in jobs.items() if each.cancel())
        done = {path: each for path, each in jobs.items() if not each.cancelled()}
        for error in [each.exception() for each in done.values()]:
            if error is not None:
                raise error
        return {path: each.result() for path, each in done.items()}


def _normal(path: str) -> str:
    return path.rstrip("/") or "/"
