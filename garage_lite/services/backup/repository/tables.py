"""Stores the tables of a generation in blobs, as changes to those of the previous generation.

    manifest = msgpack [settings, [[table number, [chunk, ...]], ...]]
    chunk    = [first key, base, changes or nil]          the last two are hashes of blobs
    base     = msgpack [[key, value], ...]                in key order
    changes  = the same, where a value of nil removes the key
    value    = bytes, or [hash, size] of a blob that holds it

A chunk holds the rows from its first key up to that of the next chunk. Its changes are all those
since its base was written, so reading a chunk takes at most two blobs. Once they reach a share of
the base, the chunk is written anew. That share differs among chunks, so that a backup whose rows
change evenly does not rewrite all chunks in the same run.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

import msgpack

from garage_lite.core.limits import KIB, MIB
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter, read_ahead
from garage_lite.services.backup.repository.pack import Kind

CHUNK_BYTES: Final = 256 * KIB
_ROW_BYTES: Final = 8
_EXTERNAL_BYTES: Final = 40

Value = bytes | tuple[bytes, int]
"""A row's value, or the hash and size of the blob that holds it."""
Row = tuple[bytes, Value]


class Chunk(NamedTuple):
    first: bytes
    base: bytes
    changes: bytes | None


@dataclass(frozen=True, slots=True)
class Manifest:
    settings: dict[str, Any]
    tables: Mapping[int, Sequence[Chunk]]


async def write_manifest(writer: BlobWriter, manifest: Manifest) -> list[str]:
    """Return the value of `Generation.manifest`."""
    data = msgpack.packb([manifest.settings, [(int(t), c) for t, c in manifest.tables.items()]])
    return [
        (await writer.store(Kind.METADATA, data[at : at + MIB])).hex()
        for at in range(0, len(data), MIB)
    ]


async def read_manifest(blobs: Blobs, pieces: Sequence[str]) -> Manifest:
    """Raises BackupDamaged."""
    try:
        data = b"".join([await blobs.read(bytes.fromhex(piece)) for piece in pieces])
        settings, tables = msgpack.unpackb(data)
        return Manifest(settings, {n: [Chunk(*each) for each in chunks] for n, chunks in tables})
    except (ValueError, TypeError) as error:
        raise BackupDamaged("the list of a generation's contents is not valid") from error


async def _read_rows(blobs: Blobs, blob: bytes | None) -> dict[bytes, Any]:
    if blob is None:
        return {}
    content = await blobs.read(blob)
    try:
        return await blobs.run(lambda: dict(msgpack.unpackb(content, use_list=False)))
    except (ValueError, TypeError) as error:
        raise BackupDamaged(f"the rows in {blob.hex()[:16]} are not valid") from error


async def read_chunk(blobs: Blobs, chunk: Chunk) -> list[Row]:
    """Return a chunk's rows in key order. Raises BackupDamaged."""
    rows = await _read_rows(blobs, chunk.base) | await _read_rows(blobs, chunk.changes)
    return sorted((row for row in rows.items() if row[1] is not None), key=itemgetter(0))


async def scan(
    blobs: Blobs, chunks: Sequence[Chunk], start: bytes = b"", end: bytes | None = None
) -> AsyncIterator[list[Row]]:
    """Yield the rows of a table from `start` up to `end`, in batches. Raises BackupDamaged.

    Wrap it in `contextlib.aclosing` to stop early.
    """
    low = max(0, bisect_right(chunks, start, key=attrgetter("first")) - 1)
    high = len(chunks) if end is None else bisect_left(chunks, end, key=attrgetter("first"))
    async with read_ahead(lambda chunk: read_chunk(blobs, chunk), chunks[low:high]) as batches:
        async for rows in batches:
            after = len(rows) if end is None else bisect_left(rows, end, key=itemgetter(0))
            yield rows[bisect_left(rows, start, key=itemgetter(0)) : after]


async def visit_rows(
    blobs: Blobs, chunks: Iterable[Chunk], visit: Callable[[list[Row]], Awaitable[None]]
) -> None:
    """Pass every row of any of these chunks to `visit`, reading each blob once.

    The chunks may belong to many generations. Raises BackupDamaged.
    """
    by_base: dict[bytes, dict[bytes | None, None]] = {}
    for chunk in chunks:
        by_base.setdefault(chunk.base, {})[chunk.changes] = None

    async def read(base: bytes) -> list[Row]:
        rows, changed = await _read_rows(blobs, base), set[Row]()
        replaced_in_all = set(rows)
        for blob in by_base[base]:
            changes = await _read_rows(blobs, blob)
            replaced_in_all.intersection_update(changes)
            changed.update(row for row in changes.items() if row[1] is not None)
        return [*(row for row in rows.items() if row[0] not in replaced_in_all), *changed]

    async with read_ahead(read, by_base) as batches:
        async for rows in batches:
            await visit(rows)


