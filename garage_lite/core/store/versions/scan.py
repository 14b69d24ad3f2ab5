"""Finds the deleted objects of a bucket, and measures the space that its old versions take."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import MOVED
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing

PAGE_VERSIONS: Final = 500
PAGES_MAX: Final = 10
"""Maximum pages that one call reads. Each costs a round trip in a cluster."""
DELETED_WANTED: Final = 100
"""A search for deleted objects reads no further page once it has found this many."""
START: Final = VersionListMarker(b"", None)


class DeletedObject(NamedTuple):
    deleted_ms: int
    version: VersionEntry
    """The newest version that has data."""


class DeletedPosition(NamedTuple):
    marker: VersionListMarker = START
    deleted_ms: int | None = None
    """Set if the marker's key is deleted and no version with data has been seen for it yet."""


@dataclass(slots=True)
class VersionUsage:
    current_objects: int = 0
    old_versions: int = 0
    old_bytes: int = 0
    delete_markers: int = 0

    def add(self, entries: Iterable[VersionEntry]) -> None:
        for entry in entries:
            if entry.is_marker:
                self.delete_markers += 1
            elif entry.is_latest:
                self.current_objects += 1
            else:
                self.old_versions += 1
                self.old_bytes += entry.size


async def page_after(
    listing: Listing,
    bucket: BucketId,
    marker: VersionListMarker,
    prefix: bytes = b"",
    limit: int | None = None,
) -> VersionPage:
    await asyncio.sleep(0)  # The reads of a single node may never wait.
    return await listing.versions(
        bucket,
        prefix=prefix,
        key_marker=marker.key,
        version_marker=marker.version_id,
        limit=limit or PAGE_VERSIONS,
    )


async def measure(
    listing: Listing, bucket: BucketId, start: VersionListMarker
) -> tuple[VersionUsage, VersionListMarker | None]:
    """Count the next versions. Return their totals, and where to continue unless that was all."""
    usage = VersionUsage()
    for _ in range(PAGES_MAX):
        page = await page_after(listing, bucket, start)
        usage.add(page.entries)
        if page.next is None:
            return usage, None
        start = page.next
    return usage, start


async def find_deleted(
    listing: Listing,
    bucket: BucketId,
    prefix: bytes,
    start: DeletedPosition,
    matches: Callable[[bytes], bool] | None = None,
) -> tuple[list[DeletedObject], DeletedPosition | None]:
    """Return the next keys whose delete marker hides a version, and where to continue.

    `matches` selects keys. Without it, all are returned except those that were moved. The list can
    be empty although there is more to search.
    """
    found: list[DeletedObject] = []
    marker, deleted_ms = start
    key = marker.key
    for _ in range(PAGES_MAX):
        page = await page_after(listing, bucket, marker, prefix)
        for entry in page.entries:
            if entry.is_latest or entry.key != key:
                key = entry.key
                is_wanted = (
                    entry.is_marker
                    and entry.is_latest
                    and (matches(key) if matches else not entry.attributes.get(MOVED))
                )
                deleted_ms = entry.mtime_ms if is_wanted else None
            elif deleted_ms is not None and not entry.is_marker:
                found.append(DeletedObject(deleted_ms, entry))
                deleted_ms = None
        if page.next is None:
            return found, None
        marker = VersionListMarker(key, None) if deleted_ms is None else page.next
        if len(found) >= DELETED_WANTED:
            break
    return found, DeletedPosition(marker, deleted_ms)
