"""Operations that browse a scheduled destination, and restore objects from it into a bucket.

Every node imports this module, so it imports what reads a backup only when that is needed.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import Final, cast

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.records import unpack
from garage_lite.core.text.message import coded
from garage_lite.core.workers.bucket_jobs import BucketReport
from garage_lite.core.workers.restore_progress import Phase, RestoreProgress
from garage_lite.services.backup.api.operations import RESTORE_KIND, WithBackups
from garage_lite.services.backup.host import import_in_thread
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.caches import with_sound_cache
from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.bucket_restore import (
    cancel_job,
    details_json,
    job_json,
    tally_json,
    undo_author,
    utc_offset_ms,
)
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.admin.protocol.fields import format_date, parse_date_ms
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.services.backup.files.browsing import (
    Page,
    list_buckets,
    list_folder,
    list_past,
)
lazy from garage_lite.services.backup.files.job import NodeFileRestore
lazy from garage_lite.services.backup.files.request import FileRequest
lazy from garage_lite.services.backup.generations import choose
lazy from garage_lite.services.backup.left_out import left_out_of
lazy from garage_lite.services.backup.opening.connect import open_repository
lazy from garage_lite.services.export.source import ExportFailed
lazy from garage_lite.web.admin.api.backup import (
    BackupBucket,
    BackupListing,
    BackupObject,
    BackupRestore,
    BrowseBackupRequest,
    ListBackupRestoresParameters,
    RestoreFromBackupRequest,
)
lazy from garage_lite.web.admin.api.objects import CancelBucketRestoreRequest

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 3.0
"""How long a request with `poll` waits for its listing."""


async def continue_restores(context: NodeContext[WithBackups]) -> None:
    """Start the file restores again that were running when the node stopped."""
    backups = available(context.services.backups)
    if not backups.record.destinations:
        return
    jobs = await context.bucket_jobs.get()
    for report in [each for each in jobs.of(None, RESTORE_KIND) if each.can_continue]:
        await import_in_thread("files.job")
        try:
            jobs.start(NodeFileRestore.continuing(backups, jobs.services, report))
        except (GarageLiteError, ValueError) as error:
            log.error("The restore %s can't be continued: %s", report.id, error)
        report.can_continue = False  # Another job may have its place.


def _generation_fields(
    request: BrowseBackupRequest | RestoreFromBackupRequest,
) -> tuple[str, int | None]:
    to = request.get("to")
    if request.get("history") and not (to and request.get("bucket")):
        raise bad_request(coded("restore.no_time", "The history needs a bucket and a time."))
    return request["destination"], None if to is None else parse_date_ms(to)


@reads(ops.BrowseBackup, post=Body.WHOLE, refresh=False)
async def browse(context: NodeContext[WithBackups], request: BrowseBackupRequest) -> BackupListing:
    destination, to_ms = _generation_fields(request)
    bucket, prefix = request.get("bucket"), request.get("prefix") or ""
    token = request.get("continuationToken") or ""
    poll = bool(request.get("poll"))
    if bucket == "" or (bucket is None and (prefix or token)):
        raise bad_request("Name a bucket.")
    try:
        start = bytes.fromhex(token)
    except ValueError:
        raise bad_request("The continuation token is not valid.") from None
    await import_in_thread("files.browsing")
    backups = available(context.services.backups)
    wanted = destination, to_ms, bucket, prefix, start, bool(request.get("history"))
    work = partial(_listing, backups, *wanted)
    found = await backups.listings.result(wanted, work, POLL_SECONDS if poll else None)
    return {"isPending": True} if found is None else found


async def _listing(
    backups: BackupService,
    destination: str,
    to_ms: int | None,
    bucket: str | None,
    prefix: str,
    start: bytes,
    history: bool,
) -> BackupListing:
    async def read() -> BackupListing:
        async with (
            backups.browsing(destination) as location,
            open_repository(backups.host, location, trust_cache=True) as repository,
        ):
            if history and bucket and to_ms is not None:
                page = await list_past(repository, to_ms, bucket, prefix.encode(), start)
                return {"madeAt": format_date(to_ms), "warnings": page.warnings, **_page_json(page)}
            generation = choose(repository.root, at_ms=to_ms, partial=True)
            made_at = format_date(generation.summary.made_ms)
            if bucket is None:
                found = (await list_buckets(repository, generation)).items()
                out = left_out_of(generation)
                buckets: list[BackupBucket] = [
                    {"id": b.hex(), "names": n, "isLeftOut": b in out} for b, n in found
                ]
                return {"madeAt": made_at, "buckets": buckets}
            page = await list_folder(repository, generation, bucket, prefix.encode(), start)
            return {"madeAt": made_at, **_page_json(page)}

    try:
        return await with_sound_cache(read)
    except (BackupFailed, ExportFailed) as error:
        raise bad_request(str(error)) from error


def _page_json(page: Page) -> BackupListing:
    objects: list[BackupObject] = []
    for key, version in page.objects:
        objects.append(
            {
                "key": key.decode(errors="replace"),
                "size": version.size,
                "lastModified": format_date(version.mtime_ms),
            }
        )
        if key in page.not_sent:
            objects[-1]["isSent"] = False
    return {
        "bucketId": page.bucket.hex(),
        "folders": [name.decode(errors="replace") for name in page.folders],
        "objects": objects,
        "damage": page.damage,
        "continuationToken": None if page.next is None else page.next.hex(),
    }


@changes(ops.RestoreFromBackup, password=True)
async def restore_files(
    context: NodeContext[WithBackups], request: RestoreFromBackupRequest
) -> BackupRestore:
    return await _start(context, request, preview=False)


@reads(ops.PreviewBackupRestore, post=Body.WHOLE)
async def preview_restore(
    context: NodeContext[WithBackups], request: RestoreFromBackupRequest
) -> BackupRestore:
    return await _start(context, request, preview=True)


async def _start(
    context: NodeContext[WithBackups], request: RestoreFromBackupRequest, *, preview: bool
) -> BackupRestore:
    destination, to_ms = _generation_fields(request)
    source, target = request["bucket"], request["bucketId"]
    key, prefix = request.get("key"), request.get("prefix")
    overwrite = bool(request.get("overwrite"))
    if not source:
        raise bad_request("Name a bucket.")
    if key == "" or (key and prefix):
        raise bad_request("Give either a key or a prefix, or neither for the whole bucket.")
    backups, bucket = available(context.services.backups), existing_bucket(context, target)
    if is_guest_bucket(bucket):
        raise bad_request("That bucket holds a friend's backup. Choose another.")
    address = (await backups.location(destination)).address
    await import_in_thread("files.job")
    folder = request.get("newFolder")
    options = bool(request.get("history")), bool(request.get("keepReplaced")), folder
    files = FileRequest(
        address,
        to_ms,
        source,
        key or prefix or "",
        bool(key),
        overwrite,
        *options,
        author=undo_author(context, request),
        includes_suspect=bool(request.get("includeSuspect")),
        utc_offset_ms=utc_offset_ms(request),
    )
    files.check(context.catalog, bucket)
    jobs = await context.bucket_jobs.get()
    job = NodeFileRestore(backups, jobs.services, bucket.id, files, preview)
    return await _restore_json(context, jobs.start(job))


@reads(ops.ListBackupRestores)
async def list_restores(
    context: NodeContext[WithBackups], request: ListBackupRestoresParameters
) -> list[BackupRestore]:
    bucket = request.get("bucketId")
    wanted = None if bucket is None else existing_bucket(context, bucket).id
    reports = (await context.bucket_jobs.get()).of(wanted, RESTORE_KIND)
    shown = [each for each in reports if request.get("previews") or not each.is_preview]
    return [await _restore_json(context, each) for each in shown]


@changes(ops.CancelBackupRestore, password=False)
async def cancel_restore(
    context: NodeContext[WithBackups], request: CancelBucketRestoreRequest
) -> BackupRestore:
    missing = "This node has no restore of this bucket with that id."
    return await _restore_json(context, await cancel_job(context, request, RESTORE_KIND, missing))


async def _restore_json(context: NodeContext[WithBackups], report: BucketReport) -> BackupRestore:
    status = job_json(report)
    job = cast("NodeFileRestore | None", (await context.bucket_jobs.get()).running(report))
    position = (job.current_report() if job else report).position
    address, to_ms = report.request["destination"], report.request.get("to_ms")
    if report.can_continue and available(context.services.backups).record.find(address):
        status["state"], status["error"] = "running", None  # The node is starting.
    generations = position.get("undo_generations") or position.get("generations", ())
    stored_progress = position.get("progress", {"phase": Phase.BACKUP})
    shown: BackupRestore = {
        **status,
        "restored": tally_json(report, "restored"),
        "kept": tally_json(report, "kept"),
        "notSent": tally_json(report, "notSent"),
        "destination": address,
        "unchanged": report.unchanged,
        "bytes": job.shown_bytes if job else position.get("done_bytes", 0),
        "totalBytes": position.get("total_bytes", 0),
        "secondsLeft": job.seconds_left if job else None,
        "isPaused": job is not None and job.is_paused,
        "waitingFor": (job.waiting_for or None) if job else None,
        "namesFile": position.get("names_file"),
        "replaced": tally_json(report, "replaced"),
        "preview": report.is_preview,
        "prefix": report.request["prefix"],
        "to": None if to_ms is None else format_date(to_ms),
        "newFolder": report.request.get("new_folder"),
        "generations": [format_date(each) for each in generations],
        **details_json(report, job.scan if job else unpack(RestoreProgress, stored_progress)),
    }
    if "notSent" not in report.tallies:
        del shown["notSent"]
    return shown
