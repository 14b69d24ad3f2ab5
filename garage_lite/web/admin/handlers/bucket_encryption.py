"""Operations on the default encryption (SSE-S3) of one bucket and of new buckets."""

from __future__ import annotations

from typing import Any

from garage_lite.core.store.objects.sse_s3 import (
    DOCUMENT,
    NEW_BUCKETS_SETTING,
    default_document,
)
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.handlers.buckets import bucket_json, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import changes, reads


@changes("SetBucketEncryption", password=False)
async def set_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    document = None
    if _read_switch(context, fields, "enabled"):
        document = bucket.documents.get(DOCUMENT) or default_document()
    await context.buckets.set_documents(bucket.id, {DOCUMENT: document})
    return await bucket_json(context, bucket.id)


@reads("GetNewBucketEncryption")
async def get_new_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    return {"enabled": bool(context.catalog.setting(NEW_BUCKETS_SETTING))}


@changes("SetNewBucketEncryption", password=False)
async def set_new_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    enabled = _read_switch(context, fields, "enabled")
    settings = context.settings
    await settings.set(NEW_BUCKETS_SETTING, enabled or None)
    return {"enabled": enabled}


def _read_switch(context: AdminContext, fields: AdminFields, name: str) -> bool:
    """Read the last field of a request. Raises NotAllowedHere if it turns encryption on before
    every node supports it."""
    given, enabled = fields.has(name), fields.flag(name)
    fields.end()
    if not given:
        raise bad_request(f"the request is missing the field `{name}`")
    if enabled:
        context.features.require_storable(Feature.ENCRYPTION)
    return enabled
