"""Reads and adds the blobs of a backup. A blob is named by the BLAKE3 hash of its content.

The index of all blobs is loaded into the scratch database, so memory use does not depend on their
number. Every blob that is read is verified against its hash.

    packs    each file below packs/ and indexes/
    blobs    where each blob is; after a crash, one may be in two packs
    needed   the blobs that the caller is about to copy, read or keep
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeVar

import zstandard
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock, compressed, plain_content
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import Backend, BackupDamaged
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES, Keys, Random
from garage_lite.services.backup.repository.pack import Entry, Kind, PackBuilder
from garage_lite.services.backup.repository.scratch import Scratch

T = TypeVar("T")
U = TypeVar("U")
READS_MAX: Final = 4
PACKS_IN_MEMORY: Final = 2
"""Two uploads at once keep a link busy while one of them waits for its response."""
DAMAGED_NAMED_MAX: Final = 100
_RANGE_BYTES: Final = 2 * MIB
_GAP_BYTES: Final = 256 * KIB
"""Blobs that are at most this far apart are read in one request."""
_SCHEMA: Final = (
    """CREATE TABLE packs (
        id INTEGER PRIMARY KEY AUTOINCREMENT, name BLOB UNIQUE, kind, size, contents,
        is_indexed DEFAULT 0, is_suspect DEFAULT 0)""",
    """CREATE TABLE blobs (
        blob, pack, offset, length, compressed, PRIMARY KEY (blob, pack)) WITHOUT ROWID""",
    "CREATE TABLE needed (blob PRIMARY KEY, position) WITHOUT ROWID",
)
_PLACES: Final = (
    "SELECT name, kind, blob, offset, length, compressed FROM blobs JOIN packs ON id = pack"
)


class Blob(NamedTuple):
    """A verified blob. Both forms are None if the backup has no good copy."""

    name: bytes
    stored: StoredBlock | None
    content: bytes | None


class Range(NamedTuple):
    """Blobs of one pack that are read together, in their order."""

    pack: bytes
    kind: int
    entries: list[Entry]


def stored_form(content: bytes) -> tuple[bytes, StoredBlock]:
    """Return the name of a blob, and its content, compressed if that pays. This blocks."""
    frame = compressed([content], len(content), zstandard.ZstdCompressor(level=1))
    return blake3(content).digest(), StoredBlock(frame is not None, frame or [content])


@contextlib.asynccontextmanager
async def read_ahead(
    read: Callable[[T], Coroutine[Any, Any, U]], items: AsyncIterator[T] | Iterable[T]
) -> AsyncIterator[AsyncIterator[U]]:
    """Provide the results of `read` for the items, in order, with up to READS_MAX in progress."""
    tasks: deque[asyncio.Task[U]] = deque()

    async def results() -> AsyncGenerator[U, None]:
        async for item in items if isinstance(items, AsyncIterator) else _as_async(items):
            tasks.append(asyncio.create_task(read(item)))
            if len(tasks) == READS_MAX:
                yield await tasks.popleft()
        while tasks:
            yield await tasks.popleft()

    try:
        async with contextlib.aclosing(results()) as ordered:
            yield ordered
    finally:
        await cancel_and_wait(*tasks)


async def _as_async(items: Iterable[T]) -> AsyncIterator[T]:
    for item in items:
        yield item


def ranges_of(name: bytes, kind: int, entries: Iterable[Entry]) -> list[Range]:
    """Group the entries of one pack, which must be in order, into requests."""
    ranges: list[Range] = []
    for entry in entries:
        if ranges:
            first, last = ranges[-1].entries[0], ranges[-1].entries[-1]
            is_near = entry.offset - last.offset - last.length <= _GAP_BYTES
            if is_near and entry.offset + entry.length - first.offset <= _RANGE_BYTES:
                ranges[-1].entries.append(entry)
                continue
        ranges.append(Range(name, kind, [entry]))
    return ranges


class Blobs:
    """The blobs of one backup. Call `load` first. Every method may raise BackupFailed."""

    def __init__(self, backend: Backend, keys: Keys, scratch: Scratch, run: InThread) -> None:
        """`run` is for hashing and encryption."""
        self.backend, self.keys, self.scratch, self.run = backend, keys, scratch, run
        self.is_index_damaged = False

    # --- the index

    async def load(self) -> None:
        """List the files and read the index. A pack that it lacks is indexed from its own end."""
        scratch = self.scratch
        for statement in _SCHEMA:
            await scratch.query(statement)
        for directory, kind in ((pack.PACKS, None), (pack.INDEXES, Kind.INDEX)):
            async for files in self.backend.files(directory):
                named = [(pack.name_in(path), kind, size) for path, size in files]
                await scratch.for_each(
                    "INSERT OR IGNORE INTO packs (name, kind, size) VALUES (?, ?, ?)",
                    [each for each in named if each[0] is not None],
                )
        indexes = await scratch.query("SELECT name, size FROM packs WHERE kind = ?", Kind.INDEX)
        async with read_ahead(self._read_index, indexes) as found:
            async for tables in found:
                await scratch.run(self._add_packs, tables, True)
        last = 0
        unknown = "SELECT id, name, size FROM packs WHERE kind IS NULL AND id > ? LIMIT 256"
        while packs := await scratch.query(unknown, last):
            last = packs[-1][0]
            async with read_ahead(lambda p: self._read_contents(Kind.DATA, *p[1:]), packs) as ends:
                async for contents in ends:
                    await scratch.run(self._add_packs, [contents] if contents else [], False)

    async def _read_contents(self, kind: Kind, name: bytes, size: int) -> bytes | None:
        """Return a pack's table of contents, or None if that is damaged."""
        end = self.keys.plain_size(size)
        tail = await self._read(kind, name, max(0, end - SEGMENT_BYTES), end)
        length = int.from_bytes(tail[-pack.LENGTH_BYTES :], "little") + pack.LENGTH_BYTES
        if len(tail) < length <= min(end, pack.CONTENTS_BYTES_MAX + pack.LENGTH_BYTES):
            tail = await self._read(kind, name, end - length, end)
        contents = bytes(tail[-length : -pack.LENGTH_BYTES])
        is_good = self.keys.name_of(contents) == name and pack.is_table_of_contents(contents)
        return contents if is_good else None

    async def _read_index(self, file: tuple[bytes, int]) -> list[bytes]:
        contents = await self._read_contents(Kind.INDEX, *file)
        found = []
        for each in ranges_of(file[0], Kind.INDEX, pack.entries(contents or b"")):
            found += [blob.content or b"" for blob in await self.read_range(each)]
        good = list(filter(pack.is_table_of_contents, found))
        self.is_index_damaged |= contents is None or len(good) < len(found)
        return good

    def _add_packs(self, tables: Iterable[bytes], is_indexed: bool) -> None:
        db = self.scratch.db
        for contents in tables:
            name = self.keys.name_of(contents)
            row = db.execute("SELECT id, kind, size FROM packs WHERE name = ?", [name]).fetchone()
            if row is None or row[1] is not None or contents[0] == Kind.INDEX:
                continue  # The pack was removed, or another index file lists it too.
            size = self.keys.stored_size(pack.padded_size(contents, self.keys.is_encrypting))
            db.execute(
                "UPDATE packs SET kind = ?, contents = ?, is_indexed = ?, is_suspect = ?"
                " WHERE id = ?",
                (contents[0], contents, is_indexed, size != row[2], row[0]),
            )
            db.executemany(
                "INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?, ?)",
                ((blob, row[0], *place) for blob, *place in pack.entries(contents)),
            )

    def add_written(self, kind: Kind, name: bytes, contents: bytes, size: int) -> None:
        """Index a pack that is now durable. This runs in the scratch database's thread."""
        known = Kind.INDEX if kind is Kind.INDEX else None
        statement = "INSERT INTO packs (name, kind, size) VALUES (?, ?, ?)"
        self.scratch.db.execute(statement, (name, known, size))
        if known is None:
            self._add_packs([contents], False)

    def has(self, blob: bytes) -> bool:
        """This runs in the scratch database's thread."""
        found = self.scratch.db.execute("SELECT 1 FROM blobs WHERE blob = ?", [blob])
        return found.fetchone() is not None

    # --- reading

    async def _read(self, kind: int, name: bytes, start: int, end: int) -> memoryview:
        if end <= start:
            return memoryview(b"")
        offset, length = self.keys.stored_range(start, end)
        stored = await self.backend.read(pack.path_of(kind, name), offset, length) or b""
        return await self.run(self.keys.open, name, start, end, stored[:length])

    async def read_range(self, wanted: Range) -> list[Blob]:
        first, last = wanted.entries[0], wanted.entries[-1]
        data = await self._read(wanted.kind, wanted.pack, first.offset, last.offset + last.length)
        return await self.run(
            lambda: [_verified(each, data[each.offset - first.offset :]) for each in wanted.entries]
        )

    async def find(self, blob: bytes) -> Blob:
        """Read a blob from the first pack that has a good copy."""
        for name, kind, *entry in await self.scratch.query(f"{_PLACES} WHERE blob = ?", blob):
            (found,) = await self.read_range(Range(name, kind, [Entry(*entry)]))
            if found.stored is not None:
                return found
        return Blob(blob, None, None)

    async def read(self, blob: bytes) -> bytes:
        """Return a blob's content. Raises BackupDamaged."""
        content = (await self.find(blob)).content
        if content is None:
            raise BackupDamaged(await self.describe_damage(blob))
        return content

    async def describe_damage(self, blob: bytes) -> str:
        """Say why a blob could not be read."""
        for name, kind, *_ in await self.scratch.query(f"{_PLACES} WHERE blob = ?", blob):
            return f"{pack.path_of(kind, name)} is damaged or altered"
        return f"the file that held {blob.hex()[:16]} is missing or damaged"

    # --- the needed blobs

    async def need(self, blobs: Iterable[bytes]) -> None:
        statement = "INSERT OR IGNORE INTO needed (blob) VALUES (?)"
        await self.scratch.for_each(statement, ((blob,) for blob in blobs))

    async def need_nothing(self) -> None:
        await self.scratch.query("DELETE FROM needed")

    def absent(self) -> AsyncIterator[list[tuple[bytes]]]:
        """Yield the needed blobs that are in no pack."""
        return self.scratch.batches(
            "SELECT blob FROM needed WHERE NOT EXISTS"
            " (SELECT 1 FROM blobs WHERE blobs.blob = needed.blob)"
        )

    def read_needed(self) -> contextlib.AbstractAsyncContextManager[AsyncIterator[list[Blob]]]:
        """Provide batches with each needed blob that is not `absent` once, in the order of the
        packs. No blob may be added meanwhile."""

        async def read(wanted: Range) -> list[Blob]:
            found = await self.read_range(wanted)
            return [each if each.stored else await self.find(each.name) for each in found]

        return read_ahead(read, self._needed_ranges())

    async def _needed_ranges(self) -> AsyncIterator[Range]:
        statement = (
            "SELECT name, kind, blob, offset, length, compressed FROM"
            " (SELECT blob, max(pack) AS pack, offset, length, compressed"
            "  FROM needed JOIN blobs USING (blob) GROUP BY blob)"
            " JOIN packs ON id = pack ORDER BY pack, offset"
        )
        place: tuple[bytes, int] = b"", 0
        entries: list[Entry] = []
        async for rows in self.scratch.batches(statement):
            for name, kind, *entry in rows:
                if name != place[0]:
                    for each in ranges_of(*place, entries):
                        yield each
                    place, entries = (name, kind), []
                entries.append(Entry(*entry))
        for each in ranges_of(*place, entries):
            yield each

    # --- checking

    async def check(self, report: Callable[[int, int], None], *, everything: bool) -> list[str]:
        """Read all packs, or only those with a wrong size, and forget each damaged blob.

        A run then copies those blobs again, and pruning replaces their packs. `report` receives
        the numbers of blobs and bytes that were read. Return the first paths of damaged packs.
        """
        scratch, damaged = self.scratch, dict[str, None]()

        async def ranges() -> AsyncIterator[Range]:
            last = 0
            statement = (
                "SELECT id, name, kind, contents FROM packs"
                " WHERE id > ? AND contents IS NOT NULL AND (is_suspect OR ?) LIMIT 1"
            )
            while rows := await scratch.query(statement, last, everything):
                last, name, kind, contents = rows[0]
                for each in ranges_of(name, kind, pack.entries(contents)):
                    yield each

        async def read(wanted: Range) -> tuple[Range, list[bytes]]:
            return wanted, [each.name for each in await self.read_range(wanted) if not each.stored]

        async with read_ahead(read, ranges()) as results:
            async for wanted, bad in results:
                report(len(wanted.entries), sum(entry.length for entry in wanted.entries))
                if bad:
                    await self.forget(wanted.pack, bad)
                    if len(damaged) < DAMAGED_NAMED_MAX:
                        damaged[pack.path_of(wanted.kind, wanted.pack)] = None
        return list(damaged)

    async def forget(self, name: bytes, blobs: Sequence[bytes]) -> None:
        """Record that a pack's copies of these blobs are damaged."""
        await self.scratch.query("UPDATE packs SET is_suspect = 1 WHERE name = ?", name)
        await self.scratch.for_each(
            "DELETE FROM blobs WHERE blob = ? AND pack = (SELECT id FROM packs WHERE name = ?)",
            [(blob, name) for blob in blobs],
        )


