"""Stores and reads the thumbnail of a file. Whoever may read the file may read its thumbnail."""

from __future__ import annotations

from garage_lite.core.errors import NoSuchKey, PreconditionFailed
from garage_lite.core.model.objects import Thumbnail, thumbnail_of
from garage_lite.core.model.thumbnail_images import jpeg_size
from garage_lite.core.store.files.reading import File, Reading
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
        thumbnail = thumbnail_of(version.attributes)
        if thumbnail is None or thumbnail.data.hex() != id_:
            raise NoSuchKey(NO_THUMBNAIL)
        return await read_thumbnail(self.store.objects.storage, self.bucket.id, key, version)

    async def with_content(self, key: bytes, content: str) -> File:
        """Return a file as `stat` does, if `content` is the id of its current version in hex.

        Raises PreconditionFailed if the file has been replaced.
        """
        file = await self.stat(key)
        if file.version.id.hex() != content:
            raise PreconditionFailed(CONTENT_CHANGED)
        return file

    async def keep_thumbnail(self, file: File, image: bytes) -> Thumbnail:
        """Store a JPEG that the node has made of a file. This needs no right to write."""
        width, height = jpeg_size(image)
        return await self._store_thumbnail(file, image, width, height)

    async def set_thumbnail(
        self, key: bytes, content: str, image: bytes, width: int, height: int
    ) -> Thumbnail:
        """Give the current version a thumbnail, if the principal may write and read the file.

        `content` names what the image shows. Raises as `with_content` and `store_thumbnail` do.
        """
        await self.require_write(key)
        file = await self.with_content(key, content)
        return await self._store_thumbnail(file, image, width, height)

    async def _store_thumbnail(
        self, file: File, image: bytes, width: int, height: int
    ) -> Thumbnail:
        return await store_thumbnail(
            self.store.objects.storage, self.bucket, file.key, file.version, image, width, height
        )
