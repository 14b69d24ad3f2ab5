"""Counts or aborts a bucket's abandoned multipart uploads, in requests of bounded length."""

from __future__ import annotations

from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.ids import VERSION_ID_BYTES, VersionId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.multipart.abandoned import AbandonedUploads
from garage_lite.core.store.multipart.listing import UploadListMarker
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.versions.scan import START
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.handlers.versioning import format_cursor, parse_cursor
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import reads
lazy from garage_lite.web.admin.api.bucket_settings import (
    BucketUploadUsage,
    GetBucketUploadUsageParameters,
)

STEPS_MAX: Final = 40
REQUEST_US: Final = 2_000_000
"""A request begins no further step after this time, so that its client can show progress."""
_STATE: Final = rf"[0-9]{{1,19}}(?:-[0-9a-f]{{{2 * VERSION_ID_BYTES}}})?"
"""The time of the first request, and the id of the last upload that was read."""


@reads(
    ops.GetBucketUploadUsage,
    members=MemberRule(Scope.BUCKET, listing="s3:ListBucket", whole_response=True),
)
async def get_upload_usage(
    context: NodeContext, request: GetBucketUploadUsageParameters
) -> BucketUploadUsage:
    bucket = existing_bucket(context, request["bucketId"])
    after = request.get("after") or start_cursor(context)
    return await _run_steps(context, bucket, after, aborter=None)


def start_cursor(context: NodeContext) -> str:
    """Return the cursor with which to begin in any bucket. It carries the present time."""
    return format_cursor(START, context.clock.now_ms())


async def abort_some(context: NodeContext, bucket: Bucket, after: str) -> BucketUploadUsage:
    """Abort the next uploads that were abandoned at the cursor's time, and return their totals."""
    return await _run_steps(context, bucket, after, context.uploads)


async def _run_steps(
    context: NodeContext, bucket: Bucket, after: str, aborter: Uploads | None
) -> BucketUploadUsage:
    marker, state = parse_cursor(after, _STATE)
    begun_ms, _, upload_id = state.partition("-")
    at = UploadListMarker(marker.key, VersionId(bytes.fromhex(upload_id))) if upload_id else None
    as_of_ms = _limited_to_trusted_days(context, int(begun_ms))
    scan = AbandonedUploads(context.storage.tables, bucket.id, as_of_ms, aborter)
    until_us = context.clock.monotonic_us() + REQUEST_US
    for _step in range(STEPS_MAX):
        at = await scan.step(at)
        if at is None or context.clock.monotonic_us() >= until_us:
            break
    following = None
    if at is not None and at.upload_id is not None:
        state = f"{begun_ms}-{at.upload_id.hex()}"
        following = format_cursor(VersionListMarker(at.key, None), state)
    totals = scan.totals
    return {"oldUploads": totals.uploads, "oldUploadBytes": totals.size, "next": following}


def _limited_to_trusted_days(context: NodeContext, time_ms: int) -> int:
    """Leave out the days that lifecycle rules do not trust yet, as after a start with a clock that
    is weeks ahead."""
    worker = context.services.lifecycle
    limit_ms = worker.trusted_until_ms() if worker else None
    return time_ms if limit_ms is None else min(time_ms, limit_ms)
