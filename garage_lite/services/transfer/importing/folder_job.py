"""Runs the import of a folder or a disk.

A file's date goes into its metadata. The version itself gets the present time, so that lifecycle
rules and retention treat it as an upload.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing
from decimal import Decimal
from functools import partial
from itertools import count
from posixpath import splitext
from typing import Final
from unicodedata import normalize

from blake3 import blake3

from garage_lite.core import errors
from garage_lite.core.limits import OBJECT_BYTES_MAX
from garage_lite.core.model import tags
from garage_lite.core.model.file_dates import FILE_DATE_HEADER
from garage_lite.core.model.objects import IMPORTED, ObjectVersion
from garage_lite.core.store.files.selection import parent_of, paths_to
from garage_lite.core.store.objects.requests import ANY, PutRequest, WriteCondition
from garage_lite.core.tasks import in_background
from garage_lite.core.text.coded import code_of, coded
from garage_lite.privileged.folder_reader import RENAMED, SYSTEM
from garage_lite.privileged.protocol import Refused
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    History,
    KeyTransfer,
    ObjectConflict,
    ObjectError,
    ObjectSkipped,
    TemporaryError,
    TransferError,
    TransferSource,
)
from garage_lite.services.transfer.engine.run import RunOptions, count_source
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.destination import (
    SAME_CONTENT,
    LocalDestination,
)
from garage_lite.services.transfer.importing.folder_source import FolderSource, require_readable
from garage_lite.services.transfer.importing.job import ImportSteps
from garage_lite.services.transfer.importing.record import BucketRecord, FolderAccess, ImportRecord
from garage_lite.services.transfer.importing.writer import SourceBody
from garage_lite.services.transfer.takeover.notes import Kind
from garage_lite.web.media_types import media_type

log = logging.getLogger(__name__)

_FILES_AT_A_TIME: Final = 4
"""They share the syncs here. More would only make the source disk seek."""
_RELEASE_SECONDS: Final = 30.0
_UNCLEAN: Final = coded(
    "import.unclean",
    "The disk was not ejected after its last use, so its newest files may be missing. Connect it"
    " to a Linux computer, eject it, and import again.",
)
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


class FolderImport(ImportSteps):
    def __init__(
        self,
        context: ImportContext,
        record: ImportRecord,
        access: FolderAccess,
        *,
        is_resumed: bool,
    ) -> None:
        super().__init__(context, record, is_resumed=is_resumed)
        self._access = access

    async def run(self) -> None:
        (bucket,) = self._record.buckets
        await self._import(bucket)
        if bucket.error is not None:
            if code_of(bucket.error) in ("import.no_reader", "import.hung", "import.unplugged"):
                self._report.mark_retryable()
            raise FatalError(bucket.error)

    async def _import_once(self, bucket: BucketRecord) -> None:
        access, name = self._access, bucket.name
        secret = await self._open_disk(bucket) if access.volume else access.secret
        with closing(FolderSource(secret, access.prefix)) as source:
            bucket_id = await self._local_bucket(name, with_bin=True)
            target, catalog = self._target(access.origin), self._context.access.catalog
            here = FileDestination(target, catalog, bucket_id, self._record.options, self._journal)
            # The copy has its own listing, and reports any error that the count meets.
            async with in_background(count_source(source, self._report, name)):
                await self._copy_in_passes(source, here, name, RunOptions(_FILES_AT_A_TIME))
            await source.check()

    async def _open_disk(self, bucket: BucketRecord) -> str:
        try:
            opened = await self._context.privileged.call("open_import", volume=self._access.volume)
        except Refused as refused:
            why = coded(
                "import.no_mount",
                "The disk can't be read. Check it on a computer. ({why})",
                why=refused.message,
            )
            # After a reboot, a USB disk may appear later than the node.
            raise (TemporaryError if self._is_resumed else FatalError)(why) from refused
        bucket.notes = [(Kind.WARNING.value, _UNCLEAN)] if opened["is_unclean"] else []
        return str(opened["secret"])


async def release(context: ImportContext, access: FolderAccess) -> None:
    """End the folder's reader, and unmount its disk."""
    try:
        async with asyncio.timeout(_RELEASE_SECONDS):
            if access.volume:
                await _close_disk(context, access.volume)
            else:
                with closing(FolderSource(access.secret)) as source:
                    await source.end_reader()
    except (Refused, TransferError, TimeoutError) as error:
        log.warning("The source of the import was not released: %r", error)


async def _close_disk(context: ImportContext, volume: str) -> None:
    while True:
        try:
            await context.privileged.call("close_import", volume=volume)
            return
        except Refused as refused:
            if refused.code != "busy":  # A canceled import may still be mounting it.
                raise
        await asyncio.sleep(0.5)


