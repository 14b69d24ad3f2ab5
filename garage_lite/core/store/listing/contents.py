"""Searches a bucket for the contents that a mass change has deleted or replaced."""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.changes.bursts import Burst, fingerprint
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.listing.service import Listing

_PAGE_VERSIONS: Final = 500


async def has_contents(listing: Listing, bucket: BucketId, change: Burst) -> bool:
    """Return whether the bucket has every content that the change has recorded.

    Old versions count only if the change left versions, because the plan of an Undo then tells
    whether they have come back. The change's folder is read first, and the whole bucket only if
    something is not there.
    """
    wanted = set(change.contents)
    for prefix in (change.folder.encode(), b"") if change.folder else (b"",):
        start: VersionListMarker | None = VersionListMarker(b"", None)
        while wanted and start is not None:
            await asyncio.sleep(0)  # The reads of a single node may never wait.
            page = await listing.versions(
                bucket,
                prefix=prefix,
                key_marker=start.key,
                version_marker=start.version_id,
                limit=_PAGE_VERSIONS,
            )
            for entry in page.entries:
                if not entry.is_marker and (entry.is_latest or change.has_versions):
                    wanted.discard(fingerprint(entry.etag))
            start = page.next
    return not wanted
