"""The types of the Admin API operations on a bucket's policy, presets, encryption, versioning and
locks."""

from typing import Annotated, NotRequired, TypedDict

from garage_lite.web.admin.api.buckets import DefaultRetention, GetBucketInfoResponse
from garage_lite.web.admin.api.common import Count, Schema
from garage_lite.web.admin.api.keys import GetKeyInfoResponse


class GetBucketPolicyParameters(TypedDict):
    """The query of GetBucketPolicy."""

    bucketId: str
    """ID of the bucket"""


class GetBucketPolicyResponse(TypedDict):
    """A bucket's policy"""

    policy: str | None
    """The text of the policy, or null if there is none"""


class SetBucketPolicyRequest(TypedDict):
    """A bucket and its new policy"""

    bucketId: str
    """ID of the bucket"""
    policy: str
    """The text of the policy, at most 20 KiB"""


class DeleteBucketPolicyRequest(TypedDict):
    """The bucket whose policy is deleted"""

    bucketId: str
    """ID of the bucket"""


class BucketAccessSwitchRequest(TypedDict):
    """A bucket and the new state of one of its access settings"""

    bucketId: str
    """ID of the bucket"""
    enabled: bool
    """Whether the setting is on"""


class SetBucketEncryptionRequest(TypedDict):
    """A bucket and its default encryption"""

    bucketId: str
    """The id of the bucket"""
    enabled: bool
    """Whether new objects are encrypted with SSE-S3"""


class NewBucketEncryption(TypedDict):
    """The default encryption of buckets that are created later"""

    enabled: bool
    """Whether they encrypt new objects with SSE-S3"""


class SetBucketObjectLockRequest(TypedDict):
    """Garage Lite: a change of a bucket's Object Lock."""

    bucketId: str
    """Bucket ID"""
    defaultRetention: NotRequired[DefaultRetention | None]
    """New default retention; unchanged if absent"""
    removeDefaultRetention: NotRequired[bool | None]
    """Remove the default retention"""


SetBucketObjectLockResponse = GetBucketInfoResponse
"""The response of SetBucketObjectLock."""


class SetBucketMaxRetentionRequest(TypedDict):
    """Garage Lite: a change of a bucket's maximum retention."""

    bucketId: str
    """Bucket ID"""
    days: NotRequired[Count | None]
    """New maximum in days"""
    remove: NotRequired[bool | None]
    """Remove the maximum"""


SetBucketMaxRetentionResponse = GetBucketInfoResponse
"""The response of SetBucketMaxRetention."""


class AllowBucketKeyPrefixRequest(TypedDict):
    """Garage Lite: a prefix for a key, which loses its permissions on the whole bucket."""

    bucketId: str
    """Bucket ID"""
    accessKeyId: str
    """Access key ID"""
    prefix: str
    """A folder, or the start of a name followed by *"""
    write: NotRequired[bool | None]
    """Also allow writing and deleting"""
    permanentDelete: NotRequired[bool | None]
    """With false, write does not include deleting versions permanently."""


AllowBucketKeyPrefixResponse = GetBucketInfoResponse
"""The response of AllowBucketKeyPrefix."""


class RemoveBucketKeyPresetRequest(TypedDict):
    """Garage Lite: the presets to revoke."""

    bucketId: str
    """Bucket ID"""
    accessKeyId: str
    """Access key ID"""
    prefix: NotRequired[str | None]
    """Revoke only this prefix"""


RemoveBucketKeyPresetResponse = GetBucketInfoResponse
"""The response of RemoveBucketKeyPreset."""


class CreateVaultRequest(TypedDict):
    """Garage Lite: the settings of a vault."""

    globalAlias: str
    """Name of the bucket, which is created if it does not exist"""
    days: NotRequired[Annotated[Count, Schema(minimum=1)] | None]
    """Days to keep deleted and overwritten data; by default the bucket's default retention, or
    30"""
    mode: NotRequired[str | None]
    """GOVERNANCE or COMPLIANCE; by default the bucket's mode, or GOVERNANCE"""
    accessKeyId: NotRequired[str | None]
    """An existing key, which loses its permissions on the bucket; by default the vault's key, or a
    new one"""


class CreateVaultResponse(TypedDict):
    """Garage Lite: a vault and its key."""

    bucket: GetBucketInfoResponse
    """The bucket"""
    key: GetKeyInfoResponse
    """The key, with its secret only if this request created it"""


class GetBucketVersionUsageParameters(TypedDict):
    """The query of GetBucketVersionUsage."""

    bucketId: str
    """The bucket's id"""
    prefix: NotRequired[str]
    """Counts only the keys that begin with this text"""
    after: NotRequired[str]
    """The value of `next` in the previous response"""


class BucketVersionUsage(TypedDict):
    """The versions in one part of a bucket"""

    currentObjects: Count
    """Current versions that have data"""
    oldVersions: Count
    """Noncurrent versions that have data"""
    oldBytes: Count
    """Their total size"""
    deleteMarkers: Count
    """Delete markers"""
    deletedFiles: Count
    """The files in the bin. Their last versions are among `oldVersions`"""
    deletedBytes: Count
    """The total size of those versions"""
    next: str | None
    """The value of `after` for the next request, or null at the end of the bucket"""


class GetBucketUploadUsageParameters(TypedDict):
    """The query of GetBucketUploadUsage."""

    bucketId: str
    """The bucket's id"""
    after: NotRequired[str]
    """The value of `next` in the previous response"""


class BucketUploadUsage(TypedDict):
    """The old unfinished uploads in one part of a bucket"""

    oldUploads: Count
    """Multipart uploads for which nothing has arrived for seven days"""
    oldUploadBytes: Count
    """The total size of their parts"""
    next: str | None
    """The value of `after` for the next request, or null at the end of the bucket"""


class EmptyBucketRequest(TypedDict):
    """The bucket to empty, and where to continue"""

    bucketId: str
    """The bucket's id"""
    after: NotRequired[str | None]
    """The value of `next` in the previous response"""


class KeptVersion(TypedDict):
    """A version that could not be deleted"""

    key: str
    """The object's key"""
    versionId: str
    """The version's id"""
    reason: str
    """Why it was kept"""


class EmptyBucketResponse(TypedDict):
    """What one request deleted and what it had to keep"""

    versions: Count
    """Deleted versions that had data"""
    bytes: Count
    """Their total size"""
    deleteMarkers: Count
    """Removed delete markers"""
    uploads: Count
    """Aborted multipart uploads"""
    kept: Count
    """Versions that are locked, or whose object was written or deleted after the first request"""
    keptBytes: Count
    """Their total size"""
    keptExamples: list[KeptVersion]
    """Up to 10 of the kept versions"""
    next: str | None
    """The value of `after` for the next request, or null at the end of the bucket"""
    empty: bool
    """Whether the end was reached and no version, marker or upload remains"""
