"""Sorts and searches a folder of any size in bounded memory, without the file index.

One call reads a bounded range of the folder's keys, and returns the first of them in the wanted
order. The caller requests one range after the other and merges these partial listings. The node
keeps no state in between, and the work ends when the user leaves the page. indexed.py returns the
same results in fewer requests, usually in one.
"""

from __future__ import annotations

import asyncio
from bisect import insort
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.model.objects import Thumbnail
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.model.system_files import is_system_file
from garage_lite.core.ports import Clock
from garage_lite.core.store.listing.listable import END, Listable
from garage_lite.core.store.listing.pages import ListEntry, ListMarker, ListPage
from garage_lite.core.store.listing.service import Listing

ENTRIES_MAX: Final = 1000
"""Maximum number of entries in a response."""
READ_KEYS_MAX: Final = 20_000
READ_US_MAX: Final = 500_000
"""A request reads no further page after this many keys or this much time."""
_YIELD_ENTRIES: Final = 200

SortKey = tuple[bytes, bytes]
"""The rank of an entry, and its key, which orders entries of equal rank.

One is built for every listed entry, so it is a plain tuple, which is several times faster to build
than a named one. Only `fields_of` takes it apart."""
BEFORE_ALL: Final[SortKey] = (b"", b"")


class SortKeyFields(NamedTuple):
    rank: bytes
    key: bytes


def fields_of(sort_key: SortKey) -> SortKeyFields:
    return SortKeyFields(*sort_key)


class Ranked(NamedTuple):
    """A file or folder with its rank in the wanted order (core/model/ordering.py)."""

    rank: bytes
    key: bytes
    size: int = 0
    mtime_ms: int = 0
    content: bytes = b""
    """The id of the file's current version."""
    thumbnail: Thumbnail | None = None

    @property
    def sort_key(self) -> SortKey:
        return self.rank, self.key


@dataclass(frozen=True, slots=True)
class View:
    """The folder that a person looks at, with its order and filters."""

    folder: bytes
    order: Order
    search: Search
    """If it has words, subfolders are searched too."""
    after: SortKey = BEFORE_ALL
    """The rank and key of the last entry that the browser already has."""
    limit: int = ENTRIES_MAX
    """The entries to take from the file index. Each costs a lookup of its object rows."""
    hides_system: bool = False

    def hides(self, key: bytes) -> bool:
        return self.hides_system and is_system_file(key)


class PartialListing(NamedTuple):
    """The first entries of a view among one range of keys."""

    entries: list[Ranked]
    found: int
    """The number of entries after `View.after`, including those beyond `limit`."""
    read: int
    next: ListMarker | bytes | None
    """Where the next range begins: a marker for a scan, or a row of the file index."""
    limit: int = ENTRIES_MAX
    """How many entries the caller may keep when it merges this result with others."""
    has_restarted: bool = False
    """Whether the caller must discard the earlier results, because the index is gone."""
    has_hidden: bool = False
    """Whether a system file was left out."""

    def is_within(self, scope: Listable) -> bool:
        """Return whether the reader may see all entries."""
        return all(scope.shows(entry.key) for entry in self.entries)


async def shown_page(
    listing: Listing,
    bucket: BucketId,
    scope: Listable,
    start: ListMarker,
    limit: int = LIST_KEYS_MAX,
) -> ListPage:
    """Return the next files in `scope`, at any depth. A page can be empty and have a `next`."""
    is_first_page = not start.key or start.key < scope.prefix
    if is_first_page:
        start = ListMarker(scope.first_from(scope.prefix), inclusive=True)
    page = await listing.objects(
        bucket,
        prefix=scope.prefix,
        after=start.key,
        inclusive=start.inclusive,
        limit=limit,
        file_dates=True,
    )
    page.entries = [entry for entry in page.entries if scope.shows(entry.key)]
    if page.next is not None:
        page.next = _skip_hidden(scope, page.next)
    return page


def _skip_hidden(scope: Listable, marker: ListMarker) -> ListMarker | None:
    """Return where a listing continues. The reader gets this, so it must not name a hidden key."""
    first_shown = scope.first_from(marker.key)
    if first_shown == marker.key:
        return marker
    if first_shown == END:
        return None
    return ListMarker(first_shown, inclusive=True)


