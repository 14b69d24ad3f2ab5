"""How often a password or a setup code may be guessed: ten times, then a pause for that source.

The pause is short and says how long it is. Nobody is locked out for good, and nobody can lock
others out. Pure: time comes in as an argument.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from garage_lite.web.admin.protocol.rate_limit import source_of

TRIES_MAX: Final = 10
PAUSE_SECONDS: Final = 600
SOURCES_MAX: Final = 1024
"""Remembered; some 200 bytes each."""


class Attempts:
    """Wrong guesses, by where they came from."""

    def __init__(self) -> None:
        self._wrong: OrderedDict[str, tuple[int, float]] = OrderedDict()
        """Source -> how many, and when the last one was."""

    def wait_seconds(self, address: str | None, now_s: float) -> int:
        """How long this source has to wait before its next try; 0: it may try."""
        count, last_s = self._wrong.get(source_of(address), (0, now_s))
        if count < TRIES_MAX:
            return 0
        return max(0, round(last_s + PAUSE_SECONDS - now_s))

    def left(self, address: str | None, now_s: float) -> int:
        """How many tries it has before a pause."""
        count, last_s = self._wrong.get(source_of(address), (0, now_s))
        return TRIES_MAX if last_s + PAUSE_SECONDS <= now_s else max(0, TRIES_MAX - count)

    def failed(self, address: str | None, now_s: float) -> None:
        """Count one; what lies a pause back counts no more."""
        source = source_of(address)
        count, last_s = self._wrong.pop(source, (0, now_s))
        if last_s + PAUSE_SECONDS <= now_s:
            count = 0
        self._wrong[source] = count + 1, now_s
        if len(self._wrong) > SOURCES_MAX:
            self._wrong.popitem(last=False)

    def succeeded(self, address: str | None) -> None:
        self._wrong.pop(source_of(address), None)
