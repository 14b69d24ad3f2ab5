"""Reads and adds the blobs of a backup. A blob is named by the BLAKE3 hash of its content.

The index of all blobs is in the cache (`index.py`), so memory use does not depend on their number.
Every blob that is read is verified against its hash. The job's own table `needed` has the blobs
that the caller is about to copy, read or keep.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Sequence,
)
from dataclasses import dataclass
from functools import partial
from operator import itemgetter
from typing import Any, Final, NamedTuple

import zstandard
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock, compressed, plain_content
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import (
    BACKUP_PACKS_IN_MEMORY,
    BACKUP_RANGE_BYTES,
    BLOCK_BYTES_MAX,
    KIB,
    MIB,
)
from garage_lite.core.store.password_hash import between_slow_hashes, is_hashing
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import said
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import (
    Backend,
    BackupDamaged,
    FilesLost,
    StagesFiles,
)
from garage_lite.services.backup.repository.buffers import BUFFERS
from garage_lite.services.backup.repository.cache import GARBLED, Cache
from garage_lite.services.backup.repository.index import SUSPECT, Index
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES, Keys, Random
from garage_lite.services.backup.repository.pack import Entry, Kind, PackBuilder
from garage_lite.services.backup.repository.traffic import observing

READS_MAX: Final = 4
DAMAGED_NAMED_MAX: Final = 100
_INDEX_BYTES_MAX: Final = 2 * MIB
_TAILS_MAX: Final = 256
"""Reading so many packs' own tables of contents costs more than reading all index files again."""
STAGED_PACKS_MAX: Final = 10
"""The packs that share their syncs. After a crash, up to this many are written again."""
_LOADED: Final = "loaded"
_GAP_BYTES: Final = 256 * KIB
"""Blobs that are at most this far apart are read in one request."""
_PACK: Final = itemgetter(0, 1)
_PLACES: Final = (
    "SELECT name, kind, blob, offset, length, compressed FROM blobs JOIN packs ON id = pack"
)
_ALL_PLACES: Final = _PLACES.replace("FROM blobs", "FROM entries")
_ABSENT: Final = (
    "SELECT blob FROM needed WHERE NOT EXISTS (SELECT 1 FROM blobs WHERE blobs.blob = needed.blob)"
)
NEEDED_COPIES: Final = """
    SELECT blob, pack, offset, length, compressed, max(pack - (is_suspect << 61))
    FROM needed CROSS JOIN blobs USING (blob) CROSS JOIN packs ON id = pack GROUP BY needed.blob
"""
"""One copy of each needed blob, if possible in a pack without known damage."""


@dataclass(frozen=True, slots=True)
class Blob:
    """A verified blob. `stored` and `content` are None if the backup has no good copy."""

    name: bytes
    stored: StoredBlock | None
    _content: bytes | None = None

    @property
    def content(self) -> bytes | None:
        """A batch keeps only some of what it decompressed, so this may decompress again."""
        if self._content is None and self.stored is not None:
            return plain_content(BlockHash(self.name), self.stored)
        return self._content

    def __iter__(self) -> Iterator[Any]:
        return iter((self.name, self.stored, self.content))


class Range(NamedTuple):
    """Blobs of one pack that are read together, in their order."""

    pack: bytes
    kind: int
    entries: list[Entry]


class _Tail(NamedTuple):
    """What follows the blobs in a file of `size` bytes."""

    pack: bytes
    kind: int
    contents: bytes
    size: int


class Checked(NamedTuple):
    """The result of reading a whole file."""

    name: bytes
    kind: int
    size: int
    is_intact: bool
    is_news: bool
    """Whether it has damage that no such read had found before."""
    good: list[tuple[bytes, StoredBlock]]
    """Its intact blobs, if they were asked for."""


def stored_form(content: bytes) -> tuple[bytes, StoredBlock]:
    """Return the name of a blob, and its content, compressed if that pays. This blocks."""
    frame = compressed([content], len(content), zstandard.ZstdCompressor(level=1))
    return blake3(content).digest(), StoredBlock(frame is not None, frame or [content])


