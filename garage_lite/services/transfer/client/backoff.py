"""Exponential backoff for requests that failed for a temporary reason."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeVar

from garage_lite.services.transfer.client.errors import RemoteError

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Backoff:
    attempts: int = 5
    first_s: float = 0.25
    longest_s: float = 30.0

    def pause_s(self, failures: int, retry_after_s: float = 0) -> float:
        """Return the pause after `failures` failures in a row. It honours Retry-After."""
        doubled = self.first_s * 2.0 ** min(failures - 1, 30)
        return min(max(doubled, retry_after_s), self.longest_s)

    async def run(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Call `attempt` until it succeeds, fails permanently, or has used all attempts."""
        failures = 0
        while True:
            try:
                return await attempt()
            except RemoteError as error:
                failures += 1
                if not error.temporary or failures >= self.attempts:
                    raise
                pause_s = self.pause_s(failures, error.retry_after_s)
            await asyncio.sleep(pause_s)
