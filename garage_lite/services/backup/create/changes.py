"""Compares a source with the previous generation, so that a run stages only what has changed.

An object whose rows in the table of versions are the same in both keeps its content rows, which
never change. Every other object, and every object with an upload, is staged whole and replaces
what the previous generation has of it. No two objects share a row.

    touched   the key prefixes whose rows come from staging: objects, and the ids of their content
    gone      the versions of the previous generation that the source lacks or has altered

Every method may raise BackupFailed. After BackupDamaged or StageEverything, the run must stage
everything instead.
"""

from __future__ import annotations

import contextlib
import json
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from garage_lite.core.ids import VERSION_ID_BYTES, BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, after_prefix, table_of, with_table
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.table.specs import bloom_prefix_of
from garage_lite.services.backup.contents import TABLES, blobs_of
from garage_lite.services.backup.create.staging import MALFORMED, USED_BLOCKS, Staging
from garage_lite.services.backup.generations import need_generations, reader_of
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.repository.backend import BackupDamaged, BackupFailed
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter, read_ahead
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import (
    Chunk,
    Row,
    Tables,
    read_chunk,
    scan,
    write_table,
)
from garage_lite.services.backup.sources.source import StoredRow

COMPARED_TABLES: Final = (Table.OBJECT, Table.INLINE, Table.PART_LIST, Table.PAGE)
"""All other tables are staged whole."""
_CONTENT_TABLE: Final = {
    VersionKind.INLINE: Table.INLINE,
    VersionKind.MULTIPART: Table.PART_LIST,
    VersionKind.BLOCKS: Table.PAGE,
}
_ID_END: Final = len(rowkeys.pages_prefix(BucketId(bytes(32)), DataId(bytes(VERSION_ID_BYTES))))
"""A content row's key begins with its table, its partition, its bucket and an id."""
_WHOLE: Final = "whole generation"
_FILTER_BITS: Final = 20
_KEY: Final = itemgetter(0)
_SCHEMA: Final = (
    "CREATE TABLE touched (prefix PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE gone (key PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE block_changes (block, change)",
)


class StageEverything(BackupFailed):
    """The run can't go on with only the changes."""


class Totals(NamedTuple):
    """The totals of a generation, or of a part of it."""

    objects: int = 0
    object_bytes: int = 0
    metadata_bytes: int = 0
    blocks: int = 0
    block_bytes: int = 0


async def note_whole(blobs: Blobs, generation: Generation, losses: int) -> None:
    """Record that the index had every blob of a generation when it had counted so many losses."""
    await blobs.cache.put(_WHOLE, json.dumps([generation.manifest, losses]).encode())


async def changes_since_newest(repository: Repository, losses: int) -> Changes | None:
    """Return None unless the newest generation is complete, and the backup has all its blobs."""
    blobs, newest = repository.blobs, next(iter(repository.root.generations), None)
    if newest is None or not newest.is_complete:
        return None
    if (tables := await reader_of(repository, newest).reusable_tables()) is None:
        return None
    if json.loads(await blobs.cache.get(_WHOLE) or b"null") != [newest.manifest, losses]:
        await need_generations(repository, [newest])
        async for _ in blobs.absent():
            return None
    for table in ("touched", "gone", "block_changes"):
        await blobs.scratch.query(f"DROP TABLE IF EXISTS {table}")
    for statement in _SCHEMA:
        await blobs.scratch.query(statement)
    return Changes(blobs, newest, tables)


def _prefix_of(key: bytes) -> bytes:
    return rowkeys.object_prefix_of(key) if table_of(key) == Table.OBJECT else key[:_ID_END]


def _leads_to(key: bytes, value: bytes) -> list[bytes]:
    """Return the prefixes of the objects or of the content that a row refers to."""
    table, bucket = table_of(key), rowkeys.bucket_of(key)
    try:
        if table == Table.UPLOAD:
            return [with_table(Table.OBJECT, bloom_prefix_of(key))]
        if table == Table.OBJECT:
            version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
            content = _CONTENT_TABLE.get(version.kind)
            return [] if content is None else [rowkeys.in_bucket(content, bucket) + version.id]
        parts = [UploadPart.decode(value)] if table == Table.PART else decode_part_list(value)
        return [rowkeys.pages_prefix(bucket, part.data) for part in parts]
    except MALFORMED:  # `Staging.resolve` reports it.
        return []


