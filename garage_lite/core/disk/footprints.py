"""Counts what this node stores for the buckets that have a quota.

The counts are kept in memory, and only for buckets that were asked about. Each request scans some
more of a bucket's rows, and changes to the rows that were scanned are followed from then on. Until
the scan is complete, the counts are too low.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import reduce
from typing import Final

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.quotas import COUNTED_TABLES, Footprint, Usage, footprint_of
from garage_lite.core.model.rowkeys import (
    BUCKET_ID,
    TABLE_AT,
    Table,
    after_prefix,
    bucket_of,
    counter_row,
    in_bucket,
    partition_prefix,
    parts_prefix,
    parts_prefix_of,
    upload_id_of,
)

log = logging.getLogger(__name__)

BUCKETS_MAX: Final = 1024
ENDED_UPLOADS_MAX: Final = 4096
"""For all buckets. The parts of further ended uploads count until they have been deleted."""
SCAN_ROWS: Final = 10_000
"""Rows that one request scans."""
_COUNTED: Final = frozenset(COUNTED_TABLES)
_NOTHING: Final = Footprint()


def _prefixes(bucket: BucketId) -> Iterator[bytes]:
    """Yield the key prefixes of a bucket's counted rows, in ascending order."""
    for table in COUNTED_TABLES:
        if table == Table.K2V_ITEM:
            yield from (partition_prefix(table, partition) + bucket for partition in range(256))
        else:
            yield in_bucket(table, bucket)


class _Count:
    """The footprint of a bucket's rows with keys below `position`."""

    def __init__(self, bucket: BucketId) -> None:
        self.total = _NOTHING
        self.prefixes = _prefixes(bucket)
        self.position = next(self.prefixes)
        self.end: bytes | None = after_prefix(self.position)
        """The end of the range that is being scanned, or None after the last."""
        self.ended = _NOTHING
        """The parts of completed and aborted uploads, which wait for their cascade."""

    def next_range(self) -> None:
        prefix = next(self.prefixes, None)
        self.position, self.end = (prefix, after_prefix(prefix)) if prefix else (b"\xff", None)


class Footprints:
    """The `RowObserver` that keeps the counts."""

    def __init__(self, store: MetadataStore) -> None:
        self._store = store
        self._counts: dict[bytes, _Count] = {}
        self._ended: dict[bytes, Footprint] = {}
        """The remaining parts of each ended upload, by their key prefix."""

    async def usage(self, bucket: BucketId) -> Usage:
        """Return the bucket's usage by this node's durable rows. Raises StorageFailed."""
        count = self._counts.get(bucket)
        if count is None:
            if len(self._counts) >= BUCKETS_MAX:
                self._forget(next(iter(self._counts)))
            count = self._counts[bucket] = _Count(bucket)
            self._store.usage_observer = self
        scanned = 0
        while count.end is not None and scanned < SCAN_ROWS:
            if rows := self._scan(count, count.end):
                scanned += rows
                await asyncio.sleep(0)
            if self._counts.get(bucket) is not count:
                return await self.usage(bucket)
        row = self._store.get(counter_row(bucket))
        counters, total = Counters() if row is None else Counters.decode(row), count.total
        return Usage(
            counters.total_bytes,
            max(counters.part_bytes - count.ended.part_bytes, 0),
            max(total.metadata_bytes - count.ended.metadata_bytes, 0),
            max(total.tombstone_bytes, 0),
            max(total.item_bytes, 0),
            counters.objects,
            counters.uploads,
            max(total.markers - max(total.versions - counters.objects, 0), 0),
        )

    def _forget(self, bucket: bytes) -> None:
        del self._counts[bucket]
        self._ended = {key: one for key, one in self._ended.items() if key[BUCKET_ID] != bucket}

    def _scan(self, count: _Count, end: bytes) -> int:
        """Count the next batch of rows, and return its length."""
        try:
            batches = self._store.scan_with_deletions(count.position, end)
            keys, values = next((batch for batch in batches if batch[0]), ([], []))
            for key, value in zip(keys, values, strict=True):
                footprint = footprint_of(key, value)
                count.total = count.total.plus(footprint)
                if key[TABLE_AT] == Table.UPLOAD and footprint.tombstone_bytes:
                    self._upload_ended(count, key)
        except StorageFailed as error:
            log.warning("a quota does not count rows that can't be read: %s", error)
            keys = []
        if keys:
            count.position = keys[-1] + b"\x00"
        else:
            count.next_range()
        return len(keys)

    def _upload_ended(self, count: _Count, key: bytes) -> None:
        prefix = parts_prefix(bucket_of(key), upload_id_of(key))
        if prefix not in self._ended and len(self._ended) < ENDED_UPLOADS_MAX:
            parts = (footprint_of(*row) for row in self._store.with_prefix(prefix))
            self._change_ended(count, prefix, reduce(Footprint.plus, parts, _NOTHING))

    def _change_ended(self, count: _Count, prefix: bytes, change: Footprint) -> None:
        count.ended = count.ended.plus(change)
        left = self._ended.pop(prefix, _NOTHING).plus(change)
        if left.metadata_bytes:
            self._ended[prefix] = left

    def written(
        self,
        rows: Mapping[bytes, bytes | None],
        drops: Iterable[tuple[bytes, bytes]],
        before: Callable[[bytes], bytes | None],
    ) -> None:
        """See `RowObserver`."""
        if any(drops):
            self._counts, self._ended = {}, {}
        counts = self._counts
        # In this order, an upload ends before the changes to its parts are applied.
        for key in sorted([k for k in rows if k[TABLE_AT] in _COUNTED and k[BUCKET_ID] in counts]):
            try:
                self._row_written(counts[key[BUCKET_ID]], key, before(key), rows[key])
            except StorageFailed as error:
                log.warning("a quota does not count a row that can't be read: %s", error)

    def _row_written(self, count: _Count, key: bytes, old: bytes | None, new: bytes | None) -> None:
        footprint = footprint_of(key, new)
        change = footprint.minus(footprint_of(key, old))
        if key < count.position:
            count.total = count.total.plus(change)
        if key[TABLE_AT] == Table.UPLOAD and footprint.tombstone_bytes:
            self._upload_ended(count, key)
        elif key[TABLE_AT] == Table.PART and parts_prefix_of(key) in self._ended:
            self._change_ended(count, parts_prefix_of(key), change)
