"""The current objects of a bucket of this cluster, as the source of a transfer.

An entry's time is that of the last change to the content, the headers or the tags.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager

from garage_lite.core import errors
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion, VersionKind, without_thumbnail
from garage_lite.core.model.rowkeys import after_prefix, object_name_of, object_prefix, timestamp_of
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.listing.pages import ListEntry
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.text.message import said
from garage_lite.services.transfer.engine.interfaces import (
    Content,
    Details,
    Entry,
    FatalError,
    History,
    ObjectChanged,
    ObjectConflict,
    ObjectError,
    TemporaryError,
)
from garage_lite.web.s3.documents.listing import etag_text
from garage_lite.web.s3.protocol.headers import DEFAULT_CONTENT_TYPE


@contextmanager
def _local_errors() -> Iterator[None]:
    try:
        yield
    except errors.NoSuchBucket:
        raise FatalError("The mirrored bucket no longer exists in this cluster.") from None
    except errors.Unavailable as error:
        raise TemporaryError(
            said(t"Reading from this cluster failed: {error.message:message}")
        ) from error
    except errors.GarageLiteError as error:
        raise ObjectError(
            said(t"Reading from this cluster failed: {error.message:message}")
        ) from error


def _changed_ms(version: ObjectVersion) -> int:
    stamps_us = [
        each.timestamp_us for each in without_thumbnail(version.attributes).entries.values()
    ]
    return max(version.mtime_ms, max([version.timestamp.clock, *stamps_us]) // 1000)


class LocalSource:
    """A `TransferSource`. A deleted bucket is an error, and never looks like an empty one."""

    def __init__(self, storage: Storage, catalog: CatalogCache, bucket: BucketId) -> None:
        self._tables = storage.tables
        self._objects = Objects(storage)
        self._catalog = catalog
        self._bucket = bucket

    async def listing(self) -> AsyncGenerator[History]:
        after = b""
        while True:
            with _local_errors():
                page = await Listing(self._tables).objects(self._bucket, after=after)
                changed_ms = await self._change_times(page.entries)
                await self._catalog.confirmed_bucket(self._bucket)
            for each in page.entries:
                etag = etag_text(each.etag, each.parts)
                yield [Entry(each.key.decode(), each.size, etag, changed_ms[each.key])]
            if page.next is None:
                return
            after = page.entries[-1].key

    async def _change_times(self, entries: Sequence[ListEntry]) -> dict[bytes, int]:
        """Read the rows of a page, because a listing does not show when tags changed."""
        times = {each.key: each.mtime_ms for each in entries}
        if entries:
            start = object_prefix(self._bucket, entries[0].key)
            end = after_prefix(object_prefix(self._bucket, entries[-1].key))
            async for rows, values in self._tables.scan(start, end):
                for row, value in zip(rows, values, strict=True):
                    if (name := object_name_of(row)) in times:
                        version = ObjectVersion.decode(timestamp_of(row), value)
                        times[name] = max(times[name], _changed_ms(version))
                await asyncio.sleep(0)
        return times

    async def _current(self, key: str) -> ObjectVersion | None:
        with _local_errors():
            try:
                version = await self._objects.head(self._bucket, key.encode("utf-8", "replace"))
            except errors.NoSuchKey:
                version = None
            await self._catalog.confirmed_bucket(self._bucket)
        return version

    async def lookup(self, key: str) -> History:
        version = await self._current(key)
        if version is None:
            return ()
        return [Entry(key, version.size, version.etag_text, _changed_ms(version))]

    async def _version(self, entry: Entry) -> ObjectVersion:
        version = await self._current(entry.key)
        if version is None or (version.etag_text, version.size) != (entry.etag, entry.size):
            raise ObjectChanged("The object changed while it was being copied.")
        if version.meta.needs_customer_key:
            raise ObjectConflict("It is encrypted with a key that only its client has (SSE-C).")
        return version

    @asynccontextmanager
    async def open(
        self, entry: Entry, span: tuple[int, int] | None = None
    ) -> AsyncIterator[Content]:
        version = await self._version(entry)
        headers = {"content-type": DEFAULT_CONTENT_TYPE, **dict(version.headers)}
        async with aclosing(self._chunks(entry, version, span or (0, entry.size))) as chunks:
            yield Content(headers, lambda: anext(chunks, b""))

    async def _chunks(
        self, entry: Entry, version: ObjectVersion, span: tuple[int, int]
    ) -> AsyncGenerator[bytes]:
        try:
            with _local_errors():
                try:
                    stream = await self._objects.read(self._bucket, version, *span)
                except errors.ContentGone:
                    await self._objects.check_not_lost(self._bucket, entry.key.encode(), version)
                    raise
                async with aclosing(stream):
                    async for chunk in stream:
                        yield chunk
        except ObjectError, TemporaryError:
            await self._version(entry)  # Raises ObjectChanged if that is the cause.
            raise

    async def part_sizes(self, entry: Entry) -> Sequence[int] | None:
        version = await self._version(entry)
        if version.kind is not VersionKind.MULTIPART:
            return None
        with _local_errors():
            parts = self._objects.part_ranges(self._bucket, version)
            return [each.part.size async for each in parts]

    async def details(self, entry: Entry, headers: Mapping[str, str]) -> Details:
        return Details(from_attributes((await self._version(entry)).attributes))
