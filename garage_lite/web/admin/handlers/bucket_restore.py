"""The operations that restore a bucket to an earlier time, or purge what was written since. A job
belongs to the node that received the request."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model.authors import is_access_key
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.records import unpack
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.text.message import coded
from garage_lite.core.workers.bucket_jobs import BucketJobs, BucketReport, KeyTally
from garage_lite.core.workers.bucket_restore import ADMINISTRATOR, RestoreJob
from garage_lite.core.workers.restore_progress import RestoreProgress
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date, parse_date_ms
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.store.purge_plan import PurgeScope
lazy from garage_lite.core.store.restore_checks import RestorePoint
lazy from garage_lite.core.workers.bucket_purge import PurgeJob
lazy from garage_lite.web.admin.api.objects import (
    BucketJobStatus,
    BucketPurge,
    BucketPurgeWriter,
    BucketRestore,
    BucketRestoreTally,
    CancelBucketRestoreRequest,
    ListBucketPurgesParameters,
    ListBucketRestoresParameters,
    PurgeBucketWritesRequest,
    RestoreBucketRequest,
    RestoreDetails,
    UndoDay,
    UndoOptions,
)


def _audit_variant(fields: Mapping[str, Any]) -> str | None:
    return "preview" if "to" in fields and not fields.get("confirm") else None


_OWN_JOBS: Final = MemberRule(Scope.RESTORE, when_full=True)
_AUTHOR_CHARS_MAX: Final = 256
MEMBER_JOBS_MAX: Final = 2
"""One member must not take all places for running jobs."""


@changes(ops.RestoreBucket, password=False, audit_variant=_audit_variant, members=_OWN_JOBS)
async def restore_bucket(context: NodeContext, request: RestoreBucketRequest) -> BucketRestore:
    """Start a preview or, with `confirm`, a restore."""
    return await start_restore(context, request, ADMINISTRATOR)


async def start_restore(
    context: NodeContext, request: RestoreBucketRequest, by: Principal
) -> BucketRestore:
    prefix, confirm = request.get("prefix") or "", bool(request.get("confirm"))
    author, keeps_new = undo_author(context, request), request.get("keepNew")
    point = RestorePoint(
        prefix.encode(),
        parse_date_ms(request["to"]),
        keeps_new=author is not None if keeps_new is None else keeps_new,
        originals=bool(author or request.get("originals")),
        author=author,
        includes_suspect=bool(request.get("includeSuspect")),
    )
    jobs, latest = await context.bucket_jobs.get(), existing_bucket(context, request["bucketId"])
    running = filter(jobs.running, jobs.of(None, RestoreJob.kind))
    if sum(each.request.get("account") == by.id for each in running) >= MEMBER_JOBS_MAX:
        raise bad_request(coded("restore.busy", "Wait until your other restores have ended."))
    job = RestoreJob(
        jobs.services,
        latest,
        point,
        preview=not confirm,
        by=by,
        utc_offset_ms=utc_offset_ms(request),
    )
    return _restore_json(jobs, jobs.start(job))


def undo_author(context: NodeContext, request: UndoOptions) -> str | None:
    """A deleted key may be forgotten, so an unknown id is no error."""
    author = request.get("by")
    if author is not None and not 0 < len(author) <= _AUTHOR_CHARS_MAX:
        raise bad_request(coded("restore.author", "Name the access key or account to undo."))
    if author is not None and is_access_key(author) and not context.catalog.has_had_key(author):
        _refuse_key_name(context, author)
    return author


def utc_offset_ms(request: UndoOptions) -> int:
    offset_ms = 60_000 * (request.get("utcOffsetMinutes") or 0)
    if abs(offset_ms) >= DAY_MS:
        raise bad_request(coded("restore.zone", "A time zone is less than a day from UTC."))
    return offset_ms


async def continue_bucket_restores(context: NodeContext) -> None:
    """Start the restores from versions again that were running when the node stopped."""
    jobs = await context.bucket_jobs.get()
    for report in [each for each in jobs.of(None, RestoreJob.kind) if each.can_continue]:
        try:
            jobs.start(RestoreJob.continuing(jobs.services, report))
        except (GarageLiteError, ValueError) as error:
            RestoreJob.log.error("The restore %s can't be continued: %s", report.id, error)
        report.can_continue = False


@reads(ops.ListBucketRestores, members=_OWN_JOBS)
async def list_restores(
    context: NodeContext, request: ListBucketRestoresParameters
) -> list[BucketRestore]:
    reports = await job_reports(context, request["bucketId"], RestoreJob.kind)
    jobs = await context.bucket_jobs.get()
    return [_restore_json(jobs, each) for each in reports]


@changes(ops.CancelBucketRestore, password=False, members=_OWN_JOBS)
async def cancel_restore(
    context: NodeContext, request: CancelBucketRestoreRequest
) -> BucketRestore:
    missing = "This node has no restore of this bucket with that id."
    report = await cancel_job(context, request, RestoreJob.kind, missing)
    return _restore_json(await context.bucket_jobs.get(), report)


@reads(ops.PreviewBucketPurge, post=Body.WHOLE)
async def preview_purge(context: NodeContext, request: PurgeBucketWritesRequest) -> BucketPurge:
    return await _start_purge(context, request, preview=True)


@changes(ops.PurgeBucketWrites, password=True)
async def purge_writes(context: NodeContext, request: PurgeBucketWritesRequest) -> BucketPurge:
    """This is an operation of its own, because it needs more trust than a preview."""
    return await _start_purge(context, request, preview=False)


@reads(ops.ListBucketPurges)
async def list_purges(
    context: NodeContext, request: ListBucketPurgesParameters
) -> list[BucketPurge]:
    jobs = await job_reports(context, request["bucketId"], PurgeJob.kind)
    return [_purge_json(context, job) for job in jobs]


@changes(ops.CancelBucketPurge, password=False)
async def cancel_purge(context: NodeContext, request: CancelBucketRestoreRequest) -> BucketPurge:
    missing = "This node has no purge of this bucket with that id."
    return _purge_json(context, await cancel_job(context, request, PurgeJob.kind, missing))


async def _start_purge(
    context: NodeContext, request: PurgeBucketWritesRequest, *, preview: bool
) -> BucketPurge:
    bucket, after = request["bucketId"], parse_date_ms(request["after"])
    before, writer = request.get("before"), request.get("accessKeyId")
    all_keys = bool(request.get("allKeys"))
    if all_keys == bool(writer) and (all_keys or not preview):
        raise bad_request("Give either an access key or all keys.")
    jobs, latest = await context.bucket_jobs.get(), existing_bucket(context, bucket)
    if writer and context.catalog.key(writer) is None:
        _refuse_key_name(context, writer)
    scope = PurgeScope(after, None if before is None else parse_date_ms(before), writer or None)
    return _purge_json(context, jobs.start(PurgeJob(jobs.services, latest, scope, preview=preview)))


def _refuse_key_name(context: NodeContext, text: str) -> None:
    """A name could select the key that has replaced the stolen one, and so remove good data."""
    for key in context.catalog.access_keys():
        if key.name.value == text:
            raise bad_request(
                f"Give the id of the key, not its name. The key with that name is now {key.id}."
            )


async def job_reports(context: NodeContext, bucket: str, kind: str) -> list[BucketReport]:
    return (await context.bucket_jobs.get()).of(existing_bucket(context, bucket).id, kind)


async def cancel_job(
    context: NodeContext, request: CancelBucketRestoreRequest, kind: str, missing: str
) -> BucketReport:
    for job in await job_reports(context, request["bucketId"], kind):
        if job.id == request["id"]:
            (await context.bucket_jobs.get()).cancel(job)
            return job
    raise bad_request(missing)


def job_json(job: BucketReport) -> BucketJobStatus:
    return {
        "id": job.id,
        "bucketId": job.bucket_id,
        "startedAt": format_date(job.started_ms),
        "state": job.state.value,
        "error": job.error,
        "examined": job.examined,
        "failed": job.failed,
        "failures": [{"key": key, "reason": why} for key, why in sorted(job.failures)],
        "warnings": [{"code": code, "message": message} for code, message in job.warnings],
    }


def tally_json(job: BucketReport, action: str) -> BucketRestoreTally:
    tally = job.tallies.get(action, KeyTally())
    return {"objects": tally.count, "bytes": tally.size, "examples": sorted(tally.examples)}


def details_json(job: BucketReport, progress: RestoreProgress) -> RestoreDetails:
    days: list[UndoDay] = [
        {
            "date": format_date(number * DAY_MS)[:10],
            "since": format_date(day.since_ms),
            "deleted": day.deleted,
            "replaced": day.replaced,
            "undecided": day.undecided,
        }
        for number, day in progress.days
    ]
    return {
        "by": job.request.get("author"),
        "beside": tally_json(job, "beside"),
        "unattributed": tally_json(job, "unattributed"),
        "elsewhere": tally_json(job, "elsewhere"),
        "suspect": tally_json(job, "suspect"),
        "gone": tally_json(job, "gone"),
        "days": days,
        "earlier": progress.earlier,
        "phase": progress.phase.value,
        "scanned": progress.scanned,
        "expected": progress.expected,
    }


def _restore_json(jobs: BucketJobs, job: BucketReport) -> BucketRestore:
    running, status = jobs.running(job), job_json(job)
    position = (running.current_report() if running else job).position
    if job.can_continue:
        status["state"], status["error"] = "running", None  # The node is starting.
    return {
        "id": job.id,
        "bucketId": job.bucket_id,
        "preview": job.is_preview,
        **status,
        "restored": tally_json(job, "restored"),
        "replaced": tally_json(job, "replaced"),
        "deleted": tally_json(job, "deleted"),
        "prefix": job.request["prefix"],
        "to": format_date(job.request["to_ms"]),
        "unchanged": job.unchanged,
        **details_json(job, unpack(RestoreProgress, position.get("progress", {}))),
    }


def _purge_json(context: NodeContext, job: BucketReport) -> BucketPurge:
    def writer_json(writer: str | None, tally: KeyTally) -> BucketPurgeWriter:
        key = context.catalog.key(writer) if writer else None
        name = None if key is None else key.name.value
        return {"accessKeyId": writer, "name": name, "writes": tally.count, "bytes": tally.size}

    after_ms, before_ms, writer = unpack(PurgeScope, job.request)
    by_count = sorted(job.writers.items(), key=lambda item: -item[1].count)
    return {
        "id": job.id,
        "bucketId": job.bucket_id,
        "preview": job.is_preview,
        **job_json(job),
        "versions": tally_json(job, "versions"),
        "deleteMarkers": tally_json(job, "deleteMarkers"),
        "uploads": tally_json(job, "uploads"),
        "after": format_date(after_ms),
        "before": None if before_ms is None else format_date(before_ms),
        "accessKeyId": writer,
        "writers": [writer_json(each or None, tally) for each, tally in by_count],
    }
