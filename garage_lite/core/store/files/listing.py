"""Lists a folder, walks all files below it, and searches."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.store.files.folder_names import FolderNames
from garage_lite.core.store.files.ordering import Order, Search
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.search import (
    Ranked,
    Stretch,
    View,
    read_first,
    read_stretch,
    search_small,
    shown_page,
)
from garage_lite.core.store.listing.pages import ListMarker, ListPage

START: Final = ListMarker(b"", False)
PAGE_ENTRIES: Final = 200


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

    async def search(self, view: View, start: ListMarker = START) -> Stretch:
        """Return the first entries of the next stretch of a sorted or searched folder.

        A search from above an account's folders covers all of them. Raises AccessDenied.
        """
        rights, folder = self.rights, view.folder
        if rights.hides_unreadable:
            raise not_yours()
        if view.search or rights.may_list(folder):
            store, scope = self.store, rights.listable(folder)
            return await read_stretch(
                store.listing, store.clock, self.bucket.id, scope, view, start
            )
        names = rights.folders_toward_own(folder)
        own = sorted(Ranked(view.order.of_folder(name[len(folder) :]), name) for name in names)
        return Stretch(own, len(own), len(own), None)
