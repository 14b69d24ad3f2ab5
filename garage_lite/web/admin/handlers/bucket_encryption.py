"""Operations on the default encryption (SSE-S3) of one bucket and of new buckets."""

from __future__ import annotations

from typing import Any

from garage_lite.core.store.bucket_settings import ENCRYPTION
from garage_lite.core.store.objects.sse_s3 import NEW_BUCKETS_SETTING, default_document
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.handlers.bucket_access import read_enabled
from garage_lite.web.admin.handlers.buckets import bucket_json, config_of, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads


@untyped_changes("SetBucketEncryption", password=False)
async def set_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    document = (ENCRYPTION.value(bucket) or default_document()) if read_enabled(fields) else None
    await config_of(context).set(bucket, ENCRYPTION, document)
    return await bucket_json(context, bucket.id)


@untyped_reads("GetNewBucketEncryption")
async def get_new_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    return {"enabled": bool(context.catalog.setting(NEW_BUCKETS_SETTING))}


@untyped_changes("SetNewBucketEncryption", password=False)
async def set_new_bucket_encryption(context: AdminContext, fields: AdminFields) -> Any:
    if enabled := read_enabled(fields):
        context.features.require_storable(Feature.ENCRYPTION)
    await context.settings.set(NEW_BUCKETS_SETTING, enabled or None)
    return {"enabled": enabled}