@contextlib.asynccontextmanager
async def read_ahead[T, U](
    read: Callable[[T], Coroutine[Any, Any, U]], items: AsyncIterator[T] | Iterable[T]
) -> AsyncIterator[AsyncIterator[U]]:
    """Provide the results of `read` for the items, in order, with up to READS_MAX in progress.

    There are fewer while other jobs use the memory. Each counts as one range of a pack.
    """
    tasks: deque[asyncio.Task[U]] = deque()

    async def results() -> AsyncGenerator[U]:
        async for item in items if isinstance(items, AsyncIterator) else _as_async(items):
            tasks.append(asyncio.create_task(read(item)))
            BUFFERS.hold(results, len(tasks) * BACKUP_RANGE_BYTES)
            while len(tasks) == READS_MAX or (tasks and not BUFFERS.has_room(BACKUP_RANGE_BYTES)):
                yield await tasks.popleft()
                BUFFERS.hold(results, len(tasks) * BACKUP_RANGE_BYTES)
        while tasks:
            yield await tasks.popleft()

    try:
        async with contextlib.aclosing(results()) as ordered:
            yield ordered
    finally:
        BUFFERS.release(results)
        await cancel_and_wait(*tasks)


async def _as_async[T](items: Iterable[T]) -> AsyncIterator[T]:
    for item in items:
        yield item


def ranges_of(name: bytes, kind: int, entries: Iterable[Entry]) -> list[Range]:
    """Group the entries of one pack, which must be in order, into requests."""
    ranges: list[Range] = []
    for entry in entries:
        if ranges:
            first, last = ranges[-1].entries[0], ranges[-1].entries[-1]
            is_near = entry.offset - last.offset - last.length <= _GAP_BYTES
            if is_near and entry.offset + entry.length - first.offset <= BACKUP_RANGE_BYTES:
                ranges[-1].entries.append(entry)
                continue
        ranges.append(Range(name, kind, [entry]))
    return ranges


