"""Says which tables a generation has, and which blobs its rows refer to. Pure.

A generation holds the node's own row keys and values, but only the rows that a client can reach:

    the catalog, BUCKET_STATE   as stored
    OBJECT                      live versions and the delete markers that clients see
    UPLOAD, PART                open uploads, and the newest part of each number
    INLINE, PART_LIST, PAGE     what those versions and parts lead to
    K2V_ITEM                    the items that are not deleted
    NODE, NOTIFICATION          for a single node only

A restore derives all other rows, such as counters and block references. Thumbnails are left out.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.block_lists import page_hashes
from garage_lite.core.model.objects import ObjectVersion, may_have_thumbnail, without_thumbnail
from garage_lite.core.model.rowkeys import Table, table_of, timestamp_of
from garage_lite.services.backup.repository.tables import Row

CATALOG_TABLES: Final = (
    Table.BUCKET,
    Table.ALIAS,
    Table.KEY,
    Table.TOKEN,
    Table.SETTING,
    Table.ACCOUNT,
)
BUCKET_TABLES: Final = (
    Table.OBJECT,
    Table.INLINE,
    Table.UPLOAD,
    Table.PART,
    Table.PAGE,
    Table.PART_LIST,
    Table.BUCKET_STATE,
    Table.K2V_ITEM,
)
"""The tables whose keys begin with a bucket id."""
LOCAL_TABLES: Final = (Table.NODE, Table.NOTIFICATION)
TABLES: Final = (*CATALOG_TABLES, *BUCKET_TABLES, *LOCAL_TABLES)
"""In key order. A manifest may lack a table that has no rows."""
EXTERNAL_TABLES: Final = (Table.INLINE, Table.K2V_ITEM)
"""A value of these tables that is longer than VALUE_BYTES_MAX is a blob of its own."""
VALUE_BYTES_MAX: Final = 256
REFERRING_TABLES: Final = (*EXTERNAL_TABLES, Table.PAGE)
"""The tables for whose rows `blobs_of` yields anything."""


def is_external(key: bytes, value: bytes) -> bool:
    return len(value) > VALUE_BYTES_MAX and table_of(key) in EXTERNAL_TABLES


def without_thumbnails(rows: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """Return the rows of a source as they would be if no version had ever had a thumbnail."""

    def plain(key: bytes, value: bytes) -> tuple[bytes, bytes]:
        if table_of(key) == Table.OBJECT:
            with suppress(StorageFailed):  # `Staging.resolve` counts a malformed row.
                version = ObjectVersion.decode(timestamp_of(key), value)
                value = version._replace(attributes=without_thumbnail(version.attributes)).encode()
        return key, value

    return [plain(*row) if may_have_thumbnail(row[1]) else row for row in rows]


def blobs_of(rows: Iterable[Row]) -> Iterator[bytes]:
    """Yield the external values and the blocks that rows refer to. Raises StorageFailed."""
    for key, value in rows:
        if not isinstance(value, bytes):
            yield value[0]
        elif table_of(key) == Table.PAGE:
            yield from page_hashes(value)
