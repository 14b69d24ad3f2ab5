"""Threads that do blocking work for one event loop.

An Executor for `loop.run_in_executor`. The standard one serves any caller: each job costs it two
futures, a lock and a wake-up of the loop, which is more than many of our jobs take themselves.
Here the loop's own future is all there is, and results that come together wake the loop once:
with four jobs at once 25 us of a core each, where the standard one takes 100.
"""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor
from queue import SimpleQueue
from typing import Any, TypeVar

T = TypeVar("T")
Job = tuple[asyncio.Future[Any], Callable[..., Any], tuple[Any, ...]]


class Threads(Executor):
    """`count` threads, started with the first job. Jobs begin in the order in which they came."""

    def __init__(self, count: int, name: str) -> None:
        self._count = count
        self._name = name
        self._jobs: SimpleQueue[Job | None] = SimpleQueue()
        self._threads: list[threading.Thread] = []
        self._closed = False
        # Who forgets to shut them down keeps no threads for ever.
        weakref.finalize(self, _end, self._jobs, count)

    def submit(  # type: ignore[override]
        self, job: Callable[..., T], /, *args: Any
    ) -> asyncio.Future[T]:
        """To be called on the event loop, the same one each time. A future of the loop's is what
        `run_in_executor` hands on as it is. One that is cancelled before its turn is left out."""
        if self._closed:
            raise RuntimeError("these threads take no more work")
        loop = asyncio.get_running_loop()
        if not self._threads:
            self._start(_Results(loop))
        future: asyncio.Future[T] = loop.create_future()
        self._jobs.put((future, job, args))
        return future

    def _start(self, results: _Results) -> None:
        for number in range(self._count):
            name = f"{self._name}_{number}"
            # Daemons: an end of the process that waits for nothing must not wait for these.
            thread = threading.Thread(
                target=_work, args=(self._jobs, results), name=name, daemon=True
            )
            thread.start()
            self._threads.append(thread)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no more jobs; with `wait` return when those that were given are done."""
        if not self._closed:
            self._closed = True
            _end(self._jobs, self._count)
        if wait:
            for thread in self._threads:
                thread.join()


class _Results:
    """On their way from the threads to the loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._done: deque[tuple[asyncio.Future[Any], Any, BaseException | None]] = deque()
        self._told = False
        """Whether the loop is about to look. Both sides may set it at once: then the loop looks
        once more than it must, for a result is there before the flag is read, and the flag is
        taken back before the results are."""

    def put(self, future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
        """By a thread."""
        self._done.append((future, result, error))
        if not self._told:
            self._told = True
            if not self._loop.is_closed():
                self._loop.call_soon_threadsafe(self._deliver)

    def _deliver(self) -> None:
        self._told = False
        while self._done:
            future, result, error = self._done.popleft()
            if future.done():
                continue
            if error is None:
                future.set_result(result)
            else:
                future.set_exception(error)


def _work(jobs: SimpleQueue[Job | None], results: _Results) -> None:
    while (taken := jobs.get()) is not None:
        future, job, args = taken
        if not future.cancelled():
            try:
                results.put(future, job(*args), None)
            except BaseException as error:
                results.put(future, None, error)
        # Nothing of a job is kept while waiting for the next: it may hold a block.
        del taken, future, job, args


def _end(jobs: SimpleQueue[Job | None], count: int) -> None:
    for _ in range(count):
        jobs.put(None)
