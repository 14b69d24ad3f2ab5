"""A bucket of this cluster as the destination of the files of a folder or a disk.

It deletes nothing. It replaces a file only if an import of the same source wrote it, or if the
owner chose `overwrite` (replacing.py). Even then it keeps what a user has written since the import
began. The write is conditional on the version that the decision was based on, and the report names
each replaced file that had content.

While versioning is suspended, any write removes the name's null version, even an old one. Unless
the same source wrote that version, the import does so only with `overwrite`.

A file's date goes into its metadata. The version itself gets the present time, so that lifecycle
rules and retention treat it as an upload.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from decimal import Decimal
from functools import partial
from itertools import count
from posixpath import splitext
from typing import Final, NamedTuple
from unicodedata import normalize

from blake3 import blake3

from garage_lite.core import errors
from garage_lite.core.limits import OBJECT_BYTES_MAX
from garage_lite.core.model import tags
from garage_lite.core.model.file_dates import FILE_DATE_HEADER
from garage_lite.core.model.objects import IMPORTED, ObjectVersion
from garage_lite.core.store.files.selection import parent_of, paths_to
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.text.message import coded
from garage_lite.privileged.folder_reader import SYSTEM
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    History,
    KeyTransfer,
    ObjectConflict,
    ObjectError,
    ObjectSkipped,
    TransferSource,
)
from garage_lite.services.transfer.importing.destination import (
    SAME_CONTENT,
    LocalDestination,
    if_still_current,
)
from garage_lite.services.transfer.importing.folder_source import Stamp, require_readable
from garage_lite.services.transfer.importing.replacing import (
    Comparison,
    Existing,
    FileAction,
    action_for_file,
    comparison_for,
)
from garage_lite.services.transfer.importing.writer import SourceBody
from garage_lite.web.media_types import media_type

_REPLACED: Final = coded("import.replaced", "It has replaced an earlier file of this name.")
NUMBERED: Final = coded("import.numbered", "It got a number, because another file has its name.")
_RENAMED: Final = coded("import.renamed", "Its path was converted from another encoding.")
_MISSING: Final = coded("import.missing", "It is not here. Import it, unless you have moved it.")
_DIFFERS: Final = coded("import.differs", "The file here has other content, or can't be read.")
_LINKS: Final = coded("import.links", "Links and special files have no content, and were left out.")
_SYSTEM: Final = coded("import.system", "This folder belongs to the system, and was left out.")
_SKIPPED: Final = {"!link": _LINKS, "!special": _LINKS, SYSTEM: _SYSTEM}
NUMBERED_ID: Final = "numbered"
"""Stands for the source of a numbered copy, so that no source's file of that name replaces it."""
_TAKEN: Final = coded(
    "import.taken",
    "A different file has this name here, and was kept. Import again with --keep-both, or replace"
    " it with --overwrite.",
)
_CLASH: Final = coded(
    "import.clash", "A file and a folder would have the same name here. Rename one of them."
)
_LOOKS_ALIKE: Final = coded(
    "import.looks_alike",
    "Its path also exists here in another Unicode form. Both are kept. Rename one, because some"
    " programs show only one of them.",
)
Opener = Callable[[], SourceBody]


class _SourceFile(NamedTuple):
    source: TransferSource
    entry: Entry
    transfer: KeyTransfer

    def open(self) -> SourceBody:
        return SourceBody(self.source, self.entry, 0, self.entry.size, self.transfer, verify=None)

    @property
    def date(self) -> str:
        """The value of FILE_DATE_HEADER, in seconds."""
        mtime_ns = Stamp.of(self.entry).mtime_ns
        return f"{Decimal(mtime_ns).scaleb(-9):f}"


