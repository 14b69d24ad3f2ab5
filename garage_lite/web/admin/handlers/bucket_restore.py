"""The operations that restore a bucket to an earlier time, or purge what was written since. A job
belongs to the node that received the request."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from garage_lite.core.store.purge_plan import PurgeScope
from garage_lite.core.store.restore_plan import RestorePoint
from garage_lite.core.workers.bucket_jobs import BucketReport, KeyTally
from garage_lite.core.workers.bucket_purge import PurgeJob
from garage_lite.core.workers.bucket_restore import RestoreJob
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, parse_date_ms
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads


def _audit_variant(fields: Mapping[str, Any]) -> str | None:
    return "preview" if "to" in fields and not fields.get("confirm") else None


@untyped_changes("RestoreBucket", password=False, audit_variant=_audit_variant)
async def restore_bucket(context: AdminContext, fields: AdminFields) -> Any:
    """Start a preview or, with `confirm`, a restore."""
    bucket, to = fields.text("bucketId"), fields.text("to")
    prefix, confirm = fields.optional_text("prefix") or "", fields.flag("confirm")
    fields.end()
    point = RestorePoint(prefix.encode(), parse_date_ms(to))
    jobs, latest = await context.bucket_jobs.get(), existing_bucket(context, bucket)
    return _restore_json(jobs.start(RestoreJob(jobs.services, latest, point, preview=not confirm)))


@untyped_reads("ListBucketRestores", "bucketId")
async def list_restores(context: AdminContext, fields: AdminFields) -> Any:
    return [_restore_json(job) for job in await job_reports(context, fields, RestoreJob.kind)]


@untyped_changes("CancelBucketRestore", password=False)
async def cancel_restore(context: AdminContext, fields: AdminFields) -> Any:
    missing = "This node has no restore of this bucket with that id."
    return _restore_json(await cancel_job(context, fields, RestoreJob.kind, missing))


@untyped_reads("PreviewBucketPurge", post=Body.WHOLE)
async def preview_purge(context: AdminContext, fields: AdminFields) -> Any:
    return await _start_purge(context, fields, preview=True)


@untyped_changes("PurgeBucketWrites", password=True)
async def purge_writes(context: AdminContext, fields: AdminFields) -> Any:
    """This is an operation of its own, because it needs more trust than a preview."""
    return await _start_purge(context, fields, preview=False)


@untyped_reads("ListBucketPurges", "bucketId")
async def list_purges(context: AdminContext, fields: AdminFields) -> Any:
    return [_purge_json(context, job) for job in await job_reports(context, fields, PurgeJob.kind)]


@untyped_changes("CancelBucketPurge", password=False)
async def cancel_purge(context: AdminContext, fields: AdminFields) -> Any:
    missing = "This node has no purge of this bucket with that id."
    return _purge_json(context, await cancel_job(context, fields, PurgeJob.kind, missing))


async def _start_purge(context: AdminContext, fields: AdminFields, *, preview: bool) -> Any:
    bucket, after = fields.text("bucketId"), parse_date_ms(fields.text("after"))
    before, writer = fields.optional_text("before"), fields.optional_text("accessKeyId")
    all_keys = fields.flag("allKeys")
    fields.end()
    if all_keys == bool(writer) and (all_keys or not preview):
        raise bad_request("Give either an access key or all keys.")
    jobs, latest = await context.bucket_jobs.get(), existing_bucket(context, bucket)
    if writer and context.catalog.key(writer) is None:
        _refuse_key_name(context, writer)
    scope = PurgeScope(after, None if before is None else parse_date_ms(before), writer or None)
    return _purge_json(context, jobs.start(PurgeJob(jobs.services, latest, scope, preview=preview)))


def _refuse_key_name(context: AdminContext, text: str) -> None:
    """A name could select the key that has replaced the stolen one, and so remove good data."""
    for key in context.catalog.access_keys():
        if key.name.value == text:
            raise bad_request(
                f"Give the id of the key, not its name. The key with that name is now {key.id}."
            )


async def job_reports(context: AdminContext, fields: AdminFields, kind: str) -> list[BucketReport]:
    bucket = fields.text("bucketId")
    fields.end()
    return (await context.bucket_jobs.get()).of(existing_bucket(context, bucket).id, kind)


async def cancel_job(
    context: AdminContext, fields: AdminFields, kind: str, missing: str
) -> BucketReport:
    wanted = fields.text("id")
    for job in await job_reports(context, fields, kind):
        if job.id == wanted:
            (await context.bucket_jobs.get()).cancel(job)
            return job
    raise bad_request(missing)


def job_json(job: BucketReport) -> dict[str, Any]:
    return {
        "id": job.id,
        "bucketId": job.bucket_id,
        "preview": job.is_preview,
        "startedAt": format_date(job.started_ms),
        "state": job.state.value,
        "error": job.error,
        "examined": job.examined,
        "failed": job.failed,
        "failures": [{"key": key, "reason": why} for key, why in sorted(job.failures)],
        "warnings": [warning._asdict() for warning in job.warnings],
        **{
            action: {"objects": each.count, "bytes": each.size, "examples": sorted(each.examples)}
            for action, each in job.tallies.items()
        },
    }


def _restore_json(job: BucketReport) -> dict[str, Any]:
    return job_json(job) | {
        "prefix": job.request["prefix"],
        "to": format_date(job.request["to_ms"]),
        "unchanged": job.unchanged,
    }


def _purge_json(context: AdminContext, job: BucketReport) -> dict[str, Any]:
    def writer_json(writer: str | None, tally: KeyTally) -> dict[str, Any]:
        key = context.catalog.key(writer) if writer else None
        name = None if key is None else key.name.value
        return {"accessKeyId": writer, "name": name, "writes": tally.count, "bytes": tally.size}

    after_ms, before_ms, writer = PurgeScope(**job.request)
    by_count = sorted(job.writers.items(), key=lambda item: -item[1].count)
    return job_json(job) | {
        "after": format_date(after_ms),
        "before": None if before_ms is None else format_date(before_ms),
        "accessKeyId": writer,
        "writers": [writer_json(each or None, tally) for each, tally in by_count],
    }