def _size(rows: Iterable[Row]) -> int:
    return sum(len(key) + (len(v) if isinstance(v, bytes) else v[1]) for key, v in rows)


class Changes:
    """What one run has found changed since the generation `previous`."""

    def __init__(self, blobs: Blobs, previous: Generation, tables: Tables) -> None:
        self._blobs, self._previous, self._tables = blobs, previous, tables
        self._scratch, self._db = blobs.scratch, blobs.scratch.db

    # --- the touched prefixes; these block

    def _touch(self, prefixes: Iterable[bytes]) -> None:
        self._db.executemany("INSERT OR IGNORE INTO touched VALUES (?)", zip(prefixes))

    def _touch_referred(self, rows: Iterable[Row]) -> None:
        values = ((key, value) for key, value in rows if isinstance(value, bytes))
        self._touch(prefix for row in values for prefix in _leads_to(*row))

    def split[R: Row](self, rows: Sequence[R]) -> tuple[list[R], list[R]]:
        """Divide sorted rows of one table into the touched ones and the others."""
        if not rows:
            return [], []
        touched, others, at = list[R](), list[R](), 0
        statement = "SELECT prefix FROM touched WHERE prefix BETWEEN ? AND ? ORDER BY prefix"
        for (prefix,) in self._db.execute(statement, (_prefix_of(rows[0][0]), rows[-1][0])):
            start = bisect_left(rows, prefix, at, key=_KEY)
            others += rows[at:start]
            at = bisect_left(rows, after_prefix(prefix), start, key=_KEY)
            touched += rows[start:at]
        return touched, [*others, *rows[at:]]

    def _touched_chunks(self, table: int) -> list[int]:
        chunks, found = self._tables.get(table, ()), []
        for at, chunk in enumerate(chunks):
            start = _prefix_of(chunk.first) if at else bytes((table,))
            end = chunks[at + 1].first if at + 1 < len(chunks) else bytes((table + 1,))
            statement = "SELECT 1 FROM touched WHERE prefix >= ? AND prefix < ?"
            if self._db.execute(statement, (start, end)).fetchone():
                found.append(at)
        return found

    def next_range(self, start: bytes) -> tuple[bytes, bytes] | None:
        """Return the range of a partition's touched content from `start` on, in the same table."""
        statement = "SELECT {}(prefix) FROM touched WHERE prefix >= ? AND prefix < ?"
        bounds = start[:_ID_END], after_prefix(start[:1])
        ((first,),) = self._db.execute(statement.format("min"), bounds)
        if first is None:
            return None
        ((last,),) = self._db.execute(statement.format("max"), (first, after_prefix(first[:2])))
        return max(first, start), after_prefix(last)

    def follow_staged(self, staging: Staging, table: int) -> Iterator[None]:
        """Touch what the staged rows of a table refer to. Yield now and then."""
        start = bytes((table,))
        while rows := staging.rows_from(table, start, all_rows=True):
            self._touch_referred(rows)
            start = rows[-1][0] + b"\x00"
            yield

    # --- comparing

    async def replace_object(self, name: bytes) -> None:
        await self._scratch.run(self._touch, [name])

    async def _aligned(
        self, table: int, pages: AsyncIterator[list[StoredRow]]
    ) -> AsyncIterator[tuple[list[StoredRow], list[Row], bool]]:
        """Yield each page of a source's table with the previous generation's rows up to its end.

        A page is repeated while there are more of those, and the flag says that there are none.
        """
        ahead: list[Row] = []
        batches = scan(self._blobs, self._tables.get(table, ()))
        async with contextlib.aclosing(batches):
            async for page in pages:
                while page:
                    ahead = ahead or await anext(batches, [])
                    count = bisect_right(ahead, page[-1][0], key=_KEY)
                    old, ahead = ahead[:count], ahead[count:]
                    yield page, old, bool(ahead) or not old
                    if ahead or not old:
                        break
            yield [], ahead, True
            async for rows in batches:
                yield [], rows, True

    async def compare(
        self, pages: AsyncIterator[list[StoredRow]], *, record: bool
    ) -> AsyncIterator[tuple[list[StoredRow], list[StoredRow]]]:
        """Yield each page of the source's versions with those that the previous generation lacks.

        With `record`, every object that differs is touched.
        """

        def note(gone: list[bytes], new: Iterable[bytes]) -> None:
            self._db.executemany("INSERT OR IGNORE INTO gone VALUES (?)", zip(gone))
            self._touch(map(_prefix_of, (*gone, *new)))

        new: dict[bytes, bytes] | None = None
        async for page, old, is_last in self._aligned(Table.OBJECT, pages):
            new = dict(page) if new is None else new
            gone = []
            for key, value in old:
                if new.get(key) == value:
                    del new[key]
                else:
                    gone.append(key)
            if record and (gone or (is_last and new)):
                await self._scratch.run(note, gone, new if is_last else ())
            if is_last:
                yield page, list(new.items())
                new = None

    async def touched_content(
        self, table: int, pages: AsyncIterator[list[StoredRow]]
    ) -> AsyncIterator[list[StoredRow]]:
        """Yield the touched rows of a snapshot's table of content.

        Raises StageEverything if it has lost another row, so that the run names the object.
        """
        run = self._scratch.run
        async for page, old, is_last in self._aligned(table, pages):
            present = dict(page)
            lost = [
                (k, value) for k, value in old if not present.get(k) and present.get(k) != value
            ]
            if lost and (await run(self.split, lost))[1]:
                raise StageEverything("the node has lost the content of an object")
            if is_last:
                yield (await run(self.split, page))[0]

    async def follow_previous(self, table: int) -> None:
        """Touch what the previous generation's touched rows of a table refer to."""
        async for rows in self._old_touched_rows(table):
            await self._scratch.run(self._touch_referred, rows)

    async def _old_touched_rows(self, table: int) -> AsyncIterator[list[Row]]:
        chunks, run = self._tables.get(table, ()), self._scratch.run
        touched = [chunks[at] for at in await run(self._touched_chunks, table)]
        async with read_ahead(lambda chunk: read_chunk(self._blobs, chunk), touched) as batches:
            async for rows in batches:
                yield (await run(self.split, rows))[0]

    async def same_versions(self) -> AsyncIterator[list[StoredRow]]:
        """Yield the versions of the touched objects that `compare` has found unchanged."""

        def remaining(rows: list[Row]) -> list[StoredRow]:
            self._touch_referred(rows)
            is_gone = "SELECT 1 FROM gone WHERE key = ?"
            kept = (row for row in rows if not self._db.execute(is_gone, row[:1]).fetchone())
            return [(key, value) for key, value in kept if isinstance(value, bytes)]

        for table in (Table.UPLOAD, Table.PART):
            async for rows in scan(self._blobs, self._tables.get(table, ())):
                await self._scratch.run(self._touch_referred, rows)
        async for rows in self._old_touched_rows(Table.OBJECT):
            yield await self._scratch.run(remaining, rows)

    # --- the result

    async def kept_totals(self) -> Totals:
        """Return what the new generation has besides the staged rows, so that the sum of both is
        right. Call this once, when all is staged."""
        run, old = self._scratch.run, self._previous
        objects, object_bytes, size = old.summary.objects, old.summary.object_bytes, 0
        await self._scratch.query(
            "INSERT OR IGNORE INTO touched SELECT substr(key, 1, ?) FROM content WHERE users > 0",
            _ID_END,
        )
        name = b""
        async for rows in self._old_touched_rows(Table.OBJECT):
            await run(self._touch_referred, rows)
            size += _size(rows)
            for key, value in rows:
                assert isinstance(value, bytes), "an object row is never external"
                version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
                objects -= _prefix_of(key) != name and version.has_data
                object_bytes, name = object_bytes - version.size, _prefix_of(key)
        for table in COMPARED_TABLES[1:]:
            async for rows in self._old_touched_rows(table):
                size += _size(rows)
                if table == Table.PART_LIST:
                    await run(self._touch_referred, rows)
                elif table == Table.PAGE:
                    statement = "INSERT INTO block_changes VALUES (?, -1)"
                    await self._scratch.for_each(statement, zip(blobs_of(rows)))
        for table in (each for each in TABLES if each not in COMPARED_TABLES):
            async for rows in scan(self._blobs, self._tables.get(table, ())):
                size += _size(rows)
        blocks, block_bytes = await self._kept_blocks()
        return Totals(objects, object_bytes, old.metadata_bytes - size, blocks, block_bytes)

    async def _kept_blocks(self) -> tuple[int, int]:
        """Count the blocks that only untouched objects have. A block may belong to many objects."""
        scratch, flags = self._scratch, bytearray(1 << _FILTER_BITS)

        def place(block: bytes) -> int:
            return int.from_bytes(block[:3]) >> 24 - _FILTER_BITS

        def note_shared(rows: list[Row]) -> None:
            shared = [(each,) for each in blobs_of(self.split(rows)[1]) if flags[place(each)]]
            self._db.executemany("INSERT INTO block_changes VALUES (?, -1)", shared)

        # The staged blocks are counted by the caller, and leave this count if they were in it.
        await scratch.query(f"INSERT INTO block_changes SELECT block, 1 FROM ({USED_BLOCKS})")
        await scratch.query(
            "CREATE TABLE removed AS SELECT block, min(change) < 0 AS was_used,"
            " max(change) > 0 AS is_staged FROM block_changes GROUP BY block"
        )
        await scratch.query("DELETE FROM block_changes")
        # The previous generation is whole, so it has no block that this run had to send.
        async for rows in scratch.batches(
            "SELECT block FROM removed WHERE was_used != is_staged EXCEPT SELECT block FROM wanted"
        ):
            for (block,) in rows:
                flags[place(block)] = 1
        if 1 in flags:
            async for old in scan(self._blobs, self._tables.get(Table.PAGE, ())):
                await scratch.run(note_shared, old)
        ((count, size),) = await scratch.query(
            "SELECT count(*), total((SELECT length FROM blobs WHERE blob = block)) FROM removed"
            " WHERE CASE WHEN block IN (SELECT block FROM block_changes) THEN is_staged"
            " ELSE was_used END"
        )
        await scratch.query("DROP TABLE removed")
        return self._previous.summary.blocks - count, self._previous.block_bytes - int(size)

    async def write_table(
        self, writer: BlobWriter, table: int, staged: Callable[[], AsyncIterator[list[Row]]]
    ) -> list[Chunk]:
        """Store one of COMPARED_TABLES, without reading the chunks that stay as they are."""
        chunks = self._tables.get(table, ())
        touched = await self._scratch.run(self._touched_chunks, table)

        async def untouched_rows() -> AsyncGenerator[list[Row]]:
            async with read_ahead(lambda at: read_chunk(self._blobs, chunks[at]), touched) as found:
                async for rows in found:
                    yield (await self._scratch.run(self.split, rows))[1]

        if not await self._scratch.run(self._has_all, chunks):
            raise BackupDamaged("a part of the previous generation was found damaged")
        async with contextlib.aclosing(untouched_rows()) as old:
            same = set(range(len(chunks))).difference(touched)
            return await write_table(writer, _merged(old, staged()), chunks, same)

    def _has_all(self, chunks: Sequence[Chunk]) -> bool:
        return all(self._blobs.has(blob) for each in chunks for blob in each[1:] if blob)


async def _merged(
    one: AsyncIterator[list[Row]], other: AsyncIterator[list[Row]]
) -> AsyncIterator[list[Row]]:
    """Merge two sorted sequences of batches that have no key in common."""
    ahead: list[Row] = []
    async for rows in one:
        while rows and (ahead := ahead or await anext(other, [])):
            last = min(rows[-1][0], ahead[-1][0])
            own, theirs = bisect_right(rows, last, key=_KEY), bisect_right(ahead, last, key=_KEY)
            yield sorted(rows[:own] + ahead[:theirs], key=_KEY)
            rows, ahead = rows[own:], ahead[theirs:]
        yield rows
    yield ahead
    async for rows in other:
        yield rows
