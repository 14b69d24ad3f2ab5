"""The access checks that depend on the stored object: its tags, its ACL and its existence."""

from __future__ import annotations

from collections.abc import Callable

from garage_lite.core.errors import KeyIsDeleted, NoSuchKey, NoSuchVersion
from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import Tags
from garage_lite.web.s3.auth.actions import versioned
from garage_lite.web.s3.auth.permissions import (
    action_of,
    denial,
    is_granted,
    may_copy,
    may_list_key,
    may_use_version,
)
from garage_lite.web.s3.handlers.get import marker_error
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.request import S3Request


async def check_object(context: S3Context, request: S3Request, tags: Tags | None = None) -> None:
    """Authorize a request against the version that it addresses, and set `checked_version`.

    `tags` are those in the request's body. Raises AccessDenied, or the error for a missing object.
    """
    version_id, action = request.query.get("versionId") or None, action_of(request)
    try:
        version = await context.objects.head(request.bucket.id, request.key, version_id)
    except (NoSuchKey, NoSuchVersion) as error:
        lists = action == GET_OBJECT and may_list_key(request, request.bucket)
        if not lists and not may_use_version(request, None, tags):
            raise denial(request, action) from None
        if isinstance(error, KeyIsDeleted):
            raise marker_error(error, request, named=version_id is not None) from None
        raise
    if not may_use_version(request, version, tags):
        raise denial(request, action)
    request.checked_version = version


async def source_check(
    context: S3Context, request: S3Request, bucket: Bucket, key: bytes, version_id: str | None
) -> Callable[[ObjectVersion], None] | None:
    """Authorize reading the source of a copy. Raises AccessDenied.

    Returns a check to repeat on the version that is copied, which may be a newer one.
    """
    action = versioned(GET_OBJECT, version_id)
    granted = is_granted(bucket, request.key_id, action)
    if bucket.policy.value is None:
        if granted:
            return None
        if not bucket.documents.entries:
            raise denial(request, action, bucket)

    def check(version: ObjectVersion | None) -> None:
        if not may_copy(request, bucket, key, version_id, version):
            raise denial(request, action, bucket)

    try:
        check(await context.objects.head(bucket.id, key, version_id))
    except (NoSuchKey, NoSuchVersion):
        check(None)
        if not granted and not may_list_key(request, bucket, key):
            raise denial(request, action, bucket) from None
    return check
