"""Operations that browse a scheduled destination, and restore objects from it into a bucket.

Every node imports this module, so it imports what reads a backup only when that is needed.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.workers.bucket_jobs import POSITION, BucketReport
from garage_lite.services.backup.caches import with_sound_cache
from garage_lite.services.backup.destinations import import_in_thread
from garage_lite.services.backup.operations import BACKUPS, RESTORE_KIND
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.handlers.bucket_restore import cancel_job, job_json, tally_json
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, parse_date_ms
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads

if TYPE_CHECKING:
    from garage_lite.services.backup.browsing import Page
    from garage_lite.services.backup.file_job import NodeFileRestore

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 3.0
"""How long a request with `poll` waits for its listing."""


async def continue_restores(context: AdminContext) -> None:
    """Start the file restores again that were running when the node stopped."""
    backups = context.services.require(BACKUPS)
    if not backups.record.destinations:
        return
    jobs = await context.bucket_jobs.get()
    for report in [each for each in jobs.of(None, RESTORE_KIND) if each.can_continue]:
        await import_in_thread("file_job")
        from garage_lite.services.backup.file_job import NodeFileRestore

        try:
            jobs.start(NodeFileRestore.continuing(backups, jobs.services, report))
        except (GarageLiteError, TypeError, LookupError, ValueError) as error:
            log.error("The restore %s can't be continued: %s", report.id, error)
        if report.can_continue:  # Another job has its place.
            del report.request[POSITION]


def _generation_fields(fields: AdminFields) -> tuple[str, int | None]:
    to = fields.optional_text("to")
    return fields.text("destination"), None if to is None else parse_date_ms(to)


@untyped_reads("BrowseBackup", post=Body.WHOLE, refresh=False)
async def browse(context: AdminContext, fields: AdminFields) -> Any:
    destination, to_ms = _generation_fields(fields)
    bucket, prefix = fields.optional_text("bucket"), fields.optional_text("prefix") or ""
    token = fields.optional_text("continuationToken") or ""
    poll = fields.flag("poll")
    fields.end()
    if bucket == "" or (bucket is None and (prefix or token)):
        raise bad_request("Name a bucket.")
    try:
        start = bytes.fromhex(token)
    except ValueError:
        raise bad_request("The continuation token is not valid.") from None
    await import_in_thread("browsing")
    backups, request = (
        context.services.require(BACKUPS),
        (destination, to_ms, bucket, prefix, start),
    )
    work = partial(_listing, backups, *request)
    found = await backups.listings.result(request, work, POLL_SECONDS if poll else None)
    return {"isPending": True} if found is None else found


async def _listing(
    backups: BackupService,
    destination: str,
    to_ms: int | None,
    bucket: str | None,
    prefix: str,
    start: bytes,
) -> dict[str, Any]:
    from garage_lite.services.backup.browsing import list_buckets, list_folder
    from garage_lite.services.backup.generations import choose
    from garage_lite.services.backup.left_out import left_out_of
    from garage_lite.services.backup.opening import open_repository
    from garage_lite.services.export.source import ExportFailed

    async def read() -> dict[str, Any]:
        async with (
            backups.browsing(destination) as location,
            open_repository(backups.host, location, trust_cache=True) as repository,
        ):
            generation = choose(repository.root, at_ms=to_ms, partial=True)
            made = {"madeAt": format_date(generation.summary.made_ms)}
            if bucket is None:
                found = (await list_buckets(repository, generation)).items()
                out = left_out_of(generation)
                buckets = [{"id": b.hex(), "names": n, "isLeftOut": b in out} for b, n in found]
                return made | {"buckets": buckets}
            page = await list_folder(repository, generation, bucket, prefix.encode(), start)
            return made | _page_json(page)

    try:
        return await with_sound_cache(read)
    except (BackupFailed, ExportFailed) as error:
        raise bad_request(str(error)) from error


def _page_json(page: Page) -> dict[str, Any]:
    return {
        "bucketId": page.bucket.hex(),
        "folders": [name.decode(errors="replace") for name in page.folders],
        "objects": [
            {
                "key": key.decode(errors="replace"),
                "size": version.size,
                "lastModified": format_date(version.mtime_ms),
                **({"isSent": False} if key in page.not_sent else {}),
            }
            for key, version in page.objects
        ],
        "damage": page.damage,
        "continuationToken": None if page.next is None else page.next.hex(),
    }


@untyped_changes("RestoreFromBackup", password=True)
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
    await import_in_thread("file_job")
    from garage_lite.services.backup.file_job import NodeFileRestore
    from garage_lite.services.backup.file_restore import FileRequest

    request = FileRequest(address, to_ms, source, key or prefix or "", bool(key), overwrite)
    jobs = await context.bucket_jobs.get()
    job = NodeFileRestore(backups, jobs.services, bucket.id, request)
    return await _restore_json(context, jobs.start(job))


@untyped_reads("ListBackupRestores", "bucketId")
async def list_restores(context: AdminContext, fields: AdminFields) -> Any:
    bucket = fields.optional_text("bucketId")
    fields.end()
    wanted = None if bucket is None else existing_bucket(context, bucket).id
    reports = (await context.bucket_jobs.get()).of(wanted, RESTORE_KIND)
    return [await _restore_json(context, each) for each in reports]


@untyped_changes("CancelBackupRestore", password=False)
async def cancel_restore(context: AdminContext, fields: AdminFields) -> Any:
    missing = "This node has no restore of this bucket with that id."
    request: Any = {"id": fields.text("id"), "bucketId": fields.text("bucketId")}
    fields.end()
    return await _restore_json(context, await cancel_job(context, request, RESTORE_KIND, missing))


async def _restore_json(context: AdminContext, report: BucketReport) -> dict[str, Any]:
    shown = {**job_json(report), **{each: tally_json(report, each) for each in report.tallies}}
    job = cast("NodeFileRestore | None", (await context.bucket_jobs.get()).running(report))
    position = job.saved_position() if job else report.request.get(POSITION, {})
    address = report.request["destination"]
    if report.can_continue and context.services.require(BACKUPS).record.find(address):
        shown |= {"state": "running", "error": None}  # The node is starting.
    return shown | {
        "destination": address,
        "unchanged": report.unchanged,
        "bytes": job.shown_bytes if job else position.get("done_bytes", 0),
        "totalBytes": position.get("total_bytes", 0),
        "secondsLeft": job and job.seconds_left,
        "isPaused": job is not None and job.is_paused,
        "waitingFor": (job and job.waiting_for) or None,
        "namesFile": position.get("names_file"),
    }
