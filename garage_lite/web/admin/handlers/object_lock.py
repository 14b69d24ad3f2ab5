"""The operations that enable a bucket's Object Lock, and set its default and maximum retention."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.object_lock.configuration import (
    DefaultRetention,
    LockMode,
    default_retention,
)
from garage_lite.core.store.bucket_settings import MAX_RETENTION
from garage_lite.web.admin.handlers.buckets import bucket_json, config_of, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import untyped_changes


@untyped_changes("SetBucketObjectLock", password=False)
async def set_object_lock(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    default = fields.inner("defaultRetention", _read_retention)
    remove = fields.flag("removeDefaultRetention")
    fields.end()
    if remove and default is not None:
        raise bad_request("Give either `defaultRetention` or `removeDefaultRetention`, not both.")
    if default is None and not remove:
        default = default_retention(bucket)
    await context.buckets.set_object_lock(bucket.id, default)
    return await bucket_json(context, bucket.id)


@untyped_changes("SetBucketMaxRetention", password=False)
async def set_max_retention(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    days, remove = fields.optional_number("days"), fields.flag("remove")
    fields.end()
    if remove == (days is not None):
        raise bad_request("Give either `days` or `remove`.")
    await config_of(context).set(bucket, MAX_RETENTION, days)
    return await bucket_json(context, bucket.id)


def _read_retention(fields: AdminFields) -> DefaultRetention:
    mode = parse_mode(fields.text("mode"))
    days, years = fields.optional_number("days"), fields.optional_number("years")
    fields.end()
    return DefaultRetention(mode, days, years)


def parse_mode(text: str) -> LockMode:
    """Parse a retention mode in any case. Raises AdminError."""
    if text.upper() not in LockMode.__members__:
        raise bad_request(f"The mode must be GOVERNANCE or COMPLIANCE, not {text[:100]!r}.")
    return LockMode(text.upper())