def _size(rows: Iterable[tuple[bytes, Any]]) -> int:
    return sum(
        _ROW_BYTES + len(key) + (len(value) if isinstance(value, bytes) else _EXTERNAL_BYTES)
        for key, value in rows
    )


def _changes(base: dict[bytes, Any], rows: list[Row], name: bytes) -> list[Any] | None:
    """Return what turns the base into the rows, or None if a new base is better."""
    share, now = 1 / 8 + name[0] / 1024, dict(rows)
    changes: list[Any] = [row for row in rows if base.get(row[0]) != row[1]]
    changes += [(key, None) for key in base if key not in now]
    is_small = _size(changes) <= share * _size(base.items())
    return sorted(changes, key=itemgetter(0)) if is_small else None


class _TableWriter:
    def __init__(self, writer: BlobWriter, batches: AsyncIterator[Sequence[Row]]) -> None:
        self._writer, self._batches = writer, batches
        self.chunks: list[Chunk] = []
        self._ahead: Sequence[Row] = ()
        self._waiting: list[Row] = []
        """Rows for the next new base."""
        self._waiting_bytes = 0

    async def take(self, end: bytes | None) -> list[Row]:
        """Return the next rows below `end`: all of them, or more than one chunk may hold."""
        rows: list[Row] = []
        size = 0
        while size <= 2 * CHUNK_BYTES:
            while not self._ahead:
                if (batch := await anext(self._batches, None)) is None:
                    return rows
                self._ahead = batch
            ahead = self._ahead
            count = len(ahead) if end is None else bisect_left(ahead, end, key=itemgetter(0))
            rows += ahead[:count]
            size += _size(ahead[:count])
            self._ahead = ahead[count:]
            if self._ahead:
                break
        return rows

    async def write_anew(self, rows: list[Row], end: bytes | None) -> None:
        """Put these rows, and all others below `end`, into new bases."""
        while rows:
            for row in rows:
                self._waiting.append(row)
                self._waiting_bytes += _size((row,))
                if self._waiting_bytes >= CHUNK_BYTES:
                    await self.end_base()
            rows = await self.take(end)

    async def end_base(self) -> None:
        rows, self._waiting, self._waiting_bytes = self._waiting, [], 0
        if rows:
            self.chunks.append(Chunk(rows[0][0], await self._store(rows), None))

    async def _store(self, rows: list[Any]) -> bytes:
        return await self._writer.store(Kind.METADATA, msgpack.packb(rows))

    async def update(self, chunk: Chunk, base: dict[bytes, Any], end: bytes | None) -> None:
        rows = await self.take(end)
        changes = None
        if rows and _size(rows) <= 2 * CHUNK_BYTES:
            changes = await self._writer.blobs.run(_changes, base, rows, chunk.base)
        # A small chunk joins the rows before it, so that deletions don't leave ever more chunks.
        if changes is None or (self._waiting and _size(rows) < CHUNK_BYTES // 4):
            await self.write_anew(rows, end)
            return
        await self.end_base()
        changed = await self._store(changes) if changes else None
        self.chunks.append(Chunk(rows[0][0], chunk.base, changed))


async def write_table(
    writer: BlobWriter, batches: AsyncIterator[Sequence[Row]], previous: Sequence[Chunk]
) -> list[Chunk]:
    """Store a table, whose rows must come in key order.

    `previous` is the table in an earlier generation. Every base that is reused is read, so a
    damaged one is replaced.
    """
    table, blobs = _TableWriter(writer, batches), writer.blobs

    async def read_base(at: int) -> tuple[int, dict[bytes, Any]]:
        try:
            return at, await _read_rows(blobs, previous[at].base)
        except BackupDamaged:
            return at, {}

    async with read_ahead(read_base, range(len(previous))) as bases:
        async for at, base in bases:
            end = previous[at + 1].first if at + 1 < len(previous) else None
            await table.update(previous[at], base, end)
    await table.write_anew(await table.take(None), None)
    await table.end_base()
    return table.chunks