async def scan_folder(
    listing: Listing, clock: Clock, bucket: BucketId, scope: Listable, view: View, start: ListMarker
) -> PartialListing:
    """Read a folder from `start` until it ends or a limit is reached. Return its first entries."""
    until_us = clock.monotonic_us() + READ_US_MAX
    best: list[Ranked] = []
    found = 0
    read = 0
    has_hidden = False
    if not start.inclusive:
        # The previous request has returned the folders that contain this key.
        view.search.continue_after(start.key[len(view.folder) :])
    while True:
        if view.search:
            page = await shown_page(listing, bucket, scope, start)
        else:
            page = await _folder_page(listing, bucket, view.folder, start)
        read += len(page.entries) + len(page.prefixes)
        for count, entry in enumerate(_ranked(view, page), 1):
            if view.hides(entry.key):
                has_hidden = True
            elif entry.sort_key > view.after:
                found += 1
                best.append(entry)
            if count % _YIELD_ENTRIES == 0:
                _keep_first(best)
                await asyncio.sleep(0)
        _keep_first(best)
        if page.next is None or read >= READ_KEYS_MAX or clock.monotonic_us() >= until_us:
            return PartialListing(best, found, read, page.next, ENTRIES_MAX, has_hidden=has_hidden)
        start = page.next


async def search_small(
    listing: Listing, bucket: BucketId, scope: Listable, view: View, keys_max: int
) -> list[Ranked] | None:
    """Return all matches in order, or None if one page of `keys_max` files can't tell."""
    page = await shown_page(listing, bucket, scope, ListMarker(b"", inclusive=False), keys_max)
    return None if page.next else sorted(_ranked(view, page))


async def read_first(
    listing: Listing,
    bucket: BucketId,
    view: View,
    is_shown: Callable[[bytes], Awaitable[bool]],
    limit: int,
    keys_max: int,
) -> list[Ranked] | None:
    """Return the first `limit` shown entries of a whole folder, for a caller that cannot merge.

    System files are left out. Return None if the folder has more than `keys_max` entries.
    """
    best: list[Ranked] = []
    read = 0
    start: ListMarker | None = ListMarker(b"", inclusive=False)
    while start is not None:
        page = await _folder_page(listing, bucket, view.folder, start)
        read += len(page.entries) + len(page.prefixes)
        if read > keys_max:
            return None
        for count, entry in enumerate(sorted(_ranked(view, page)), 1):
            if len(best) == limit and entry > best[-1]:
                break  # The page is sorted, so its other entries come too late as well.
            is_wanted = entry.sort_key > view.after and not is_system_file(entry.key)
            if is_wanted and await is_shown(entry.key):
                insort(best, entry)
                del best[limit:]
            if count % _YIELD_ENTRIES == 0:
                await asyncio.sleep(0)
        await asyncio.sleep(0)
        start = page.next
    return best


async def _folder_page(
    listing: Listing, bucket: BucketId, folder: bytes, start: ListMarker
) -> ListPage:
    return await listing.objects(
        bucket,
        prefix=folder,
        delimiter=b"/",
        after=start.key,
        inclusive=start.inclusive,
        file_dates=True,
    )


def _keep_first(entries: list[Ranked]) -> None:
    entries.sort()
    del entries[ENTRIES_MAX:]


def _ranked(view: View, page: ListPage) -> Iterator[Ranked]:
    """Yield the files and folders of a page, or with a search those that match."""
    skip = len(view.folder)
    for prefix in page.prefixes:
        yield Ranked(view.order.of_folder(prefix[skip:]), prefix)
    for entry in page.entries:
        path = entry.key[skip:]
        if view.search:
            yield from (ranked_entry(view, match, entry) for match in view.search.matches(path))
        elif path:  # A folder's marker is not listed in that folder.
            yield ranked_entry(view, path, entry)


def ranked_entry(view: View, path: bytes, entry: ListEntry) -> Ranked:
    """Rank the file `entry`, or a folder that contains it. `path` is relative to the view."""
    if path.endswith(b"/"):
        return Ranked(view.order.of_folder(path), view.folder + path)
    rank = view.order.of_file(path, entry.size, entry.mtime_ms)
    return Ranked(rank, entry.key, entry.size, entry.mtime_ms, entry.content, entry.thumbnail)