def _verified(entry: Entry, data: memoryview) -> Blob:
    stored = StoredBlock(bool(entry.compressed), [bytes(data[: entry.length])])
    try:
        return Blob(entry.blob, stored, plain_content(BlockHash(entry.blob), stored))
    except BlockCorrupt:
        return Blob(entry.blob, None, None)


class BlobWriter:
    """Collects blobs into packs, and writes those in the background. For use by one task."""

    def __init__(self, blobs: Blobs, random: Random) -> None:
        self.blobs, self._random = blobs, random
        self.written_bytes = 0
        self._open: dict[Kind, PackBuilder] = {}
        self._writing: deque[tuple[PackBuilder, asyncio.Task[None]]] = deque()

    def is_pending(self, blob: bytes) -> bool:
        """Return whether a blob was added, but may not be in the index yet."""
        builders = (*self._open.values(), *(builder for builder, _ in self._writing))
        return any(blob in builder.blobs for builder in builders)

    async def store(self, kind: Kind, content: bytes) -> bytes:
        """Add a blob unless the backup has a good copy, and return its name."""
        name, stored = await self.blobs.run(stored_form, content)
        # Metadata is small and a whole generation depends on it, so its old copy is read.
        if not self.is_pending(name) and (await self.blobs.find(name)).stored is None:
            await self.add(kind, name, stored)
        return name

    async def add(self, kind: Kind, blob: bytes, stored: StoredBlock) -> None:
        """Add a verified blob. It is durable, and can be read, after `flush`."""
        if kind in self._open and not self._open[kind].has_room_for(stored.size):
            self._write(self._open.pop(kind))
        if kind not in self._open:
            while len(self._writing) >= PACKS_IN_MEMORY:
                await self._wait_for_oldest()
            self._open[kind] = PackBuilder(kind, self._random(16))
        self._open[kind].add(blob, stored)

    def _write(self, builder: PackBuilder) -> None:
        async def write() -> None:
            blobs, kind = self.blobs, builder.kind
            name, contents, file = await blobs.run(builder.finish, blobs.keys)
            await blobs.backend.write(pack.path_of(kind, name), file)
            size = sum(map(len, file))
            self.written_bytes += size
            await blobs.scratch.run(blobs.add_written, kind, name, contents, size)

        self._writing.append((builder, asyncio.create_task(write())))

    async def _wait_for_oldest(self) -> None:
        await self._writing[0][1]
        self._writing.popleft()

    async def flush(self) -> None:
        while self._open:
            self._write(self._open.popitem()[1])
        while self._writing:
            await self._wait_for_oldest()

    async def write_index(self) -> None:
        """Flush, and then index the packs that no index file lists."""
        await self.flush()
        scratch, last = self.blobs.scratch, 0
        statement = (
            "SELECT id, contents FROM packs"
            " WHERE id > ? AND contents IS NOT NULL AND NOT is_indexed LIMIT 1"
        )
        while rows := await scratch.query(statement, last):
            last, contents = rows[0]
            await self.add(Kind.INDEX, blake3(contents).digest(), StoredBlock(False, [contents]))
        await self.flush()
        await scratch.query("UPDATE packs SET is_indexed = 1 WHERE NOT is_indexed")

    async def aclose(self) -> None:
        """Abandon what has not been flushed."""
        self._open.clear()
        await cancel_and_wait(*(task for _, task in self._writing))
        self._writing.clear()
