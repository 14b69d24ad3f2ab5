"""Repeats a step of a transfer with exponential backoff."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

from garage_lite.services.transfer.engine.interfaces import ObjectChanged, TemporaryError
from garage_lite.services.transfer.engine.report import Report

T = TypeVar("T")

PAUSES_SECONDS: Final = (0.1, 0.3, 1.0, 2.0, 4.0, 8.0)


class Retrier:
    """Retries steps, and shows in a report what they are waiting for."""

    def __init__(self, report: Report, pauses: Sequence[float] = PAUSES_SECONDS) -> None:
        self._report = report
        self._pauses = pauses

    async def __call__(self, step: Callable[[], Awaitable[T]]) -> T:
        """Return the step's result, or raise its TemporaryError once all pauses are used up.

        ObjectChanged is raised at once, because the same step would fail again.
        """
        pauses = iter(self._pauses)
        while True:
            try:
                result = await step()
            except ObjectChanged:
                raise
            except TemporaryError as error:
                self._report.retrying = str(error)
                pause = next(pauses, None)
                if pause is None or error.is_retried:
                    error.is_retried = True
                    raise
            else:
                self._report.retrying = None
                return result
            await asyncio.sleep(pause)
