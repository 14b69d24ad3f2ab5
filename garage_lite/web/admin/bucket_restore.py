"""The operations that restore a bucket to an earlier time. A job belongs to the node that received
the request."""

from __future__ import annotations

import contextlib
from typing import Any

from garage_lite.core.errors import Unavailable
from garage_lite.core.store.restore_plan import RestorePoint
from garage_lite.core.workers.bucket_restore import KeyTally, RestoreJob
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, parse_date_ms


async def restore_bucket(context: AdminContext, fields: AdminFields) -> Any:
    """Start a preview or, with `confirm`, a restore."""
    bucket, to = fields.text("bucketId"), fields.text("to")
    prefix, confirm = fields.optional_text("prefix") or "", fields.flag("confirm")
    fields.end()
    point = RestorePoint(prefix.encode(), parse_date_ms(to))
    with contextlib.suppress(Unavailable):  # The job reports if it cannot reach the other nodes.
        await context.catalog.fetch_latest()
    job = context.restores.start(existing_bucket(context, bucket), point, preview=not confirm)
    return _job_json(job)


async def list_restores(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    fields.end()
    return [_job_json(job) for job in context.restores.of(bucket.id)]


async def cancel_restore(context: AdminContext, fields: AdminFields) -> Any:
    bucket, wanted = fields.text("bucketId"), fields.text("id")
    fields.end()
    for job in context.restores.of(existing_bucket(context, bucket).id):
        if job.id == wanted:
            job.cancel()
            return _job_json(job)
    raise bad_request("This node has no restore of this bucket with that id.")


def _job_json(job: RestoreJob) -> dict[str, Any]:
    report = job.report
    return {
        "id": job.id,
        "bucketId": job.bucket.hex(),
        "prefix": _text(job.point.prefix),
        "to": format_date(job.point.to_ms),
        "preview": job.is_preview,
        "startedAt": format_date(job.started_ms),
        "state": report.state.value,
        "error": report.error,
        "warnings": [warning._asdict() for warning in report.warnings],
        "examined": report.examined,
        "unchanged": report.unchanged,
        "restored": _tally_json(report.restored),
        "deleted": _tally_json(report.deleted),
        "failed": report.failed,
        "failures": [{"key": _text(key), "reason": why} for key, why in sorted(report.failures)],
    }


def _tally_json(tally: KeyTally) -> dict[str, Any]:
    examples = [_text(key) for key in sorted(tally.examples)]
    return {"objects": tally.count, "bytes": tally.size, "examples": examples}


def _text(key: bytes) -> str:
    return key.decode(errors="replace")
