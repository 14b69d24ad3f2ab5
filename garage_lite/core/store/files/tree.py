"""Shows the keys of a bucket as a file system does, where each name is a file or a folder.

A folder exists if a key is below it, or if it leads to a folder that the principal has a grant
for. It hides a file of the same name. A key that no path can name, such as `a//b` or `../c`, is
hidden too. An empty folder is stored as its *marker*: an empty object whose key ends with a slash.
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
from garage_lite.core.store.files.transfer import is_folder_marker
from garage_lite.core.store.listing.pages import ListEntry, ListMarker, ListPage
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.normalize import composed

log = logging.getLogger(__name__)

has_no_path: Final = re.compile(rb"(?:^|/)(?:\.\.?\Z|\.{0,2}/)|\0").search
"""Matches a key that has a NUL, or a name that is empty, `.` or `..`."""


class EmptyBody:
    """The content of a folder's marker or of an empty file."""

    size = 0
    digests = frozenset[str]()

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
    """The current version, if this is a file."""
    is_folder: bool = False

    @property
    def exists(self) -> bool:
        return self.is_folder or self.version is not None

    @property
    def is_file(self) -> bool:
        return self.version is not None

    @property
    def has_content(self) -> bool:
        """Whether this is a file that is not empty."""
        return self.version is not None and self.version.size > 0

    @property
    def key(self) -> bytes:
        """The key of a file, or the prefix of the keys in a folder."""
        if self.is_folder and self.path:
            return self.path + b"/"
        return self.path


