"""Reads the objects for one website request. Every read is linearizable."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.service import Objects
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.responses import attach_content


class PageSource:
    age_s: int | None = None
    """The age of the oldest cached result that the request has used, if it has used any."""

    def __init__(self, objects: Objects, bucket: BucketId) -> None:
        self._objects = objects
        self._bucket = bucket

    async def page(self, key: bytes) -> ObjectVersion | None:
        """Return a key's current version, or None if there is none or it is a delete marker."""
        try:
            return await self._objects.head(self._bucket, key)
        except NoSuchKey:
            return None

    async def variants(self, keys: Sequence[bytes]) -> list[ObjectVersion | None]:
        """Look up the precompressed variants of the last page."""
        return await self._objects.heads(self._bucket, keys)

    async def attach(
        self, reply: HttpResponse, key: bytes, version: ObjectVersion, start: int, end: int
    ) -> None:
        """Set the body to the bytes [start, end) of the last page, or of one of its variants."""
        await attach_content(reply, self._objects, self._bucket, key, version, start, end)

    async def chunks(self, key: bytes, version: ObjectVersion) -> AsyncGenerator[bytes]:
        """Yield the content of a version. The caller must close the generator."""
        read = HttpResponse()
        await attach_content(read, self._objects, self._bucket, key, version, 0, version.size)
        if read.stream is None:
            yield read.body
            return
        async with aclosing(read.stream) as stream:
            async for chunk in stream:
                yield chunk

    def drop_cached(self) -> bool:
        """Drop the cached results that the request has used, and return whether there were any."""
        return False
