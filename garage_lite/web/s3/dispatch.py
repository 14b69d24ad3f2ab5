"""Routes, authenticates and authorizes a parsed request, then calls its handler.

The order of the steps prevents information leaks: identify the operation, verify the signature,
resolve the bucket, check the permission, and only then check whether the operation is implemented.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from garage_lite.core.errors import AccessDenied, KeyExpired, NoSuchBucket, Unavailable
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.compatibility import stored_key
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.actions import BEYOND_WRITE
from garage_lite.web.s3.auth.denials import NOT_SIGNED
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.permissions import (
    BITS,
    bind_variables,
    check_access,
    check_owner,
    hide_existence,
)
from garage_lite.web.s3.auth.sigv2 import (
    HEADER_PREFIX,
    is_presigned_v2,
    verify_header_v2,
    verify_presigned_v2,
)
from garage_lite.web.s3.auth.sigv4 import Verifier
from garage_lite.web.s3.body.aws_chunked import ChunkedDecoder, ChunkedVariant
from garage_lite.web.s3.body.chunk_signatures import SeedSignature
from garage_lite.web.s3.body.integrity import CHECKSUM_HEADERS, parse_declared_body
from garage_lite.web.s3.body.stream import RequestBody, Stream
from garage_lite.web.s3.handlers import (
    acl,
    buckets,
    copy,
    cors,
    get,
    listing,
    multipart,
    object_lock,
    post,
    put,
    settings,
    tagging,
    unconfigured,
)
from garage_lite.web.s3.handlers.long_keys import check_long_key
from garage_lite.web.s3.handlers.object_access import check_object
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.operations import (
    RequiredPermission,
    Scope,
    find_operation,
)
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import ANONYMOUS, VerifiedSignature
from garage_lite.web.s3.protocol.unsupported import (
    check_extensions,
    check_parameters,
    operation_error,
)
lazy from garage_lite.web.s3.auth.post_signature import verify_form

Handler = Callable[[S3Context, S3Request], Awaitable[HttpResponse]]

HANDLERS: Final[dict[str, Handler]] = {
    "AbortMultipartUpload": multipart.abort_multipart_upload,
    "CompleteMultipartUpload": multipart.complete_multipart_upload,
    "CopyObject": copy.copy_object,
    "CreateBucket": buckets.create_bucket,
    "CreateMultipartUpload": multipart.create_multipart_upload,
    "DeleteBucket": buckets.delete_bucket,
    "DeleteObject": put.delete_object,
    "DeleteObjectTagging": tagging.delete_object_tagging,
    "DeleteObjects": put.delete_objects,
    "GetBucketAcl": acl.get_bucket_acl,
    "GetBucketLocation": buckets.get_bucket_location,
    "GetBucketPolicy": settings.get_bucket_policy,
    "GetBucketPolicyStatus": settings.get_bucket_policy_status,
    "GetObject": get.get_object,
    "GetObjectAttributes": get.get_object_attributes,
    "GetObjectLegalHold": object_lock.get_legal_hold,
    "GetObjectRetention": object_lock.get_retention,
    "GetObjectAcl": acl.get_object_acl,
    "GetObjectTagging": tagging.get_object_tagging,
    "HeadBucket": buckets.head_bucket,
    "HeadObject": get.head_object,
    "ListBuckets": buckets.list_buckets,
    "ListMultipartUploads": multipart.list_multipart_uploads,
    "ListObjectVersions": listing.list_object_versions,
    "ListObjects": listing.list_objects,
    "ListObjectsV2": listing.list_objects_v2,
    "ListParts": multipart.list_parts,
    "PostObject": post.post_object,
    "PutBucketAcl": acl.put_bucket_acl,
    "PutBucketPolicy": settings.put_bucket_policy,
    "PutObject": put.put_object,
    "PutObjectLegalHold": object_lock.put_legal_hold,
    "PutObjectRetention": object_lock.put_retention,
    "PutObjectAcl": acl.put_object_acl,
    "PutObjectTagging": tagging.put_object_tagging,
    "UploadPart": multipart.upload_part,
    "UploadPartCopy": copy.upload_part_copy,
    **unconfigured.HANDLERS,
    **settings.HANDLERS,
}

_EXPECTED_OWNER: Final = "x-amz-expected-bucket-owner"
_WITH_BODY: Final = frozenset(["PUT", "POST"])
_CHANGES_SETTINGS: Final = frozenset(["PUT", "DELETE"])
_BUCKET_ROW_BYTES: Final = 512
_SETTING_BYTES_MAX: Final = 100_000
_SKIPS_CHECKSUM: Final = frozenset(["CompleteMultipartUpload"])
"""Operations whose x-amz-checksum-* headers do not describe the request body."""
_PRESIGNED: Final = ("X-Amz-Algorithm", "X-Amz-Signature", "X-Amz-Credential")
_IGNORED_IN_QUERY: Final = frozenset([*CHECKSUM_HEADERS, "x-amz-sdk-checksum-algorithm"])
"""Names that are ignored as query parameters of a presigned URL, as in S3. The signer does not know
the body yet, and SDKs put in the checksum of an empty body. Signed headers with these names do
apply."""


def dispatch_request(
    context: S3Context,
    verifier: Verifier,
    request: S3Request,
    stream: Stream,
    send_continue: Callable[[], None],
) -> Awaitable[HttpResponse]:
    """Return the response to a request. Raises S3Error and the core's errors.

    Before it reports that an access key or a bucket does not exist, the node checks whether it was
    just created on another node.
    """
    if request.method == "OPTIONS":
        return cors.preflight(context, request)
    if request.method == "POST" and post.is_form(request):
        return _dispatch_form(context, verifier, request, stream, send_continue)
    return _dispatch(context, verifier, request, stream, send_continue)


async def _dispatch_form(
    context: S3Context,
    verifier: Verifier,
    request: S3Request,
    stream: Stream,
    send_continue: Callable[[], None],
) -> HttpResponse:
    async with post.open_form(request, stream, send_continue):
        return await _dispatch(context, verifier, request, stream, send_continue)


async def _dispatch(
    context: S3Context,
    verifier: Verifier,
    request: S3Request,
    stream: Stream,
    send_continue: Callable[[], None],
) -> HttpResponse:
    catalog = context.catalog
    if not catalog.is_fresh:
        await catalog.ensure_fresh()
    try:
        authenticate(context, verifier, request)
    except (S3Error, NoSuchBucket) as error:
        if not _is_unknown(error):
            check_parameters(request)  # `mc watch` signs its repeated parameter out of order
            raise
        _check_layout(context)  # a wiped node has no keys until it has contacted its peers
        await catalog.fetch_latest()
        authenticate(context, verifier, request)
    _check_layout(context)
    request.normalize()
    if request.query or not request.is_ordinary:
        check_extensions(request)
    try:
        authorize(context, request)
    except NoSuchBucket:
        await catalog.fetch_latest()
        authorize(context, request)
    if len(request.key) > KEY_BYTES_MAX:
        await check_long_key(context.objects, request.bucket.id, request.key)
    operation = request.operation
    handler = HANDLERS.get(operation.name)
    if handler is None:
        raise operation_error(operation.name)
    if operation.permission is RequiredPermission.WRITE:
        settings.record_origin(request)
    if request.method in _CHANGES_SETTINGS and request.scope is Scope.BUCKET:
        context.buckets.admit_setting(_setting_bytes(request))
    body = None
    try:
        if request.access.checks_object:
            await check_object(context, RequestFacts(request))
        if request.method in _WITH_BODY and request.form is None:
            request.body = body = _body(request, stream, send_continue)
        return await handler(context, request)
    except Exception as error:
        if request.access.by_policy:
            hide_existence(request, error)
        raise
    finally:
        if body is not None:
            body.close()


def _setting_bytes(request: S3Request) -> int:
    """Return about how much a PUT or DELETE of a bucket or of its settings adds to the catalog."""
    if request.method == "DELETE":
        return 0
    length = request.headers.get("content-length", "")
    is_short = length.isascii() and length.isdigit() and len(length) <= 5
    return _BUCKET_ROW_BYTES + (int(length) if is_short else _SETTING_BYTES_MAX)


def _check_overrides(request: S3Request) -> None:
    """Reject response-* overrides, which only signed requests may use. Raises S3Error."""
    if any(name.startswith("response-") for name in request.query):
        raise S3Error(
            "InvalidRequest",
            "Request specific response headers cannot be used for anonymous GET requests.",
        )


def _check_layout(context: S3Context) -> None:
    """Raise Unavailable if no layout has been applied."""
    if not context.has_layout():
        raise Unavailable(
            "No layout has been applied yet. Give this node a role with `garage-lite layout "
            "assign` and `garage-lite layout apply`, or start it with --single-node."
        )


def _is_unknown(error: Exception) -> bool:
    return isinstance(error, NoSuchBucket) or (
        isinstance(error, S3Error) and error.code == "InvalidAccessKeyId"
    )


def authenticate(context: S3Context, verifier: Verifier, request: S3Request) -> None:
    """Identify the requester, who may be anonymous, and set `verified` and `operation`.

    Raises S3Error, AccessDenied, KeyExpired or NoSuchBucket.
    """
    now_us = context.clock.now_us()
    verified = verify_signature(verifier, request, now_us // 1_000_000)
    if verified is None:
        verified = _anonymous(context, request)
    else:
        context.key_uses[verified.key.id] = now_us, request.address
    request.verified = verified
    request.operation = find_operation(
        request.method, request.scope, request.query, request.headers
    )
    key = verified.key
    if key.expired(now_us // 1000):
        raise KeyExpired
    if key.account or key.policy.value is not None:
        request.identity = context.catalog.identity(key.id)


def _anonymous(context: S3Context, request: S3Request) -> VerifiedSignature:
    """Return the identity of an unsigned request. Raises NoSuchBucket, S3Error or AccessDenied."""
    configures = request.method == "PUT" and request.scope is Scope.BUCKET
    if request.bucket_name is not None and not configures:
        context.catalog.resolve(request.bucket_name)  # NoSuchBucket comes first, as in S3
    operation = find_operation(request.method, request.scope, request.query, request.headers)
    payload = request.header("x-amz-content-sha256") or ANONYMOUS.payload
    if operation.permission not in BITS or payload.startswith("STREAMING-AWS4-"):
        raise AccessDenied(NOT_SIGNED)
    return ANONYMOUS._replace(payload=payload)


def verify_signature(
    verifier: Verifier, request: S3Request, now_s: int
) -> VerifiedSignature | None:
    """Verify the request's signature. Return None if it is unsigned. Raises S3Error."""
    if request.form is not None:
        return verify_form(verifier, request.form.fields, now_s)
    query = request.query
    if query and any(name in query for name in _PRESIGNED):
        verified = verifier.verify_query(
            request.method, request.target, query, request.headers, now_s
        )
        request.hoist(exclude=_IGNORED_IN_QUERY)
        if request.method in _WITH_BODY:
            request.hoist_content_headers()
        return verified
    authorization = request.header("authorization")
    if query and is_presigned_v2(query) and not (authorization or "").startswith("AWS"):
        return verify_presigned_v2(verifier, request, now_s)
    if authorization is not None:
        if authorization.startswith(HEADER_PREFIX):
            return verify_header_v2(verifier, request, now_s)
        return verifier.verify_header(request.method, request.target, request.headers, now_s)
    return None


