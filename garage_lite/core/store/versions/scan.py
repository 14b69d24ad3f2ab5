"""Reads the versions of a bucket page by page, and measures the space that old ones take."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.table.file_index import Usage

PAGE_VERSIONS: Final = 500
PAGES_MAX: Final = 10
"""Maximum pages that one call reads. Each costs a round trip in a cluster."""
START: Final = VersionListMarker(b"", None)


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
    listing: Listing,
    bucket: BucketId,
    start: VersionListMarker,
    is_deleted: bool,
    prefix: bytes = b"",
) -> tuple[Usage, VersionListMarker | None, bool]:
    """Count the next versions. Return their totals, and where to continue unless that was all.

    `is_deleted` says that only delete markers of the key at that position have been seen.
    """
    total = Usage()
    for _ in range(PAGES_MAX):
        page = await page_after(listing, bucket, start, prefix)
        counts: Counter[str] = Counter()
        for entry in page.entries:
            is_folder = entry.key.endswith(b"/")
            if entry.is_marker:
                counts["delete_markers"] += 1
            elif entry.is_latest:
                counts["objects"] += 1
                counts["folder_markers"] += is_folder
                counts["current_bytes"] += entry.size
            else:
                counts["old_versions"] += 1
                counts["old_bytes"] += entry.size
                counts["deleted_files"] += is_deleted and not is_folder
                counts["deleted_bytes"] += entry.size if is_deleted else 0
            is_deleted = entry.is_marker and (entry.is_latest or is_deleted)
        total = total.plus(Usage(**counts))
        if page.next is None:
            break
        start = page.next
    return total, page.next, is_deleted
