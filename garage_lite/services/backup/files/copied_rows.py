"""Copies the rows of some objects from a generation to a temporary database.

The rows that lead to an object's data lie in the order of random ids. The ids are therefore
collected first, and each chunk that has one of them is read once.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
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
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.scratch import Scratch
from garage_lite.services.backup.repository.tables import Chunk, Manifest, Row
from garage_lite.services.backup.restore.salvage import LostRows, chunks_between, readable_chunks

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
    """`Rows` in a database. An external value reads as empty; see `blob_of`."""

    losses: Sequence[str] = ()
    notes: Sequence[str] = ()

    def __init__(self, scratch: Scratch, blobs: Blobs, manifest: Manifest) -> None:
        """While no rows are being copied, one thread at a time may call the blocking methods."""
        self._scratch, self._db = scratch, scratch.db
        self._blobs, self.manifest = blobs, manifest
        self.lost: list[LostRows] = []
        """The chunks that were needed so far, and could not be read."""

    async def copy_catalog(self) -> None:
        """Copy the buckets and their aliases. Call this first."""
        await self._scratch.query("CREATE TABLE rows (key PRIMARY KEY, value, blob) WITHOUT ROWID")
        await self._scratch.query("CREATE TABLE wanted (prefix PRIMARY KEY) WITHOUT ROWID")
        await self.copy(bytes((Table.BUCKET,)), bytes((Table.BUCKET + 1,)))
        if self.lost:
            await self._copy_first_objects()
        await self.copy(bytes((Table.ALIAS,)), bytes((Table.ALIAS + 1,)))

    async def _copy_first_objects(self) -> None:
        """A bucket whose own row is lost is found by its objects."""
        batches = readable_chunks(self._blobs, self.chunks(Table.OBJECT))
        async with contextlib.aclosing(batches):
            async for rows, _ in batches:
                await self._insert({bucket_of(row[0]): row for row in reversed(rows)}.values())

    def chunks(self, table: int) -> Sequence[Chunk]:
        return self.manifest.tables.get(table, ())

    async def _insert(self, rows: Iterable[Row]) -> None:
        await self._scratch.for_each(
            "INSERT OR REPLACE INTO rows VALUES (?, ?, ?)",
            ((k, v, None) if isinstance(v, bytes) else (k, b"", v[0]) for k, v in rows),
        )

    async def add(self, rows: Sequence[Row]) -> None:
        """Store rows, and have `copy_data` copy those that they lead to."""
        await self._insert(rows)
        await self._scratch.for_each(_WANT, _leads_to(rows))

    async def copy(self, start: bytes, end: bytes) -> None:
        """Copy the rows of one table from `start` up to `end`."""
        chunks = self.chunks(table_of(start))
        batches = readable_chunks(self._blobs, chunks, chunks_between(chunks, start, end))
        async with contextlib.aclosing(batches):
            async for rows, lost in batches:
                self.lost += [lost] if lost else []
                await self.add([row for row in rows if start <= row[0] < end])

    async def want_only(self, batches: AsyncIterator[Sequence[Row]]) -> None:
        """Have `copy_data` copy only the rows that these versions lead to."""
        await self._scratch.query("DELETE FROM wanted")
        async for rows in batches:
            await self._scratch.for_each(_WANT, _leads_to(rows))

    async def copy_data(self) -> None:
        """Copy the rows that lead to the data of the versions that were added."""
        statement = "SELECT prefix FROM wanted WHERE prefix BETWEEN ? AND ?"

        def positions(table: Table) -> list[int]:
            wanted = self._db.execute(statement, (bytes((table,)), bytes((table + 1,))))
            ranges = (chunks_between(self.chunks(table), p, after_prefix(p)) for (p,) in wanted)
            return sorted({at for each in ranges for at in each})

        def selected(rows: list[Row]) -> list[Row]:
            found = self._db.execute(statement, (_prefix_of(rows[0][0]), rows[-1][0]))
            wanted = {prefix for (prefix,) in found}
            length = len(_prefix_of(rows[0][0]))
            return [row for row in rows if row[0][:length] in wanted]

        for table in _DATA_TABLES.values():
            needed = await self._scratch.run(positions, table)
            batches = readable_chunks(self._blobs, self.chunks(table), needed)
            async with contextlib.aclosing(batches):
                async for rows, _ in batches:
                    if rows:
                        await self.add(await self._scratch.run(selected, rows))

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
