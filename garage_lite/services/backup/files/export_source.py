"""The export source that reads one generation of a backup. It needs no node."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Sequence
from typing import Final

from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.block.format import plain_content
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.limits import BACKUP_BLOCK_BYTES, BLOCK_BYTES_MAX, KIB
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import decode_page
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import KEY_END, Table, after_prefix, escape, in_bucket
from garage_lite.core.ports import Buffer
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.objects.sse_c import ContentKey, CustomerKey
from garage_lite.core.tasks import cancel_and_wait, gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.services.backup.generations import reader_of
from garage_lite.services.backup.left_out import absence
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.readers.rows import GenerationRows
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, Range
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES
from garage_lite.services.backup.repository.pack import Entry as PackEntry
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import Row
from garage_lite.services.backup.sources.settings import saved_files
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.offline import StoredSource, find_bucket
from garage_lite.services.export.source import (
    Content,
    Entry,
    ExportFailed,
    NotSent,
    Unreadable,
    prefetched_bytes,
)

WHERE: Final = "in this backup"
UNFINISHED: Final = "The first backup has not finished, so some objects had not been sent yet."
REQUESTS_MAX: Final = 8
"""At 200 ms, so many requests for one segment each fill a link of 20 Mbps."""
_RANGE_BYTES: Final = 512 * KIB
_PLACE: Final = (
    "SELECT name, kind, offset, length, compressed FROM blobs JOIN packs ON id = pack"
    " WHERE blob = ? ORDER BY is_suspect, pack LIMIT 1"
)


class BackupExportSource(StoredSource[tuple[BlockHash]]):
    _rows: GenerationRows

    def __init__(
        self,
        repository: Repository,
        generation: Generation,
        rows: GenerationRows,
        bucket: BucketId,
        keys: ClusterKeys,
        listed: bytes,
    ) -> None:
        super().__init__(rows, bucket, keys, listed)
        self._repository, self._is_checkpoint = repository, generation.is_checkpoint
        self._fetched: dict[bytes, bytes] = {}
        self._readers = 0
        self.lost_objects = [text for e in rows.lost if (text := e.describe_objects(bucket))]
        """The key ranges whose rows can't be read."""
        self.bucket.damage += self.lost_objects

    def may_be_outdated(self, entry: Entry) -> bool:
        prefix = rowkeys.object_prefix(self.bucket.id, entry.key)
        row = rowkeys.object_row(prefix, entry.version.timestamp)
        return any(e.may_hide_newer(row) for e in self._rows.lost) or super().may_be_outdated(entry)

    def version_at(self, key: bytes, stamp: rowkeys.VersionTimestamp) -> ObjectVersion:
        """Return a version that has been listed. This blocks."""
        row = rowkeys.object_row(rowkeys.object_prefix(self.bucket.id, key), stamp)
        return ObjectVersion.decode(stamp, self._rows.get(row) or b"")

    async def load_data(self, versions: AsyncIterator[Sequence[Row]]) -> None:
        """Make the content of some versions readable, in a source that was opened without data."""
        if not self._is_checkpoint:
            await self._rows.want_only(versions)
            await self._rows.load_data()

    def _locate(self, block: BlockHash) -> tuple[BlockHash]:
        return (block,)

    def _inline(self, row: bytes) -> bytes | tuple[BlockHash] | None:
        blob = self._rows.blob_of(row)
        return self._rows.get(row) if blob is None else (BlockHash(blob),)

    def _blobs_of(self, version: ObjectVersion) -> Iterator[bytes]:
        """This blocks. Damaged rows end it early, and reading the version reports them."""
        with contextlib.suppress(StorageFailed):
            if version.kind is VersionKind.INLINE:
                place = self._inline(rowkeys.inline_row(self.bucket.id, version.id))
                yield from place if isinstance(place, tuple) else ()
            elif version.size:
                for data, _ in self._parts(version):
                    start = rowkeys.pages_prefix(self.bucket.id, data)
                    for _, pages in self._rows.scan(start, after_prefix(start)):
                        yield from (
                            b.hash for page in filter(None, pages) for b in decode_page(page)
                        )

    async def is_sent(self, version: ObjectVersion) -> bool:
        """Return False if the generation is a checkpoint that lacks some of a version's data."""
        if not self._is_checkpoint:
            return True
        blobs = self._repository.blobs
        async with self._reading_rows:
            return await blobs.scratch.run(lambda: all(map(blobs.has, self._blobs_of(version))))

    async def prefetch(self, entries: Sequence[Entry]) -> None:
        """Implements `Prefetch`."""
        self._fetched = {}
        small = [each.version for each in entries if prefetched_bytes(each.version)]
        async with self._reading_rows:
            names = await in_thread(lambda: [b for each in small for b in self._blobs_of(each)])
        self._fetched = await read_together(self._repository.blobs, names)

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content:
        if not await self.is_sent(entry.version):
            raise NotSent
        return await super().read(entry, newest, key)

    async def _chunks(
        self, version: ObjectVersion, key: ContentKey | None
    ) -> AsyncGenerator[Buffer]:
        """The objects that are being read share BACKUP_BLOCK_BYTES for their next blocks."""
        pieces, tasks, largest = self._pieces(version, key), deque[asyncio.Task[Buffer]](), 0
        self._readers += 1
        try:
            while True:
                share = BACKUP_BLOCK_BYTES // self._readers // largest if largest else 1
                while len(tasks) < min(max(share, 1), REQUESTS_MAX):
                    if (piece := await self._next(pieces)) is None:
                        break
                    tasks.append(asyncio.create_task(self._content(*piece)))
                if not tasks:
                    return
                content = await tasks.popleft()
                largest = max(largest, len(content))
                yield content
        except StorageFailed as error:
            raise Unreadable(error.message) from error
        finally:
            self._readers -= 1
            await cancel_and_wait(*tasks)

    async def _read_block(self, place: tuple[BlockHash]) -> bytes:
        repository, (block,) = self._repository, place
        if (content := self._fetched.get(block)) is not None:
            return content
        if (content := (await repository.blobs.find(block)).content) is not None:
            return content
        if (stored := await repository.read_block(block)) is None:
            raise Unreadable(await repository.blobs.describe_damage(block))
        return await in_thread(plain_content, block, stored)


