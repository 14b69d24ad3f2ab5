"""Reads the versions of a bucket page by page, and measures the space that old ones take."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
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
    """Return the next page of the versions and delete markers whose keys begin with `prefix`."""
    await asyncio.sleep(0)  # Let other tasks run: a single node's reads may not wait.
    return await listing.versions(
        bucket,
        prefix=prefix,
        key_marker=marker.key,
        version_marker=marker.version_id,
        limit=limit or PAGE_VERSIONS,
        only_deleted=only_deleted,
    )


class Measured(NamedTuple):
    usage: Usage
    next: VersionListMarker | None
    """Where to continue, or None at the end."""
    is_deleted: bool
    """Whether only delete markers of the key at that position have been seen."""


async def measure(
    listing: Listing,
    bucket: BucketId,
    start: VersionListMarker,
    is_deleted: bool,
    prefix: bytes = b"",
) -> Measured:
    """Count the versions of the next pages. `start` and `is_deleted` are from the last result."""
    counts: Counter[str] = Counter()
    for _ in range(PAGES_MAX):
        page = await page_after(listing, bucket, start, prefix)
        for entry in page.entries:
            _count(counts, entry, is_deleted=is_deleted)
            if not entry.is_marker:
                is_deleted = False
            elif entry.is_latest:
                is_deleted = True
        if page.next is None:
            break
        start = page.next
    return Measured(Usage(**counts), page.next, is_deleted)


def _count(counts: Counter[str], entry: VersionEntry, *, is_deleted: bool) -> None:
    """Add an entry to the fields of a `Usage`.

    `is_deleted` says that an old version has only delete markers above it, so the bin shows it.
    """
    is_folder = entry.key.endswith(b"/")
    if entry.is_marker:
        counts["delete_markers"] += 1
    elif entry.is_latest:
        counts["objects"] += 1
        counts["current_bytes"] += entry.size
        if is_folder:
            counts["folder_markers"] += 1
    else:
        counts["old_versions"] += 1
        counts["old_bytes"] += entry.size
        if is_deleted:
            counts["deleted_bytes"] += entry.size
            if not is_folder:
                counts["deleted_files"] += 1
