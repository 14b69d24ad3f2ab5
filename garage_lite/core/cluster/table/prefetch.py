"""Rows that came along with the versions of an object: what a reader of it asks for next.

A node that holds none of a bucket's rows would ask once for the version and once more for what
leads to its bytes. Such rows never change while their version lives, so whoever has them is right.
The pages that a reader has asked for ahead are kept here too.
Holds a bounded number of bytes; what was not used for longest goes first.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Final

from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.objects import Kind, ObjectVersion
from garage_lite.core.model.rowkeys import (
    SUFFIX_BYTES,
    inline_row,
    pages_prefix,
    part_lists_prefix,
)
from garage_lite.core.table.schema import View

Row = tuple[bytes, bytes]

_BYTES_MAX: Final = 1024 * 1024
_PAGES: Final = 16
"""Of one run of bytes: by the time their blocks are read the next ones are there."""


class Along(IntEnum):
    """What is to come with the versions of an object."""

    NOTHING = 0
    INLINE = 1
    """The bytes of the current one, if it has them in a row."""
    WAY = 2
    """As INLINE, or what leads to its first blocks."""


class Carried:
    def __init__(self) -> None:
        self._rows = ByteCache[list[Row]](_BYTES_MAX)

    def take(self, rows: Iterable[Row]) -> None:
        runs: dict[bytes, list[Row]] = {}
        for row in sorted(rows):
            runs.setdefault(_start(row[0]), []).append(row)
        for start, run in runs.items():
            if self._rows.get(start) is None:
                self._rows.put(start, run, sum(len(key) + len(value) for key, value in run))

    def get(self, key: bytes) -> bytes | None:
        return dict(self._rows.get(_start(key)) or ()).get(key)

    def run(self, prefix: bytes) -> list[Row]:
        """The first rows of a list that is kept in several, ascending; none if they are not here.
        `prefix`: see `rowkeys.pages_prefix`, `part_lists_prefix`."""
        return self._rows.get(prefix) or []


def _start(key: bytes) -> bytes:
    return key[: len(key) - SUFFIX_BYTES.get(key[0], 0)]


def rows_along(
    view: View, bucket: BucketId, current: ObjectVersion, along: Along
) -> tuple[Row, ...]:
    """What is here of what comes with a version. Raises StorageFailed."""
    if current.kind is Kind.INLINE:
        key = inline_row(bucket, current.id)
        content = view.get(key)
        return () if content is None else ((key, content),)
    if along is not Along.WAY:
        return ()
    rows: list[Row] = []
    data = DataId(current.id)
    if current.kind is Kind.MULTIPART:
        rows = view.with_prefix(part_lists_prefix(bucket, current.id), 1)
        parts = [part for _, value in rows if value for part in decode_part_list(value)]
        if not parts:
            return ()
        data = parts[0].data
    rows += view.with_prefix(pages_prefix(bucket, data), _PAGES)
    return tuple(row for row in rows if row[1])
