"""Paces a mirror's uploads so that they stay within several rate limits at once."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Sequence
from decimal import Decimal
from typing import Final

from garage_lite.core.block.pacing import BandwidthSchedule, TokenBucket
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ports import Buffer
from garage_lite.core.text.message import said

RATE_MIN: Final = 10_000
_PIECES_PER_SECOND: Final = 10
_POLL_SECONDS: Final = 1.0
"""Maximum time until a changed rate is noticed."""
_RATE: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,3})?) ?(?:([kKmMgG])(i?))?B?(?:/s)?( .*)?")

Limit = tuple[Callable[[], int], TokenBucket]
"""The current rate in bytes per second (0 for none), and the bucket of all who share it."""


def normal_bandwidth(text: str) -> str:
    """Convert a limit such as "1.5 MB/s 08:00-23:00" to the form that BandwidthSchedule parses.

    Raises InvalidArgument.
    """
    try:
        normal = ", ".join(_normal_window(each.strip()) for each in text.split(","))
        windows = BandwidthSchedule.parse(normal).windows
    except ValueError as error:
        raise InvalidArgument(
            said(t"The bandwidth limit is not valid: {error:message}.")
        ) from error
    if any(0 < window.rate < RATE_MIN for window in windows):
        raise InvalidArgument("The bandwidth limit must be at least 10K bytes a second, or 0.")
    return normal


def _normal_window(text: str) -> str:
    found = _RATE.fullmatch(text)
    if found is None:
        return text
    number, unit, binary, hours = found.groups("")
    rate = int(Decimal(number) * (1024 if binary else 1000) ** " KMG".index(unit.upper() or " "))
    for name, size in (("G", 10**9), ("M", 10**6), ("K", 10**3)):
        if rate and (rate % size == 0 or rate >= 10**6 * size):
            return f"{rate // size}{name}{hours}"
    return f"{rate}{hours}"


class Pacer:
    """The concurrent uploads of one mirror take turns in small pieces, so that none stalls."""

    def __init__(self, limits: Sequence[Limit]) -> None:
        self._limits = limits
        self._turn = asyncio.Lock()

    async def pieces(self, chunk: Buffer) -> AsyncIterator[memoryview]:
        """Yield the pieces of `chunk`, each once it may be sent."""
        rest = memoryview(chunk)
        while rest:
            async with self._turn:
                size = await self._take(len(rest))
            yield rest[:size]
            rest = rest[size:]

    async def _take(self, wanted: int) -> int:
        while True:
            now_us = int(asyncio.get_running_loop().time() * 1_000_000)
            current = [(rate(), bucket) for rate, bucket in self._limits]
            wait_us = max(bucket.wait_us(rate, now_us) for rate, bucket in current)
            if not wait_us:
                break
            await asyncio.sleep(min(wait_us / 1_000_000, _POLL_SECONDS))
        size = min([wanted, *(rate // _PIECES_PER_SECOND + 1 for rate, _ in current if rate)])
        for rate, bucket in current:
            if rate:
                bucket.spend(size)
        return size
