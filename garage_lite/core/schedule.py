"""When a job that repeats is due. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.backoff import backoff

SET_BACK_MS: Final = 60_000
"""A run that ended further in the future than this shows that the clock was set back."""


class Schedule(NamedTuple):
    interval_s: int
    retry_first_s: int = 60
    """The pause after a failed run. It doubles with each further one, up to `retry_longest_s`."""
    retry_longest_s: int = 3600

    def due_ms(self, now_ms: int, started_ms: int, ended_ms: int, failures: int = 0) -> int:
        """Return when to run next, which is `now_ms` if a run is due.

        The other times are those of the last run, and `failures` counts the failed runs in a row.
        A retry never comes later than the next regular run.
        """
        if ended_ms > now_ms + SET_BACK_MS:
            return now_ms
        due_ms = started_ms + 1000 * self.interval_s
        if failures:
            pause_s = backoff(failures, self.retry_first_s, self.retry_longest_s)
            due_ms = min(due_ms, ended_ms + 1000 * pause_s)
        return max(due_ms, ended_ms + 1000, now_ms)
