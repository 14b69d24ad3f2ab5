"""Operations that browse a scheduled destination, and restore objects from it into a bucket.

Every node imports this module, so it imports what reads a backup only when that is needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.workers.bucket_jobs import BucketReport
from garage_lite.services.backup.operations import BACKUPS
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.handlers.bucket_restore import cancel_job, job_json, job_reports
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, parse_date_ms
from garage_lite.web.admin.protocol.operation import Body, changes, reads

if TYPE_CHECKING:
    from garage_lite.services.backup.opening import Repository

_KIND: Final = "backup restore"
"""That of `FileRestoreJob`."""


@contextlib.asynccontextmanager
async def _opened(backups: BackupService, destination: str) -> AsyncIterator[Repository]:
    from garage_lite.services.backup.opening import open_repository

    async with (
        backups.browsing(destination) as location,
        open_repository(backups.host, location) as repository,
    ):
        yield repository


@contextlib.asynccontextmanager
async def _restoring(backups: BackupService, destination: str) -> AsyncIterator[Repository]:
    from garage_lite.services.backup.opening import open_repository

    async with (
        backups.restoring(destination) as (location, _),
        open_repository(backups.host, location) as repository,
    ):
        yield repository


def _generation_fields(fields: AdminFields) -> tuple[str, int | None]:
    to = fields.optional_text("to")
    return fields.text("destination"), None if to is None else parse_date_ms(to)


@reads("BrowseBackup", post=Body.WHOLE, refresh=False)
async def browse(context: AdminContext, fields: AdminFields) -> Any:
    destination, to_ms = _generation_fields(fields)
    bucket, prefix = fields.optional_text("bucket"), fields.optional_text("prefix") or ""
    token = fields.optional_text("continuationToken") or ""
    fields.end()
    if bucket == "" or (bucket is None and (prefix or token)):
        raise bad_request("Name a bucket.")
    try:
        start = bytes.fromhex(token)
    except ValueError:
        raise bad_request("The continuation token is not valid.") from None
    await asyncio.to_thread(importlib.import_module, f"{__package__}.browsing")
    from garage_lite.services.backup.browsing import list_buckets, list_folder
    from garage_lite.services.backup.generations import choose
    from garage_lite.services.backup.left_out import left_out_of
    from garage_lite.services.export.source import ExportFailed

    try:
        async with _opened(context.services.require(BACKUPS), destination) as repository:
            generation = choose(repository.root, at_ms=to_ms, partial=True)
            made = {"madeAt": format_date(generation.summary.made_ms)}
            if bucket is None:
                found = (await list_buckets(repository, generation)).items()
                out = left_out_of(generation)
                buckets = [{"id": b.hex(), "names": n, "isLeftOut": b in out} for b, n in found]
                return made | {"buckets": buckets}
            page = await list_folder(repository, generation, bucket, prefix.encode(), start)
    except (BackupFailed, ExportFailed) as error:
        raise bad_request(str(error)) from error
    return made | {
        "bucketId": page.bucket.hex(),
        "folders": [name.decode(errors="replace") for name in page.folders],
        "objects": [
            {
                "key": key.decode(errors="replace"),
                "size": version.size,
                "lastModified": format_date(version.mtime_ms),
            }
            for key, version in page.objects
        ],
        "continuationToken": None if page.next is None else page.next.hex(),
    }


@changes("RestoreFromBackup", password=True)
async def restore_files(context: AdminContext, fields: AdminFields) -> Any:
    destination, to_ms = _generation_fields(fields)
    source, target = fields.text("bucket"), fields.text("bucketId")
    key, prefix = fields.optional_text("key"), fields.optional_text("prefix")
    overwrite = fields.flag("overwrite")
    fields.end()
    if not source:
        raise bad_request("Name a bucket.")
    if key == "" or (key and prefix):
        raise bad_request("Give either a key or a prefix, or neither for the whole bucket.")
    backups, bucket = context.services.require(BACKUPS), existing_bucket(context, target)
    if is_guest_bucket(bucket):
        raise bad_request("That bucket holds a friend's backup. Choose another.")
    address = (await backups.location(destination)).address
    await asyncio.to_thread(importlib.import_module, f"{__package__}.file_restore")
    from garage_lite.services.backup.file_restore import FileRequest, FileRestoreJob

    request = FileRequest(address, to_ms, source, key or prefix or "", bool(key), overwrite)
    jobs = await context.bucket_jobs.get()
    job = FileRestoreJob(jobs.services, bucket.id, request, partial(_restoring, backups, address))
    return _restore_json(jobs.start(job))


@reads("ListBackupRestores", "bucketId")
async def list_restores(context: AdminContext, fields: AdminFields) -> Any:
    return [_restore_json(job) for job in await job_reports(context, fields, _KIND)]


@changes("CancelBackupRestore", password=False)
async def cancel_restore(context: AdminContext, fields: AdminFields) -> Any:
    missing = "This node has no restore of this bucket with that id."
    return _restore_json(await cancel_job(context, fields, _KIND, missing))


def _restore_json(job: BucketReport) -> dict[str, Any]:
    shown = {name: value for name, value in job_json(job).items() if name != "preview"}
    return shown | {"destination": job.request["destination"], "unchanged": job.unchanged}
