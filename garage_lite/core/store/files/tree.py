"""Shows the keys of a bucket as a file system does, where each name is a file or a folder.

A folder exists if a key is below it, or if it leads to one that was given to the principal. It
hides a file of the same name. A key that no path can name, such as `a//b` or `../c`, is not shown.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError, NoSuchKey
from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.folder_names import spellings
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.selection import parent_of, paths_to
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.pages import ListMarker, ListPage
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.normalize import composed

log = logging.getLogger(__name__)

has_no_path: Final = re.compile(rb"(?:^|/)(?:\.\.?\Z|\.{0,2}/)|\0").search


class EmptyBody:
    size, digests = 0, frozenset[str]()

    async def read(self) -> bytes:
        return b""

    def finish(self, size: int, digests: Mapping[str, bytes]) -> None:
        """There is nothing to verify."""


class Name(NamedTuple):
    """A file, a folder, or a name that is free."""

    files: Tree
    path: bytes
    """As it is stored, without a final slash. The top of the bucket has the empty path."""
    version: ObjectVersion | None = None
    is_folder: bool = False

    @property
    def exists(self) -> bool:
        return self.is_folder or self.version is not None

    @property
    def key(self) -> bytes:
        return self.path + b"/" if self.is_folder and self.path else self.path


class Tree(Files):
    async def locate(self, path: bytes, *, composes: bool = False) -> Name:
        """Find a path as it is spelled, or else in another Unicode form. With `composes`, a free
        name is composed.

        Raises AccessDenied unless the principal may list, read or replace what is there.
        """
        found = await self._at(path)
        if not (path.isascii() or (found and found.exists)):
            folder = parent_of(path)
            name = path[len(folder) :].decode()
            folder = await self._stored_folder(folder)
            forms = spellings(composed(name) if composes else name)
            others = await gather_or_cancel(self._at(folder + each.encode()) for each in forms)
            found = next((each for each in others if each and each.exists), others[0])
        if found is None:
            raise not_yours()
        return found

    async def _stored_folder(self, folder: bytes) -> bytes:
        if folder.isascii() or await self.has_folder(folder):
            return folder
        found = b""
        for name in folder.decode().split("/")[:-1]:
            forms = [b"%b%b/" % (found, each.encode()) for each in spellings(name)]
            exists = (
                [True] if name.isascii() else await gather_or_cancel(map(self.has_folder, forms))
            )
            if True not in exists:
                return folder
            found = forms[exists.index(True)]
        return found

    async def _at(self, path: bytes) -> Name | None:
        """Return None if the principal may not know what is there."""
        rights = self.rights
        if not path:
            return Name(self, b"", is_folder=True) if await self.has_folder(b"") else None
        is_folder, version = await gather_or_cancel(
            (self.has_folder(path + b"/"), self._stored(path))
        )
        if is_folder:
            return Name(self, path, is_folder=True)
        may_know = rights.may_list(parent_of(path)) or rights.may_read(path, version)
        return Name(self, path, version) if may_know or rights.may(PUT_OBJECT, path) else None

    def require_shown(self, name: Name) -> None:
        """Raise AccessDenied if the name may only be written, and NoSuchKey if it is free."""
        rights, path = self.rights, name.path
        if name.is_folder:
            return
        if not (rights.may_list(parent_of(path)) or rights.may_read(path, name.version)):
            raise not_yours()
        if name.version is None:
            raise NoSuchKey

    async def has_folder(self, folder: bytes) -> bool | None:
        """Return None if the principal may not know."""
        rights = self.rights
        if any(each.encode().startswith(folder) for each in rights.folders()):
            return True
        if not (rights.may_list(folder) or rights.may_list(parent_of(folder))):
            return None
        return not folder or await self._has_key(folder)

    async def is_empty(self, folder: bytes) -> bool:
        """Return whether a folder has at most its marker. Raises AccessDenied."""
        return not (await self.list_below(folder, folder, 1)).entries

    async def only_looks_empty(self, folder: bytes) -> bool:
        """Return whether files are below a folder, and the first ones are all hidden."""
        after = b""
        while True:
            page = await self.list_below(folder, after, LIST_KEYS_MAX)
            if keys := [e.key for e in page.entries if e.size or not e.key.endswith(b"/")]:
                return all(key.endswith(b"/") or has_no_path(key) for key in keys)
            if page.next is None:
                return False
            after = page.next.key

    async def _has_key(self, folder: bytes, after: bytes = b"") -> bool:
        page = await self.store.listing.objects(self.bucket.id, prefix=folder, after=after, limit=1)
        return bool(page.entries)

    async def keep_parent(self, gone: bytes) -> None:
        """Write the marker of a folder whose last key has gone, so that the folder stays.

        A failure is only logged, because the deletion or move has succeeded.
        """
        folder = parent_of(gone)
        try:
            # Clients delete in order, so a scan from the start would pass all earlier deletions.
            if folder and not (await self._has_key(folder, gone) or await self._has_key(folder)):
                await self.write(folder, EmptyBody(), ())
        except GarageLiteError as error:
            log.warning("A folder that has become empty is not kept: %s", error)

    async def children(self, folder: bytes, start: ListMarker, limit: int, deep: bool) -> ListPage:
        """Return the next files and folders in a folder, with `deep` at any depth.

        Raises AccessDenied rather than show a folder as empty, or end its listing early.
        """
        rights = self.rights
        if not rights.may_list(folder) and (
            (start.key and not deep) or not rights.folders_toward_own(folder)
        ):
            raise not_yours()
        if deep:
            page = await self.list_shown(folder, start, limit)
            page.prefixes = self._folders_above(page, folder, start)
        else:
            page = await self.list_folder(folder, start, limit)
        given = {path for each in rights.folders() for path in paths_to(each.encode())}
        for own in sorted(given - {folder, *page.prefixes}) if not start.key else ():
            is_inside = own.startswith(folder) and (deep or parent_of(own) == folder)
            if is_inside and not await self._has_key(own):
                page.prefixes.append(own)
        folders, last = set(page.prefixes), page.next.key if page.next else b""
        for each in page.entries:  # The folder of this name would come on a later page.
            if each.key <= last < (same := each.key + b"/") and await self.has_folder(same):
                folders.add(same)
        page.prefixes = [each for each in page.prefixes if not has_no_path(each)]
        page.entries = [
            each
            for each in page.entries
            if not (each.key.endswith(b"/") or each.key + b"/" in folders or has_no_path(each.key))
        ]
        return page

    def _folders_above(self, page: ListPage, top: bytes, start: ListMarker) -> list[bytes]:
        """Return the folders that lead to the keys of a page, and that no earlier page has."""
        parents = {b"".join(each.key.rpartition(b"/")[:2]) for each in page.entries}
        found = {path for each in parents for path in paths_to(each) if len(path) > len(top)}
        before = b"" if start.inclusive else start.key
        return sorted(each for each in found if not before.startswith(each))
