"""Lists the versions of a file and the deleted files of a folder, and restores and removes them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import CallerError, NoSuchKey, NoSuchVersion
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.bin import BinSelection, BinStretch, BinView, read_bin
from garage_lite.core.store.files.indexed import indexed_bin
from garage_lite.core.store.files.transfer import Transfers
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.versions.deleted import (
    DeletedObject,
    DeletedPage,
    DeletedPosition,
    deleted_page,
)
from garage_lite.core.store.versions.recovery import copy_to_current, marker_removal, undelete
from garage_lite.core.store.versions.scan import PAGES_MAX, page_after

PAGE_VERSIONS: Final = 50
DELETED_WANTED: Final = 100
"""A list of deleted files reads no further page once it has found this many."""
_LOOKUPS_MAX: Final = 8


class History(Transfers):
    """Each method but `restore_found` raises AccessDenied before it changes anything."""

    async def versions(self, key: bytes, start: VersionListMarker) -> VersionPage:
        """Return the next versions and delete markers of a key, newest first."""
        self.rights.require_list(key, LIST_VERSIONS)
        page = await page_after(self.store.listing, self.bucket.id, start, key, PAGE_VERSIONS)
        page.entries = [entry for entry in page.entries if entry.key == key]
        page.next = page.next if page.next and page.next.key == key else None
        return page

    async def deleted(
        self, prefix: bytes, start: DeletedPosition, search: Search
    ) -> tuple[list[DeletedObject], DeletedPosition | None]:
        """Return the next deleted files below a prefix in key order, and where to continue.

        The list can be empty although there is more to search.
        """
        scope = self.rights.listable(prefix, LIST_VERSIONS)
        found: list[DeletedObject] = []
        for _ in range(PAGES_MAX):
            page = await deleted_page(self.store.listing, self.bucket.id, scope, start)
            found += [each for each in page.found if search.is_in(each.version.key)]
            if page.next is None or len(found) >= DELETED_WANTED:
                break
            start = page.next
        return found, page.next

    async def bin(self, view: BinView, after_rank: bytes, start: DeletedPosition) -> BinStretch:
        """Return the first rows of the next stretch of a folder's bin."""
        store, scope = self.store, self.rights.listable(view.folder, LIST_VERSIONS)
        prefixes = self.rights.wholly_listable(scope, LIST_VERSIONS)
        if prefixes and start.deletion is None:
            last = start.marker.key
            found = await indexed_bin(
                store.listing, self.bucket.id, prefixes, view, after_rank, last
            )
            if found and all(scope.shows(each.row.path) for each in (*found.rows, *found.parts)):
                return found
        return await read_bin(
            store.listing, store.clock, self.bucket.id, scope, view, after_rank, start
        )

    async def restore(self, key: bytes, version_id: str) -> None:
        """Add a copy of a version as the current one."""
        source = await self._restorable(key, version_id)
        await copy_to_current(self.store.objects, self.store.copies, self.bucket, key, source)
        self._note_restored(key)

    async def restore_deleted(self, key: bytes, version_id: str) -> bool:
        """Bring a deleted file back, whose last version is the given one.

        Return False, and change nothing, if the key has been written again.
        """
        store, source = self.store, await self._restorable(key, version_id)
        if await undelete(store.listing, store.objects, self.bucket, key):
            self._note_restored(key)
            return True
        current = await self._stored(key)
        if current is None:
            raise NoSuchVersion  # It has expired in the meantime.
        return current.timestamp == source.timestamp

    async def selected_deleted(
        self, selection: BinSelection, prefix: bytes, start: DeletedPosition
    ) -> DeletedPage:
        """Return the selected files in the next page below one of the selection's prefixes."""
        scope = self.rights.listable(prefix, LIST_VERSIONS)
        page = await deleted_page(self.store.listing, self.bucket.id, scope, start)
        found = [each for each in page.found if selection.includes(each.version.key, each.deletion)]
        return page._replace(found=found)

    async def restore_found(self, found: Sequence[DeletedObject]) -> dict[bytes, CallerError]:
        """Bring back files that a page has just shown as deleted, with one write for all of them.

        Only delete markers are removed, so this needs no quota and replaces no newer file. Return
        the error of each file that stays deleted, which can be AccessDenied.
        """
        store = self.store
        errors: dict[bytes, CallerError] = {}
        wanted: list[DeleteKey] = []

        async def prepare(deleted: DeletedObject) -> None:
            key = deleted.version.key
            try:
                await self._restorable(key, deleted.version.version_id)
                if not deleted.markers:
                    await undelete(store.listing, store.objects, self.bucket, key)
            except CallerError as error:
                errors[key] = error
            else:
                wanted.extend(marker_removal(key, marker) for marker in deleted.markers)

        for at in range(0, len(found), _LOOKUPS_MAX):
            await asyncio.gather(*map(prepare, found[at : at + _LOOKUPS_MAX]))
        results = await store.objects.delete_many(self.bucket, wanted)
        for each, result in zip(wanted, results, strict=True):
            if isinstance(result, CallerError):
                errors[each.key] = result
        for deleted in found:
            if deleted.version.key not in errors:
                self._note_restored(deleted.version.key)
        return errors

    def _note_restored(self, key: bytes) -> None:
        self.store.objects.storage.mass_changes.note_restored(self.bucket.id.hex(), key)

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
        removed = await objects.delete(self.bucket, key, version_id)
        if removed.delete_marker:
            self._note_restored(key)
