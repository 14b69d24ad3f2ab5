"""Measures event loop lag once a second.

The lag is how late a timer fires, which is how long a request would have waited for other work. It
is shown in the worker list and in the metrics.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final

from garage_lite.core.metrics import Histogram
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress

SAMPLE_SECONDS: Final = 1.0
_SAMPLES_KEPT: Final = 60


class LoopLag:
    """A worker with no work. The measurement happens in `wait`."""

    name = "Event loop watch"

    def __init__(self) -> None:
        self.lags = Histogram()
        self._last: deque[int] = deque(maxlen=_SAMPLES_KEPT)

    async def work(self) -> StepResult:
        return IDLE

    async def wait(self) -> None:
        loop = asyncio.get_running_loop()
        due = loop.time() + SAMPLE_SECONDS
        await asyncio.sleep(SAMPLE_SECONDS)
        lag_us = max(0, int((loop.time() - due) * 1_000_000))
        self.lags.observe(lag_us)
        self._last.append(lag_us)

    def progress(self) -> WorkerProgress:
        most = max(self._last, default=0) / 1000
        return WorkerProgress(
            freeform=(said(t"at most {most:.1f} ms late within the last minute"),)
        )
