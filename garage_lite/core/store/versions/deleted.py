"""Finds the keys whose delete marker hides a version. It does not use the file index, and reads
every version below its prefix, one bounded page at a time."""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.store.listing.listable import END, Listable
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.versions.deletions import Deletion
from garage_lite.core.store.versions.scan import START, page_after


class DeletedObject(NamedTuple):
    deletion: Deletion
    """The deletion that wrote the oldest marker above `version`. Later markers hid nothing more."""
    version: VersionEntry
    """The newest version that has data."""
    markers: list[str] | None
    """The ids of the markers above it, or None if some of them were on an earlier page."""


class DeletedPosition(NamedTuple):
    marker: VersionListMarker = START
    deletion: Deletion | None = None
    """Set if the marker's key is deleted and no version with data has been seen for it yet."""


FIRST: Final = DeletedPosition()


class DeletedPage(NamedTuple):
    found: list[DeletedObject]
    """It can be empty although there is more to search."""
    read: int
    """The number of keys that were checked."""
    next: DeletedPosition | None


async def deleted_page(
    listing: Listing, bucket: BucketId, scope: Listable, start: DeletedPosition
) -> DeletedPage:
    """Read one page of the versions in `scope`, and return the deleted files among them."""
    if start == FIRST and not scope.shows(scope.prefix):
        return DeletedPage(found=[], read=0, next=_skip_hidden(scope, scope.prefix))
    page = await page_after(listing, bucket, start.marker, scope.prefix, only_deleted=True)
    return deleted_in(page, scope, start)


def deleted_in(page: VersionPage, scope: Listable, start: DeletedPosition) -> DeletedPage:
    """Return the deleted files that `scope` shows on a page that was read from `start`."""
    files: list[DeletedObject] = []
    keys_read = 0
    key = start.marker.key
    deletion = start.deletion  # It is set while the entries of `key` are all delete markers.
    markers: list[str] = []
    for entry in page.entries:
        begins_key = entry.is_latest or entry.key != key
        key = entry.key
        if not scope.shows(key):
            deletion = None
        elif begins_key:
            keys_read += 1
            is_deleted = entry.is_marker and entry.is_latest
            deletion = Deletion.of_marker(entry) if is_deleted else None
            markers = [entry.version_id]
        elif deletion is None:
            continue  # The file is not deleted, or its newest version has been found.
        elif entry.is_marker:
            deletion = Deletion.of_marker(entry)
            markers.append(entry.version_id)
        else:
            began_on_this_page = keys_read > 0
            files.append(DeletedObject(deletion, entry, markers if began_on_this_page else None))
            deletion = None
    return DeletedPage(files, keys_read, _next_position(page, scope, key, deletion))


def _next_position(
    page: VersionPage, scope: Listable, last_key: bytes, deletion: Deletion | None
) -> DeletedPosition | None:
    """Return where the search continues after a page, or None at the end.

    `deletion` is set if the page ends among the delete markers that hide `last_key`. Otherwise that
    key's remaining versions are skipped.
    """
    if page.next is None:
        return None
    if not scope.shows(last_key):  # The reader gets the position, so it must name no hidden key.
        return _skip_hidden(scope, last_key)
    if deletion is None:
        return DeletedPosition(VersionListMarker(last_key, None))
    return DeletedPosition(page.next, deletion)


def _skip_hidden(scope: Listable, hidden_key: bytes) -> DeletedPosition | None:
    """Return the position just before the next key that `scope` may show, or None if none is."""
    bound = scope.first_from(hidden_key)
    if bound == END:
        return None
    # A listing starts after its marker. No key lies between this marker and the bound.
    just_before = bound[:-1] + bytes([bound[-1] - 1]) + END
    return DeletedPosition(VersionListMarker(just_before, None))
