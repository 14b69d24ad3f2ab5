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
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Container,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass
from itertools import pairwise
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

import msgpack

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.text.message import said
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter, read_ahead
from garage_lite.services.backup.repository.pack import Kind

CHUNK_BYTES: Final = 256 * KIB
_TEXT_ERRORS: Final = "surrogatepass"
"""Settings hold paths, which need not be UTF-8."""
_HASH_BYTES: Final = 32
_ROW_BYTES: Final = 8
_EXTERNAL_BYTES: Final = 40

Value = bytes | tuple[bytes, int]
"""A row's value, or the hash and size of the blob that holds it."""
Row = tuple[bytes, Value]


class Chunk(NamedTuple):
    first: bytes
    base: bytes
    changes: bytes | None


Tables = Mapping[int, Sequence[Chunk]]


@dataclass(frozen=True, slots=True)
class Manifest:
    settings: dict[str, Any]
    tables: Tables


async def write_manifest(writer: BlobWriter, manifest: Manifest) -> list[str]:
    """Return the value of `Generation.manifest`."""
    tables = [(int(table), chunks) for table, chunks in manifest.tables.items()]
    data = msgpack.packb([manifest.settings, tables], unicode_errors=_TEXT_ERRORS)
    assert decode_manifest(data) is not None, "the manifest could not be read again"
    pieces = [
        (await writer.store(Kind.METADATA, data[at : at + MIB])).hex()
        for at in range(0, len(data), MIB)
    ]
    await _cache_tables(writer.blobs, pieces, manifest.tables)
    return pieces


def _cached_name(pieces: Sequence[str]) -> bytes:
    return bytes.fromhex("".join(pieces)) + b"tables"


async def _cache_tables(blobs: Blobs, pieces: Sequence[str], tables: Tables) -> None:
    """The settings are left out, because the cluster keys must stay off the data disks."""
    data = msgpack.packb([(int(table), chunks) for table, chunks in tables.items()])
    await blobs.cache.put_metadata(_cached_name(pieces), data)


async def read_tables(blobs: Blobs, pieces: Sequence[str]) -> Tables:
    """Return a manifest's tables through the cache. The destination may have lost the manifest.

    Raises BackupDamaged.
    """
    if (data := await blobs.cache.get_metadata(_cached_name(pieces))) is not None:
        return {number: list(map(Chunk._make, each)) for number, each in msgpack.unpackb(data)}
    tables = (await read_manifest(blobs, pieces)).tables
    await _cache_tables(blobs, pieces, tables)
    return tables


async def read_manifest(blobs: Blobs, pieces: Sequence[str]) -> Manifest:
    """Raises BackupDamaged."""
    data = b"".join([await blobs.read(bytes.fromhex(piece)) for piece in pieces])
    if (manifest := decode_manifest(data)) is None:
        raise BackupDamaged("the list of a generation's contents is not valid")
    return manifest


def _is_hash(value: object) -> bool:
    return isinstance(value, bytes) and len(value) == _HASH_BYTES


def _are_chunks(chunks: Sequence[tuple[Any, Any, Any]]) -> bool:
    return all(
        type(first) is bytes and _is_hash(base) and (changes is None or _is_hash(changes))
        for first, base, changes in chunks
    ) and all(one[0] < other[0] for one, other in pairwise(chunks))


def decode_manifest(data: bytes) -> Manifest | None:
    """Return None if it is not valid."""
    try:
        settings, listed = msgpack.unpackb(data, unicode_errors=_TEXT_ERRORS)
        tables = {number: [Chunk(*each) for each in chunks] for number, chunks in listed}
    except ValueError, TypeError, OverflowError:
        return None
    is_valid = all(type(number) is int and _are_chunks(each) for number, each in tables.items())
    return Manifest(settings, tables) if is_valid and isinstance(settings, dict) else None


def _is_external(value: object) -> bool:
    if not isinstance(value, tuple) or len(value) != 2:
        return False
    return _is_hash(value[0]) and type(value[1]) is int and value[1] >= 0


def decode_rows(data: bytes) -> dict[bytes, Any] | None:
    """Return the rows of a base or of its changes, or None if they are not valid."""
    try:
        rows = dict(msgpack.unpackb(data, use_list=False))
    except ValueError, TypeError, OverflowError:
        return None
    for key, value in rows.items():
        if type(key) is not bytes or not (
            type(value) is bytes or value is None or _is_external(value)
        ):
            return None
    return rows


async def _read_rows(blobs: Blobs, blob: bytes | None) -> dict[bytes, Any]:
    if blob is None:
        return {}
    if (rows := await blobs.run(decode_rows, await blobs.read_metadata(blob))) is None:
        raise BackupDamaged(said(t"the rows in {blob.hex()[:16]} are not valid"))
    return rows


async def read_chunk(blobs: Blobs, chunk: Chunk) -> list[Row]:
    """Return a chunk's rows in key order. Raises BackupDamaged."""
    rows = await _read_rows(blobs, chunk.base) | await _read_rows(blobs, chunk.changes)
    return sorted((row for row in rows.items() if row[1] is not None), key=itemgetter(0))


async def scan(
    blobs: Blobs, chunks: Sequence[Chunk], start: bytes = b"", end: bytes | None = None
) -> AsyncGenerator[list[Row]]:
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
        kept = (row for row in rows.items() if row[0] not in replaced_in_all)
        return [*(row for row in kept if row[1] is not None), *changed]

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
    changes += [(key, None) for key in base.keys() - now.keys()]
    is_small = not changes or _size(changes) <= share * _size(base.items())
    return sorted(changes, key=itemgetter(0)) if is_small else None


class _TableWriter:
    def __init__(self, writer: BlobWriter, batches: AsyncIterator[Sequence[Row]]) -> None:
        self._writer, self._batches = writer, batches
        self.chunks: list[Chunk] = []
        self._ahead: Sequence[Row] = ()
        self._last: list[Row] = []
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
                checked = [*self._last, *batch]
                assert all(a[0] < b[0] for a, b in pairwise(checked)), "rows are out of order"
                self._ahead, self._last = batch, checked[-1:]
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
        return await self._writer.store(Kind.METADATA, msgpack.packb(rows), is_cached=True)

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
    writer: BlobWriter,
    batches: AsyncIterator[Sequence[Row]],
    previous: Sequence[Chunk],
    same: Container[int] = (),
) -> list[Chunk]:
    """Store a table, whose rows must come in key order.

    `previous` is the table in an earlier generation. A base that is lost or known to be damaged is
    replaced. The chunks at the positions in `same` are kept, and `batches` leaves out their rows.
    """
    table, blobs = _TableWriter(writer, batches), writer.blobs

    async def read_base(at: int) -> tuple[int, dict[bytes, Any]]:
        if at in same or not await blobs.scratch.run(blobs.has, previous[at].base):
            return at, {}
        try:
            return at, await _read_rows(blobs, previous[at].base)
        except BackupDamaged:
            return at, {}

    async with read_ahead(read_base, range(len(previous))) as bases:
        async for at, base in bases:
            end = previous[at + 1].first if at + 1 < len(previous) else None
            if at in same:
                await table.end_base()
                table.chunks.append(previous[at])
            else:
                await table.update(previous[at], base, end)
    await table.write_anew(await table.take(None), None)
    await table.end_base()
    return table.chunks
