"""The response headers that announce the effect of a bucket's lifecycle rules."""

from __future__ import annotations

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import (
    LifecycleDocument,
    VersionSummary,
    expiry,
    rules_for,
    upload_expiry,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import from_attributes
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.headers import http_date


def expiration_headers(
    context: S3Context, bucket: Bucket, key: bytes, version: ObjectVersion
) -> list[tuple[str, str]]:
    """Return the x-amz-expiration header of a current version, if a rule applies to it."""
    document: LifecycleDocument | None = bucket.lifecycle.value
    if document is None:
        return []
    tags = from_attributes(version.attributes)
    seen = VersionSummary(version.size, version.mtime_ms, False, tags)
    due = expiry(rules_for(document, key), seen, context.calendar)
    if due is None:
        return []
    rule_id = due.rule_id.replace("\\", "\\\\").replace('"', '\\"')
    when = http_date(due.at_ms // 1000)
    return [("x-amz-expiration", f'expiry-date="{when}", rule-id="{rule_id}"')]


def abort_headers(
    context: S3Context, bucket: Bucket, key: bytes, started_ms: int
) -> list[tuple[str, str]]:
    """Return x-amz-abort-date and x-amz-abort-rule-id, if a rule will abort the upload."""
    due = upload_expiry(rules_for(bucket.lifecycle.value, key), started_ms, context.calendar)
    if due is None:
        return []
    return [
        ("x-amz-abort-date", http_date(due.at_ms // 1000)),
        ("x-amz-abort-rule-id", due.rule_id),
    ]
