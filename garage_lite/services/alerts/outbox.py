"""The alerts that wait for one channel, and when to try them again. This module does no I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Any, Final

from garage_lite.core.health.events import HealthEvent

UNSENT_MAX: Final = 50
"""Maximum number of queued alerts, and of rejected ones. Beyond it the oldest are dropped, but
their events stay in the event log."""
DELAYS_MINUTES: Final = (0, 1, 2, 4, 8, 15, 30)
"""The pause after each consecutive failure. The last one repeats."""
AGE_MS_MAX: Final = 4 * 86_400_000
"""An older alert is given up, as RFC 5321 (4.5.4.1) suggests for mail."""


class Outbox:
    """The queue of one channel. A rejected alert is repeated only if the settings change."""

    def __init__(self) -> None:
        self._waiting: deque[HealthEvent] = deque(maxlen=UNSENT_MAX)
        self._rejected: deque[HealthEvent] = deque(maxlen=UNSENT_MAX)
        self._settings: Any = None
        self._failures = 0
        self._paused_until_s = 0.0

    def update(self, settings: Any, events: Iterable[HealthEvent], now_ms: int) -> None:
        """Queue new events, given the channel's current settings, which are None if it is off."""
        waiting = [*self._waiting, *events]
        if settings != self._settings:
            waiting = [*self._rejected, *waiting]
            self._rejected.clear()
            self._settings, self._failures, self._paused_until_s = settings, 0, 0.0
        self._waiting.clear()
        if settings:
            self._waiting.extend(each for each in waiting if now_ms - each.at_ms <= AGE_MS_MAX)

    def due(self, monotonic_s: float) -> HealthEvent | None:
        """Return the alert to send now. The caller must then call `sent` or `failed`."""
        return self._waiting[0] if self._waiting and monotonic_s >= self._paused_until_s else None

    def sent(self) -> None:
        self._waiting.popleft()
        self._failures = 0

    def failed(self, monotonic_s: float, *, is_permanent: bool) -> None:
        if is_permanent:
            self._rejected.append(self._waiting.popleft())
        delay = DELAYS_MINUTES[min(self._failures, len(DELAYS_MINUTES) - 1)]
        self._failures += 1
        self._paused_until_s = monotonic_s + 60 * delay