class FileDestination(LocalDestination):
    """Compares by size and date, because a file has no ETag."""

    _checked_folder = b""
    """The folder of the last new file. No file has its name, or that of a folder above it."""

    async def listing(self) -> AsyncGenerator[History]:
        """Yield nothing. Files come in no order, so `store` reads each key's version itself."""
        for history in list[History]():
            yield history

    async def lookup(self, key: str) -> History:
        return ()

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Copy a file unless it is here already. Return its size, or None if it was not copied."""
        entry = wanted[0]
        await self._require_importable(entry)
        file = _SourceFile(source, entry, transfer)
        newest = await self._version(entry.key)
        current = newest if newest is not None and newest.has_data else None

        existing = await self._compare(file, current)
        if existing is Existing.EQUAL:
            assert current is not None
            if not self._is_imported(current) and not self._options.check:
                transfer.note(SAME_CONTENT)
            return None
        is_taken = current is not None
        if self._options.goes_by_content and await self._has_other_copy(file, is_taken=is_taken):
            return None
        if self._options.check:
            raise ObjectError(_DIFFERS if is_taken else _MISSING)
        await self._carry_out(action_for_file(self._options, existing), file, newest)
        return entry.size

    async def _require_importable(self, entry: Entry) -> None:
        """Raise ObjectSkipped for what is left out on purpose, or ObjectError for a failure."""
        problem = Stamp.of(entry).problem
        if problem in _SKIPPED:
            why_skipped = _SKIPPED[problem]
            await self._journal.add_line(entry.key, why_skipped)
            raise ObjectSkipped(why_skipped)
        require_readable(entry)
        if entry.size > OBJECT_BYTES_MAX:
            raise ObjectError("The object is larger than the largest that can be stored here.")

    async def _compare(self, file: _SourceFile, current: ObjectVersion | None) -> Existing:
        """Return how the current file here relates to the source's, reading both if need be."""
        if current is None:
            return Existing.NOTHING
        is_imported = self._is_imported(current)
        different = Existing.IMPORTED if is_imported else Existing.FOREIGN
        if current.size != file.entry.size:
            return different
        has_same_date = dict(current.meta.headers).get(FILE_DATE_HEADER) == file.date
        if await self._is_lost(file.entry, current):
            return Existing.LOST_COPY if is_imported and has_same_date else different

        comparison = comparison_for(
            self._options,
            is_imported=is_imported,
            has_same_date=has_same_date,
            was_copied=self._journal.was_copied(file.entry),
        )
        if comparison is Comparison.READ_BOTH:
            is_equal = await self._is_same_file(file.entry, file.open, current)
        else:
            is_equal = comparison is Comparison.ASSUME_EQUAL
        return Existing.EQUAL if is_equal else different

    async def _carry_out(
        self, action: FileAction, file: _SourceFile, newest: ObjectVersion | None
    ) -> None:
        """Write a file and report that, unless a user has changed it since the import began.

        `newest` is the version or delete marker under the file's name. Raises ObjectConflict.
        """
        entry = file.entry
        if action is FileAction.ADD_NUMBERED:
            key = await self._free_name(file.source, entry)
            self._require_unchanged(entry, newest=None)  # The file that has the name stays anyway.
            await self._write(file, key, NUMBERED_ID, replaced=None)
            await self._journal.add_line(key, NUMBERED, is_change=True)
            return

        self._require_unchanged(entry, newest)
        if action is FileAction.REPORT_CONFLICT:
            raise ObjectConflict(_TAKEN)
        replaced = newest if action is FileAction.REPLACE else None
        await self._write(file, entry.key, self._target.source_id, replaced)
        if replaced is not None and replaced.size > 0:
            file.transfer.note(_REPLACED)
            await self._journal.add_line(entry.key, _REPLACED, is_change=True)
        elif Stamp.of(entry).is_renamed:
            await self._journal.add_line(entry.key, _RENAMED, is_change=True)

    async def _write(
        self, file: _SourceFile, key: str, source_id: str, replaced: ObjectVersion | None
    ) -> None:
        """Store a file in place of exactly the version `replaced`, or else under a free name."""
        name = key.encode()
        if replaced is None:
            await self._locally(partial(self._check_new_name, name, file.transfer))
        if not self._options.overwrite:
            await self._check_null_version(key)

        async def put() -> None:
            async with aclosing(file.open()) as body:
                request = PutRequest(
                    await self._bucket(),
                    name,
                    body,
                    (("content-type", media_type(None, name)), (FILE_DATE_HEADER, file.date)),
                    guard=if_still_current(replaced),
                    attributes=tags.initial_attributes(()).set(IMPORTED, source_id, 0),
                )
                await self._target.objects.put(request)

        await self._locally(put)

    async def _has_other_copy(self, file: _SourceFile, *, is_taken: bool) -> bool:
        """Return whether a file is here with a number, or an empty folder is here with files."""
        if file.entry.key.endswith("/"):
            return await self._locally(partial(self._exists, file.entry.key.encode()))
        return await self._has_numbered_copy(file.entry, file.open, is_taken=is_taken)

    async def _has_numbered_copy(self, entry: Entry, open_body: Opener, *, is_taken: bool) -> bool:
        """Return whether a file such as `a (2).jpg` has the content of the source's `a.jpg`.

        All numbers count, because the owner may have deleted some, or `a.jpg` itself. `is_taken`
        says that another file has the plain name. If none has, only a file that an import has
        numbered counts, since the source itself may have equal files under both names.
        """
        stem, extension = splitext(entry.key)
        async with aclosing(self._objects(f"{stem} (".encode())) as listing:
            async for (other,) in listing:
                after_number = re.sub(r"^ \(\d+\)", "", other.key.removeprefix(stem))
                if other.size != entry.size or after_number != extension:
                    continue
                version = await self._version(other.key)
                if version is None:
                    continue
                may_be_copy = is_taken or version.attributes.get(IMPORTED) == NUMBERED_ID
                if may_be_copy and await self._is_same_file(entry, open_body, version):
                    return True
        return False

    async def _is_same_file(self, entry: Entry, open_body: Opener, here: ObjectVersion) -> bool:
        return await self._locally(partial(self._has_same_bytes, open_body, here))

    async def _free_name(self, source: TransferSource, entry: Entry) -> str:
        """Return a numbered name that no file or folder has, here or at the source."""
        stem, extension = splitext(entry.key)
        for number in count(2):
            key = f"{stem} ({number}){extension}"
            require_readable(entry._replace(key=key))  # The number may make the name too long.
            is_file = await self._locally(partial(self._exists, key.encode()))
            is_folder = await self._locally(partial(self._exists, f"{key}/".encode()))
            if not is_file and not is_folder and not await self._is_at_source(source, key):
                break
        return key

    async def _is_at_source(self, source: TransferSource, key: str) -> bool:
        """Return whether the source has a file or a folder of this name."""
        (entry,) = await source.lookup(key)
        problem = Stamp.of(entry).problem
        is_file = problem is None
        may_be_folder = problem == "!special"  # The key has no final slash.
        return is_file or may_be_folder

    async def _check_new_name(self, key: bytes, transfer: KeyTransfer) -> None:
        """Raise ObjectError if a new key would give a file and a folder the same name.

        On a drive, the folder would hide the file. A name that exists in another Unicode form looks
        the same there, and is only reported.
        """
        unchecked = [path for path in paths_to(key) if not self._checked_folder.startswith(path)]
        # After the folder `photos/`, a file `photos` would wrongly count as checked.
        for path in unchecked or [key]:
            other_kind = path.removesuffix(b"/") if path.endswith(b"/") else path + b"/"
            if await self._exists(other_kind):
                raise ObjectError(_CLASH)
            name = path.removeprefix(parent_of(path)).decode()
            for other_form in {normalize("NFC", name), normalize("NFD", name)} - {name}:
                if await self._exists(parent_of(path) + other_form.encode()):
                    transfer.note(_LOOKS_ALIKE)
        self._checked_folder = parent_of(key)

    async def _exists(self, path: bytes) -> bool:
        """Return whether a file exists here, or a folder if the path ends with a slash."""
        if not path.endswith(b"/"):
            return any(await self._target.objects.heads(self._bucket_id, [path]))
        return bool((await self._listing.objects(self._bucket_id, prefix=path, limit=1)).entries)

    async def _has_same_bytes(self, open_body: Opener, version: ObjectVersion) -> bool:
        """Read both sides. A version that is damaged or needs an SSE-C key counts as different."""
        theirs = blake3()
        ours = blake3()
        async with aclosing(open_body()) as body:
            while chunk := await body.read():
                theirs.update(chunk)
        try:
            stream = await self._target.objects.read(self._bucket_id, version, 0, version.size)
            async with aclosing(stream):
                async for piece in stream:
                    ours.update(piece)
        except errors.NotAllowedHere, errors.StorageFailed:
            return False
        return theirs.digest() == ours.digest()
