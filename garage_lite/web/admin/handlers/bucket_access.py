"""Operations on a bucket's policy, public access block and object ownership."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.access.settings import Block, Ownership, has_object_acls
from garage_lite.core.store.access import BucketAccess
from garage_lite.core.store.share_links import ShareLinks
from garage_lite.web.admin.handlers.buckets import bucket_json, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import changes, reads


def _access(context: AdminContext) -> BucketAccess:
    return BucketAccess(context.buckets, context.catalog, context.features.require_storable)


@reads("GetBucketPolicy", "bucketId")
async def get_policy(context: AdminContext, fields: AdminFields) -> Any:
    document = existing_bucket(context, fields.text("bucketId")).policy.value
    fields.end()
    return {"policy": document and document["text"]}


@changes("SetBucketPolicy", password=False)
async def set_policy(context: AdminContext, fields: AdminFields) -> Any:
    bucket, text = existing_bucket(context, fields.text("bucketId")), fields.text("policy")
    fields.end()
    await _access(context).set_policy(bucket, text.encode())
    return await bucket_json(context, bucket.id)


@changes("DeleteBucketPolicy", password=False)
async def delete_policy(context: AdminContext, fields: AdminFields) -> Any:
    bucket = existing_bucket(context, fields.text("bucketId"))
    fields.end()
    await _access(context).set_policy(bucket, None)
    return await bucket_json(context, bucket.id)


@changes("SetBucketPublicAccessBlock", password=False)
async def set_public_access_block(context: AdminContext, fields: AdminFields) -> Any:
    """Turn all four settings of the block on, or remove the block."""
    bucket = existing_bucket(context, fields.text("bucketId"))
    settings = list(Block) if read_enabled(fields) else None
    await _access(context).set_public_access_block(bucket, settings)
    return await bucket_json(context, bucket.id)


@changes("SetBucketPublic", password=False)
async def set_public(context: AdminContext, fields: AdminFields) -> Any:
    bucket, enabled = existing_bucket(context, fields.text("bucketId")), read_enabled(fields)
    if enabled:
        await _access(context).make_public(bucket)
    else:
        await _access(context).make_private(bucket)
        settings = context.settings
        links = ShareLinks(settings, context.catalog, context.facts.node)
        await links.revoke_all(bucket.id, context.clock.now_ms())
    return await bucket_json(context, bucket.id)


@changes("SetBucketObjectAcls", password=False)
async def set_object_acls(context: AdminContext, fields: AdminFields) -> Any:
    bucket, enabled = existing_bucket(context, fields.text("bucketId")), read_enabled(fields)
    if enabled != has_object_acls(bucket):
        await _access(context).set_ownership(bucket, Ownership.WRITER if enabled else None)
    return await bucket_json(context, bucket.id)


def read_enabled(fields: AdminFields) -> bool:
    given, enabled = fields.has("enabled"), fields.flag("enabled")
    fields.end()
    if not given:
        raise bad_request("the request is missing the field `enabled`")
    return enabled
