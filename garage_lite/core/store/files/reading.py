"""Finds and reads one file."""

from __future__ import annotations

from typing import NamedTuple

from garage_lite.core.errors import ContentGone, NoSuchKey, NoSuchVersion
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.objects.reader import ByteStream
from garage_lite.core.store.share_links import LinkKind


class File(NamedTuple):
    """A version that the principal may read. Only `stat` returns one."""

    key: bytes
    version: ObjectVersion


class Reading(Scope):
    async def stat(self, key: bytes, version_id: str | None = None) -> File:
        """Return the current version of a file, or the one with the given id.

        Raises AccessDenied, or NoSuchKey or NoSuchVersion if the principal may learn that.
        """
        rights = self.rights
        try:
            version = await self.store.objects.head(self.bucket.id, key, version_id)
        except (NoSuchKey, NoSuchVersion):
            if rights.may_know_absent(key):
                raise
            raise not_yours() from None
        link = rights.principal.link
        if link and link.kind == LinkKind.FILE and link.etag != version.etag_text:
            raise NoSuchKey if rights.may_know_absent(key) else not_yours()
        rights.require(rights.facts("GetObject", key, version_id).load(version))
        return File(key, version)

    async def read(self, file: File, start: int = 0, end: int | None = None) -> ByteStream:
        """Return the bytes [start, end) of a file. See `Objects.read`."""
        objects, bucket, (key, version) = self.store.objects, self.bucket.id, file
        try:
            return await objects.read(bucket, version, start, version.size if end is None else end)
        except ContentGone:
            await objects.check_not_lost(bucket, key, version)
            raise