@contextlib.asynccontextmanager
async def backup_source(
    repository: Repository,
    generation: Generation,
    name: str,
    keys: ClusterKeys,
    prefix: bytes = b"",
    is_one_key: bool = False,
    after: bytes | None = None,
    *,
    with_data: bool = True,
) -> AsyncIterator[BackupExportSource]:
    """Provide the objects of a bucket whose keys start with `prefix`, or are equal to it.

    Those up to the key `after` may be left out. The backup's cluster keys are added to `keys`.
    Without `with_data`, objects can only be listed. Raises ExportFailed or GarageLiteError.
    """
    async with contextlib.AsyncExitStack() as stack:
        try:
            rows = await stack.enter_async_context(reader_of(repository, generation).open_rows())
            bucket = await in_thread(find_bucket, rows, name, WHERE)
            refuse_left_out(repository, generation, bucket)
            listed = in_bucket(Table.OBJECT, bucket) + escape(prefix) + KEY_END * is_one_key
            start = listed if after is None else rowkeys.object_prefix(bucket, after)
            await rows.load(start, after_prefix(listed))
            if with_data or generation.is_checkpoint:
                await rows.load_data()
            saved = saved_files(rows.settings)
        except BackupDamaged as error:
            raise ExportFailed(
                said(
                    t"this generation of the backup is damaged: {error.message:message}. Choose an"
                    t" earlier one with --to."
                )
            ) from error
        if CLUSTER_KEYS_NAME in saved:
            keys.add(decode_key_file(saved[CLUSTER_KEYS_NAME], "the backup").keys.secrets())
        source = await in_thread(
            BackupExportSource, repository, generation, rows, bucket, keys, listed
        )
        facts = source.bucket
        if facts.settings is not None and is_guest_bucket(facts.settings):
            raise ExportFailed(said(t"{name} holds a friend's backup, which backups leave out."))
        if generation.is_checkpoint:
            await repository.blobs.confirm_index()
            facts.warnings.append(UNFINISHED)
        else:
            facts.damage += [
                said(t"The backup is incomplete. {e:message}.") for e in generation.problems[:1]
            ]
        yield source


def refuse_left_out(repository: Repository, generation: Generation, bucket: BucketId) -> None:
    """Raise ExportFailed for a bucket that would wrongly seem empty."""
    if (reason := absence(repository.root, generation, bucket)) is not None:
        raise ExportFailed(reason)


def plan(places: Iterable[tuple[bytes, int, PackEntry]]) -> list[Range]:
    """Group blobs into requests, none of which includes a segment that no blob needs."""
    ranges: list[Range] = []
    for name, kind, entry in sorted(places, key=lambda each: (each[0], each[2].offset)):
        if ranges and ranges[-1].pack == name:
            first, last = ranges[-1].entries[0], ranges[-1].entries[-1]
            step = entry.offset // SEGMENT_BYTES - (last.offset + last.length - 1) // SEGMENT_BYTES
            if step <= 1 and entry.offset + entry.length - first.offset <= _RANGE_BYTES:
                ranges[-1].entries.append(entry)
                continue
        ranges.append(Range(name, kind, [entry]))
    return ranges


async def read_together(blobs: Blobs, names: Sequence[bytes]) -> dict[bytes, bytes]:
    """Read the blobs of many small objects with few requests, in the order of packs and offsets.

    Return the content of those whose first copy is good. Raises BackupFailed.
    """

    def places() -> list[tuple[bytes, int, PackEntry]]:
        return [
            (pack, kind, PackEntry(name, offset, length, compressed))
            for name in dict.fromkeys(names)
            for pack, kind, offset, length, compressed in blobs.scratch.db.execute(_PLACE, [name])
            if offset >= 0 and 0 <= length <= BLOCK_BYTES_MAX  # The cache may be damaged.
        ]

    waiting, found = deque(plan(await blobs.scratch.run(places))), dict[bytes, bytes]()

    async def read() -> None:
        while waiting:
            for blob in await blobs.read_range(waiting.popleft()):
                if (content := blob.content) is not None:
                    found[blob.name] = content

    await gather_or_cancel(read() for _ in range(REQUESTS_MAX))
    return found
