"""Lists a folder, walks all files below it, and searches."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.search import Ranked, Stretch, View, read_stretch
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
            page.prefixes = [
                each
                for each in page.prefixes
                if rights.may_list(each) and rights.permits(rights.facts("GetObject", each))
            ]
        return page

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

    def require_walk(self, folder: bytes) -> None:
        """Raise AccessDenied as `walk` would."""
        if not self.rights.hides_unreadable:
            self.rights.require_list(folder)
        elif not self.rights.may_list(folder):
            raise not_yours()

    async def walk(self, folder: bytes) -> AsyncIterator[bytes]:
        """Yield the keys of all files below a folder, in order. Raises AccessDenied."""
        rights, mark = self.rights, START
        while True:
            self.require_walk(folder)
            page = await self.store.listing.objects(
                self.bucket.id, prefix=folder, after=mark.key, inclusive=mark.inclusive
            )
            for key, *_ in page.entries:
                ends = (at + 1 for at in range(len(folder), len(key)) if key[at] == ord("/"))
                if not rights.hides_unreadable or all(rights.may_list(key[:end]) for end in ends):
                    yield key
            if page.next is None:
                return
            mark = page.next

    async def search(self, view: View, start: ListMarker = START) -> Stretch:
        """Return the first entries of the next stretch of a sorted or searched folder.

        Raises AccessDenied.
        """
        rights, folder = self.rights, view.folder
        if rights.hides_unreadable:
            raise not_yours()
        if view.search:
            rights.require_list(folder)
        if view.search or rights.may_list(folder):
            store = self.store
            return await read_stretch(store.listing, store.clock, self.bucket.id, view, start)
        names = rights.folders_toward_own(folder)
        own = sorted(Ranked(view.order.of_folder(name[len(folder) :]), name) for name in names)
        return Stretch(own, len(own), len(own), None)
