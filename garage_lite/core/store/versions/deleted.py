"""Finds the keys whose delete marker hides a version. It does not use the file index, and reads
every version below its prefix, one bounded page at a time."""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.store.listing.listable import END, Listable
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.versions.deletions import Deletion
from garage_lite.core.store.versions.scan import START, page_after


class DeletedObject(NamedTuple):
    deletion: Deletion
    """That of the oldest marker above `version`. A later marker removed nothing."""
    version: VersionEntry
    """The newest version that has data."""
    markers: list[str]
    """The ids of the markers above it. Empty if some of them were on an earlier page."""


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


def _before(bound: bytes) -> DeletedPosition | None:
    """Return the position of the first key that is not less than `bound`."""
    if bound == END:
        return None
    return DeletedPosition(VersionListMarker(bound[:-1] + bytes([bound[-1] - 1]) + END, None))


async def deleted_page(
    listing: Listing, bucket: BucketId, scope: Listable, start: DeletedPosition
) -> DeletedPage:
    """Read one page of the versions in `scope`."""
    if start == FIRST and not scope.shows(scope.prefix):
        return DeletedPage([], 0, _before(scope.first_from(scope.prefix)))
    page = await page_after(listing, bucket, start.marker, scope.prefix, only_deleted=True)
    found: list[DeletedObject] = []
    markers: list[str] = []
    key, deletion, read = start.marker.key, start.deletion, 0
    for entry in page.entries:
        if not scope.shows(entry.key):
            key, deletion = entry.key, None
        elif entry.is_latest or entry.key != key:
            key, read = entry.key, read + 1
            deletion = Deletion.of_marker(entry) if entry.is_marker and entry.is_latest else None
            markers = [entry.version_id]
        elif deletion is not None and entry.is_marker:
            deletion = Deletion.of_marker(entry)
            if markers:
                markers.append(entry.version_id)
        elif deletion is not None:
            found.append(DeletedObject(deletion, entry, markers))
            deletion = None
    if page.next is None:
        return DeletedPage(found, read, None)
    if not scope.shows(key):
        return DeletedPage(found, read, _before(scope.first_from(key)))
    marker = VersionListMarker(key, None) if deletion is None else page.next
    return DeletedPage(found, read, DeletedPosition(marker, deletion))
