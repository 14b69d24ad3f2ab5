"""Estimates how long a job still takes, from its recent rate. No I/O; times are monotonic."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from typing import Final

from garage_lite.core.health.backups import Progress, rounded_time
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size

_SAMPLE_SECONDS: Final = 2
_SAMPLES_MIN: Final = 5
_SAMPLES_MAX: Final = 300
_WINDOW_SECONDS: Final = 600
_STEADY_FACTOR: Final = 2
"""An estimate appears once the rates in the two halves of the samples are this close."""
_CHANGED_FACTOR: Final = 5
"""It stays until they are this far apart. The older samples are then dropped."""
_SILENCE_SECONDS: Final = 30


def seconds_left(samples: Sequence[tuple[float, int]], left: int, now_s: float) -> int | None:
    """Return the time for `left` more bytes. `samples` are times with the growing bytes done.

    Return None if the job has stalled.
    """
    first, last = samples[0], samples[-1]
    usual_gap_s = (last[0] - first[0]) / (len(samples) - 1)
    if left <= 0 or now_s - last[0] > max(_SILENCE_SECONDS, 3 * usual_gap_s):
        return None
    return math.ceil(left / _rate(first, last))


def _is_steady(samples: Sequence[tuple[float, int]], factor: int) -> bool:
    if len(samples) < _SAMPLES_MIN:
        return False
    middle = samples[len(samples) // 2]
    slow, fast = sorted((_rate(samples[0], middle), _rate(middle, samples[-1])))
    return fast <= factor * slow


def _rate(start: tuple[float, int], end: tuple[float, int]) -> float:
    return (end[1] - start[1]) / (end[0] - start[0])


def amount_text(progress: Progress) -> str:
    """Return the bytes and the time left, as far as they are known."""
    if not progress.total_size:
        return format_size(progress.size) if progress.size else ""
    text = f"{format_size(progress.size)} of {format_size(max(progress.size, progress.total_size))}"
    if progress.seconds_left is None:
        return text
    count, unit = rounded_time(progress.seconds_left)
    return f"{text}, about {format_count(count, unit)} left"


class Meter:
    """The last progress of one job, and the samples of its current phase."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._samples: deque[tuple[float, int]] = deque(maxlen=_SAMPLES_MAX)
        self._is_steady = False

    def update(self, progress: Progress, now_s: float) -> None:
        before, self._progress, samples = self._progress, progress, self._samples
        if progress.phase != before.phase or progress.size < before.size:
            samples.clear()  # The first report may count what an earlier attempt has done.
            self._is_steady = False
        elif progress.size > before.size and (
            not samples or now_s - samples[-1][0] >= _SAMPLE_SECONDS
        ):
            samples.append((now_s, progress.size))
            while len(samples) > 2 * _SAMPLES_MIN and now_s - samples[0][0] > _WINDOW_SECONDS:
                samples.popleft()
            if not (self._is_steady and _is_steady(samples, _CHANGED_FACTOR)):
                # This also drops the burst with which a transfer fills the buffers on its way.
                while len(samples) > _SAMPLES_MIN and not _is_steady(samples, _STEADY_FACTOR):
                    samples.popleft()
                self._is_steady = _is_steady(samples, _STEADY_FACTOR)

    @property
    def last(self) -> Progress:
        return self._progress

    def at(self, now_s: float) -> Progress:
        """Return the last progress with the time left."""
        left = self._progress.total_size - self._progress.size
        found = seconds_left(self._samples, left, now_s) if self._is_steady else None
        return self._progress._replace(seconds_left=found)
