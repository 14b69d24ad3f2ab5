"""ListObjects and ListObjectVersions: reads rows in key order until a page is full.

Only durable rows are read. This module decides when to continue a scan and when to seek; `pages.py`
decides what a page contains. In a cluster, the replicas skip most rows that roll up into common
prefixes.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Final, Protocol

from garage_lite.core.cluster.table.scan import ReadFolded
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import LIST_KEYS_MAX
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
from garage_lite.core.table.prefix_skip import Delimiter
from garage_lite.core.table.version_history import decode_versions

_BATCHES_BEFORE_SEEK: Final = 3
"""Number of irrelevant batches to read before seeking. A seek costs about as much as reading a few
batches."""
_SPARE_ROWS: Final = 100
"""Rows requested from replicas beyond the page size, because some rows produce no entry."""
_YIELD_ROWS: Final = 256
"""Rows processed before yielding to the event loop. This is less than a millisecond of work."""


class ListingSource(Protocol):
    """The part of `core/cluster/table/coordinator.py` that a listing needs.

    A scan may yield an empty batch after it has skipped many rows, so that other tasks can run.
    """

    def scan(self, start: bytes, end: bytes) -> AsyncIterator[tuple[list[bytes], list[bytes]]]: ...

    def folded_reader(self) -> ReadFolded | None: ...

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[tuple[bytes, bytes]]: ...


class _Builder(Protocol):
    done: bool
    resume: bytes

    def feed(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None: ...


class Listing:
    """Lists the objects of a bucket. The caller must check that the bucket exists."""

    def __init__(self, rows: ListingSource) -> None:
        self._rows = rows

    async def objects(
        self,
        bucket: BucketId,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        after: bytes = b"",
        inclusive: bool = False,
        limit: int = LIST_KEYS_MAX,
    ) -> ListPage:
        """Return a page of keys and common prefixes after `after`, in byte order.

        A key is listed if its current version has data. With `inclusive`, `after` itself is
        included. `limit` counts keys and common prefixes together. Raises StorageFailed if a row
        cannot be read.
        """
        key_range = KeyRange(Table.OBJECT, bucket, prefix, delimiter, TIMESTAMP_BYTES)
        builder = ObjectPageBuilder(key_range, after, inclusive, limit)
        await self._fill(builder, key_range.end, Delimiter(len(prefix), delimiter, False), limit)
        return builder.page

    async def versions(
        self,
        bucket: BucketId,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        key_marker: bytes = b"",
        version_marker: str | None = None,
        limit: int = LIST_KEYS_MAX,
    ) -> VersionPage:
        """Return a page of versions and delete markers, with keys in byte order and newest versions
        first.

        The page starts after the version `version_marker` of `key_marker`, or after all versions of
        that key if there is no version marker. `version_marker` is a marker from a previous page, a
        version id, or "null". Raises StorageFailed if a row cannot be read.
        """
        key_range = KeyRange(Table.OBJECT, bucket, prefix, delimiter, TIMESTAMP_BYTES)
        preceding = await self._versions_to_marker(
            object_prefix(bucket, key_marker), version_marker
        )
        builder = VersionPageBuilder(key_range, key_marker, limit, preceding)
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
        if fold.delimiter and (folded := self._rows.folded_reader()) is not None:
            await self._fill_skipping_prefixes(folded, builder, end, fold, limit + _SPARE_ROWS)
        else:
            await self._fill_by_scan(builder, end)

    async def _fill_skipping_prefixes(
        self, folded: ReadFolded, builder: _Builder, end: bytes, fold: Delimiter, most: int
    ) -> None:
        at = builder.resume
        while not builder.done and at < end:
            for run in await folded(at, end, fold, most):
                if at < run.first:
                    break
                builder.feed(run.keys, run.values)
                at = max(run.past, builder.resume)
            # many rows were deleted and produced no entry
            most = max(most, LIST_KEYS_MAX + _SPARE_ROWS)

    async def _fill_by_scan(self, builder: _Builder, end: bytes) -> None:
        rows = 0
        seek = not builder.done
        while seek and builder.resume < end:
            seek = False
            idle = 0
            async for keys, values in self._rows.scan(builder.resume, end):
                if keys and keys[-1] < builder.resume:
                    idle += 1
                    seek = idle == _BATCHES_BEFORE_SEEK
                else:
                    idle = 0
                    builder.feed(keys, values)
                if builder.done or seek:
                    break
                rows += len(keys)
                if rows >= _YIELD_ROWS or not keys:
                    rows = 0
                    await asyncio.sleep(0)
