"""Stores and reads the thumbnail of a file. Whoever may read the file may read its thumbnail."""

from __future__ import annotations

from garage_lite.core.errors import NoSuchKey, PreconditionFailed
from garage_lite.core.model.objects import Thumbnail, thumbnail_of
from garage_lite.core.store.files.reading import Reading
from garage_lite.core.store.files.writing import Writing
from garage_lite.core.store.objects.thumbnails import (
    CONTENT_CHANGED,
    NO_THUMBNAIL,
    read_thumbnail,
    store_thumbnail,
)


class Thumbnails(Reading, Writing):
    async def thumbnail(self, key: bytes, id_: str, version_id: str | None = None) -> bytes:
        """Return the image of a version's thumbnail. `id_` is its data id in hex.

        Raises the errors of `stat`, and NoSuchKey if the version has another thumbnail or none.
        """
        version = (await self.stat(key, version_id)).version
        found = thumbnail_of(version.attributes)
        if found is None or found.data.hex() != id_:
            raise NoSuchKey(NO_THUMBNAIL)
        return await read_thumbnail(self.store.objects.storage, self.bucket.id, key, version)

    async def set_thumbnail(
        self, key: bytes, content: str, image: bytes, width: int, height: int
    ) -> Thumbnail:
        """Give the current version a thumbnail, if the principal may write and read the file.

        `content` is the id in hex of the version that the image shows. Raises PreconditionFailed if
        another one is current, and the errors of `stat` and `store_thumbnail`.
        """
        await self.require_write(key)
        version = (await self.stat(key)).version
        if version.id.hex() != content:
            raise PreconditionFailed(CONTENT_CHANGED)
        storage = self.store.objects.storage
        return await store_thumbnail(storage, self.bucket, key, version, image, width, height)
