"""Adds the files that are deleted and replaced through one node to its bursts. Pure.

A file counts once in a burst. It counts towards the thresholds of an alert only once a day, so that
saving the same few files all day raises none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Hashable, Iterable
from typing import Final

from garage_lite.core.model.changes.bursts import PAUSE_MS, Burst, Subject
from garage_lite.core.model.lifecycle import DAY_MS

_REMEMBERED_MAX: Final = 10_000
_BURSTS_MAX: Final = 256


class Recent(OrderedDict[int, int]):
    """When each of a bounded number of things last happened."""

    def add(self, what: Hashable, at_ms: int) -> None:
        self[hash(what)] = at_ms
        self.move_to_end(hash(what))
        if len(self) > _REMEMBERED_MAX:
            self.popitem(last=False)

    def discard(self, what: Hashable) -> None:
        self.pop(hash(what), None)

    def within_day(self, what: Hashable, now_ms: int) -> int:
        """Return the time, or 0."""
        at_ms = self.get(hash(what), 0)
        return at_ms if abs(now_ms - at_ms) < DAY_MS else 0


class BurstCounter:
    def __init__(self) -> None:
        self.unshared: dict[str, Burst] = {}
        """The bursts that have grown since they were last stored, by id."""
        self._latest: dict[Subject, Burst] = {}
        self._counted = Recent()

    def count(self, change: Burst, names: Collection[bytes]) -> None:
        """Add the change of one file, which has had these names."""
        subject, now_ms = change.subject, change.last_ms
        counted_ms = max(self._counted.within_day((subject, name), now_ms) for name in names)
        burst = change._replace(distinct=0 if counted_ms else 1)
        latest = self._latest.get(subject)
        if latest is not None and abs(now_ms - latest.last_ms) <= PAUSE_MS:
            if counted_ms >= latest.first_ms:
                return
            burst = latest.joined(burst)
        for name in names:
            self._counted.add((subject, name), now_ms)
        self._keep_as_latest(burst)
        has_room = burst.id in self.unshared or len(self.unshared) < _BURSTS_MAX
        if burst.distinct and has_room:
            self.unshared[burst.id] = burst

    def _keep_as_latest(self, burst: Burst) -> None:
        self._latest.pop(burst.subject, None)
        self._latest[burst.subject] = burst
        if len(self._latest) > _BURSTS_MAX:
            del self._latest[next(iter(self._latest))]

    def count_again(self, subject: Subject, name: bytes) -> None:
        """Let the next loss under this name count, because the name holds another file now."""
        self._counted.discard((subject, name))

    def close(self, ids: Collection[str]) -> None:
        """End these bursts. What their authors do next is counted from zero."""
        self._counted.clear()
        self._latest = {at: each for at, each in self._latest.items() if each.id not in ids}
        self.unshared = {at: each for at, each in self.unshared.items() if each.id not in ids}

    def mark_shared(self, bursts: Iterable[Burst]) -> None:
        """A burst that has grown in the meantime stays unshared."""
        for burst in bursts:
            if self.unshared.get(burst.id) is burst:
                del self.unshared[burst.id]
