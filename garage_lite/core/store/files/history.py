"""Lists the versions of a file and the deleted files of a folder, and restores and removes them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import NoSuchKey, NoSuchVersion
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion
from garage_lite.core.store.files.transfer import Transfers
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.versions.recovery import copy_to_current, undelete
from garage_lite.core.store.versions.scan import (
    DeletedObject,
    DeletedPosition,
    find_deleted,
    page_after,
)

PAGE_VERSIONS: Final = 50


class History(Transfers):
    """Each method raises AccessDenied before it changes anything."""

    async def versions(self, key: bytes, start: VersionListMarker) -> VersionPage:
        """Return the next versions and delete markers of a key, newest first."""
        self.rights.require_list(key, LIST_VERSIONS)
        page = await page_after(self.store.listing, self.bucket.id, start, key, PAGE_VERSIONS)
        page.entries = [entry for entry in page.entries if entry.key == key]
        page.next = page.next if page.next and page.next.key == key else None
        return page

    async def deleted(
        self, prefix: bytes, start: DeletedPosition, matches: Callable[[bytes], bool] | None
    ) -> tuple[list[DeletedObject], DeletedPosition | None]:
        """Return the next deleted files below a prefix. See `find_deleted`."""
        self.rights.require_list(prefix, LIST_VERSIONS)
        return await find_deleted(self.store.listing, self.bucket.id, prefix, start, matches)

    async def restore(self, key: bytes, version_id: str) -> None:
        """Add a copy of a version as the current one."""
        source = await self._restorable(key, version_id)
        await copy_to_current(self.store.objects, self.store.copies, self.bucket, key, source)

    async def restore_deleted(self, key: bytes, version_id: str) -> bool:
        """Bring a deleted file back, whose last version is the given one.

        Return False, and change nothing, if the key has been written again.
        """
        store, source = self.store, await self._restorable(key, version_id)
        if not await undelete(store.listing, store.objects, self.bucket, key):
            if (current := await self._stored(key)) is not None:
                return current.timestamp == source.timestamp
            # There are too many delete markers to remove in one request.
            await copy_to_current(store.objects, store.copies, self.bucket, key, source)
        return True

    async def _restorable(self, key: bytes, version_id: str) -> ObjectVersion:
        """Return a version that the principal may copy onto its own key."""
        await self.authorize_copy(key, None, self, key, version_id=version_id)
        version = await self.store.objects.head(self.bucket.id, key, version_id)
        await self.authorize_copy(key, version, self, key, version_id=version_id, keeps_acl=True)
        return version

    async def remove_version(self, key: bytes, version_id: str, mtime_ms: object) -> None:
        """Delete a version permanently. A lock is never bypassed.

        Every write without versioning gets the id "null", so that version must still have the date
        that the user saw. Raises NoSuchVersion if it has another.
        """
        await self.authorize(self.rights.facts("DeleteObject", key, version_id))
        objects = self.store.objects
        if version_id == NULL_VERSION_ID:
            with suppress(NoSuchKey):
                if (await objects.head(self.bucket.id, key, version_id)).mtime_ms != mtime_ms:
                    raise NoSuchVersion
        await objects.delete(self.bucket, key, version_id)
