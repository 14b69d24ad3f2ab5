"""The operations that enable a bucket's Object Lock, and set its default and maximum retention."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.model.object_lock.configuration import (
    DefaultRetention,
    LockMode,
    default_retention,
)
from garage_lite.core.store.bucket_settings import MAX_RETENTION
from garage_lite.core.text.message import said
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import bucket_json, config_of, existing_bucket
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.operation import changes
lazy from garage_lite.web.admin.api.bucket_settings import (
    SetBucketMaxRetentionRequest,
    SetBucketObjectLockRequest,
)
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse


@changes(ops.SetBucketObjectLock, password=False)
async def set_object_lock(
    context: NodeContext, request: SetBucketObjectLockRequest
) -> GetBucketInfoResponse:
    bucket = existing_bucket(context, request["bucketId"])
    default, remove = None, request.get("removeDefaultRetention")
    if given := request.get("defaultRetention"):
        default = DefaultRetention(parse_mode(given["mode"]), given.get("days"), given.get("years"))
    if remove and default is not None:
        raise bad_request("Give either `defaultRetention` or `removeDefaultRetention`, not both.")
    if default is None and not remove:
        default = default_retention(bucket)
    await context.buckets.set_object_lock(bucket.id, default)
    return await bucket_json(context, bucket.id)


@changes(ops.SetBucketMaxRetention, password=False)
async def set_max_retention(
    context: NodeContext, request: SetBucketMaxRetentionRequest
) -> GetBucketInfoResponse:
    bucket = existing_bucket(context, request["bucketId"])
    days, remove = request.get("days"), bool(request.get("remove"))
    if remove == (days is not None):
        raise bad_request("Give either `days` or `remove`.")
    await config_of(context).set(bucket, MAX_RETENTION, days)
    return await bucket_json(context, bucket.id)


def parse_mode(text: str) -> LockMode:
    """Parse a retention mode in any case. Raises AdminError."""
    if text.upper() not in LockMode.__members__:
        raise bad_request(said(t"The mode must be GOVERNANCE or COMPLIANCE, not {text[:100]!r}."))
    return LockMode(text.upper())
