"""Keeps the file indexes of this replica in step with its object rows, and builds them.

core/table/file_index.py defines the rows. An index is never needed, so no write fails for its
sake: the write discards the index instead, and the next reader has it built again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import NodeError, StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KIB, TRANSACTION_BYTES_MAX
from garage_lite.core.model.rowkeys import (
    BUCKET_ID,
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    after_bucket,
    after_prefix,
)
from garage_lite.core.table.file_index import COMPLETE, STATE, IndexChanges, prefix_of
from garage_lite.core.table.schema import View

log = logging.getLogger(__name__)

STEP_KEYS: Final = 512
"""The object keys that one record of a build adds."""
_STEP_BYTES: Final = 192 * KIB
_ROW_BYTES: Final = 8
"""The most that a row adds to a record beside its key and value."""
_FEW_ROWS: Final = 16
_REMEMBERED_MAX: Final = 1024
_OBJECT: Final = int(Table.OBJECT)

Row = tuple[bytes, bytes | None]


class FileIndexes:
    def __init__(self, store: MetadataStore, latest: View) -> None:
        self._store, self._latest = store, latest
        self.epoch = b"\0"
        """Only an index with this epoch is valid. Set it before the first write of an object."""
        self._positions: dict[bytes, bytes] = {}
        """The buckets that are known to have no index or a complete one."""

    def position(self, bucket: BucketId, view: View) -> bytes:
        """Return the first object key, as row keys have it, that the bucket's index lacks.

        That is COMPLETE, or empty if there is no index. Raises StorageFailed.
        """
        state = view.get(prefix_of(bucket, STATE)) or b""
        return state[len(self.epoch) :] if state.startswith(self.epoch) else b""

    def derive(self, rows: Sequence[Row]) -> list[Row]:
        """Return the index rows that belong in one record with `rows`."""
        changed: dict[bytes, dict[bytes, dict[bytes, bytes | None]]] = {}
        for key, value in rows:
            if key[TABLE_AT] == _OBJECT and self._positions.get(bucket := key[BUCKET_ID]) != b"":
                changed.setdefault(bucket, {}).setdefault(key[OBJECT_PREFIX], {})[key] = value
        derived: list[Row] = []
        for bucket, objects in changed.items():
            try:
                derived += self._follow(BucketId(bucket), objects)
                if derived and _is_too_large(rows, derived):
                    derived = [
                        self._discarded(BucketId(each), "a write is large") for each in changed
                    ]
                    break
            except StorageFailed as error:
                derived.append(self._discarded(BucketId(bucket), error.message))
        return derived

    def _follow(
        self, bucket: BucketId, objects: dict[bytes, dict[bytes, bytes | None]]
    ) -> list[Row]:
        if (position := self._positions.get(bucket)) is None:
            position = self.position(bucket, self._latest)
            if not position and self._latest.get(prefix_of(bucket, STATE)):
                with suppress(NodeError):  # A build frees the space too, but may never come.
                    self._drop(bucket).add_done_callback(asyncio.Future.exception)
            # A state that is not durable yet may still be refused.
            if position in (b"", COMPLETE) and position == self.position(bucket, self._store):
                if len(self._positions) >= _REMEMBERED_MAX:
                    self._positions.clear()
                self._positions[bucket] = position
        changes = IndexChanges(self._latest, bucket)
        for prefix, own in objects.items():
            if after_bucket(prefix) < position:
                changes.follow(prefix, own)
        return changes.rows()

    def _discarded(self, bucket: BucketId, why: str) -> Row:
        log.info("The file index of bucket %s will be built again: %s", bucket.hex()[:16], why)
        self._positions.pop(bucket, None)
        return prefix_of(bucket, STATE), b"-"  # It has no epoch, so the next write drops the rows.

    async def discard(self, bucket: BucketId, why: str) -> None:
        """Remove a bucket's index. Raises DiskFull, StorageFailed or Unavailable."""
        self._discarded(bucket, why)
        await self._drop(bucket)

    def _drop(self, bucket: BucketId) -> asyncio.Future[None]:
        start = prefix_of(bucket, b"")
        self._positions.pop(bucket, None)
        return self._store.drop_range(start, after_prefix(start))

    async def build_step(self, bucket: BucketId) -> bool:
        """Index some more keys, and return whether the index is complete.

        Raises DiskFull, StorageFailed or Unavailable.
        """
        if is_empty := not await read_off_loop(self.position, bucket, self._latest):
            await self._drop(bucket)  # the rows of an index that is no longer valid
        await self._store.room()
        # No other task runs between reading the rows and the commit.
        position, changes = await read_off_loop(self._next_keys, bucket, is_empty)
        if changes is not None:
            self._positions.pop(bucket, None)
            await self._store.commit(changes)
        return position == COMPLETE

    def _next_keys(self, bucket: BucketId, is_empty: bool) -> tuple[bytes, list[Row] | None]:
        position = self.position(bucket, self._latest)
        if position == COMPLETE or not (position or is_empty):
            return position, None
        changes = IndexChanges(self._latest, bucket)
        position = changes.extend(position, STEP_KEYS, _STEP_BYTES)
        try:
            return position, [*changes.rows(), (prefix_of(bucket, STATE), self.epoch + position)]
        except StorageFailed as error:
            return b"", [self._discarded(bucket, error.message)]


def _is_too_large(rows: Sequence[Row], derived: Sequence[Row]) -> bool:
    if len(rows) < _FEW_ROWS:
        return False
    size = sum([_ROW_BYTES + len(key) + len(value or b"") for key, value in (*rows, *derived)])
    return size > TRANSACTION_BYTES_MAX - KIB
