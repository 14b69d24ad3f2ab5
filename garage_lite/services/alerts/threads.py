"""Runs alert work in threads of its own, so that it waits neither for the event loop nor for the
default executor. A hung disk can block both."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress

log = logging.getLogger(__name__)


class OnDemandThread:
    """Runs one function on request, in a single thread that exists only while there is work."""

    def __init__(self, name: str, work: Callable[[], None]) -> None:
        self._name, self._work = name, work
        self._lock = threading.Lock()
        self._next: Future[None] | None = None
        self.is_running = False

    def request(self) -> Future[None]:
        """Return a future that is done after a run that began later than this call."""
        with self._lock:
            if self._next is None:
                self._next = Future()
                self._next.set_running_or_notify_cancel()  # one waiter can't cancel it for all
            if not self.is_running:
                threading.Thread(target=self._run, name=self._name, daemon=True).start()
                self.is_running = True
            return self._next

    def _run(self) -> None:
        while True:
            with self._lock:
                requested, self._next = self._next, None
                if requested is None:
                    self.is_running = False
                    return
            try:
                self._work()
            except Exception:
                log.exception("The thread %s failed", self._name)
            requested.set_result(None)


async def wait_for_runs(runs: list[Future[None]], seconds: float) -> None:
    """Wait at most `seconds` for the runs. They continue after that."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            for run in runs:
                await asyncio.wrap_future(run)
