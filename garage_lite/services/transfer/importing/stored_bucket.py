"""A bucket in set-aside rows as the source of an import.

The blocks and the cluster keys come from the running node. The rows' own index of the packs is out
of date once a pack has been compacted.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from contextlib import aclosing, asynccontextmanager
from typing import Final

from garage_lite.core.errors import BlockMissing, ClusterKeyUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.model import tags
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import after_prefix, object_prefix, timestamp_of
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.objects.sse_s3 import content_key
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.text.message import coded, without_period
from garage_lite.services.export.offline import Rows, StoredSource
from garage_lite.services.export.source import DamagedEntry, Unreadable, entries
from garage_lite.services.transfer.engine.interfaces import (
    Content,
    Details,
    Entry,
    History,
    ObjectError,
)

_CUSTOMER_KEY: Final = coded(
    "import.customer_key",
    "It is encrypted with a key that only its program has (SSE-C). Use `garage-lite export` with"
    " that key.",
)
_DAMAGED_ROW: Final = coded("import.damaged_row", "It can't be read: one of its rows is damaged.")
_NO_CONTENT: Final = coded(
    "import.no_content", "Its content is neither on this node nor elsewhere in the cluster."
)


class StoredBucket(StoredSource[tuple[BlockHash]]):
    """See `engine.interfaces.TransferSource`. It lists the current files."""

    def __init__(self, rows: Rows, bucket_id: BucketId, storage: Storage) -> None:
        """This blocks. Only one source may read `rows` at a time."""
        super().__init__(rows, bucket_id, ClusterKeys())
        self._storage = storage

    def _locate(self, block: BlockHash) -> tuple[BlockHash]:
        return (block,)

    async def _read_block(self, place: tuple[BlockHash]) -> bytes:
        try:
            return await self._storage.blocks.get(place[0])
        except BlockMissing as error:
            raise ObjectError(_NO_CONTENT) from error

    async def listing(self) -> AsyncGenerator[History]:
        async with aclosing(entries(self)) as listed:
            async for each in listed:
                if isinstance(each, DamagedEntry):  # `version` reports it.
                    yield (Entry(each.key.decode(), 0, "", 0),)
                elif each.current and each.version.has_data:
                    yield (_entry(each.key.decode(), each.version),)

    async def lookup(self, key: str) -> History:
        version = await self._current(key)
        return () if version is None else (_entry(key, version),)

    async def version(self, entry: Entry) -> ObjectVersion:
        """Return the version of a listed file. Raises ObjectError if its rows are damaged."""
        version = await self._current(entry.key)
        if version is None:
            raise ObjectError(_DAMAGED_ROW)
        return version

    async def _current(self, key: str) -> ObjectVersion | None:
        try:
            newest = await self._next(self._live_versions(key))
        except StorageFailed as error:
            raise _unreadable(error.message) from error
        return newest if newest is not None and newest.has_data else None

    def _live_versions(self, key: str) -> Iterator[ObjectVersion]:
        prefix, live = object_prefix(self.bucket.id, key.encode()), LiveVersionFilter()
        for rows, values in self._rows.scan(prefix, after_prefix(prefix)):
            for row, value in zip(rows, values, strict=True):
                version = ObjectVersion.decode(timestamp_of(row), value)
                if live.admit(version):
                    yield version

    @asynccontextmanager
    async def open(
        self, entry: Entry, span: tuple[int, int] | None = None
    ) -> AsyncIterator[Content]:
        """A NodeError passes, so that the destination repeats the whole upload. No read is
        therefore continued with a `span`."""
        assert span is None
        version = await self.version(entry)
        async with aclosing(self._plain_chunks(version)) as chunks:
            yield Content(dict(version.headers), lambda: anext(chunks, b""))

    async def _plain_chunks(self, version: ObjectVersion) -> AsyncGenerator[bytes]:
        try:
            key = await content_key(self._storage, version.meta.encryption, None)
            async with aclosing(self._chunks(version, key)) as chunks:
                async for chunk in chunks:
                    yield bytes(chunk)
        except (Unreadable, ClusterKeyUnavailable, StorageFailed) as error:
            raise _unreadable(str(error)) from error

    async def part_sizes(self, entry: Entry) -> None:
        return None

    async def details(self, entry: Entry, headers: Mapping[str, str]) -> Details:
        return Details(tags.from_attributes((await self.version(entry)).attributes))


def require_decryptable(version: ObjectVersion) -> None:
    """Raise ObjectError for an SSE-C object."""
    if version.meta.needs_customer_key:
        raise ObjectError(_CUSTOMER_KEY)


def _unreadable(why: str) -> ObjectError:
    return ObjectError(
        coded("import.unreadable", t"It can't be read: {without_period(why):message}.", names="why")
    )


def _entry(key: str, version: ObjectVersion) -> Entry:
    return Entry(key, version.size, version.etag_text, version.mtime_ms)
