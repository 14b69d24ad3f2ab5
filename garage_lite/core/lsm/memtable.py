"""The newest rows, in memory: a dict, and its keys in order when somebody asks for order.

Keys are only ever added (a deletion is a row whose value is None), so the fresh ones are the
last of the dict. They are kept in order beside the others, for every write of an object looks for
its key, and are sorted in when all are asked for, or every SETTLE_EVERY so that no single sort
takes long. Timsort of a long sorted run and a short tail is close to linear.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

Batch = tuple[list[bytes], list[bytes | None]]

ROW_OVERHEAD_BYTES: Final = 180
"""Two bytes objects, a dict entry, a list slot."""
SETTLE_EVERY: Final = 512
_INSORT_MAX: Final = 12
SCAN_ROWS: Final = 64


class Memtable:
    """Rows by key; `bytes` estimates what they cost."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self.bytes = 0
        self._sorted: list[bytes] = []
        self._young: list[bytes] = []
        """Keys that are not yet among the sorted ones, ascending."""

    def __len__(self) -> int:
        return len(self.rows)

    def update(self, rows: Mapping[bytes, bytes | None], size: int) -> None:
        """Take `rows`, newer than all that is here; `size` is their bytes with overhead."""
        self.rows.update(rows)
        self.bytes += size
        if len(self.rows) - len(self._sorted) >= SETTLE_EVERY:
            self.keys()

    def drop(self, start: bytes, end: bytes) -> None:
        """Forget the rows of start <= key < end."""
        if any(start <= key < end for key in self.rows):
            self.rows = {k: v for k, v in self.rows.items() if not start <= k < end}
            self._sorted, self._young = sorted(self.rows), []

    def keys(self) -> list[bytes]:
        """All keys, ascending. The list is the table's own: read it before the next update."""
        if young := self._fresh():
            _sort_in(self._sorted, young)
            self._young = []
        return self._sorted

    def _fresh(self) -> list[bytes]:
        """The keys that are not among the sorted ones, ascending."""
        if new := len(self.rows) - len(self._sorted) - len(self._young):
            _sort_in(self._young, list(islice(reversed(self.rows), new)))
        return self._young

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[bytes]:
        """Keys that start with `prefix`, ascending, at most the first `most`."""
        found: list[bytes] = []
        for keys in (self._sorted, self._fresh()):
            first = place = bisect_left(keys, prefix)
            while place < len(keys) and keys[place].startswith(prefix) and place - first != most:
                found.append(keys[place])
                place += 1
        return sorted(found)[:most] if len(found) > 1 else found

    def any_within(self, start: bytes, end: bytes) -> bool:
        """Whether a key is there with start <= key < end."""
        for keys in (self._sorted, self._fresh()):
            first = bisect_left(keys, start)
            if first < len(keys) and keys[first] < end:
                return True
        return False

    def blocks(self, start: bytes, end: bytes | None) -> Iterator[Batch]:
        """Rows of start <= key < end (None: to the last) in small batches; the table may grow
        meanwhile, rows added ahead of the reader are met."""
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
