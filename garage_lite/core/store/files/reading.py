"""Finds and reads one file."""

from __future__ import annotations

from typing import NamedTuple

from garage_lite.core.errors import ContentGone, NoSuchKey, NoSuchVersion
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.objects.reader import ByteStream
lazy from garage_lite.core.store.share_links import LinkKind, ShareLink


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
        except NoSuchKey, NoSuchVersion:
            if rights.may_know_absent(key):
                raise
            raise not_yours() from None
        if _is_link_to_other_content(rights.principal.link, version):
            if rights.may_know_absent(key):
                raise NoSuchKey
            raise not_yours()
        rights.require(rights.facts("GetObject", key, version_id).load(version))
        return File(key, version)

    async def read(self, file: File, start: int = 0, end: int | None = None) -> ByteStream:
        """Return the bytes [start, end) of a file. See `Objects.read`."""
        objects = self.store.objects
        bucket = self.bucket.id
        if end is None:
            end = file.version.size
        try:
            return await objects.read(bucket, file.version, start, end)
        except ContentGone:
            await objects.check_not_lost(bucket, file.key, file.version)
            raise


def _is_link_to_other_content(link: ShareLink | None, version: ObjectVersion) -> bool:
    """Return whether a link to one file was made for another content than this version has.

    Such a link must not publish whatever is stored under the name later.
    """
    return link is not None and link.kind == LinkKind.FILE and link.etag != version.etag_text
