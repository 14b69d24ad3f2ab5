"""The alerts that wait for one channel, when to try them again, and whether the channel works. This
module does no I/O.

Times are monotonic, because a board without a battery sets its clock only after it has started.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from garage_lite.core.health.events import HealthEvent, read_events

UNSENT_MAX: Final = 50
"""Maximum number of queued alerts, and of rejected ones. Beyond it the oldest are dropped, but
their events stay in the event log."""
DELAYS_MINUTES: Final = (0, 1, 2, 4, 8, 15, 30)
"""The pause after each consecutive failure. The last one repeats."""
FAILURES_MAX: Final = 4
"""After this many consecutive failures, which take three minutes, a channel counts as failing."""
AGE_MS_MAX: Final = 4 * 86_400_000
"""An older alert is given up, as RFC 5321 (4.5.4.1) suggests for mail."""


class _Queued(NamedTuple):
    event: HealthEvent
    since_s: float
    was_rejected: bool = False


class Outbox:
    """The queue of one channel. A rejected alert is repeated after `retry` or `add`."""

    def __init__(self) -> None:
        self.revision = ""
        """Identifies the channel's settings. It is "" if the channel is off."""
        self.problem: str | None = None
        """Why the channel counts as failing."""
        self._waiting: deque[_Queued] = deque(maxlen=UNSENT_MAX)
        self._rejected: deque[_Queued] = deque(maxlen=UNSENT_MAX)
        self._failures = 0
        self._paused_until_s = 0.0

    def configure(self, revision: str) -> None:
        if revision != self.revision:
            self.revision = revision
            self.retry()
        if not revision:
            self._waiting.clear()

    def retry(self) -> None:
        """Forget the channel's failures, and make all of its alerts due."""
        self._waiting = deque([*self._rejected, *self._waiting], maxlen=UNSENT_MAX)
        self._rejected.clear()
        self.problem, self._failures, self._paused_until_s = None, 0, 0.0

    def add(self, events: Iterable[HealthEvent], now_s: float) -> None:
        """Queue new alerts. They end a long pause, because the channel may work again."""
        for event in events if self.revision else ():
            if self._rejected:
                again = (each._replace(was_rejected=True) for each in self._rejected)
                self._waiting = deque([*again, *self._waiting], maxlen=UNSENT_MAX)
                self._rejected.clear()
            self._waiting.append(_Queued(event, now_s))
            self._paused_until_s = min(self._paused_until_s, now_s + 60)

    def due(self, now_s: float) -> HealthEvent | None:
        """Return the alert to send now. The caller must then call `sent` or `failed`."""
        while self._waiting and now_s - self._waiting[0].since_s > AGE_MS_MAX / 1000:
            self._waiting.popleft()
        return self._waiting[0].event if self._waiting and now_s >= self._paused_until_s else None

    def sent(self, event: HealthEvent, problem: str | None = None) -> None:
        """`problem` says why the alert reached only some of the recipients."""
        self._take(event)
        self.problem, self._failures = problem, 0

    def failed(self, event: HealthEvent, reason: str, now_s: float, *, is_permanent: bool) -> None:
        if is_permanent:
            taken = self._take(event)
            self._rejected.extend(_Queued(each.event, each.since_s) for each in taken)
            if any(each.was_rejected for each in taken):  # Old alerts must not delay a new one.
                while self._waiting and self._waiting[0].was_rejected:
                    self._rejected.append(self._waiting.popleft()._replace(was_rejected=False))
                self.problem = self.problem or reason
                return
        delay = DELAYS_MINUTES[min(self._failures, len(DELAYS_MINUTES) - 1)]
        self._failures += 1
        self._paused_until_s = now_s + 60 * delay
        # A reply may contain a new id each time, and a change is written to the disk.
        if self.problem is None and (is_permanent or self._failures >= FAILURES_MAX):
            self.problem = reason

    def _take(self, event: HealthEvent) -> list[_Queued]:
        found = [each for each in self._waiting if each.event is event]
        for each in found:
            self._waiting.remove(each)
        return found

    def pack(self) -> list[Any] | None:
        """Return what must survive a restart, or None if there is nothing."""
        queues = [[each.event.pack() for each in q] for q in (self._waiting, self._rejected)]
        return [self.revision, self.problem, *queues] if self.problem or any(queues) else None

    def restore(self, packed: Any, now_s: float, now_ms: int) -> None:
        match packed:
            case [str() as revision, str() | None as problem, waiting, rejected]:
                self.revision, self.problem = revision, problem
                for queue, stored in ((self._waiting, waiting), (self._rejected, rejected)):
                    for event in read_events(stored):
                        queue.append(_Queued(event, now_s - max(0, now_ms - event.at_ms) / 1000))
