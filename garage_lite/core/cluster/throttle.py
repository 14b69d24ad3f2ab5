"""Limits background block traffic, in both directions, to the configured rate."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.ports import Clock

_RECHECK_SECONDS: Final = 1.0
"""Maximum delay before a rate change takes effect."""


class Throttle:
    """The rate limiter shared by all background traffic of a node."""

    def __init__(self, clock: Clock) -> None:
        self.rate: Callable[[], int] = lambda: 0
        """Returns the current limit in bytes per second, or 0 for no limit."""
        self._clock = clock
        self._bucket = TokenBucket()
        self._lock = asyncio.Lock()

    async def spend(self, amount: int) -> None:
        """Wait until `amount` bytes may be transferred. Callers are served in order of arrival."""
        async with self._lock:
            wait_us = self._wait_us()
            while wait_us:
                await asyncio.sleep(min(wait_us / 1_000_000, _RECHECK_SECONDS))
                wait_us = self._wait_us()
            self._bucket.spend(amount)

    def _wait_us(self) -> int:
        return self._bucket.wait_us(self.rate(), self._clock.monotonic_us())
