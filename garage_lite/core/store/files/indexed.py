"""Sorted folders, searches, the bin and folder sizes from the replicas' file indexes.

Each function returns None if the indexes can't tell, and its caller then scans the object rows.
That scan also repairs a replica that is behind. `prefixes` are those of `Rights.wholly_listable`.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any, Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import Thumbnail
from garage_lite.core.store.files.bin import BinStretch, BinView, RankedRow
from garage_lite.core.store.files.index_answers import BIN, ENTRIES, USAGE
from garage_lite.core.store.files.search import Ranked, Stretch, View, ranked_entry
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import Deletion, Row
from garage_lite.core.table.file_index import Usage

DISPUTED_MAX: Final = 100
"""If the replicas differ in more entries, a scan is cheaper than a read of each."""


async def indexed_stretch(
    listing: Listing, bucket: BucketId, prefixes: list[bytes], view: View, at: bytes, build: bool
) -> Stretch | None:
    """Return the stretch of a sorted or searched folder that begins at the position `at`."""
    query = [ENTRIES, prefixes, at, view.folder, *view.order, view.search.query, *view.after]
    query += [view.limit, view.hides_system]
    if listing.index is None or not (
        answers := await listing.index.ask(bucket, query, build=build)
    ):
        return None
    lists = [[_ranked(*entry) for entry in each[0]] for each in answers.each]
    left_out = [found - len(entries) for entries, found, *_ in answers.each]
    if any(more and not entries for entries, more in zip(lists, left_out, strict=True)):
        return None
    # Beyond the last entry of a list that is cut off, that replica may have further ones.
    ends = [entries[-1][:2] for entries, more in zip(lists, left_out, strict=True) if more]
    end = min(ends, default=(b"\xff", b""))
    votes = Counter(entry for entries in lists for entry in entries if entry[:2] <= end)
    entries = [entry for entry, count in votes.items() if count == len(lists)]
    disputed = {entry.key for entry, count in votes.items() if count < len(lists)}
    if len(disputed) > DISPUTED_MAX:
        return None
    read = await asyncio.gather(*(_current(listing, bucket, view, key) for key in sorted(disputed)))
    entries += [entry for entry in read if entry and view.after < entry[:2] <= end]
    if ends and not entries:
        return None
    beyond = max(
        more + sum(entry[:2] > end for entry in own)
        for own, more in zip(lists, left_out, strict=True)
    )
    limit = len(entries) if ends else max(len(entries), answers.each[0][2])
    following = min((each[3] for each in answers.each if each[3] is not None), default=None)
    found, has_hidden = len(entries) + beyond, any(any(each[4:5]) for each in answers.each)
    return Stretch(sorted(entries), found, answers.read, following, limit, has_hidden=has_hidden)


def _ranked(rank: bytes, key: bytes, size: int, date_ms: int, content: bytes, image: Any) -> Ranked:
    return Ranked(rank, key, size, date_ms, content, image and Thumbnail._make(image))


async def _current(listing: Listing, bucket: BucketId, view: View, key: bytes) -> Ranked | None:
    """Return a file or folder as a quorum's object rows have it."""
    page = await listing.objects(bucket, prefix=key, limit=1, file_dates=True)
    if not page.entries or not (key.endswith(b"/") or page.entries[0].key == key):
        return None
    return ranked_entry(view, key[len(view.folder) :], page.entries[0])


async def indexed_bin(
    listing: Listing,
    bucket: BucketId,
    prefixes: list[bytes],
    view: BinView,
    after_rank: bytes,
    last: bytes,
) -> BinStretch | None:
    """Return the stretch of the bin that follows the key `last`, if a quorum agrees on it."""
    within = view.within and view.within.text
    query = [BIN, prefixes, last, view.folder, view.search.query, within, after_rank]
    query.append(view.hides_system)
    answers = listing.index and await listing.index.ask(bucket, query, build=True)
    if not answers or len(answers.each) > 1:
        return None
    rows, found, parts, unfinished, key = answers.each[0]
    rows, parts = (
        [RankedRow(rank, name, Row(Deletion.parse(text), *row)) for rank, name, text, *row in some]
        for some in (rows, parts)
    )
    following = None if key is None else DeletedPosition(VersionListMarker(key, None))
    return BinStretch(rows, found, parts, unfinished, answers.read, following)


async def indexed_usage(
    listing: Listing, bucket: BucketId, prefixes: list[bytes], *, build: bool
) -> tuple[Usage, bool] | None:
    """Return what the keys below the prefixes hold, and whether a quorum agrees on that."""
    answers = listing.index and await listing.index.ask(bucket, [USAGE, prefixes], build=build)
    if not answers:
        return None
    return Usage(*max(answers.each)[: len(Usage._fields)]), len(answers.each) == 1
