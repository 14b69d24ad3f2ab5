"""ListObjects and ListObjectVersions: reads rows in key order until a page is full.

Only durable rows are read. This module decides when to continue a scan and when to seek; `pages.py`
decides what a page contains. In a cluster, the replicas skip most rows that roll up into common
prefixes. Long stretches of deleted keys are skipped by means of core/table/listing.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Final, Protocol

from garage_lite.core.cluster.table.index_queries import IndexQueries
from garage_lite.core.cluster.table.scan import ReadFolded
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.lsm.merge import DELETIONS_PER_EMPTY_BATCH
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    Table,
    object_prefix,
    object_row,
    timestamp_from_text,
)
from garage_lite.core.store.listing.key_range import KeyRange
from garage_lite.core.store.listing.pages import (
    ListPage,
    ObjectPageBuilder,
    VersionPage,
    VersionPageBuilder,
)
from garage_lite.core.table.listing.chunks import DEAD_PER_LISTED_MIN, DELETIONS_PER_ROW
from garage_lite.core.table.prefix_skip import Delimiter
from garage_lite.core.table.version_history import decode_versions

_BATCHES_BEFORE_SEEK: Final = 3
"""Number of irrelevant batches to read before seeking. A seek costs about as much as reading a few
batches."""
_SPARE_ROWS: Final = 100
"""Rows requested from replicas beyond the page size, because some rows produce no entry."""
_YIELD_ROWS: Final = 256
"""Rows processed before yielding to the event loop. This is less than a millisecond of work."""
SCANS_MAX: Final = 4
"""Pages that a single node fills at once. Each takes about 1 MiB, and more would not be faster."""


class ListingSource(Protocol):
    """The part of `core/cluster/table/coordinator.py` that a listing needs.

    A scan may yield an empty batch after it has skipped many rows, so that other tasks can run.
    """

    @property
    def single_node(self) -> bool: ...

    def scan(self, start: bytes, end: bytes) -> AsyncIterator[tuple[list[bytes], list[bytes]]]: ...

    def listing_reader(self, wanted: int) -> ReadFolded: ...

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[tuple[bytes, bytes]]: ...


class _Builder(Protocol):
    done: bool
    resume: bytes
    dead_rows: int

    def feed(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None: ...


class Listing:
    """Lists the objects of a bucket. The caller must check that the bucket exists."""

    def __init__(self, rows: ListingSource, index: IndexQueries | None = None) -> None:
        self._rows = rows
        self.index = index
        """For the file service, which scans without it."""
        self._scans = asyncio.Semaphore(SCANS_MAX)

    @retries_slow_reads
    async def objects(
        self,
        bucket: BucketId,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        after: bytes = b"",
        inclusive: bool = False,
        limit: int = LIST_KEYS_MAX,
        file_dates: bool = False,
    ) -> ListPage:
        """Return a page of keys and common prefixes after `after`, in byte order.

        A key is listed if its current version has data. With `inclusive`, `after` itself is
        included. `limit` counts keys and common prefixes together. With `file_dates`, an entry has
        its file's own date if that is known, its `content` and its `thumbnail`. Raises
        StorageFailed if a row cannot be read.
        """
        key_range = KeyRange(Table.OBJECT, bucket, prefix, delimiter, TIMESTAMP_BYTES)
        builder = ObjectPageBuilder(key_range, after, inclusive, limit, file_dates)
        await self._fill(builder, key_range.end, Delimiter(len(prefix), delimiter, False), limit)
        return builder.page

    @retries_slow_reads
    async def versions(
        self,
        bucket: BucketId,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        key_marker: bytes = b"",
        version_marker: str | None = None,
        limit: int = LIST_KEYS_MAX,
        only_deleted: bool = False,
    ) -> VersionPage:
        """Return a page of versions and delete markers, with keys in byte order and newest versions
        first.

        The page starts after the version `version_marker` of `key_marker`, or after all versions of
        that key if there is no version marker. `version_marker` is a marker from a previous page, a
        version id, or "null". Raises StorageFailed if a row cannot be read.

        With `only_deleted` and no delimiter, a key that has a current file may get one entry that
        has only its name, which is much faster.
        """
        key_range = KeyRange(Table.OBJECT, bucket, prefix, delimiter, TIMESTAMP_BYTES)
        preceding = await self._versions_to_marker(
            object_prefix(bucket, key_marker), version_marker
        )
        builder = VersionPageBuilder(key_range, key_marker, limit, preceding, only_deleted)
        await self._fill(builder, key_range.end, Delimiter(len(prefix), delimiter, True), limit)
        return builder.page

    async def _versions_to_marker(
        self, prefix: bytes, marker: str | None
    ) -> list[ObjectVersion] | None:
        """Return the key's versions down to the marker that determine which older versions are
        live.

        Return None if the marker identifies no version.
        """
        if marker is None:
            return None
        stamp = timestamp_from_text(marker)
        named = [] if stamp is None else [object_row(prefix, stamp)]
        versions = decode_versions(await self._rows.versions(prefix, named))
        if marker == NULL_VERSION_ID:
            stamp = next((version.timestamp for version in versions if version.null), None)
        if stamp is None:
            return None
        preceding = [version for version in versions if version.timestamp >= stamp]
        if not preceding or preceding[-1].timestamp != stamp:
            preceding.append(
                ObjectVersion(stamp, VersionKind.DELETE_MARKER, 0, null=False, removed=True)
            )
        return preceding

    async def _fill(self, builder: _Builder, end: bytes, fold: Delimiter, limit: int) -> None:
        if not self._rows.single_node:
            return await self._fill_from(builder.resume, builder, end, fold, limit)
        async with self._scans:
            at = await self._fill_by_scan(builder, end)
            await self._fill_from(at, builder, end, fold, limit)

    async def _fill_from(
        self, at: bytes, builder: _Builder, end: bytes, fold: Delimiter, limit: int
    ) -> None:
        read = self._rows.listing_reader(limit + 1)
        # Replicas send summaries where more rows than this are dead.
        most = limit * (1 + DEAD_PER_LISTED_MIN) + _SPARE_ROWS
        while not builder.done and at < end:
            for run in await read(at, end, fold, most):
                if at < run.first:
                    break
                builder.feed(run.keys, run.values)
                at = max(at, run.past, builder.resume)
            most = max(most, LIST_KEYS_MAX + _SPARE_ROWS)

    async def _fill_by_scan(self, builder: _Builder, end: bytes) -> bytes:
        """Feed local rows until the page is complete or most are dead. Return where to continue."""
        rows = total = deletions = 0
        seek = not builder.done
        while seek and builder.resume < end:
            seek = False
            idle = 0
            at = builder.resume
            async for keys, values in self._rows.scan(at, end):
                if keys and keys[-1] < builder.resume:
                    idle += 1
                    seek = idle == _BATCHES_BEFORE_SEEK
                else:
                    idle = 0
                    builder.feed(keys, values)
                if builder.done or seek:
                    break
                at = keys[-1] + b"\x00" if keys else at
                total += len(keys)
                deletions += 0 if keys else DELETIONS_PER_EMPTY_BATCH
                dead = builder.dead_rows + deletions // DELETIONS_PER_ROW
                if dead >= _SPARE_ROWS + DEAD_PER_LISTED_MIN * (total - builder.dead_rows):
                    return max(at, builder.resume)
                rows += len(keys)
                if rows >= _YIELD_ROWS or not keys:
                    rows = 0
                    await asyncio.sleep(0)
        return end
