"""The memtable, which holds the newest rows in a dict and sorts their keys on demand.

A deletion is a row whose value is None. The keys that are not sorted yet are the last in the dict.
New keys are kept in a separate sorted list, because every object write looks up its key. That list
is merged into the main one when all keys are requested, or after SORT_EVERY keys so that no single
sort takes long. Timsort is close to linear on a long sorted run with a short tail.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

Batch = tuple[list[bytes], list[bytes | None]]

ROW_OVERHEAD_BYTES: Final = 180
"""Memory per row for two bytes objects, a dict entry and a list slot."""
SORT_EVERY: Final = 512
_INSORT_MAX: Final = 12
SCAN_ROWS: Final = 64


class Memtable:
    """Rows by key. `bytes` estimates their memory use, and does not shrink when rows go."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self.bytes = 0
        self.removed = 0
        """Number of rows that `remove` took out."""
        self._sorted: list[bytes] = []
        self._recent: list[bytes] = []
        """Keys that are not yet in `_sorted`, in ascending order."""

    def __len__(self) -> int:
        return len(self.rows)

    def update(self, rows: Mapping[bytes, bytes | None], size: int) -> None:
        """Add `rows`, which are newer than all existing rows. `size` is their size in bytes, with
        overhead."""
        self.rows.update(rows)
        self.bytes += size
        if len(self.rows) - len(self._sorted) >= SORT_EVERY:
            self.keys()

    def remove(self, key: bytes) -> None:
        """Remove the row with this key, which must exist, without leaving a deletion."""
        for keys in (self._recent_keys(), self._sorted):
            place = bisect_left(keys, key)
            if place < len(keys) and keys[place] == key:
                del keys[place]
                break
        del self.rows[key]
        self.removed += 1

    def drop(self, start: bytes, end: bytes) -> None:
        """Remove the rows with start <= key < end."""
        if any(start <= key < end for key in self.rows):
            self.rows = {k: v for k, v in self.rows.items() if not start <= k < end}
            self._sorted, self._recent = sorted(self.rows), []

    def keys(self) -> list[bytes]:
        """Return all keys in ascending order. The list is not a copy and is valid only until the
        next update."""
        if recent := self._recent_keys():
            _sort_in(self._sorted, recent)
            self._recent = []
        return self._sorted

    def _recent_keys(self) -> list[bytes]:
        """Return the keys that are not yet in `_sorted`, in ascending order."""
        if new := len(self.rows) - len(self._sorted) - len(self._recent):
            _sort_in(self._recent, list(islice(reversed(self.rows), new)))
        return self._recent

    def with_prefix(self, prefix: bytes, limit: int | None = None) -> list[bytes]:
        """Return the keys that start with `prefix` in ascending order, up to `limit` of them."""
        found: list[bytes] = []
        for keys in (self._sorted, self._recent_keys()):
            first = place = bisect_left(keys, prefix)
            while place < len(keys) and keys[place].startswith(prefix) and place - first != limit:
                found.append(keys[place])
                place += 1
        return sorted(found)[:limit] if len(found) > 1 else found

    def any_within(self, start: bytes, end: bytes) -> bool:
        """Return whether any key satisfies start <= key < end."""
        for keys in (self._sorted, self._recent_keys()):
            first = bisect_left(keys, start)
            if first < len(keys) and keys[first] < end:
                return True
        return False

    def blocks(self, start: bytes, end: bytes | None) -> Iterator[Batch]:
        """Yield the rows with start <= key < end in small batches. An `end` of None means no upper
        bound.

        The memtable may grow during the scan. Rows added ahead of the scan position are included.
        """
        while True:
            keys = self.keys()
            first = bisect_left(keys, start)
            found = keys[first : first + SCAN_ROWS]
            if end is not None and found and found[-1] >= end:
                del found[bisect_left(found, end) :]
            if not found:
                return
            rows = self.rows
            yield found, [rows[key] for key in found]
            start = found[-1] + b"\x00"


def _sort_in(keys: list[bytes], more: list[bytes]) -> None:
    if len(more) <= _INSORT_MAX:
        for key in more:
            insort(keys, key)
    else:
        keys.extend(more)
        keys.sort()
