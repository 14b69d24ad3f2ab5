"""The actions that a policy can name, spelled as in AWS."""

from __future__ import annotations

from typing import Final


def _actions(names: str) -> frozenset[str]:
    return frozenset(f"s3:{name}" for name in names.split())


GET_OBJECT: Final = "s3:GetObject"
PUT_OBJECT: Final = "s3:PutObject"
DELETE_OBJECT: Final = "s3:DeleteObject"
DELETE_VERSION: Final = "s3:DeleteObjectVersion"
LIST_VERSIONS: Final = "s3:ListBucketVersions"
LIST_BUCKET: Final = "s3:ListBucket"
GET_LOCATION: Final = "s3:GetBucketLocation"
CREATE_BUCKET: Final = "s3:CreateBucket"
LIST_ALL_BUCKETS: Final = "s3:ListAllMyBuckets"
"""Only an identity policy decides these two."""

ON_EXISTING_OBJECTS: Final = _actions(
    """
    GetObject GetObjectVersion GetObjectAttributes GetObjectVersionAttributes
    GetObjectAcl GetObjectVersionAcl PutObjectAcl PutObjectVersionAcl
    GetObjectTagging GetObjectVersionTagging PutObjectTagging PutObjectVersionTagging
    DeleteObjectTagging DeleteObjectVersionTagging
    """
)
"""Actions whose conditions can test the tags of the stored object."""
ON_OBJECTS: Final = ON_EXISTING_OBJECTS | _actions(
    """
    PutObject DeleteObject DeleteObjectVersion AbortMultipartUpload ListMultipartUploadParts
    GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold
    BypassGovernanceRetention RestoreObject GetObjectTorrent
    """
)
LISTINGS: Final = _actions("ListBucket ListBucketVersions ListBucketMultipartUploads")
ON_BUCKETS: Final = LISTINGS | _actions(
    """
    DeleteBucket GetBucketLocation GetBucketAcl PutBucketAcl GetBucketCORS PutBucketCORS
    GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus
    GetBucketPublicAccessBlock PutBucketPublicAccessBlock
    GetBucketOwnershipControls PutBucketOwnershipControls GetBucketTagging PutBucketTagging
    GetBucketVersioning PutBucketVersioning GetBucketWebsite PutBucketWebsite DeleteBucketWebsite
    GetLifecycleConfiguration PutLifecycleConfiguration
    GetEncryptionConfiguration PutEncryptionConfiguration
    GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration
    GetBucketNotification PutBucketNotification GetBucketLogging PutBucketLogging
    GetBucketRequestPayment PutBucketRequestPayment
    GetAccelerateConfiguration PutAccelerateConfiguration
    GetAnalyticsConfiguration PutAnalyticsConfiguration
    GetIntelligentTieringConfiguration PutIntelligentTieringConfiguration
    GetInventoryConfiguration PutInventoryConfiguration
    GetMetricsConfiguration PutMetricsConfiguration
    GetReplicationConfiguration PutReplicationConfiguration
    """
)
ALL: Final = ON_OBJECTS | ON_BUCKETS
WRITES: Final = frozenset(name for name in ALL if not name.startswith(("s3:Get", "s3:List")))
"""Actions that change an object or a setting."""
FOR_READERS: Final = LISTINGS | _actions(
    """
    GetBucketAcl GetBucketLocation GetBucketObjectLockConfiguration GetBucketVersioning
    GetObject GetObjectVersion GetObjectLegalHold GetObjectRetention ListMultipartUploadParts
    GetObjectTagging GetObjectVersionTagging GetObjectAcl GetObjectVersionAcl
    """
)
FOR_WRITERS: Final = _actions(
    """
    PutObject DeleteObject DeleteObjectVersion AbortMultipartUpload
    PutObjectTagging PutObjectVersionTagging DeleteObjectTagging DeleteObjectVersionTagging
    PutObjectAcl PutObjectVersionAcl
    """
)
DESTROY_HISTORY: Final = _actions(
    "DeleteObjectVersion PutBucketVersioning PutLifecycleConfiguration DeleteBucket"
)
"""The actions that remove old versions, or stop a bucket from keeping them."""
FOR_ADMINISTRATORS: Final = _actions(
    """
    PutBucketPolicy DeleteBucketPolicy PutBucketPublicAccessBlock PutBucketNotification
    PutBucketObjectLockConfiguration BypassGovernanceRetention PutObjectLegalHold PutObjectRetention
    """
)
"""What a member may not do even as a bucket's owner: lift the administrator's limits, use the
administrator's webhooks, or lock space that nobody can free."""
VERSIONED: Final = {
    f"s3:{verb}Object{rest}": f"s3:{verb}ObjectVersion{rest}"
    for verb, subresources in (
        ("Get", ("", "Acl", "Attributes", "Tagging")),
        ("Put", ("Acl", "Tagging")),
        ("Delete", ("", "Tagging")),
    )
    for rest in subresources
}
"""The action that applies instead if a request names a version."""
ALSO_DENIED: Final = {plain: frozenset([other]) for plain, other in VERSIONED.items()} | {
    LIST_BUCKET: LISTINGS
}
"""The actions that a Deny of an action also covers, because they reach the same data.

AWS keeps them apart, but there each must be granted. Here a key's permissions include them all."""