class FileDestination(LocalDestination):
    """Compares by size and date, because a file has no ETag."""

    _checked = b""
    """The folder of the last new file. No file has its name, or that of a folder above it."""

    async def listing(self) -> AsyncGenerator[History, None]:
        """Yield nothing. Files come in no order, so `store` reads each key's version itself."""
        for history in list[History]():
            yield history

    async def lookup(self, key: str) -> History:
        return ()

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        entry, options = wanted[0], self._options
        if note := _SKIPPED.get(entry.etag):
            await self._journal.add_line(entry.key, note)
            raise ObjectSkipped(note)
        require_readable(entry)
        if entry.size > OBJECT_BYTES_MAX:
            raise ObjectError("The object is larger than the largest that can be stored here.")
        key, source_id = entry.key, self._target.source_id
        date = f"{Decimal(entry.etag.partition(':')[0]).scaleb(-9):f}"
        open_body = partial(SourceBody, source, entry, 0, entry.size, transfer, None)
        newest = await self._version(key)
        current = newest if newest is not None and newest.has_data else None
        is_ours = current is not None and self._is_imported(current)
        is_exact, is_repair = options.check or options.keep_both, False
        if current is not None and current.size == entry.size:
            has_date = dict(current.meta.headers).get(FILE_DATE_HEADER) == date
            is_trusted = not options.recheck and (not is_exact or self._journal.was_copied(entry))
            if await self._is_lost(entry, current):
                is_repair = is_ours and has_date
            elif is_ours and has_date and is_trusted:
                return None
            elif (is_exact or has_date or not is_ours) and await self._locally(
                partial(self._has_same_bytes, open_body, current)
            ):
                if not (is_ours or options.check):
                    transfer.note(SAME_CONTENT)
                return None
        if is_exact and await self._has_other_copy(entry, open_body, is_taken=current is not None):
            return None
        if options.check:
            raise ObjectError(_DIFFERS if current else _MISSING)
        if current is not None and options.keep_both and not is_repair:
            key, source_id = await self._free_name(source, entry), NUMBERED_ID
            current = newest = None
        self._require_unchanged(entry, newest)
        if current is None:
            await self._locally(partial(self._check_new_name, key.encode(), transfer))
        elif not (is_ours or options.overwrite):
            raise ObjectConflict(_TAKEN)
        if not options.overwrite:
            await self._check_null_version(key)

        async def put() -> None:
            async with aclosing(open_body()) as body:
                request = PutRequest(
                    await self._bucket(),
                    key.encode(),
                    body,
                    (("content-type", media_type(None, key.encode())), (FILE_DATE_HEADER, date)),
                    guard=WriteCondition(None if current else ANY, if_version=current),
                    attributes=tags.initial_attributes(()).set(IMPORTED, source_id, 0),
                )
                await self._target.objects.put(request)

        await self._locally(put)
        if current is not None and current.size:
            transfer.note(note := _REPLACED)
        elif key != entry.key or entry.etag.endswith(RENAMED):
            note = _RENAMED if key == entry.key else NUMBERED
        if note:
            await self._journal.add_line(key, note, is_change=True)
        return entry.size

    async def _has_other_copy(self, entry: Entry, open_body: Opener, *, is_taken: bool) -> bool:
        if entry.key.endswith("/"):
            return await self._locally(partial(self._exists, entry.key.encode()))
        return await self._has_numbered_copy(entry, open_body, is_taken=is_taken)

    async def _has_numbered_copy(self, entry: Entry, open_body: Opener, *, is_taken: bool) -> bool:
        """Look at all numbers, because the owner may have deleted some, or the first file."""
        stem, extension = splitext(entry.key)
        async with aclosing(self._objects(f"{stem} (".encode())) as listing:
            async for (other,) in listing:
                if (
                    other.size == entry.size
                    and re.sub(r"^ \(\d+\)", "", other.key.removeprefix(stem)) == extension
                    and (version := await self._version(other.key))
                    and (is_taken or version.attributes.get(IMPORTED) == NUMBERED_ID)
                    and await self._is_same_file(entry, open_body, version)
                ):
                    return True
        return False

    async def _is_same_file(self, entry: Entry, open_body: Opener, here: ObjectVersion) -> bool:
        return await self._locally(partial(self._has_same_bytes, open_body, here))

    async def _free_name(self, source: TransferSource, entry: Entry) -> str:
        """Return a numbered name that no file or folder has, here or at the source."""
        for number in count(2):
            key = f" ({number})".join(splitext(entry.key))
            require_readable(entry._replace(key=key))
            paths = (key.encode(), f"{key}/".encode())
            is_taken = any([await self._locally(partial(self._exists, each)) for each in paths])
            if not is_taken and not await self._is_at_source(source, key):
                break
        return key

    async def _is_at_source(self, source: TransferSource, key: str) -> bool:
        stamp = (await source.lookup(key))[0].etag
        return not stamp.startswith("!") or stamp == "!special"  # That is a folder's stamp.

    async def _check_new_name(self, key: bytes, transfer: KeyTransfer) -> None:
        """On a drive, a folder hides a file of its name, and two Unicode forms look the same."""
        for path in [each for each in paths_to(key) if not self._checked.startswith(each)] or [key]:
            if await self._exists(path.removesuffix(b"/") if path.endswith(b"/") else path + b"/"):
                raise ObjectError(_CLASH)
            name = path.removeprefix(parent_of(path)).decode()
            for other in {normalize("NFC", name), normalize("NFD", name)} - {name}:
                if await self._exists(parent_of(path) + other.encode()):
                    transfer.note(_LOOKS_ALIKE)
        self._checked = parent_of(key)

    async def _exists(self, path: bytes) -> bool:
        if not path.endswith(b"/"):
            return any(await self._target.objects.heads(self._bucket_id, [path]))
        return bool((await self._listing.objects(self._bucket_id, prefix=path, limit=1)).entries)

    async def _has_same_bytes(self, open_body: Opener, version: ObjectVersion) -> bool:
        """Read both sides. A version that is damaged or needs an SSE-C key counts as different."""
        theirs, ours = blake3(), blake3()
        async with aclosing(open_body()) as body:
            while chunk := await body.read():
                theirs.update(chunk)
        try:
            stream = await self._target.objects.read(self._bucket_id, version, 0, version.size)
            async with aclosing(stream):
                async for piece in stream:
                    ours.update(piece)
        except (errors.NotAllowedHere, errors.StorageFailed):
            return False
        return theirs.digest() == ours.digest()
