"""Prefetches, with an object's versions, the rows that a reader will need next.

Without this, a node that is not a replica of the bucket would need one round trip for the version
and another for its data or block list. These rows never change while their version exists, so any
replica's copy is valid. The cache also keeps the block-list pages that a reader fetched ahead. It
is bounded in bytes and evicts the least recently used entries.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Final

from garage_lite.core.cluster.table.scan import Row
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import inline_row, pages_prefix, part_lists_prefix
from garage_lite.core.table.schema import View
from garage_lite.core.table.specs import bloom_prefix_of

_BYTES_MAX: Final = 1024 * 1024
_PAGES: Final = 16
"""Block-list pages prefetched per data id. The following pages arrive while these blocks are
read."""


class Prefetch(IntEnum):
    """What a replica returns along with the versions of an object."""

    NOTHING = 0
    INLINE = 1
    """The current version's inline data, if it has any."""
    BLOCK_LIST = 2
    """The inline data, or else the rows that locate the first blocks."""


class PrefetchCache:
    def __init__(self) -> None:
        self._rows = ByteCache[list[Row]](_BYTES_MAX)

    def add(self, rows: Iterable[Row]) -> None:
        runs: dict[bytes, list[Row]] = {}
        for row in sorted(rows):
            runs.setdefault(bloom_prefix_of(row[0]), []).append(row)
        for start, run in runs.items():
            if self._rows.get(start) is None:
                self._rows.put(start, run, sum(len(key) + len(value) for key, value in run))

    def get(self, key: bytes) -> bytes | None:
        return dict(self._rows.get(bloom_prefix_of(key)) or ()).get(key)

    def first_rows(self, prefix: bytes) -> list[Row]:
        """Return the first rows of a multi-row list in ascending order, or none if it is not
        cached.

        For `prefix`, see `rowkeys.pages_prefix` and `rowkeys.part_lists_prefix`.
        """
        return self._rows.get(prefix) or []


def rows_to_prefetch(
    view: View, bucket: BucketId, current: ObjectVersion, prefetch: Prefetch
) -> tuple[Row, ...]:
    """Return the local rows to prefetch with a version. Raises StorageFailed."""
    if current.kind is VersionKind.INLINE:
        key = inline_row(bucket, current.id)
        content = view.get(key)
        return () if content is None else ((key, content),)
    if prefetch is not Prefetch.BLOCK_LIST:
        return ()
    rows: list[Row] = []
    data = DataId(current.id)
    if current.kind is VersionKind.MULTIPART:
        rows = view.with_prefix(part_lists_prefix(bucket, current.id, current.part_lists_name), 1)
        parts = [part for _, value in rows if value for part in decode_part_list(value)]
        if not parts:
            return ()
        data = parts[0].data
    rows += view.with_prefix(pages_prefix(bucket, data), _PAGES)
    return tuple(row for row in rows if row[1])
