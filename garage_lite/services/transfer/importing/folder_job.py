"""Runs the import of a folder or a disk.

A file's date goes into its metadata. The version itself gets the present time, so that lifecycle
rules and retention treat it as an upload.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing
from decimal import Decimal
from functools import partial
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
from garage_lite.privileged.protocol import Refused
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    History,
    KeyTransfer,
    ObjectConflict,
    ObjectError,
    TemporaryError,
    TransferError,
    TransferSource,
)
from garage_lite.services.transfer.engine.run import RunOptions, count_source
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.destination import (
    CONFLICT,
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
_CLASH: Final = coded(
    "import.clash", "A file and a folder would have the same name here. Rename one of them."
)
_LOOKS_ALIKE: Final = coded(
    "import.looks_alike",
    "Its path also exists here in another Unicode form. Both are kept. Rename one, because some"
    " programs show only one of them.",
)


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
            here = FileDestination(target, catalog, bucket_id, self._record.options, self._report)
            # The copy has its own listing, and reports any error that the count meets.
            async with in_background(count_source(source, self._report, name)):
                await self._copy_in_passes(source, here, name, RunOptions(_FILES_AT_A_TIME))
            await source.check()
        for key in sorted(source.system_folders):
            note = coded("import.system", "This folder belongs to the system, and was left out.")
            self._report.add_note(name, key, note)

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
        try:
            return await self._store_file(source, wanted[0], transfer)
        except (ObjectError, TemporaryError) as error:  # The report has only the first ones.
            log.warning("The import of %r failed: %s", wanted[0].key, error)
            raise

    async def _store_file(
        self, source: TransferSource, entry: Entry, transfer: KeyTransfer
    ) -> int | None:
        require_readable(entry)
        if entry.size > OBJECT_BYTES_MAX:
            raise ObjectError("The object is larger than the largest that can be stored here.")
        key, options = entry.key.encode(), self._options
        date = f"{Decimal(entry.etag.partition(':')[0]).scaleb(-9):f}"
        open_body = partial(SourceBody, source, entry, 0, entry.size, transfer, None)
        current = await self._version(entry.key)
        if current is not None and not current.has_data:
            current = None
        if current is not None:
            is_ours = self._is_imported(current)
            if current.size == entry.size and not await self._is_lost(entry, current):
                has_date = dict(current.meta.headers).get(FILE_DATE_HEADER) == date
                if is_ours and has_date and not options.recheck:
                    return None
                if (has_date or not is_ours) and await self._locally(
                    lambda: self._has_same_bytes(open_body(), current)
                ):
                    if not is_ours:
                        transfer.note(SAME_CONTENT)
                    return None
            if not (is_ours or options.overwrite):
                raise ObjectConflict(CONFLICT)
        else:
            await self._locally(partial(self._check_new_name, key, transfer))
        if not options.overwrite:
            await self._check_null_version(entry.key)

        async def put() -> None:
            async with aclosing(open_body()) as body:
                request = PutRequest(
                    await self._bucket(),
                    key,
                    body,
                    (("content-type", media_type(None, key)), (FILE_DATE_HEADER, date)),
                    guard=WriteCondition(None if current else ANY, if_version=current),
                    attributes=tags.initial_attributes(()).set(IMPORTED, self._target.source_id, 0),
                )
                await self._target.objects.put(request)

        await self._locally(put)
        if current is not None and current.size:
            transfer.note(_REPLACED)
        return entry.size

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

    async def _has_same_bytes(self, body: SourceBody, version: ObjectVersion) -> bool:
        """Read both sides. A version that is damaged or needs an SSE-C key counts as different."""
        theirs, ours = blake3(), blake3()
        async with aclosing(body):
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