class Blobs:
    """The blobs of one backup, as `open_blobs` provides them. Methods may raise BackupFailed."""

    def __init__(self, backend: Backend, keys: Keys, cache: Cache, run: InThread) -> None:
        """`run` is for hashing and encryption."""
        self.backend, self.keys, self.cache, self.run = backend, keys, cache, run
        self.scratch, self.index = cache.scratch, Index(cache, keys)
        self.has = self.index.has
        """This runs in the scratch database's thread."""
        self.staging: StagesFiles | None = None
        """If set, writers use it for their packs instead of `backend.write`."""
        self.is_index_damaged = False
        self.keeps_metadata = cache.path is not None
        self.on_suspicion: Callable[[], Awaitable[None]] | None = None
        """With it, a bad read makes its pack a suspect. It is called for each new suspect, and if
        a listing shows a loss."""
        self._is_listed, self._is_audited = False, cache.is_new
        self._confirming = asyncio.Lock()

    # --- the index

    async def load(self, *, to_write: bool, trust_cache: bool) -> None:
        await self.scratch.run(self.index.create)
        await self.scratch.query("CREATE TABLE needed (blob PRIMARY KEY, position) WITHOUT ROWID")
        self.keeps_metadata |= to_write
        if not trust_cache or await self.cache.get(_LOADED) is None:
            await self._refresh(to_write)

    async def _refresh(self, to_write: bool = False) -> None:
        """List the files, and read the new index files. A pack that they lack is indexed from its
        own end."""
        scratch, index, users = self.scratch, self.index, self.cache.users
        async with users.refreshing:
            if to_write or not users.writers:
                await self.cache.put(_LOADED, None)
                await index.follow_listing(self.backend)
                await self._read_index_files()
                await self.cache.publish()
                ((unknown,),) = await scratch.query("SELECT count(*) FROM packs WHERE kind IS NULL")
                if unknown > _TAILS_MAX and not self.cache.is_new:  # Lost files may be back.
                    await scratch.query("UPDATE packs SET listed_in = NULL WHERE kind = 2")
                    await self._read_index_files()
                await self._read_tails()
                await self.cache.put(_LOADED, b"")
            if to_write:
                users.writers.add(self)
        self._is_listed = True
        self.is_index_damaged = await scratch.run(index.has_damaged_file)

    async def require_no_loss(self, losses: int) -> None:
        """List the destination again. Raise FilesLost if it has lost anything since the index
        counted `losses`, or a suspect is unread. This is for the job that writes, after a flush."""
        await self._refresh(to_write=True)
        unread = f"SELECT 1 FROM packs WHERE is_suspect = {SUSPECT} AND kind < 2 LIMIT 1"
        if await self.scratch.run(self.index.losses) != losses or await self.scratch.query(unread):
            raise FilesLost(self.backend.address)

    async def _read_index_files(self) -> None:
        read = []
        async with read_ahead(self._read_index, self.index.unread(Kind.INDEX)) as found:
            async for name, tables, is_intact in found:
                await self.scratch.run(self.index.note_contents, tables, name)
                read.append((name, is_intact))
        if read:
            await self.scratch.write(self.index.add_noted, read)

    async def _read_tails(self) -> None:
        count = 0
        async with read_ahead(self._read_contents, self.index.unread(None)) as found:
            async for tables in found:
                await self.scratch.run(self.index.note_contents, tables, None)
                if not (count := count + 1) % _TAILS_MAX:
                    await self.scratch.write(self.index.add_noted)
        if count % _TAILS_MAX:
            await self.scratch.write(self.index.add_noted)

    async def confirm_index(self) -> bool:
        """Make sure that a blob which seems lost is not just missing from the cache.

        This works once for each job. Return whether the index may have changed.
        """
        was_listed = self._is_listed
        async with self._confirming:
            if not self._is_audited:
                await self.scratch.run(self.index.audit)
                self._is_audited = True
            if not self._is_listed:
                losses = await self.scratch.run(self.index.losses)
                await self._refresh()
                if self.on_suspicion and losses != await self.scratch.run(self.index.losses):
                    await self.on_suspicion()
        return not was_listed

    def _are_contents_of(self, name: bytes, contents: bytes) -> bool:
        return self.keys.name_of(contents) == name and pack.is_table_of_contents(contents)

    async def _read_contents(self, file: tuple[bytes, int]) -> list[bytes]:
        """Return a pack's table of contents, unless that is damaged."""
        name, end = file[0], self.keys.plain_size(file[1])
        tail = await self._read(Kind.DATA, name, max(0, end - SEGMENT_BYTES), end)
        length = int.from_bytes(tail[-pack.LENGTH_BYTES :], "little") + pack.LENGTH_BYTES
        if len(tail) < length <= min(end, pack.CONTENTS_BYTES_MAX + pack.LENGTH_BYTES):
            tail = await self._read(Kind.DATA, name, end - length, end)
        contents = pack.contents_at_end(tail)
        return [contents] if self._are_contents_of(name, contents) else []

    async def _read_index(self, file: tuple[bytes, int]) -> tuple[bytes, list[bytes], bool]:
        """Return an index file's name, its intact tables of contents, and whether all of it is."""
        name, size = file
        end = min(self.keys.plain_size(size), _INDEX_BYTES_MAX)
        data = await self._read(Kind.INDEX, name, 0, end)
        contents = pack.contents_at_end(data)
        if not self._are_contents_of(name, contents) or contents[0] != Kind.INDEX:
            return name, [], False
        entries = list(pack.entries(contents))
        found = await self.run(_verified, entries, data)
        tables = [b"".join(blob.stored.buffers) for blob in found if blob.stored]
        good = await self.run(lambda: list(filter(pack.is_table_of_contents, tables)))
        is_tail_intact = self._is_tail(contents, data[pack.blob_bytes(contents) :], size)
        return name, good, is_tail_intact and len(good) == len(entries)

    def _is_tail(self, contents: bytes, tail: memoryview, size: int) -> bool:
        """Return whether a file of `size` bytes ends as its table of contents says."""
        expected = pack.tail_of(contents, self.keys.is_encrypting)
        return size == self.index.stored_size(contents) and bytes(tail) == expected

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
        found = await self.run(_verified, wanted.entries, data)
        if self.on_suspicion and (bad := [each.name for each in found if each.stored is None]):
            is_new = await self.scratch.write(self.index.note_bad_read, wanted.pack, bad)
            if is_new:
                await self.on_suspicion()
        return found

    async def find(self, blob: bytes) -> Blob:
        """Read a blob from the first pack that has a good copy. Damaged copies are tried last,
        because a later read may succeed."""
        found = await self.find_in_index(blob)
        if found.stored is None and await self.confirm_index():
            return await self.find_in_index(blob)
        return found

    async def find_in_index(self, blob: bytes) -> Blob:
        """Like `find`, for a caller that loses nothing if the cache hides the blob."""
        statement = f"{_ALL_PLACES} WHERE blob = ? ORDER BY is_damaged"
        for name, kind, *place in await self.scratch.query(statement, blob):
            if 0 <= (entry := Entry(*place)).length <= BLOCK_BYTES_MAX and entry.offset >= 0:
                (found,) = await self.read_range(Range(name, kind, [entry]))
                if found.stored is not None:
                    return found
        return Blob(blob, None)

    async def read(self, blob: bytes) -> bytes:
        """Return a blob's content. Raises BackupDamaged."""
        content = (await self.find(blob)).content
        if content is None:
            raise BackupDamaged(await self.describe_damage(blob))
        return content

    async def cached_metadata(self, blob: bytes) -> StoredBlock | None:
        value = await self.cache.get_metadata(blob) if self.keeps_metadata else None
        return StoredBlock(bool(value[0]), [value[1:]]) if value else None

    async def cache_metadata(self, blob: bytes, stored: StoredBlock) -> None:
        if self.keeps_metadata:
            value = b"".join([bytes((stored.compressed,)), *stored.buffers])
            await self.cache.put_metadata(blob, value)

    async def read_metadata(self, blob: bytes) -> bytes:
        """Like `read`, but through the cache. The destination may have lost the blob."""
        if (stored := await self.cached_metadata(blob)) is not None:
            return await self.run(plain_content, BlockHash(blob), stored)
        found = await self.find(blob)
        if found.stored is None or (content := found.content) is None:
            raise BackupDamaged(await self.describe_damage(blob))
        await self.cache_metadata(blob, found.stored)
        return content

    async def describe_damage(self, blob: bytes) -> str:
        """Say why a blob could not be read."""
        for name, kind, *_ in await self.scratch.query(f"{_ALL_PLACES} WHERE blob = ?", blob):
            return said(t"{pack.path_of(kind, name)} is damaged or altered")
        return said(t"the file that held {blob.hex()[:16]} is missing or damaged")

    # --- the needed blobs

    async def need(self, blobs: Iterable[bytes]) -> None:
        statement = "INSERT OR IGNORE INTO needed (blob) VALUES (?)"
        await self.scratch.for_each(statement, ((blob,) for blob in blobs))

    async def need_nothing(self) -> None:
        await self.scratch.query("DELETE FROM needed")

    async def _confirm_absent(self) -> None:
        is_sure = self._is_listed and self._is_audited
        if not is_sure and await self.scratch.query(f"{_ABSENT} LIMIT 1"):
            await self.confirm_index()

    async def absent(self) -> AsyncIterator[list[tuple[bytes]]]:
        """Yield the needed blobs that are in no pack."""
        await self._confirm_absent()
        async for rows in self.scratch.batches(_ABSENT):
            yield rows

    def read_needed(self) -> contextlib.AbstractAsyncContextManager[AsyncIterator[list[Blob]]]:
        """Provide batches with each needed blob that is not `absent` once, in the order of the
        packs. No blob may be added meanwhile."""

        async def read(wanted: Range) -> list[Blob]:
            found = await self.read_range(wanted)
            return [each if each.stored else await self.find(each.name) for each in found]

        return read_ahead(read, self._needed_ranges())

    async def _needed_ranges(self) -> AsyncIterator[Range]:
        await self._confirm_absent()
        statement = (
            f"SELECT name, kind, blob, offset, length, compressed FROM ({NEEDED_COPIES})"
            " CROSS JOIN packs ON id = pack ORDER BY pack, offset"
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
        """Call `check_pack` for all files, or only for the packs whose damage is not known exactly.

        Return the first paths of damaged packs.
        """
        damaged = list[str]()
        statement = "SELECT id FROM packs WHERE kind NOTNULL AND (? OR kind < 2 AND is_suspect = ?)"
        async for rows in self.scratch.batches(statement, everything, SUSPECT):
            for (number,) in rows:
                name, kind, _, is_intact, *_ = await self.check_pack(number, report)
                if not is_intact and kind != Kind.INDEX and len(damaged) < DAMAGED_NAMED_MAX:
                    damaged.append(pack.path_of(kind, name))
        return damaged

    async def check_pack(
        self, number: int, report: Callable[[int, int], None], *, keep: bool = False
    ) -> Checked:
        """Read a pack or an index file from the destination, and record which blobs are damaged.

        A run then copies those again, and pruning replaces the file. A copy that was forgotten and
        now reads well can be used again. `report` receives the numbers of blobs and bytes read.
        """
        statement = "SELECT kind, size, is_suspect FROM packs WHERE id = ?"
        ((kind, size, was_suspect),) = await self.scratch.query(statement, number)
        name, contents = await self.scratch.run(self.index.contents, number)
        bad, good, unreported = set[bytes](), [], size

        async def read(part: Range | _Tail) -> list[Blob] | bool:
            if isinstance(part, _Tail):
                return await self._is_tail_intact(part)
            return await self.read_range(part)

        if kind == Kind.INDEX:
            is_intact = (await self._read_index((name, size)))[2]
        else:
            ranges, is_intact = ranges_of(name, kind, pack.entries(contents)), True
            tail = _Tail(name, kind, contents, size)
            async with read_ahead(read, list[Range | _Tail]([*ranges, tail])) as results:
                async for found in results:
                    if isinstance(found, bool):
                        is_intact = found and not bad
                        continue
                    bad.update(each.name for each in found if not each.stored)
                    good += [(each.name, each.stored) for each in found if keep and each.stored]
                    length = min(sum(each.length for each in ranges.pop(0).entries), unreported)
                    unreported -= length
                    report(len(found), length)
        report(0, unreported)
        is_news = False
        if was_suspect or not is_intact:
            is_news = await self.scratch.write(self.index.note_checked, number, is_intact, bad)
            if kind == Kind.INDEX:
                self.is_index_damaged = await self.scratch.run(self.index.has_damaged_file)
        return Checked(name, kind, size, is_intact, is_news, good)

    async def _is_tail_intact(self, tail: _Tail) -> bool:
        """Without its own table of contents, a pack would be lost together with the index."""
        name, kind, contents, size = tail
        end = pack.padded_size(contents, self.keys.is_encrypting)
        data = await self._read(kind, name, pack.blob_bytes(contents), end)
        return await self.run(self._is_tail, contents, data, size)

    async def forget(self, name: bytes, blobs: Sequence[bytes]) -> None:
        """Record that a pack's copies of these blobs are damaged."""
        await self.scratch.write(self.index.note_damage, name, blobs)


@contextlib.asynccontextmanager
async def open_blobs(
    backend: Backend,
    keys: Keys,
    cache: Cache,
    run: InThread,
    *,
    to_write: bool = False,
    trust_cache: bool = False,
) -> AsyncIterator[Blobs]:
    """With `trust_cache`, the destination is listed only once a blob seems to be lost."""
    blobs = Blobs(backend, keys, cache, run)
    try:
        await blobs.load(to_write=to_write, trust_cache=trust_cache and not to_write)
        yield blobs
    except (*GARBLED, cache.scratch.db.DatabaseError):
        if not cache.is_new:
            await cache.scratch.run(blobs.index.audit)
        raise
    finally:
        cache.users.writers.discard(blobs)


def _verified(entries: Sequence[Entry], data: memoryview) -> list[Blob]:
    """Return the blobs in a range of a pack, which begins with the first entry.

    A short range may decompress to gigabytes, so only the first of that content is kept.
    """
    blobs, room, decompressor = [], BACKUP_RANGE_BYTES, zstandard.ZstdDecompressor()
    for name, offset, length, is_compressed in entries:
        start = offset - entries[0].offset
        stored = StoredBlock(bool(is_compressed), [bytes(data[start : start + length])])
        try:
            content = plain_content(BlockHash(name), stored, decompressor)
        except BlockCorrupt:
            blobs.append(Blob(name, None))
            continue
        room -= len(content) if is_compressed else 0
        is_kept = room >= 0 or not is_compressed or len(entries) == 1
        blobs.append(Blob(name, stored, content if is_kept else None))
    return blobs


class _WrittenPack(NamedTuple):
    """A pack that the destination has taken, and that is not in the index yet."""

    builder: PackBuilder
    name: bytes
    contents: bytes
    size: int


class BlobWriter:
    """Collects blobs into packs, and writes those in the background. For use by one task."""

    def __init__(self, blobs: Blobs, random: Random) -> None:
        self.blobs, self._random = blobs, random
        self.written_bytes = self._held_bytes = 0
        self.uncached: dict[bytes, StoredBlock] = {}
        """A new manifest, which the cache must not hold, until it has its second copy."""
        self._listed: dict[bytes, bytes] = {}
        """The name of the pack that each pending blob of an index file describes."""
        self._open: dict[Kind, PackBuilder] = {}
        self._writing: deque[asyncio.Task[None]] = deque()
        self._sending: dict[PackBuilder, tuple[int, int]] = {}
        """The bytes sent and the size of each full pack that is not in the index yet."""
        self._staged: list[_WrittenPack] = []

    @property
    def sending_bytes(self) -> int:
        """What has been sent besides `written_bytes`."""
        return sum(sent for sent, _ in self._sending.values())

    @property
    def unsent_blobs(self) -> int:
        """How many of the data blobs are still to be sent, if those of a pack are of one size."""
        packs = [*self._sending.items(), *((each, (0, 1)) for each in self._open.values())]
        return sum(
            len(each.blobs) - len(each.blobs) * sent // size
            for each, (sent, size) in packs
            if each.kind is Kind.DATA
        )

    def is_pending(self, blob: bytes) -> bool:
        """Return whether a blob was added, but may not be in the index yet."""
        return any(blob in builder.blobs for builder in (*self._open.values(), *self._sending))

    async def store(self, kind: Kind, content: bytes, *, is_cached: bool = False) -> bytes:
        """Add a blob unless the backup has a good copy, and return its name.

        With `is_cached`, it goes into the cache too, and is not read again if it is there.
        """
        blobs = self.blobs
        name, stored = await blobs.run(stored_form, content)
        if (
            is_cached
            and await blobs.scratch.run(blobs.has, name)
            and await blobs.cached_metadata(name)
        ):
            return name
        if not self.is_pending(name) and not await self._has_good_copy(name):
            await self.add(kind, name, stored)
        if is_cached:
            await blobs.cache_metadata(name, stored)
        elif kind is Kind.METADATA:
            self.uncached[name] = stored
        return name

    async def _has_good_copy(self, blob: bytes) -> bool:
        """Metadata is small and a whole generation depends on it, so its old copy is read."""
        blobs = self.blobs
        places = await blobs.scratch.query(f"{_PLACES} WHERE blob = ?", blob)
        if places and (await blobs.find_in_index(blob)).stored is not None:
            return True
        for damaged, *_ in places:
            await blobs.forget(damaged, [blob])
        return False

    async def add(self, kind: Kind, blob: bytes, stored: StoredBlock) -> None:
        """Add a verified blob. It is durable, and can be read, after `flush`."""
        if is_hashing():
            await self.blobs.run(between_slow_hashes, lambda: None)
        if kind in self._open and not self._open[kind].has_room_for(stored.size):
            self._write(self._open.pop(kind))
        if kind not in self._open:
            full = pack.TARGET_BYTES[kind]
            while len(self._writing) >= BACKUP_PACKS_IN_MEMORY or (
                self._writing and (BUFFERS.is_memory_short or BUFFERS.room_for(self) < full)
            ):
                await self._wait_for_oldest()
            self._open[kind] = PackBuilder(kind, self._random(16), BUFFERS.pack_bytes(self, full))
            self._count_memory(self._open[kind].target_bytes)
        self._open[kind].add(blob, stored)

    def _count_memory(self, change: int) -> None:
        self._held_bytes += change
        BUFFERS.hold(self, self._held_bytes, is_writer=True)

    def _write(self, builder: PackBuilder) -> None:
        def count(new: int) -> None:
            sent, size = self._sending[builder]
            self._sending[builder] = min(sent + new, size), size

        async def write() -> None:
            blobs, kind = self.blobs, builder.kind
            finish = partial(builder.finish, blobs.keys)
            name, contents, file = await blobs.run(between_slow_hashes, finish)
            size = sum(map(len, file))
            self._sending[builder] = 0, size
            send = blobs.backend.write if blobs.staging is None else blobs.staging.stage
            with observing(count):
                await send(pack.path_of(kind, name), file)
            del file
            self._sending[builder] = size, size
            self._count_memory(-builder.target_bytes)
            self._staged.append(_WrittenPack(builder, name, contents, size))
            if self._is_commit_due():
                await self._commit()

        self._sending[builder] = 0, 1
        self._start(write())

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._writing.append(asyncio.create_task(work))

    def _is_commit_due(self) -> bool:
        """The names of the staged blobs are in memory, so there are no more than in one pack."""
        if self.blobs.staging is None or len(self._staged) >= STAGED_PACKS_MAX:
            return True
        return sum(len(each.builder.blobs) for each in self._staged) >= pack.BLOBS_MAX

    async def _commit(self) -> None:
        """Make the staged packs durable, and only then add them to the index."""
        blobs, staged = self.blobs, self._staged
        self._staged = []
        if staged and blobs.staging is not None:
            await blobs.staging.commit([pack.path_of(one.builder.kind, one.name) for one in staged])
        for builder, name, contents, size in staged:
            lists = [self._listed.pop(blob) for blob in builder.blobs if builder.kind is Kind.INDEX]
            await blobs.scratch.write(blobs.index.add_written, name, contents, size, lists)
            del self._sending[builder]
            self.written_bytes += size

    async def _wait_for_oldest(self) -> None:
        await self._writing[0]
        self._writing.popleft()

    async def settle(self) -> None:
        """Wait for the writes that have begun. Only `flush` reports whether they succeeded."""
        if self._writing:
            await asyncio.wait(self._writing)
        if self._staged:
            self._start(self._commit())
            await asyncio.wait(self._writing)

    async def flush(self) -> None:
        """Make all blobs durable. After a failed write, this fails until `aclose`."""
        while self._open:
            self._write(self._open.popitem()[1])
        while self._writing:
            await self._wait_for_oldest()
        await self.commit_staged()
        BUFFERS.release(self)

    async def commit_staged(self) -> None:
        """Make the packs durable that are waiting for others to share their syncs."""
        if self._staged:
            self._start(self._commit())
            while self._writing:
                await self._wait_for_oldest()

    async def write_index(self) -> None:
        """Flush, and then index the packs that no index file lists."""
        await self.flush()
        scratch, read = self.blobs.scratch, self.blobs.index.contents

        def tables(rows: Iterable[tuple[int]]) -> list[tuple[bytes, bytes]]:
            """Return the names and tables of contents of the first few packs."""
            found, size = [], 0
            for (number,) in rows:
                found.append(read(number))
                if (size := size + len(found[-1][1])) >= pack.TARGET_BYTES[Kind.INDEX] // 4:
                    break
            return found

        unlisted = "SELECT id FROM packs WHERE kind < 2 AND listed_in IS NULL"
        async for rows in scratch.batches(unlisted):
            while found := await scratch.run(tables, rows):
                rows = rows[len(found) :]
                for name, contents in found:
                    self._listed[blob := blake3(contents).digest()] = name
                    await self.add(Kind.INDEX, blob, StoredBlock(False, [contents]))
        await self.flush()

    async def aclose(self) -> None:
        """Abandon what has not been flushed."""
        self._open.clear()
        await cancel_and_wait(*self._writing)
        self._staged.clear()
        self._writing.clear()
        self._sending.clear()
        self._held_bytes = 0
        BUFFERS.release(self)
