"""Lists the buckets of a generation, and the folders and current objects of one of them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.services.backup.files.export_source import (
    WHERE,
    BackupExportSource,
    backup_source,
    refuse_left_out,
)
from garage_lite.services.backup.files.past import generations_around, past_source
from garage_lite.services.backup.generations import reader_of
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.readers.rows import GenerationRows
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import Row
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.offline import Rows, bucket_names, find_bucket

PAGE_ENTRIES: Final = 500
EXAMINED_MAX: Final = 20_000
"""A page ends after this many rows, even if they are all of deleted objects."""

NextRow = Callable[[bytes], Awaitable[Row | None]]
"""Returns the first object row at or after a position."""


@dataclass(slots=True)
class Page:
    bucket: BucketId
    folders: list[bytes] = field(default_factory=list)
    objects: list[tuple[bytes, ObjectVersion]] = field(default_factory=list)
    next: bytes | None = None
    """The `start` of the next page, if there may be one."""
    damage: list[str] = field(default_factory=list)
    """The key ranges on this page whose rows can't be read."""
    not_sent: set[bytes] = field(default_factory=set)
    """The objects whose data an unfinished first backup had not sent."""
    warnings: list[str] = field(default_factory=list)


async def list_buckets(repository: Repository, generation: Generation) -> dict[BucketId, list[str]]:
    """Return the names of each bucket, except friends'. Raises ExportFailed or GarageLiteError."""
    async with reader_of(repository, generation).open_rows() as rows:
        return await in_thread(_own_bucket_names, rows)


def _own_bucket_names(rows: Rows) -> dict[BucketId, list[str]]:
    names = bucket_names(rows)
    for bucket in list(names):
        value = rows.get(rowkeys.catalog_row(Table.BUCKET, bucket))
        if value and is_guest_bucket(Bucket.decode(bucket, value)):
            del names[bucket]
    return names


async def list_folder(
    repository: Repository, generation: Generation, name: str, prefix: bytes, start: bytes = b""
) -> Page:
    """List a bucket as S3 does with the delimiter "/". Raises ExportFailed or GarageLiteError."""
    async with reader_of(repository, generation).open_rows() as rows:
        page = Page(await in_thread(find_bucket, rows, name, WHERE))
        refuse_left_out(repository, generation, page.bucket)
        end = after_prefix(rowkeys.in_bucket(Table.OBJECT, page.bucket) + rowkeys.escape(prefix))
        await _fill(page, partial(rows.first_object_row, end=end), prefix, start)
        page.damage = [text for e in rows.lost if (text := e.describe_objects(page.bucket))]
        if generation.is_checkpoint:
            await _find_not_sent(repository, generation, rows, page)
    return page


async def list_past(
    repository: Repository, at_ms: int, name: str, prefix: bytes, start: bytes
) -> Page:
    """Like `list_folder`, for any time. Each page reads the rows of all subfolders."""
    read = partial(backup_source, repository, name=name, keys=ClusterKeys())
    point = RestorePoint(prefix, at_ms, originals=True)
    async with past_source(read, generations_around(repository.root, at_ms, name), point) as source:
        warnings = [*source.doubts.values(), *source.bucket.warnings]
        page = Page(source.bucket.id, damage=source.lost_objects, warnings=warnings)
        await source.index_rows()
        await _fill(page, source.first_row, prefix, start)
    return page


async def _find_not_sent(
    repository: Repository, generation: Generation, rows: GenerationRows, page: Page
) -> None:
    def row(name: bytes, version: ObjectVersion) -> Row:
        prefix = rowkeys.object_prefix(page.bucket, name)
        return rowkeys.object_row(prefix, version.timestamp), version.encode()

    await rows.add([row(*each) for each in page.objects])
    await rows.load_data()
    source = await in_thread(
        BackupExportSource, repository, generation, rows, page.bucket, ClusterKeys(), b""
    )
    page.not_sent = {name for name, version in page.objects if not await source.is_sent(version)}


async def _fill(page: Page, next_row: NextRow, prefix: bytes, start: bytes) -> None:
    in_bucket = rowkeys.in_bucket(Table.OBJECT, page.bucket)
    first = in_bucket + rowkeys.escape(prefix)
    position, name, live, examined = max(first, in_bucket + start), None, LiveVersionFilter(), 0
    while (row := await next_row(position)) is not None and row[0].startswith(first):
        key, value = row
        assert isinstance(value, bytes), "an object row is never external"
        examined += 1
        if rowkeys.object_name_of(key) != name:
            if len(page.folders) + len(page.objects) == PAGE_ENTRIES or examined > EXAMINED_MAX:
                page.next = key[len(in_bucket) :]
                return
            name, live = rowkeys.object_name_of(key), LiveVersionFilter()
            await asyncio.sleep(0)
        version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
        if not live.admit(version):
            position = key + b"\0"
            continue
        position = after_prefix(rowkeys.object_prefix_of(key))
        if version.has_data and (slash := name.find(b"/", len(prefix))) >= 0:
            page.folders.append(name[: slash + 1])
            position = after_prefix(in_bucket + rowkeys.escape(page.folders[-1]))
        elif version.has_data:
            page.objects.append((name, version))
