"""Checks of an access key's permissions on a bucket."""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import S3Request

BITS: Final = {
    RequiredPermission.READ: int(Permission.READ),
    RequiredPermission.WRITE: int(Permission.WRITE),
    RequiredPermission.OWNER: int(Permission.OWNER),
}
"""Plain integers, because combining flags creates a Flag, which costs more than the rest of a
check."""

_READ_ACTIONS: Final = frozenset(["s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket"])
_READ_ACTIONS_OF_LOCKS: Final = frozenset(["s3:GetObjectRetention", "s3:GetObjectLegalHold"])
_WRITE_ACTIONS: Final = frozenset(["s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"])


def is_allowed(request: S3Request, action: str, key: bytes) -> bool:
    """Return whether the requester may perform `action`, as AWS names it, on an object key."""
    if action in _READ_ACTIONS or action in _READ_ACTIONS_OF_LOCKS:
        needed = Permission.READ
    elif action in _WRITE_ACTIONS or action == "s3:PutObjectRetention":
        needed = Permission.WRITE
    else:
        needed = Permission.OWNER
    return bool(request.bucket.permissions_of(request.verified.key.id) & needed)


def check_permission(request: S3Request, bucket: Bucket, permission: RequiredPermission) -> None:
    """Raise AccessDenied unless the request's key has the permission on the bucket."""
    if not (bucket.keys.get(request.verified.key.id) or 0) & BITS[permission]:
        raise AccessDenied(
            f"Access Denied. This key has no {permission.value} right on the bucket."
        )


def check_owner(request: S3Request, bucket: Bucket, header: str) -> None:
    """Check an expected-owner header, which must be the id of a key with the owner permission.

    Raises AccessDenied.
    """
    expected = request.header(header)
    if expected is not None and not bucket.permissions_of(expected) & Permission.OWNER:
        raise AccessDenied("Access Denied. The bucket has another owner than expected.")
