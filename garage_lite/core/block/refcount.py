"""Counts the live references to a block directly from its block_ref rows.

There is no separate counter that could drift. This module knows nothing about files.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from garage_lite.core.block.placement import slice_of
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import block_ref_row, block_refs_prefix, data_id_of

Row = tuple[bytes, bytes]

__all__ = [
    "Reference",
    "Row",
    "block_ref_row",
    "block_refs_prefix",
    "live_count",
    "references",
    "slice_of_references",
]


class Reference(NamedTuple):
    """One reference to a block, from one data id in one bucket."""

    data: DataId
    bucket: BucketId
    deleted: bool


def references(rows: Iterable[Row]) -> list[Reference]:
    """Return the references in a block's block_ref rows, including deleted ones.

    Raises StorageFailed if a row cannot be decoded, so an unknown count is never treated as zero.
    """
    found = []
    for key, value in rows:
        ref = BlockRef.decode(value)
        found.append(Reference(data_id_of(key), ref.bucket, ref.deleted))
    return found


def slice_of_references(rows: Iterable[Row]) -> int | None:
    """Return the slice that places a block, given its block_ref rows, or None if none is live.

    An object and its copies share all blocks, so they all get the same slice.
    """
    return min((slice_of(each.data) for each in references(rows) if not each.deleted), default=None)


def live_count(rows: Iterable[Row]) -> int:
    """Return the number of live references in a block's block_ref rows. Raises StorageFailed as
    `references` does."""
    return sum(not BlockRef.decode(value).deleted for _, value in rows)
