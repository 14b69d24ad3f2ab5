"""Repeats a step of a transfer with exponential backoff."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.engine.interfaces import ObjectChanged, TemporaryError
from garage_lite.services.transfer.engine.report import Report

STEP_BACKOFF: Final = Backoff(attempts=7)


async def retry[T](report: Report, step: Callable[[], Awaitable[T]]) -> T:
    """Return the step's result, or raise its TemporaryError once all attempts are used up. The
    report shows what the step is waiting for.

    ObjectChanged is raised at once, because the same step would fail again.
    """
    failures = 0
    while True:
        try:
            result = await step()
        except ObjectChanged:
            raise
        except TemporaryError as error:
            report.retrying, failures = str(error), failures + 1
            if (pause_s := STEP_BACKOFF.pause_s(failures)) is None or error.is_retried:
                error.is_retried = True
                raise
        else:
            report.retrying = None
            return result
        await asyncio.sleep(pause_s)
