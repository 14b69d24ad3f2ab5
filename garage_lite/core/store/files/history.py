"""Lists the versions of a file and the deleted files of a folder, and restores and removes them.

Only `remove_version` destroys content. It removes the one version that a person has chosen, if the
principal has the right to remove versions and Object Lock does not protect it.

A restore either adds a copy of an old version above the current one, or removes delete markers.
Both need the rights to copy that version onto its own key, because that has the same effect.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from garage_lite.core.errors import CallerError, NoSuchVersion, PreconditionFailed
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.bin import BinSelection, BinView, PartialBin, read_bin
from garage_lite.core.store.files.index_messages import BinQuery
from garage_lite.core.store.files.indexed import indexed_bin
from garage_lite.core.store.files.transfer import Transfers
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.lookup import find_by_id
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
        # The listing also has the longer keys that begin with this one.
        page.entries = [entry for entry in page.entries if entry.key == key]
        if page.next is not None and page.next.key != key:
            page.next = None
        return page

    async def deleted(
        self, prefix: bytes, start: DeletedPosition, search: Search
    ) -> tuple[list[DeletedObject], DeletedPosition | None]:
        """Return the next deleted files below a prefix in key order, and where to continue.

        The list can be empty although there is more to search.
        """
        scope = self.rights.listable(prefix, LIST_VERSIONS)
        matches: list[DeletedObject] = []
        for _ in range(PAGES_MAX):
            page = await deleted_page(self.store.listing, self.bucket.id, scope, start)
            matches += [each for each in page.found if search.is_in(each.version.key)]
            if page.next is None or len(matches) >= DELETED_WANTED:
                break
            start = page.next
        return matches, page.next

    async def bin(self, view: BinView, after_rank: bytes, start: DeletedPosition) -> PartialBin:
        """Return the first rows of a folder's bin among the next range of keys.

        The file index knows no rights, so it is asked only if the principal may list whole folders.
        """
        store = self.store
        scope = self.rights.listable(view.folder, LIST_VERSIONS)
        prefixes = self.rights.wholly_listable(scope, LIST_VERSIONS)
        # Only a scan can continue in the middle of a key's versions.
        is_between_keys = start.deletion is None
        if prefixes and is_between_keys:
            query = BinQuery(prefixes, view, after_rank, after_key=start.marker.key)
            indexed = await indexed_bin(store.listing, self.bucket.id, query)
            if indexed is not None and indexed.is_within(scope):
                return indexed
        return await read_bin(
            store.listing, store.clock, self.bucket.id, scope, view, after_rank, start
        )

    async def restore(self, key: bytes, version_id: str) -> None:
        """Add a copy of a version as the current one."""
        source = await self._authorize_restore(key, version_id)
        await copy_to_current(self.store.objects, self.store.copies, self.bucket, key, source)
        self._report_restored(key)

    async def restore_deleted(self, key: bytes, version_id: str) -> bool:
        """Bring a deleted file back, whose last version is the given one.

        Return False, and change nothing, if the key has been written again.
        """
        store = self.store
        source = await self._authorize_restore(key, version_id)
        if await undelete(store.listing, store.objects, self.bucket, key):
            self._report_restored(key)
            return True
        current = await self._stored(key)
        if current is None:
            raise NoSuchVersion  # It has expired in the meantime.
        # If the version is current, an earlier request has restored it.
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
        errors: dict[bytes, CallerError] = {}
        removals: list[DeleteKey] = []

        async def prepare(deleted: DeletedObject) -> None:
            try:
                removals.extend(await self._prepare_restore(deleted))
            except CallerError as error:
                errors[deleted.version.key] = error

        for start in range(0, len(found), _LOOKUPS_MAX):
            await asyncio.gather(*map(prepare, found[start : start + _LOOKUPS_MAX]))
        results = await self.store.objects.delete_many(self.bucket, removals)
        for removal, result in zip(removals, results, strict=True):
            if isinstance(result, CallerError):
                errors[removal.key] = result
        for deleted in found:
            if deleted.version.key not in errors:
                self._report_restored(deleted.version.key)
        return errors

    async def _prepare_restore(self, deleted: DeletedObject) -> list[DeleteKey]:
        """Authorize the restore of a file, and return the removals of its delete markers.

        If the page did not show all of its markers, the file is restored at once instead.
        """
        key = deleted.version.key
        await self._authorize_restore(key, deleted.version.version_id)
        if deleted.markers:
            return [marker_removal(key, marker) for marker in deleted.markers]
        await undelete(self.store.listing, self.store.objects, self.bucket, key)
        return []

    def _report_restored(self, key: bytes) -> None:
        """Tell the alerts about mass changes that a file is back."""
        self.store.objects.storage.mass_changes.note_restored(self.bucket.id.hex(), key)

    async def _authorize_restore(self, key: bytes, version_id: str) -> ObjectVersion:
        """Return a version. Raises AccessDenied unless it may be copied onto its own key.

        The first check keeps a stranger from learning whether the version exists. The second also
        applies the rules that depend on its tags, ACL and encryption.
        """
        await self.authorize_copy(key, None, self, key, version_id=version_id)
        version = await self.store.objects.head(self.bucket.id, key, version_id)
        await self.authorize_copy(key, version, self, key, version_id=version_id, keeps_acl=True)
        return version

    async def remove_version(self, key: bytes, version_id: str, mtime_ms: object) -> None:
        """Remove a version or delete marker permanently. A lock is never bypassed.

        Every write without versioning gets the id "null", so that version must still have the date
        that the user saw. Raises NoSuchVersion if it has another.
        """
        await self.authorize(self.rights.facts("DeleteObject", key, version_id))
        objects = self.store.objects
        removal = DeleteKey(key, version_id)
        if version_id == NULL_VERSION_ID:
            version = await find_by_id(objects.storage.tables, self.bucket.id, key, version_id)
            # A delete marker has no content to lose, so its date does not matter.
            if version.has_data and version.mtime_ms != mtime_ms:
                raise NoSuchVersion
            # A file that is written from now on takes over the id, and must stay too.
            removal = removal._replace(listed_timestamp=version.timestamp)
        (result,) = await objects.delete_many(self.bucket, [removal])
        if isinstance(result, PreconditionFailed):
            raise NoSuchVersion from result
        if isinstance(result, CallerError):
            raise result
        if result.delete_marker:
            self._report_restored(key)
