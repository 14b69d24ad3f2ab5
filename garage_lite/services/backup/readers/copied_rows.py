"""Copies the rows of some objects from a generation to a temporary database.

The rows that lead to an object's data lie in the order of random ids. The ids are therefore
collected first, and each chunk that has one of them is read once.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final

from garage_lite.core.disk.lsm.salvage import Gap
from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_of,
    in_bucket,
    table_of,
    timestamp_of,
    version_id_of,
)
from garage_lite.services.backup.readers.salvage import (
    LostRows,
    chunks_between,
    readable_chunk,
    readable_chunks,
)
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.scratch import Scratch
from garage_lite.services.backup.repository.tables import Chunk, Manifest, Row

_BATCH_ROWS: Final = 256
_WANT: Final = "INSERT OR IGNORE INTO wanted VALUES (?)"
_DATA_TABLES: Final = {
    VersionKind.INLINE: Table.INLINE,
    VersionKind.MULTIPART: Table.PART_LIST,
    VersionKind.BLOCKS: Table.PAGE,
}
"""Part lists come before the pages that they lead to."""


def _prefix_of(key: bytes) -> bytes:
    return in_bucket(Table(table_of(key)), bucket_of(key)) + version_id_of(key)


def _leads_to(rows: Iterable[Row]) -> Iterator[tuple[bytes]]:
    """Yield the prefix of the rows that each version or part list refers to."""
    for key, value in rows:
        with contextlib.suppress(StorageFailed):  # The reader of the object reports it.
            if table_of(key) == Table.OBJECT and isinstance(value, bytes):
                version = ObjectVersion.decode(timestamp_of(key), value)
                if version.size and (table := _DATA_TABLES.get(version.kind)):
                    yield (in_bucket(table, bucket_of(key)) + version.id,)
            elif table_of(key) == Table.PART_LIST and isinstance(value, bytes):
                pages = in_bucket(Table.PAGE, bucket_of(key))
                yield from ((pages + part.data,) for part in decode_part_list(value))


class CopiedRows:
    """See `GenerationRows`. Loading copies rows into a database."""

    losses: Sequence[str] = ()
    notes: Sequence[str] = ()

    def __init__(self, scratch: Scratch, blobs: Blobs, manifest: Manifest) -> None:
        """While no rows are being copied, one thread at a time may call the blocking methods."""
        self._scratch, self._db = scratch, scratch.db
        self._blobs, self._tables, self.settings = blobs, manifest.tables, manifest.settings
        self.lost: list[LostRows] = []
        self._listed_at = -1
        """The position of the chunk of objects in which a listing has last stopped."""
        self._listed_rows: list[Row] = []

    async def load_catalog(self) -> None:
        """Copy the buckets and their aliases. Call this first."""
        await self._scratch.query("CREATE TABLE rows (key PRIMARY KEY, value, blob) WITHOUT ROWID")
        await self._scratch.query("CREATE TABLE wanted (prefix PRIMARY KEY) WITHOUT ROWID")
        await self.load(bytes((Table.BUCKET,)), bytes((Table.BUCKET + 1,)))
        if self.lost:
            await self._copy_first_objects()
        await self.load(bytes((Table.ALIAS,)), bytes((Table.ALIAS + 1,)))

    async def _copy_first_objects(self) -> None:
        """A bucket whose own row is lost is found by its objects."""
        batches = readable_chunks(self._blobs, self._chunks(Table.OBJECT))
        async with contextlib.aclosing(batches):
            async for rows, _ in batches:
                await self._insert({bucket_of(row[0]): row for row in reversed(rows)}.values())

    def _chunks(self, table: int) -> Sequence[Chunk]:
        return self._tables.get(table, ())

    async def _insert(self, rows: Iterable[Row]) -> None:
        await self._scratch.for_each(
            "INSERT OR REPLACE INTO rows VALUES (?, ?, ?)",
            ((k, v, None) if isinstance(v, bytes) else (k, b"", v[0]) for k, v in rows),
        )

    async def add(self, rows: Sequence[Row]) -> None:
        """Store rows, and have `load_data` copy those that they lead to."""
        await self._insert(rows)
        await self._scratch.for_each(_WANT, _leads_to(rows))

    async def load(self, start: bytes, end: bytes) -> None:
        """Copy the rows of one table from `start` up to `end`."""
        chunks = self._chunks(table_of(start))
        batches = readable_chunks(self._blobs, chunks, chunks_between(chunks, start, end))
        async with contextlib.aclosing(batches):
            async for rows, lost in batches:
                self.lost += [lost] if lost else []
                await self.add([row for row in rows if start <= row[0] < end])

    async def want_only(self, batches: AsyncIterator[Sequence[Row]]) -> None:
        """Have `load_data` copy only the rows that these versions lead to."""
        await self._scratch.query("DELETE FROM wanted")
        async for rows in batches:
            await self._scratch.for_each(_WANT, _leads_to(rows))

    async def load_data(self) -> None:
        """Copy the rows that lead to the data of the versions that were added."""
        statement = "SELECT prefix FROM wanted WHERE prefix BETWEEN ? AND ?"

        def positions(table: Table) -> list[int]:
            wanted = self._db.execute(statement, (bytes((table,)), bytes((table + 1,))))
            ranges = (chunks_between(self._chunks(table), p, after_prefix(p)) for (p,) in wanted)
            return sorted({at for each in ranges for at in each})

        def selected(rows: list[Row]) -> list[Row]:
            found = self._db.execute(statement, (_prefix_of(rows[0][0]), rows[-1][0]))
            wanted = {prefix for (prefix,) in found}
            length = len(_prefix_of(rows[0][0]))
            return [row for row in rows if row[0][:length] in wanted]

        for table in _DATA_TABLES.values():
            needed = await self._scratch.run(positions, table)
            batches = readable_chunks(self._blobs, self._chunks(table), needed)
            async with contextlib.aclosing(batches):
                async for rows, _ in batches:
                    if rows:
                        await self.add(await self._scratch.run(selected, rows))

    async def first_object_row(self, position: bytes, end: bytes) -> Row | None:
        """Read only the chunks that a listing stops in, each once."""
        chunks = self._chunks(Table.OBJECT)
        wanted = chunks_between(chunks, position, end)
        for at in range(max(wanted.start, self._listed_at), wanted.stop):
            if at != self._listed_at:
                self._listed_at = at
                self._listed_rows, lost = await readable_chunk(self._blobs, chunks, at)
                self.lost += [lost] if lost else []
            found = bisect_left(self._listed_rows, position, key=itemgetter(0))
            if found < len(self._listed_rows):
                return self._listed_rows[found]
        return None

    def _field(self, name: str, key: bytes) -> bytes | None:
        found = self._db.execute(f"SELECT {name} FROM rows WHERE key = ?", [key]).fetchone()
        return found[0] if found else None

    def get(self, key: bytes) -> bytes | None:
        return self._field("value", key)

    def blob_of(self, key: bytes) -> bytes | None:
        return self._field("blob", key)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        statement = "SELECT key, value FROM rows WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"
        while rows := self._db.execute(statement, (start, end, _BATCH_ROWS)).fetchall():
            yield [key for key, _ in rows], [value for _, value in rows]
            start = rows[-1][0] + b"\0"

    def gaps(self, start: bytes, end: bytes) -> list[Gap]:
        """Only those of the catalog. `lost` says more about the objects."""
        catalog = (each for each in self.lost if table_of(each.first) < Table.OBJECT)
        return [Gap("", each.first, each.end) for each in catalog if each.overlaps(start, end)]
