"""Classifies the rows of a write for a node that has no space left. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.k2v import Item
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import TABLE_AT, Table, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.table.schema import is_catalog, is_local

Row = tuple[bytes, bytes | None]

_CONTENT: Final = frozenset({Table.INLINE, Table.PART, Table.PAGE, Table.PART_LIST})
_NAMED_BY_CLIENTS: Final = frozenset({Table.OBJECT, Table.UPLOAD, Table.PENDING, Table.K2V_ITEM})


def adds_content(rows: Iterable[Row]) -> bool:
    """Return whether the rows store an object, a part, an upload or a K2V value.

    Settings and block references do not count. A node at its storage limit can therefore still be
    administered, and still learns which of its blocks were deleted.
    """
    return any(_is_content(key, value) for key, value in rows if value)


def adds_tombstones(rows: Iterable[Row], before: Callable[[bytes], bytes | None]) -> bool:
    """Return whether more names, uploads or items get a row than lose or change one.

    A client can ask to delete any number of things that do not exist. `before` returns the stored
    value of a row.
    """
    added = 0
    for key, value in rows:
        if key[TABLE_AT] in _NAMED_BY_CLIENTS:
            added += (1 if value is not None else 0) if before(key) is None else -1
    return added > 0


def removed_versions(rows: Iterable[Row]) -> list[bytes]:
    """Return the keys of the rows that record the removal of an object version."""
    return [
        key
        for key, value in rows
        if value
        and key[TABLE_AT] == Table.OBJECT
        and ObjectVersion.decode(timestamp_of(key), value).removed
    ]


def is_control(keys: Iterable[bytes]) -> bool:
    """Return whether a write sets buckets, keys, tokens or settings, and stores no data.

    `keys` include the rows that it leaves as they are, so that the owner can repeat a command.
    """
    shared = [key for key in keys if not is_local(key)]
    return bool(shared) and all(
        is_catalog(key) or key[TABLE_AT] == Table.BUCKET_STATE for key in shared
    )


def is_deletion(rows: Sequence[Row], before: Callable[[bytes], bytes | None]) -> bool:
    """Return whether the rows delete stored data and store none."""
    deletes = False
    for key, value in rows:
        table = key[TABLE_AT]
        if is_local(key) or table in (Table.COUNTER, Table.K2V_COUNTER):
            continue
        if value and table == Table.BLOCK_REF and not BlockRef.decode(value).deleted:
            return False
        if value and _is_content(key, value):
            return False
        deletes = True
    return deletes and not adds_tombstones(rows, before)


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
