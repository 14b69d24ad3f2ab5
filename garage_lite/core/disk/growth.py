"""Classifies the rows of a write for a node that has no space left. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.k2v import Item
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import TABLE_AT, Table, bucket_of, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.table.schema import is_local

Row = tuple[bytes, bytes | None]

_CONTENT: Final = frozenset({Table.INLINE, Table.PART, Table.PAGE, Table.PART_LIST})


def adds_content(rows: Iterable[Row]) -> bool:
    """Return whether the rows store an object, a part, an upload or a K2V value.

    Settings and block references do not count. A node at its storage limit can therefore still be
    administered, and still learns which of its blocks were deleted.
    """
    return any(_is_content(key, value) for key, value in rows if value)


def is_deletion(rows: Iterable[Row]) -> bool:
    """Return whether the rows delete a bucket, or delete data and store none."""
    deletes = False
    for key, value in rows:
        table = key[TABLE_AT]
        if is_local(key) or table in (Table.COUNTER, Table.K2V_COUNTER):
            continue
        if value and table == Table.BUCKET:
            bucket = Bucket.decode(bucket_of(key), value)
            return bucket.deleted or bool(bucket.active_deletions)
        if value and table == Table.BLOCK_REF and not BlockRef.decode(value).deleted:
            return False
        if value and _is_content(key, value):
            return False
        deletes = deletes or table >= Table.OBJECT
    return deletes


def _is_content(key: bytes, value: bytes) -> bool:
    match key[TABLE_AT]:
        case Table.OBJECT:
            version = ObjectVersion.decode(timestamp_of(key), value)
            return not version.removed and version.kind is not VersionKind.DELETE_MARKER
        case Table.PENDING:
            return Pending.decode(value).state is PendingState.WRITING
        case Table.UPLOAD:
            return Upload.decode(value).state is UploadState.OPEN
        case Table.K2V_ITEM:
            return not Item.decode(value).deleted
        case table:
            return table in _CONTENT
