"""A `View` backed by a dict, for tests of pure logic."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.schema import Change
from garage_lite.core.table.specs import SUFFIX_BYTES


class DictView:
    """Rows in a dict. `apply` applies changes as a replica does."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.rows_read = 0
        """Number of rows returned by `with_prefix`."""
        self._keys: list[bytes] = []

    def get(self, key: bytes) -> bytes | None:
        return self.rows.get(key)

    def settle(self) -> None:
        """Rebuild the sorted key list after `rows` was modified directly."""
        self._keys = sorted(self.rows)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        length = len(prefix) + SUFFIX_BYTES.get(prefix[0], 0)
        keys = self._keys
        found: list[tuple[bytes, bytes]] = []
        for place in range(bisect_left(keys, prefix), len(keys)):
            key = keys[place]
            if len(found) == most or not key.startswith(prefix):
                break
            if len(key) == length:
                found.append((key, self.rows[key]))
        self.rows_read += len(found)
        return found

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        keys = sorted(key for key in self.rows if start <= key < end)
        for at in range(0, len(keys), 3):
            batch = keys[at : at + 3]
            yield batch, [self.rows[key] for key in batch]

    def plan(
        self, changes: Sequence[Change], now_ms: int = 1, *, alone: bool = True
    ) -> list[tuple[bytes, bytes | None]]:
        return plan_changes(changes, self, now_ms, single_node=alone)

    def apply(
        self, changes: Sequence[Change], now_ms: int = 1, *, alone: bool = True
    ) -> list[bytes]:
        """Apply the changes, and return the keys that they touched."""
        planned = self.plan(changes, now_ms, alone=alone)
        for key, value in planned:
            if value is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = value
        self.settle()
        return [key for key, _ in planned]

    def of(self, table: int) -> dict[bytes, bytes]:
        return {key: value for key, value in sorted(self.rows.items()) if key[0] == table}
