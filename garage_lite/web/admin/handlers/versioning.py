"""The operations that switch a bucket's versioning, measure its old versions and empty it."""

from __future__ import annotations

import logging
import re
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import DiskFull, NotAllowedHere
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.lifecycle import EMPTIED
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES
from garage_lite.core.store.files.indexed import indexed_usage
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.versions.emptying import Emptying, EmptyingPosition, Extent, Phase
from garage_lite.core.store.versions.scan import START, measure
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import bucket_json, existing_bucket
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.core.store.restore_checks import emptied_ms
lazy from garage_lite.web.admin.api.bucket_settings import (
    BucketAccessSwitchRequest,
    BucketVersionUsage,
    EmptyBucketRequest,
    EmptyBucketResponse,
    GetBucketVersionUsageParameters,
)
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse

log = logging.getLogger(__name__)

EMPTYING_STEPS_MAX: Final = 40
EMPTYING_US: Final = 2_000_000
"""A request begins no further step after this time, so that its client can show progress."""
_POSITION: Final = (
    rf"\.((?:[0-9a-f]{{2}}){{0,{STORED_KEY_BYTES_MAX}}})\.([0-9a-f]{{{2 * TIMESTAMP_BYTES}}})?"
)


@changes(
    ops.SetBucketVersioning,
    password=False,
    members=MemberRule(Scope.BUCKET, actions=("s3:PutBucketVersioning",), when_full=True),
)
async def set_versioning(
    context: NodeContext, request: BucketAccessSwitchRequest
) -> GetBucketInfoResponse:
    """Enable or suspend versioning. A bucket that never had it stays unversioned."""
    bucket, enabled = existing_bucket(context, request["bucketId"]), request["enabled"]
    if enabled or bucket.versioning.value != Versioning.OFF:
        state = Versioning.ENABLED if enabled else Versioning.SUSPENDED
        await context.buckets.set_versioning(bucket.id, state)
    return await bucket_json(context, bucket.id)


@reads(
    ops.GetBucketVersionUsage,
    members=MemberRule(Scope.BUCKET, listing="s3:ListBucketVersions", whole_response=True),
)
async def get_usage(
    context: NodeContext, request: GetBucketVersionUsageParameters
) -> BucketVersionUsage:
    bucket = existing_bucket(context, request["bucketId"])
    start, state = parse_cursor(request.get("after"), "d?")
    listing = Listing(context.storage.tables, context.file_index)
    prefix = request.get("prefix", "").encode(errors="replace")
    is_whole = not (prefix or request.get("after"))
    found = await indexed_usage(listing, bucket.id, [b""], build=False) if is_whole else None
    if found is not None and found[1]:
        usage, marker, is_deleted = found[0], None, False
    else:
        usage, marker, is_deleted = await measure(listing, bucket.id, start, bool(state), prefix)
    return {
        "currentObjects": usage.objects,
        "oldVersions": usage.old_versions,
        "oldBytes": usage.old_bytes,
        "deleteMarkers": usage.delete_markers,
        "deletedFiles": usage.deleted_files,
        "deletedBytes": usage.deleted_bytes,
        "next": None if marker is None else format_cursor(marker, "d" if is_deleted else ""),
    }


@changes(
    ops.EmptyBucket,
    password=True,
    audit_batches=True,
    members=MemberRule(
        Scope.BUCKET,
        owner=True,
        never_denied=("s3:DeleteObjectVersion",),
        when_full=True,
        whole_response=True,
    ),
)
async def empty_bucket(context: NodeContext, request: EmptyBucketRequest) -> EmptyBucketResponse:
    bucket = existing_bucket(context, request["bucketId"])
    return await empty_some(context, bucket, request.get("after"), "all")


def emptying_start(context: NodeContext) -> str:
    """Return the cursor with which to begin in any bucket, for a confirmation that is given now."""
    given = context.storage.tables.timestamps.confirmation()
    return format_cursor(START, f"{Phase.UPLOADS}-{given.created_ms}-{given.created_clock}")


async def empty_some(
    context: NodeContext, bucket: Bucket, after: str | None, extent: Extent
) -> EmptyBucketResponse:
    """The first request is the confirmation, and the cursor carries its time."""
    marker, state = parse_cursor(after, rf"(?:{'|'.join(Phase)})(?:-[0-9]{{1,19}}-[0-9]{{1,19}})?")
    (phase, *times), given = state.split("-"), context.storage.tables.timestamps.confirmation()
    if times:
        given.created_ms, given.created_clock = map(int, times)
    since = f"-{given.created_ms}-{given.created_clock}"
    listing, objects = Listing(context.storage.tables), Objects(context.storage)
    emptying = Emptying(
        context.catalog, context.buckets, listing, objects, context.uploads, bucket, given
    )
    at: EmptyingPosition | None = EmptyingPosition(Phase(phase or Phase.UPLOADS), marker)
    steps, until_us = 0, context.clock.monotonic_us() + EMPTYING_US
    while at is not None and steps < EMPTYING_STEPS_MAX:
        at, steps = await emptying.step(at, extent), steps + 1
        if context.clock.monotonic_us() >= until_us:
            break
    is_empty = at is None and not (
        (await listing.versions(bucket.id, limit=1)).entries
        or await context.buckets.first_uploads(bucket.id, 1)
    )
    report = emptying.report
    if report.versions and bucket.versioning.value != Versioning.OFF:
        await _note_emptied(context, bucket, given.created_ms)
    return {
        "versions": report.versions,
        "bytes": report.size,
        "deleteMarkers": report.delete_markers,
        "uploads": report.uploads,
        "kept": report.kept,
        "keptBytes": report.kept_size,
        "keptExamples": [
            {"key": one.key.decode(errors="replace"), "versionId": one.version_id, "reason": why}
            for one, why in report.examples
        ],
        "next": None if at is None else format_cursor(at.marker, at.phase + since),
        "empty": is_empty,
    }


async def _note_emptied(context: NodeContext, bucket: Bucket, at_ms: int) -> None:
    """Tell later restores that the versions do not reach back further."""
    try:
        if emptied_ms(bucket) != at_ms:
            await context.buckets.configure(bucket.id, {EMPTIED: at_ms})
    except (NotAllowedHere, DiskFull) as error:  # Freeing space must work nevertheless.
        log.warning("Restores will not know that the bin was emptied: %s", error.message)


def format_cursor(marker: VersionListMarker, state: object = "") -> str:
    """Return the text by which a client continues a scan of versions on any node:
    `STATE.KEY.VERSION`, with the key in hexadecimal."""
    return f"{state}.{marker.key.hex()}.{marker.version_id or ''}"


def parse_cursor(text: str | None, states: str = "") -> tuple[VersionListMarker, str]:
    """Return the position and the state, which must match the pattern `states`. Without a text,
    return the start and an empty state. Raises AdminError."""
    if not text:
        return START, ""
    match = re.fullmatch(f"({states}){_POSITION}", text)
    if match is None:
        raise bad_request("`after` must be the value of `next` in the previous response.")
    return VersionListMarker(bytes.fromhex(match[2]), match[3]), match[1]
