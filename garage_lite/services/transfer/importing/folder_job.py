"""Runs the import of a folder or a disk. `file_destination.py` stores each file."""

from __future__ import annotations

import asyncio
import logging
from contextlib import closing
from typing import Final

from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import code_of, coded
from garage_lite.privileged.protocol import Refused
from garage_lite.services.transfer.engine.interfaces import (
    FatalError,
    TemporaryError,
    TransferError,
)
from garage_lite.services.transfer.engine.run import RunOptions, count_source
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.file_destination import FileDestination
from garage_lite.services.transfer.importing.folder_source import FolderSource
from garage_lite.services.transfer.importing.job import ImportSteps
from garage_lite.services.transfer.importing.record import BucketRecord, FolderAccess, ImportRecord
from garage_lite.services.transfer.takeover.notes import Kind

log = logging.getLogger(__name__)

_FILES_AT_A_TIME: Final = 4
"""They share the syncs here. More would only make the source disk seek."""
_RELEASE_SECONDS: Final = 30.0
_UNCLEAN: Final = coded(
    "import.unclean",
    "The disk was not ejected after its last use, so its newest files may be missing. Connect it"
    " to a Linux computer, eject it, and import again.",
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
        access = self._access
        name = bucket.name
        secret = await self._open_disk(bucket) if access.volume else access.secret
        with closing(FolderSource(secret, access.prefix)) as source:
            bucket_id = await self._local_bucket(name, with_bin=True)
            target = self._target(access.origin)
            catalog = self._context.access.catalog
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
                t"The disk can't be read. Check it on a computer. ({refused.message:message})",
                names="why",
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