def authorize(context: S3Context, request: S3Request) -> None:
    """Authorize the request, and set `bucket` and `access`. Raises NoSuchBucket or AccessDenied."""
    right = request.operation.permission
    if request.scope is Scope.SERVICE:
        if right is not RequiredPermission.NONE:
            raise AccessDenied
        return
    if right is RequiredPermission.CREATE_BUCKET:
        return  # The handler decides, and reports an existing bucket to a key that may use it
    assert request.bucket_name is not None
    key_id = request.verified.key.id
    request.bucket = bucket = context.catalog.resolve(request.bucket_name, key_id)
    if request.key[:1] == b"/":
        request.key = stored_key(bucket, request.key)
    has_permission = (bucket.keys.get(key_id) or 0) & BITS[right] != 0
    # Without a policy, the permission includes all that a read and most writes imply.
    implies_more = (
        not request.is_ordinary
        and right is RequiredPermission.WRITE
        and (request.form is not None or not BEYOND_WRITE.isdisjoint(request.headers))
    )
    has_policy = bucket.policy.value is not None
    if not has_permission or has_policy or implies_more or request.identity is not None:
        if has_policy:
            bind_variables(context.catalog, request, bucket)
        request.access = access = check_access(request, has_permission=has_permission)
        if access.form_key is not None:
            request.key = access.form_key
        if access.listed_prefix is not None:
            request.query["prefix"] = access.listed_prefix
        if request.query and request.is_anonymous:
            _check_overrides(request)
        if implies_more and request.operation.name in acl.CREATES_OBJECT:
            acl.check_upload(request)
    if _EXPECTED_OWNER in request.headers:
        check_owner(request, request.bucket, _EXPECTED_OWNER)


def _body(request: S3Request, stream: Stream, send_continue: Callable[[], None]) -> RequestBody:
    headers = request.headers
    if request.operation.name in _SKIPS_CHECKSUM:
        headers = {name: headers[name] for name in headers if name not in CHECKSUM_HEADERS}
    return body_of(request.verified, headers, stream, send_continue)


def body_of(
    verified: VerifiedSignature,
    headers: Mapping[str, str],
    stream: Stream,
    send_continue: Callable[[], None],
) -> RequestBody:
    """Return the body reader for a request with a verified signature. Raises S3Error."""
    announced = parse_declared_body(headers, verified.payload)
    decoder = None
    if announced.form is not None:
        seed = None
        if announced.form is not ChunkedVariant.UNSIGNED_TRAILER:
            assert verified.signing_key is not None
            seed = SeedSignature(
                verified.signing_key, verified.timestamp, verified.scope, verified.signature
            )
        decoder = ChunkedDecoder(announced.form, announced.size, seed)
    return RequestBody(stream, announced, decoder, send_continue)
