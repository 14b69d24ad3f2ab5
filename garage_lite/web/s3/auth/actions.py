"""Maps S3 operations to the actions that a bucket policy names for them."""

from __future__ import annotations

from typing import Final

from garage_lite.web.s3.protocol.operations import OPERATIONS

_RENAMED: Final = {
    "GetObject": "HeadObject",
    "PutObject": "PostObject CopyObject CreateMultipartUpload UploadPart UploadPartCopy"
    " CompleteMultipartUpload",
    "DeleteObject": "DeleteObjects",
    "ListBucket": "HeadBucket ListObjects ListObjectsV2",
    "ListBucketVersions": "ListObjectVersions",
    "ListBucketMultipartUploads": "ListMultipartUploads",
    "ListMultipartUploadParts": "ListParts",
    "GetBucketCORS": "GetBucketCors",
    "PutBucketCORS": "PutBucketCors DeleteBucketCors",
    "PutBucketTagging": "DeleteBucketTagging",
    "GetBucketPublicAccessBlock": "GetPublicAccessBlock",
    "PutBucketPublicAccessBlock": "PutPublicAccessBlock DeletePublicAccessBlock",
    "PutBucketOwnershipControls": "DeleteBucketOwnershipControls",
    "GetLifecycleConfiguration": "GetBucketLifecycleConfiguration",
    "PutLifecycleConfiguration": "PutBucketLifecycleConfiguration DeleteBucketLifecycle",
    "GetEncryptionConfiguration": "GetBucketEncryption",
    "PutEncryptionConfiguration": "PutBucketEncryption DeleteBucketEncryption",
    "GetBucketObjectLockConfiguration": "GetObjectLockConfiguration",
    "PutBucketObjectLockConfiguration": "PutObjectLockConfiguration",
    "GetBucketNotification": "GetBucketNotificationConfiguration",
    "PutBucketNotification": "PutBucketNotificationConfiguration",
    "GetAccelerateConfiguration": "GetBucketAccelerateConfiguration",
    "GetReplicationConfiguration": "GetBucketReplication",
    **{
        f"Get{name}Configuration": f"GetBucket{name}Configuration ListBucket{name}Configurations"
        for name in ("Analytics", "IntelligentTiering", "Inventory", "Metrics")
    },
}
"""The operations of each action, other than the operation that has the action's own name."""

ACTIONS: Final = {name: f"s3:{name}" for name in OPERATIONS} | {
    name: f"s3:{action}" for action, names in _RENAMED.items() for name in names.split()
}
"""The action of each operation."""
VERSIONED: Final = {
    f"s3:{verb}Object{rest}": f"s3:{verb}ObjectVersion{rest}"
    for verb, subresources in (
        ("Get", ("", "Acl", "Attributes", "Tagging")),
        ("Put", ("Acl", "Tagging")),
        ("Delete", ("", "Tagging")),
    )
    for rest in subresources
}
"""The action that applies instead if the request names a version."""


def versioned(action: str, version_id: str | None) -> str:
    return VERSIONED.get(action, action) if version_id else action
