"""Getting, setting and deleting a bucket's policy, public access block and ownership controls."""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import BodyTooLarge
from garage_lite.core.limits import BUCKET_POLICY_BYTES_MAX, KIB
from garage_lite.core.model.access.parser import too_large
from garage_lite.core.model.access.settings import (
    OWNERSHIP,
    PUBLIC_ACCESS_BLOCK,
    Block,
    Ownership,
    policy_of,
)
from garage_lite.core.store.access import BucketAccess
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.config_xml import check_children, read_document, text, tree_xml
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_response

XML_BYTES_MAX: Final = 8 * KIB
_BLOCK_ROOT: Final = "PublicAccessBlockConfiguration"


def access_of(context: S3Context) -> BucketAccess:
    return BucketAccess(context.buckets, context.catalog, context.require_feature)


async def put_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    try:
        body = await request.body.read_all(BUCKET_POLICY_BYTES_MAX)
    except BodyTooLarge as error:
        raise too_large() from error
    await access_of(context).set_policy(request.bucket, body)
    return HttpResponse(204)


async def get_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    document = request.bucket.policy.value
    if document is None:
        raise _no_policy()
    return HttpResponse(200, [("Content-Type", "application/json")], document["text"].encode())


async def get_bucket_policy_status(context: S3Context, request: S3Request) -> HttpResponse:
    policy = policy_of(request.bucket)
    if policy is None:
        raise _no_policy()
    return xml_response("PolicyStatus", tree_xml({"IsPublic": policy.is_public}))


async def delete_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    await access_of(context).set_policy(request.bucket, None)
    return HttpResponse(204)


def _no_policy() -> S3Error:
    return S3Error("NoSuchBucketPolicy", "The bucket policy does not exist")


async def put_public_access_block(context: S3Context, request: S3Request) -> HttpResponse:
    root = await read_document(request, _BLOCK_ROOT, XML_BYTES_MAX)
    check_children(root, list(Block))
    values = {setting: text(root, setting) for setting in Block}
    given = {setting: value.lower() for setting, value in values.items() if value is not None}
    if not given or not {"true", "false"}.issuperset(given.values()):
        raise malformed_xml()
    settings = [setting for setting, value in given.items() if value == "true"]
    await access_of(context).set_public_access_block(request.bucket, settings)
    return HttpResponse()


async def get_public_access_block(context: S3Context, request: S3Request) -> HttpResponse:
    settings = request.bucket.documents.get(PUBLIC_ACCESS_BLOCK)
    if settings is None:
        raise S3Error(
            "NoSuchPublicAccessBlockConfiguration",
            "The public access block configuration was not found",
        )
    return xml_response(_BLOCK_ROOT, tree_xml({each.value: each in settings for each in Block}))


async def delete_public_access_block(context: S3Context, request: S3Request) -> HttpResponse:
    await access_of(context).set_public_access_block(request.bucket, None)
    return HttpResponse(204)


async def put_ownership_controls(context: S3Context, request: S3Request) -> HttpResponse:
    root = await read_document(request, "OwnershipControls", XML_BYTES_MAX)
    check_children(root, ["Rule"])
    rule = root.child("Rule")
    if rule is None:
        raise malformed_xml()
    check_children(rule, ["ObjectOwnership"])
    try:
        ownership = Ownership(text(rule, "ObjectOwnership") or "")
    except ValueError:
        raise malformed_xml() from None
    await access_of(context).set_ownership(request.bucket, ownership)
    return HttpResponse()


async def get_ownership_controls(context: S3Context, request: S3Request) -> HttpResponse:
    ownership = request.bucket.documents.get(OWNERSHIP)
    if ownership is None:
        raise S3Error(
            "OwnershipControlsNotFoundError", "The bucket ownership controls were not found"
        )
    return xml_response("OwnershipControls", tree_xml({"Rule": {"ObjectOwnership": ownership}}))


async def delete_ownership_controls(context: S3Context, request: S3Request) -> HttpResponse:
    await access_of(context).set_ownership(request.bucket, None)
    return HttpResponse(204)
