"""Lists a folder, walks and counts all files below it, and searches."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.store.files.folder_names import FolderNames
from garage_lite.core.store.files.indexed import indexed_stretch, indexed_usage
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.search import (
    READ_KEYS_MAX,
    READ_US_MAX,
    Ranked,
    Stretch,
    View,
    read_first,
    read_stretch,
    search_small,
    shown_page,
)
from garage_lite.core.store.listing.pages import ListMarker, ListPage
from garage_lite.core.table.file_index import Usage

START: Final = ListMarker(b"", False)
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

        `prefix` is a folder, optionally followed by the start of a name. Above the folders that an
        account was given, only those that lead to them are listed. A page can be short or empty
        although it has a `next`. Raises AccessDenied.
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
        rank = order.of_folder(after) if after.endswith(b"/") else order.of_file(after, 0, 0)
        view = View(folder, order, Search(""), (rank, folder + after) if after else (b"", b""))
        listing = self.store.listing
        return await read_first(listing, self.bucket.id, view, self._is_shown, limit, keys_max)

    async def _is_shown(self, key: bytes) -> bool:
        """Whether an entry of a folder that may be listed is visible."""
        rights = self.rights
        if not rights.hides_unreadable:
            return True
        if key.endswith(b"/"):
            return rights.may_list(key) and rights.permits(rights.facts("GetObject", key))
        return await self._is_readable(key)

    def folder_names(self) -> FolderNames:
        """Return a search for typed names among the folders that the principal may see."""
        rights = self.rights
        if rights.hides_unreadable:
            raise not_yours()
        return FolderNames(self.store.listing, self.bucket, rights.may_list, rights.folders())

    async def _is_readable(self, key: bytes) -> bool:
        facts = self.rights.facts("GetObject", key)
        if not (is_permitted := self.rights.permits(facts)) or not facts.needs_version:
            return is_permitted
        version = await self._stored(key)
        return version is not None and self.rights.permits(facts.load(version))

    async def list_below(self, folder: bytes, after: bytes, limit: int) -> ListPage:
        """Return the next files of a folder and its subfolders. Raises AccessDenied."""
        self.rights.require_list(folder)
        if self.rights.hides_unreadable:
            raise not_yours()
        bucket = self.bucket.id
        return await self.store.listing.objects(bucket, prefix=folder, after=after, limit=limit)

    async def list_shown(
        self, folder: bytes, start: ListMarker, limit: int = LIST_KEYS_MAX
    ) -> ListPage:
        """Return the next files at any depth below a folder whose names may be listed, as a search
        does. A page can be empty although it has a `next`. Raises AccessDenied."""
        scope = self.rights.listable(folder)
        return await shown_page(self.store.listing, self.bucket.id, scope, start, limit)

    async def shows_folder(self, folder: bytes) -> bool:
        """Return whether a folder has any key whose name may be listed."""
        mark: ListMarker | None = START
        with suppress(AccessDenied):
            while mark is not None:
                page = await self.list_shown(folder, mark, PAGE_ENTRIES)
                if page.entries:
                    return True
                mark = page.next
        return False

    def require_walk(self, folder: bytes) -> None:
        """Raise AccessDenied unless the folder itself may be listed with its subfolders."""
        if not self.rights.hides_unreadable:
            self.rights.require_list(folder)
        elif not self.rights.may_list(folder):
            raise not_yours()

    async def walk(self, folder: bytes) -> AsyncIterator[bytes]:
        """Yield the keys of all pages of `list_shown`. Raises AccessDenied."""
        mark = START
        while True:
            page = await self.list_shown(folder, mark)
            for entry in page.entries:
                yield entry.key
            if page.next is None:
                return
            mark = page.next

    async def search_small(self, words: str, keys_max: int) -> list[Ranked] | None:
        """Return the matches in the whole bucket with one read, or None if it has too many files.

        Raises AccessDenied.
        """
        if self.rights.hides_unreadable:
            raise not_yours()
        view, scope = View(b"", Order("name", False), Search(words)), self.rights.listable(b"")
        return await search_small(self.store.listing, self.bucket.id, scope, view, keys_max)

    async def search(
        self, view: View, start: ListMarker | bytes = START, *, build: bool = True
    ) -> Stretch:
        """Return the first entries of the next stretch of a sorted or searched folder.

        A search from above an account's folders covers all of them. With `build`, a bucket that has
        no file index gets one. Raises AccessDenied.
        """
        rights, store, folder = self.rights, self.store, view.folder
        if rights.hides_unreadable:
            raise not_yours()
        if not (view.search or rights.may_list(folder)):
            names = rights.folders_toward_own(folder)
            own = sorted(Ranked(view.order.of_folder(name[len(folder) :]), name) for name in names)
            return Stretch(own, len(own), len(own), None)
        scope, bucket = rights.listable(folder), self.bucket.id
        prefixes = rights.wholly_listable(scope) if view.search else [folder]
        if prefixes and (start == START or isinstance(start, bytes)):
            at = start if isinstance(start, bytes) else b""
            found = await indexed_stretch(store.listing, bucket, prefixes, view, at, build)
            if found and (not view.search or all(scope.shows(each.key) for each in found.entries)):
                return found
        mark = START if isinstance(start, bytes) else start
        stretch = await read_stretch(store.listing, store.clock, bucket, scope, view, mark)
        return stretch._replace(has_restarted=isinstance(start, bytes))

    async def measure(self, folder: bytes, start: ListMarker = START) -> FolderSize:
        """Count the files below a folder whose names may be listed. Raises AccessDenied."""
        rights, store, bucket = self.rights, self.store, self.bucket.id
        if rights.hides_unreadable:
            raise not_yours()
        scope = rights.listable(folder)
        prefixes = rights.wholly_listable(scope)
        if prefixes and (found := await indexed_usage(store.listing, bucket, prefixes, build=True)):
            usage, is_exact = found
            sees_old = not rights.may_be_denied(LIST_VERSIONS) and all(
                rights.may_list(each, LIST_VERSIONS, deep=True) for each in prefixes
            )
            files, old = usage.objects - usage.folder_markers, usage if sees_old else None
            return FolderSize(files, usage.current_bytes, None, True, is_exact, old)
        files = size = 0
        until_us = store.clock.monotonic_us() + READ_US_MAX
        for _ in range(READ_KEYS_MAX // LIST_KEYS_MAX):
            page = await shown_page(store.listing, bucket, scope, start)
            files += sum(not entry.key.endswith(b"/") for entry in page.entries)
            size += sum(entry.size for entry in page.entries)
            if page.next is None or store.clock.monotonic_us() >= until_us:
                break
            start = page.next
        return FolderSize(files, size, page.next)