class Tree(Files):
    """One principal's files and folders in a bucket. A `folder` argument is a prefix of keys."""

    async def locate(self, path: bytes, *, composes: bool = False) -> Name:
        """Return what has a path as it is spelled, or else in another Unicode form.

        With `composes`, a free name is returned in its composed form. Raises AccessDenied unless
        the principal may list, read or replace what is there.
        """
        name = await self._exactly_at(path)
        exists = name is not None and name.exists
        if not exists and not path.isascii():
            name = await self._in_any_spelling(path, composes=composes)
        if name is None:
            raise not_yours()
        return name

    async def _in_any_spelling(self, path: bytes, *, composes: bool) -> Name | None:
        """Return the first Unicode form of a path that exists, or else the free name.

        Return None if the principal may not know what is there.
        """
        last_name = path.removeprefix(parent_of(path)).decode()
        if composes:
            last_name = composed(last_name)
        folder = await self._stored_spelling(parent_of(path))
        paths = [folder + form.encode() for form in spellings(last_name)]
        names = await gather_or_cancel(map(self._exactly_at, paths))
        for name in names:
            if name is not None and name.exists:
                return name
        return names[0]  # The first spelling is `last_name` itself.

    async def _stored_spelling(self, folder: bytes) -> bytes:
        """Return a folder with its names in their stored Unicode forms, if these all exist."""
        if folder.isascii() or await self.has_folder(folder):
            return folder
        stored = b""
        for name in folder.decode().removesuffix("/").split("/"):
            if name.isascii():
                stored += name.encode() + b"/"
                continue
            forms = [stored + form.encode() + b"/" for form in spellings(name)]
            answers = await gather_or_cancel(map(self.has_folder, forms))
            existing = [form for form, exists in zip(forms, answers, strict=True) if exists]
            if not existing:
                return folder
            stored = existing[0]
        return stored

    async def _exactly_at(self, path: bytes) -> Name | None:
        """Return what has exactly this path, or None if the principal may not know."""
        if not path:
            sees_top = await self.has_folder(b"")
            return Name(self, b"", is_folder=True) if sees_top else None
        is_folder, version = await gather_or_cancel(
            (self.has_folder(path + b"/"), self._stored(path))
        )
        if is_folder:
            return Name(self, path, is_folder=True)
        name = Name(self, path, version)
        if self._may_see(name) or self.rights.may(PUT_OBJECT, path):
            return name
        return None

    def _may_see(self, name: Name) -> bool:
        """Return whether the principal may list a file's folder, or read the file."""
        rights = self.rights
        return rights.may_list(parent_of(name.path)) or rights.may_read(name.path, name.version)

    def require_shown(self, name: Name) -> None:
        """Raise AccessDenied if a located name may only be written, and NoSuchKey if it is free."""
        if name.is_folder:
            return
        if not self._may_see(name):
            raise not_yours()
        if not name.exists:
            raise NoSuchKey

    async def has_folder(self, folder: bytes) -> bool | None:
        """Return whether a folder exists, or None if the principal may not know."""
        rights = self.rights
        leads_to_grant = any(granted.encode().startswith(folder) for granted in rights.folders())
        if leads_to_grant:
            return True
        may_know = rights.may_list(folder) or rights.may_list(parent_of(folder))
        if not may_know:
            return None
        is_top = not folder
        return is_top or await self._has_key(folder)

    async def is_empty(self, folder: bytes) -> bool:
        """Return whether a folder has at most its marker. Raises AccessDenied."""
        after_marker = await self.list_below(folder, folder, 1)
        return not after_marker.entries

    async def only_looks_empty(self, folder: bytes) -> bool:
        """Return whether files are below a folder, but a drive shows none of them.

        The first page of the listing that has any file decides.
        """
        after = b""
        while True:
            page = await self.list_below(folder, after, LIST_KEYS_MAX)
            keys = [
                entry.key for entry in page.entries if not is_folder_marker(entry.key, entry.size)
            ]
            if keys:
                return not any(map(_is_file_path, keys))
            if page.next is None:
                return False
            after = page.next.key

    async def _has_key(self, folder: bytes, after: bytes = b"") -> bool:
        """Return whether a key is below a folder, whatever the principal may list."""
        page = await self.store.listing.objects(self.bucket.id, prefix=folder, after=after, limit=1)
        return bool(page.entries)

    async def keep_parent(self, gone: bytes) -> None:
        """Write the marker of a folder whose last key has gone, so that the folder stays.

        A failure is only logged, because the deletion or move has succeeded.
        """
        folder = parent_of(gone)
        if not folder:
            return
        try:
            # Clients delete in order, so a scan from the start would pass all earlier deletions.
            has_keys = await self._has_key(folder, after=gone) or await self._has_key(folder)
            if not has_keys:
                await self.write(folder, EmptyBody(), ())
        except GarageLiteError as error:
            log.warning("A folder that has become empty is not kept: %s", error)

    async def children(
        self, folder: bytes, start: ListMarker, limit: int, *, deep: bool
    ) -> ListPage:
        """Return the next files and folders in a folder, with `deep` at any depth.

        Raises AccessDenied rather than show a folder as empty, or end its listing early.
        """
        is_first_page = not start.key
        self._require_listable(folder, is_first_page=is_first_page, deep=deep)
        if deep:
            page = await self.list_shown(folder, start, limit)
            page.prefixes = _folders_first_seen(page, folder, start)
        else:
            page = await self.list_folder(folder, start, limit)
        if is_first_page:
            page.prefixes += await self._empty_granted_folders(folder, page.prefixes, deep=deep)
        page.entries = await self._shown_files(page)
        page.prefixes = [prefix for prefix in page.prefixes if not has_no_path(prefix)]
        return page

    def _require_listable(self, folder: bytes, *, is_first_page: bool, deep: bool) -> None:
        """Raise AccessDenied unless the principal may list a folder, or has a grant inside it."""
        rights = self.rights
        if rights.may_list(folder):
            return
        # The subfolders that lead to grants all come on the first page. If there is a later one,
        # the principal has lost the right to list the folder during this listing.
        if not is_first_page and not deep:
            raise not_yours()
        if not rights.folders_toward_own(folder):
            raise not_yours()

    async def _empty_granted_folders(
        self, folder: bytes, listed: list[bytes], *, deep: bool
    ) -> list[bytes]:
        """Return the subfolders that have no key and exist only because they lead to a grant.

        Those that are `listed` already are left out.
        """
        toward_grants: set[bytes] = set()
        for granted in self.rights.folders():
            toward_grants.update(paths_to(granted.encode()))
        empty = []
        for path in sorted(toward_grants - {folder, *listed}):
            is_inside = path.startswith(folder) if deep else parent_of(path) == folder
            if is_inside and not await self._has_key(path):
                empty.append(path)
        return empty

    async def _shown_files(self, page: ListPage) -> list[ListEntry]:
        """Return the entries of a page that a path can name, and that no folder hides."""
        folders = set(page.prefixes)
        if page.next is not None:
            for entry in page.entries:
                namesake = entry.key + b"/"
                would_come_later = entry.key <= page.next.key < namesake
                if would_come_later and await self.has_folder(namesake):
                    folders.add(namesake)
        return [
            entry
            for entry in page.entries
            if _is_file_path(entry.key) and entry.key + b"/" not in folders
        ]


def _is_file_path(key: bytes) -> bool:
    """Return whether a file system can have a file with this key as its path."""
    return not key.endswith(b"/") and not has_no_path(key)


def _folders_first_seen(page: ListPage, top: bytes, start: ListMarker) -> list[bytes]:
    """Return the folders below `top` that lead to a page's keys, and that no earlier page has."""
    keys = [entry.key for entry in page.entries]
    innermost = {key if key.endswith(b"/") else parent_of(key) for key in keys}
    folders: set[bytes] = set()
    for folder in innermost:
        folders.update(path for path in paths_to(folder) if len(path) > len(top))
    if not start.inclusive:  # The previous page has ended with this key, and has its folders.
        folders.difference_update(paths_to(start.key))
    return sorted(folders)
