"""Operations on a bucket's policy, public access block and object ownership."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.model.access.settings import Block, Ownership, has_object_acls
from garage_lite.core.store.bucket_settings import OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import bucket_json, config_of, existing_bucket
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.core.store.share_links import ShareLinks
lazy from garage_lite.web.admin.api.bucket_settings import (
    BucketAccessSwitchRequest,
    DeleteBucketPolicyRequest,
    GetBucketPolicyParameters,
    GetBucketPolicyResponse,
    SetBucketPolicyRequest,
)
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse


@reads(ops.GetBucketPolicy)
async def get_policy(
    context: NodeContext, request: GetBucketPolicyParameters
) -> GetBucketPolicyResponse:
    bucket = existing_bucket(context, request["bucketId"])
    return {"policy": POLICY.value(bucket)}


@changes(ops.SetBucketPolicy, password=False)
async def set_policy(
    context: NodeContext, request: SetBucketPolicyRequest
) -> GetBucketInfoResponse:
    bucket, text = existing_bucket(context, request["bucketId"]), request["policy"]
    await config_of(context).set(bucket, POLICY, text)
    return await bucket_json(context, bucket.id)


@changes(ops.DeleteBucketPolicy, password=False)
async def delete_policy(
    context: NodeContext, request: DeleteBucketPolicyRequest
) -> GetBucketInfoResponse:
    bucket = existing_bucket(context, request["bucketId"])
    await config_of(context).set(bucket, POLICY, None)
    return await bucket_json(context, bucket.id)


@changes(ops.SetBucketPublicAccessBlock, password=False)
async def set_public_access_block(
    context: NodeContext, request: BucketAccessSwitchRequest
) -> GetBucketInfoResponse:
    """Turn all four settings of the block on, or remove the block."""
    bucket = existing_bucket(context, request["bucketId"])
    settings = sorted(map(str, Block)) if request["enabled"] else None
    await config_of(context).set(bucket, PUBLIC_ACCESS_BLOCK, settings)
    return await bucket_json(context, bucket.id)


@changes(ops.SetBucketPublic, password=False)
async def set_public(
    context: NodeContext, request: BucketAccessSwitchRequest
) -> GetBucketInfoResponse:
    bucket, enabled = existing_bucket(context, request["bucketId"]), request["enabled"]
    if enabled:
        await config_of(context).make_public(bucket)
    else:
        await config_of(context).make_private(bucket)
        links = ShareLinks(context.settings, context.catalog, context.facts.node)
        await links.revoke_all(bucket.id, context.clock.now_ms())
    return await bucket_json(context, bucket.id)


@changes(ops.SetBucketObjectAcls, password=False)
async def set_object_acls(
    context: NodeContext, request: BucketAccessSwitchRequest
) -> GetBucketInfoResponse:
    bucket, enabled = existing_bucket(context, request["bucketId"]), request["enabled"]
    if enabled != has_object_acls(bucket):
        await config_of(context).set(bucket, OWNERSHIP, Ownership.WRITER.value if enabled else None)
    return await bucket_json(context, bucket.id)
