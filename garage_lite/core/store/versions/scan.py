"""Reads the versions of a bucket page by page, and measures the space that old ones take."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing

PAGE_VERSIONS: Final = 500
PAGES_MAX: Final = 10
"""Maximum pages that one call reads. Each costs a round trip in a cluster."""
START: Final = VersionListMarker(b"", None)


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
    *,
    only_deleted: bool = False,
) -> VersionPage:
    await asyncio.sleep(0)  # The reads of a single node may never wait.
    return await listing.versions(
        bucket,
        prefix=prefix,
        key_marker=marker.key,
        version_marker=marker.version_id,
        limit=limit or PAGE_VERSIONS,
        only_deleted=only_deleted,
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
