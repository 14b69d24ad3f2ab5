"""A `View` backed by a dict, for tests of pure logic."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from garage_lite.core.disk.file_index import FileIndexes
from garage_lite.core.ids import BucketId
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.file_index import COMPLETE, STATE, IndexChanges, prefix_of
from garage_lite.core.table.schema import Change
from garage_lite.core.table.specs import SUFFIX_BYTES


class DictView:
    """Rows in a dict. `apply` applies changes as a replica does."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.rows_read = 0
        """Number of rows returned by `with_prefix`."""
        self._keys: list[bytes] = []
        self.indexes: FileIndexes | None = None

    def keep_index(self, bucket: BucketId) -> None:
        """Give an empty bucket a file index."""
        self.indexes = FileIndexes(self, self)
        self.rows[prefix_of(bucket, STATE)] = self.indexes.epoch + COMPLETE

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
        planned += self.indexes.derive(planned) if self.indexes else []
        for key, value in planned:
            if value is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = value
        self.settle()
        return [key for key, _ in planned]

    def index_built_anew(self, bucket: BucketId) -> dict[bytes, bytes | None]:
        """Return the rows of the bucket's file index as a build would derive them."""
        plain = DictView()
        plain.rows = self.of(Table.OBJECT)
        changes = IndexChanges(plain, bucket)
        assert changes.extend(b"", len(self.rows) + 1, 1 << 30) == COMPLETE
        return dict(changes.rows())

    def of(self, table: int) -> dict[bytes, bytes]:
        return {key: value for key, value in sorted(self.rows.items()) if key[0] == table}
