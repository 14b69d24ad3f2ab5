"""Lists a folder, walks and counts all files below it, and searches.

A principal sees the names in the folders that it may list. Above the folders of its grants, it sees
only the subfolders that lead to them.

A share link must also hide each file that it can't read (`Rights.hides_unreadable`). `list_folder`
and `list_by_name` check every entry for that. `list_shown` and `walk` leave it to their caller, who
has to `stat` each file. Sorting, searching and counting are refused to a link.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.store.files.folder_names import FolderNames
from garage_lite.core.store.files.index_messages import EntriesQuery
from garage_lite.core.store.files.indexed import indexed_listing, indexed_usage
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.search import (
    BEFORE_ALL,
    READ_KEYS_MAX,
    READ_US_MAX,
    PartialListing,
    Ranked,
    View,
    read_first,
    scan_folder,
    search_small,
    shown_page,
)
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.pages import ListMarker, ListPage
from garage_lite.core.table.file_index import Usage

START: Final = ListMarker(b"", inclusive=False)
PAGE_ENTRIES: Final = 200


class FolderSize(NamedTuple):
    files: int
    size: int
    next: ListMarker | None
    is_whole: bool = False
    """Whether it is the total of the folder, which replaces the parts that a scan has counted."""
    is_exact: bool = True
    """False if the replicas differ, as they do for a moment during an upload."""
    usage: Usage | None = None
    """For the bin and old versions, if the index has them and the principal may list them."""


class Listings(Scope):
    async def list_folder(
        self, prefix: bytes, start: ListMarker = START, limit: int = PAGE_ENTRIES
    ) -> ListPage:
        """Return the next files and folders directly below a prefix, in key order.

        `prefix` is a folder, optionally followed by the start of a name. A page can be short or
        empty although it has a `next`. Raises AccessDenied.
        """
        rights = self.rights
        if not rights.may_list(prefix):
            return ListPage(prefixes=rights.folders_toward_own(prefix))
        page = await self.store.listing.objects(
            self.bucket.id,
            prefix=prefix,
            delimiter=b"/",
            after=start.key,
            inclusive=start.inclusive,
            limit=limit,
            file_dates=True,
        )
        if rights.hides_unreadable:
            page.entries = [each for each in page.entries if await self._is_readable(each.key)]
            page.prefixes = [each for each in page.prefixes if await self._is_shown(each)]
        return page

    async def list_by_name(
        self, folder: bytes, after: bytes, limit: int, keys_max: int
    ) -> list[Ranked] | None:
        """Return the entries that follow the name `after`, in the file browser's default order.

        Return None if the folder has more than `keys_max` entries. Raises AccessDenied.
        """
        if not self.rights.may_list(folder):
            raise not_yours()
        order = Order()
        if not after:
            last_shown = BEFORE_ALL
        elif after.endswith(b"/"):
            last_shown = (order.of_folder(after), folder + after)
        else:
            last_shown = (order.of_file(after, size=0, mtime_ms=0), folder + after)
        view = View(folder, order, Search(""), after=last_shown)
        listing = self.store.listing
        return await read_first(listing, self.bucket.id, view, self._is_shown, limit, keys_max)

    async def _is_shown(self, key: bytes) -> bool:
        """Return whether the principal sees a file or subfolder of a folder that it may list."""
        rights = self.rights
        if not rights.hides_unreadable:
            return True
        if key.endswith(b"/"):
            return rights.may_list(key) and rights.permits(rights.facts("GetObject", key))
        return await self._is_readable(key)

    async def _is_readable(self, key: bytes) -> bool:
        """Return whether a file may be read. It is looked up only if a rule asks about it."""
        facts = self.rights.facts("GetObject", key)
        if not self.rights.permits(facts):
            return False
        if not facts.needs_version:
            return True
        version = await self._stored(key)
        return version is not None and self.rights.permits(facts.load(version))

    def _refuse_links(self) -> None:
        """Raise AccessDenied for a share link, because the caller does not check each file."""
        if self.rights.hides_unreadable:
            raise not_yours()

    def folder_names(self) -> FolderNames:
        """Return a search for typed names among the folders that the principal may see."""
        self._refuse_links()
        rights = self.rights
        return FolderNames(self.store.listing, self.bucket, rights.may_list, rights.folders())

    async def list_below(self, folder: bytes, after: bytes, limit: int) -> ListPage:
        """Return the next files of a folder and its subfolders. Raises AccessDenied."""
        self.rights.require_list(folder)
        self._refuse_links()
        bucket = self.bucket.id
        return await self.store.listing.objects(bucket, prefix=folder, after=after, limit=limit)

    async def list_shown(
        self, folder: bytes, start: ListMarker, limit: int = LIST_KEYS_MAX
    ) -> ListPage:
        """Return the next files at any depth below a folder whose names may be listed.

        A page can be empty although it has a `next`. Raises AccessDenied.
        """
        scope = self.rights.listable(folder)
        return await shown_page(self.store.listing, self.bucket.id, scope, start, limit)

    async def shows_folder(self, folder: bytes) -> bool:
        """Return whether a folder has any key whose name may be listed."""
        marker: ListMarker | None = START
        with suppress(AccessDenied):
            while marker is not None:
                page = await self.list_shown(folder, marker, PAGE_ENTRIES)
                if page.entries:
                    return True
                marker = page.next
        return False

    def require_walk(self, folder: bytes) -> None:
        """Raise AccessDenied unless a folder may be listed together with its subfolders.

        A link only needs to list the folder itself, because it leaves out what it can't read.
        """
        if not self.rights.hides_unreadable:
            self.rights.require_list(folder)
        elif not self.rights.may_list(folder):
            raise not_yours()

    async def walk(self, folder: bytes) -> AsyncIterator[bytes]:
        """Yield the keys of all pages of `list_shown`. Raises AccessDenied."""
        marker = START
        while True:
            page = await self.list_shown(folder, marker)
            for entry in page.entries:
                yield entry.key
            if page.next is None:
                return
            marker = page.next

    async def search_small(self, words: str, keys_max: int) -> list[Ranked] | None:
        """Return the matches in the whole bucket with one read, or None if it has too many files.

        Raises AccessDenied.
        """
        self._refuse_links()
        view = View(b"", Order(), Search(words))
        scope = self.rights.listable(b"")
        return await search_small(self.store.listing, self.bucket.id, scope, view, keys_max)

    async def search(
        self, view: View, start: ListMarker | bytes = START, *, build: bool = True
    ) -> PartialListing:
        """Return the first entries of a sorted or searched folder among the next range of keys.

        `start` is the `next` of the previous result. A search from above an account's folders
        covers all of them. With `build`, a bucket that has no file index gets one. Raises
        AccessDenied.
        """
        self._refuse_links()
        if not view.search and not self.rights.may_list(view.folder):
            return self._folders_toward_grants(view)
        scope = self.rights.listable(view.folder)

        if isinstance(start, bytes):
            indexed = await self._search_index(scope, view, position=start, build=build)
            if indexed is not None:
                return indexed
            # A scan can't continue from a position in the index.
            scanned = await self._scan(scope, view, START)
            return scanned._replace(has_restarted=True)
        if start == START:
            indexed = await self._search_index(scope, view, position=b"", build=build)
            if indexed is not None:
                return indexed
        return await self._scan(scope, view, start)

    def _folders_toward_grants(self, view: View) -> PartialListing:
        """Return the subfolders that lead to the principal's grants. Raises AccessDenied."""
        entries = sorted(
            Ranked(view.order.of_folder(subfolder.removeprefix(view.folder)), subfolder)
            for subfolder in self.rights.folders_toward_own(view.folder)
        )
        return PartialListing(entries, found=len(entries), read=len(entries), next=None)

    async def _search_index(
        self, scope: Listable, view: View, *, position: bytes, build: bool
    ) -> PartialListing | None:
        """Return the file index's result, or None if it has none that the principal may see.

        The index knows no rights. A search enters subfolders, so it can use the index only if none
        of them is hidden. Sorting shows only what a listing of the folder shows.
        """
        prefixes = self.rights.wholly_listable(scope) if view.search else [view.folder]
        if not prefixes:
            return None
        query = EntriesQuery(prefixes, view, position)
        indexed = await indexed_listing(self.store.listing, self.bucket.id, query, build=build)
        if indexed is None:
            return None
        if view.search and not indexed.is_within(scope):
            return None
        return indexed

    async def _scan(self, scope: Listable, view: View, start: ListMarker) -> PartialListing:
        store = self.store
        return await scan_folder(store.listing, store.clock, self.bucket.id, scope, view, start)

    async def measure(self, folder: bytes, start: ListMarker = START) -> FolderSize:
        """Count the files below a folder whose names may be listed. Raises AccessDenied.

        The sums of the file index are used only if they include no hidden subfolder.
        """
        bucket = self.bucket.id
        self._refuse_links()
        scope = self.rights.listable(folder)
        if prefixes := self.rights.wholly_listable(scope):
            indexed = await indexed_usage(self.store.listing, bucket, prefixes, build=True)
            if indexed is not None:
                usage = indexed.usage
                return FolderSize(
                    files=usage.objects - usage.folder_markers,
                    size=usage.current_bytes,
                    next=None,
                    is_whole=True,
                    is_exact=indexed.is_exact,
                    usage=usage if self._may_list_all_versions(prefixes) else None,
                )
        return await self._measure_by_scan(bucket, scope, start)

    def _may_list_all_versions(self, prefixes: list[bytes]) -> bool:
        """Return whether the principal may see every old version below the prefixes."""
        if self.rights.may_be_denied(LIST_VERSIONS):
            return False  # The Deny may be about any subfolder.
        return all(self.rights.may_list(prefix, LIST_VERSIONS, deep=True) for prefix in prefixes)

    async def _measure_by_scan(
        self, bucket: BucketId, scope: Listable, start: ListMarker
    ) -> FolderSize:
        """Count the files in `scope` from `start` until they end or a limit is reached."""
        clock = self.store.clock
        until_us = clock.monotonic_us() + READ_US_MAX
        files = 0
        size = 0
        for _ in range(READ_KEYS_MAX // LIST_KEYS_MAX):
            page = await shown_page(self.store.listing, bucket, scope, start)
            for entry in page.entries:
                size += entry.size
                if not entry.key.endswith(b"/"):
                    files += 1
            if page.next is None or clock.monotonic_us() >= until_us:
                break
            start = page.next
        return FolderSize(files, size, page.next)
