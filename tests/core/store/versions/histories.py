"""Writes, renames and reads the histories of keys on one node's store."""

from __future__ import annotations

from typing import Any, NamedTuple

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import ATTRIBUTE, Tag, Tags, document, from_attributes
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.versions.rename import Renamed, check_rename, rename
from garage_lite.core.store.versions.rename_plan import Obstacle, RenameRefused, RenameRequest
from garage_lite.core.store.versions.scan import START, page_after
from tests.support.objects import get, put

OLD, NEW = b"old", b"new"


class Seen(NamedTuple):
    """What a client sees of a version. A delete marker has no content."""

    content: bytes | None
    mtime_ms: int
    etag: tuple[bytes, int]
    tags: Tags


class Histories:
    def __init__(self, storage: Storage, bucket: Bucket) -> None:
        self.bucket = bucket
        self.objects = Objects(storage)
        self.listing = Listing(storage.tables)
        self.storage = storage

    async def write(self, key: bytes, *contents: bytes | None, **options: Any) -> None:
        """Write the contents in turn. None deletes the key."""
        for content in contents:
            if content is None:
                await self.objects.delete(self.bucket, key)
            else:
                await put(self, self.bucket, key, content, **options)

    async def tag(self, key: bytes, value: str, version_id: str | None = None) -> None:
        tags = document([Tag("tag", value)])
        await self.objects.set_attribute(self.bucket.id, key, version_id, ATTRIBUTE, tags)

    async def head(self, key: bytes) -> ObjectVersion:
        return await self.objects.head(self.bucket.id, key)

    async def entries(self, key: bytes) -> list[Any]:
        """Return the key's listed versions, oldest first."""
        entries, marker = [], START
        while marker is not None:
            page = await page_after(self.listing, self.bucket.id, marker, key)
            entries += [entry for entry in page.entries if entry.key == key]
            marker = page.next
        return entries[::-1]

    async def seen(self, key: bytes) -> list[Seen]:
        found = []
        for entry in await self.entries(key):
            content = None
            if not entry.is_marker:
                content = await get(self, self.bucket, key, entry.version_id)
            tags = from_attributes(entry.attributes)
            found.append(Seen(content, entry.mtime_ms, (entry.etag, entry.parts), tags))
        return found

    async def contents(self, key: bytes) -> list[bytes | None]:
        return [one.content for one in await self.seen(key)]

    async def rename(self, source: bytes = OLD, target: bytes = NEW, **options: Any) -> Renamed:
        request = RenameRequest(self.bucket, source, target, **{"authorize": None, **options})
        return await rename(self.storage, request)

    async def obstacle(self, target: bytes = NEW, replace: bool = False) -> Obstacle | None:
        request = RenameRequest(self.bucket, OLD, target, replace, authorize=None)
        try:
            await check_rename(self.storage, request)
        except RenameRefused as refused:
            return refused.obstacle
        return None
