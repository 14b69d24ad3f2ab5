"""Operations on a bucket's policy, public access block and object ownership."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.access.settings import Block, Ownership, has_object_acls
from garage_lite.core.store.bucket_settings import OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK
from garage_lite.core.store.share_links import ShareLinks
from garage_lite.web.admin.handlers.buckets import bucket_json, config_of, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads


@untyped_reads("GetBucketPolicy", "bucketId")
async def get_policy(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    fields.end()
    return {"policy": POLICY.value(bucket)}


@untyped_changes("SetBucketPolicy", password=False)
async def set_policy(context: AdminContext, fields: AdminFields) -> Any:
    bucket, text = existing_bucket(context, fields.text("bucketId")), fields.text("policy")
    fields.end()
    await config_of(context).set(bucket, POLICY, text)
    return await bucket_json(context, bucket.id)


@untyped_changes("DeleteBucketPolicy", password=False)
async def delete_policy(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    fields.end()
    await config_of(context).set(bucket, POLICY, None)
    return await bucket_json(context, bucket.id)


@untyped_changes("SetBucketPublicAccessBlock", password=False)
async def set_public_access_block(context: AdminContext, fields: AdminFields) -> Any:
    """Turn all four settings of the block on, or remove the block."""
    bucket = existing_bucket(context, fields.text("bucketId"))
    settings = sorted(map(str, Block)) if read_enabled(fields) else None
    await config_of(context).set(bucket, PUBLIC_ACCESS_BLOCK, settings)
    return await bucket_json(context, bucket.id)


@untyped_changes("SetBucketPublic", password=False)
async def set_public(context: AdminContext, fields: AdminFields) -> Any:
    bucket, enabled = existing_bucket(context, fields.text("bucketId")), read_enabled(fields)
    if enabled:
        await config_of(context).make_public(bucket)
    else:
        await config_of(context).make_private(bucket)
        links = ShareLinks(context.settings, context.catalog, context.facts.node)
        await links.revoke_all(bucket.id, context.clock.now_ms())
    return await bucket_json(context, bucket.id)


@untyped_changes("SetBucketObjectAcls", password=False)
async def set_object_acls(context: AdminContext, fields: AdminFields) -> Any:
    bucket, enabled = existing_bucket(context, fields.text("bucketId")), read_enabled(fields)
    if enabled != has_object_acls(bucket):
        await config_of(context).set(bucket, OWNERSHIP, Ownership.WRITER.value if enabled else None)
    return await bucket_json(context, bucket.id)


def read_enabled(fields: AdminFields) -> bool:
    given, enabled = fields.has("enabled"), fields.flag("enabled")
    fields.end()
    if not given:
        raise bad_request("the request is missing the field `enabled`")
    return enabled
