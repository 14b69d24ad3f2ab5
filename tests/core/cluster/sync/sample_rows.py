"""Sample rows for the tests of synchronization and handoff."""

from __future__ import annotations

from garage_lite.core.ids import BlockHash, BucketId, DataId, VersionId
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    block_ref_row,
    inline_row,
    object_prefix,
    object_row,
)
from garage_lite.core.table.schema import Update

NOW_US = 1_700_000_000_000_000


def ident(number: int) -> VersionId:
    return VersionId(number.to_bytes(16, "big"))


def bucket_in(partition: int) -> BucketId:
    return BucketId(bytes([partition]) * 32)


def version(
    key: str, at: int, *, where: int = 7, kind: VersionKind = VersionKind.INLINE
) -> list[Update]:
    """Return the rows of an object version written at time `at`, including its inline data.

    With `kind` DELETE_MARKER, return the row that deletes the key.
    """
    stamp = VersionTimestamp(NOW_US + at, 0, ident(at))
    size = 3 if kind is VersionKind.INLINE else 0
    made = ObjectVersion(stamp, kind, 0, size=size, etag=bytes(16), supersedes=Supersedes.ALL)
    row = object_row(object_prefix(bucket_in(where), key.encode()), stamp)
    rows = [Update(row, made.encode())]
    if kind is VersionKind.INLINE:
        rows.append(Update(inline_row(bucket_in(where), ident(at)), b"abc"))
    return rows


def reference(number: int, *, deleted: bool = False) -> Update:
    block = BlockHash(bytes([number % 256]) + number.to_bytes(31, "big"))
    return Update(
        block_ref_row(block, DataId(ident(number))), BlockRef(bucket_in(7), deleted).encode()
    )


def deletion(key: str, at: int, *, where: int = 7) -> list[Update]:
    return version(key, at, where=where, kind=VersionKind.DELETE_MARKER)
