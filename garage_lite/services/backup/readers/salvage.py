"""Reads what is left of a generation's tables, and describes the rows that can't be read.

A chunk is a base and its changes; see `repository/tables.py`. Without the base, the changes are
still the present rows. Without the changes, the base is the state of an earlier run. That is used
only for objects, K2V items and their content: an earlier access key, permission or upload may have
been revoked, and must not come back.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.rowkeys import Table, after_prefix, table_of
from garage_lite.core.text.message import said
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, read_ahead
from garage_lite.services.backup.repository.tables import Chunk, Row, read_chunk

_MAY_BE_OLDER: Final = (Table.OBJECT, Table.INLINE, Table.PAGE, Table.PART_LIST, Table.K2V_ITEM)
_CONTENTS: Final[dict[int, str]] = {
    Table.BUCKET: "Some buckets lose their settings and permissions",
    Table.ALIAS: "Some names of buckets are lost",
    Table.KEY: "Some access keys are lost",
    Table.TOKEN: "Some admin tokens are lost",
    Table.SETTING: "Some settings are lost",
    Table.ACCOUNT: "Some accounts of the console are lost",
    Table.INLINE: "The content of some small objects is lost",
    Table.UPLOAD: "Some unfinished uploads are lost",
    Table.PART: "Some parts of unfinished uploads are lost",
    Table.PAGE: "The block lists of some objects are lost",
    Table.PART_LIST: "The part lists of some objects are lost",
    Table.BUCKET_STATE: "A copy of the versioning state of some buckets is lost",
    Table.K2V_ITEM: "Some K2V items may be missing, out of date or deleted",
    Table.NODE: "The node's own state, such as its backup schedule, is lost",
    Table.NOTIFICATION: "Some queued notifications are lost",
}


class LostRows(NamedTuple):
    """Rows from `first` up to `end` may be missing, out of date or deleted."""

    first: bytes
    end: bytes
    cause: str

    def overlaps(self, start: bytes, end: bytes) -> bool:
        return self.first < end and start < self.end

    def may_hide_newer(self, object_row: bytes) -> bool:
        """Return whether a version may have been replaced or deleted by a row that is lost."""
        return self.overlaps(rowkeys.object_prefix_of(object_row), object_row + b"\0")

    def describe(self) -> str:
        """For any table but that of the objects."""
        what = _CONTENTS.get(table_of(self.first), "Some rows are lost")
        return said(t"{what:message}: {self.cause:message}.")

    def describe_objects(self, bucket: BucketId) -> str | None:
        """Return None if no object of the bucket is affected."""
        prefix = rowkeys.in_bucket(Table.OBJECT, bucket)
        if not self.overlaps(prefix, after_prefix(prefix)):
            return None
        first, last = (
            f'"{key_text(rowkeys.object_name_of(row))}"' if row.startswith(prefix) else otherwise
            for row, otherwise in ((self.first, "the first key"), (self.end, "the last key"))
        )
        return said(
            t"Objects from {first:message} to {last:message} may be missing, out of date or"
            t" deleted: {self.cause:message}."
        )


async def readable_chunk(
    blobs: Blobs, chunks: Sequence[Chunk], at: int
) -> tuple[list[Row], LostRows | None]:
    """Return the usable rows of a chunk in key order, and what is lost. Raises BackupFailed."""
    first, base, changes = chunk = chunks[at]
    try:
        return await read_chunk(blobs, chunk), None
    except BackupDamaged as error:
        end = chunks[at + 1].first if at + 1 < len(chunks) else bytes((table_of(first) + 1,))
        lost = LostRows(first, end, error.message)
    if changes is not None:
        for blob in (changes, base) if table_of(first) in _MAY_BE_OLDER else (changes,):
            with contextlib.suppress(BackupDamaged):
                rows = await read_chunk(blobs, Chunk(first, blob, None))
                return [row for row in rows if first <= row[0] < end], lost
    return [], lost


def chunks_between(chunks: Sequence[Chunk], start: bytes, end: bytes) -> range:
    """Return the positions of the chunks that may have rows from `start` up to `end`."""
    low = max(0, bisect_right(chunks, start, key=attrgetter("first")) - 1)
    return range(low, bisect_left(chunks, end, key=attrgetter("first")))


async def readable_chunks(
    blobs: Blobs, chunks: Sequence[Chunk], positions: Iterable[int] | None = None
) -> AsyncGenerator[tuple[list[Row], LostRows | None]]:
    """Yield `readable_chunk` of some chunks or all. Wrap it in `contextlib.aclosing`."""
    wanted = range(len(chunks)) if positions is None else positions
    async with read_ahead(lambda at: readable_chunk(blobs, chunks, at), wanted) as results:
        async for result in results:
            yield result
