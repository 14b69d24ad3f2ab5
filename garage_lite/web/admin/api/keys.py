"""The types of the Admin API operations on access keys."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.buckets import ApiBucketKeyPerm
from garage_lite.web.admin.api.common import Count, DateTime


class ListKeysParameters(TypedDict, total=False):
    """The query of ListKeys."""

    offset: str
    """ID of the first item to return"""
    limit: Count
    """Maximum number of items to return. By default, all are returned."""


class ListKeysResponseItem(TypedDict):
    """An access key."""

    id: str
    """Access key ID"""
    name: str
    """Key name"""
    created: NotRequired[DateTime | None]
    """Creation time"""
    expiration: NotRequired[DateTime | None]
    """Expiration time; null if it never expires"""
    expired: bool
    """Whether it has expired"""
    account: NotRequired[str]
    """Garage Lite: the account whose rights the key has."""


ListKeysResponse = list[ListKeysResponseItem]
"""The response of ListKeys."""


class ListKeysInfoParameters(TypedDict, total=False):
    """The query of ListKeysInfo."""

    offset: str
    """ID of the first item to return"""
    limit: Count
    """Maximum number of items to return. By default, all are returned."""


class KeyPerm(TypedDict, total=False):
    """Key permissions that are not specific to a bucket."""

    createBucket: bool
    """Create buckets through the S3 API"""


class KeyInfoBucketResponse(TypedDict):
    """A bucket, with the permissions and aliases of one key."""

    id: str
    """Bucket ID"""
    globalAliases: list[str]
    """Global aliases"""
    localAliases: list[str]
    """Aliases that are local to this key"""
    permissions: ApiBucketKeyPerm
    """The key's permissions on the bucket"""


class KeyPreset(TypedDict):
    """Garage Lite: the access that a preset gives this key."""

    bucketId: str
    """Bucket ID"""
    bucketName: str
    """A global alias of the bucket, or else the start of its ID"""
    access: Literal["read", "read-write", "vault"]
    """Kind of access"""
    prefix: str | None
    """The prefix, followed by * unless it ends in a slash; null for a vault"""
    permanentDelete: NotRequired[bool]
    """Garage Lite: present, and false, if writing does not include deleting versions
    permanently."""


class KeyPolicyBucket(TypedDict):
    """Garage Lite: the access that a bucket's policy gives this key, apart from presets."""

    bucketId: str
    """Bucket ID"""
    bucketName: str
    """A global alias of the bucket, or else the start of its ID"""
    access: list[Literal["read", "list", "write", "read-settings", "change-settings"]]
    """Kinds of access; resources, conditions and Deny statements can narrow them"""


class IdentityBucket(TypedDict):
    """A bucket or folder in which a key has some right."""

    bucketId: str
    """ID of the bucket."""
    bucketName: str
    """A name of the bucket."""
    prefix: str
    """Empty for the whole bucket."""


class GetKeyInfoResponse(TypedDict):
    """An access key and its permissions."""

    warning: NotRequired[str]
    """Only from ImportKey: why the credentials are easy to guess"""
    accessKeyId: str
    """Access key ID"""
    name: str
    """Key name"""
    created: NotRequired[DateTime | None]
    """Creation time"""
    expiration: NotRequired[DateTime | None]
    """Expiration time; null if it never expires"""
    expired: bool
    """Whether it has expired"""
    secretAccessKey: NotRequired[str | None]
    """Secret access key, if it was requested"""
    permissions: KeyPerm
    """Permissions that are not specific to a bucket"""
    buckets: list[KeyInfoBucketResponse]
    """Buckets for which the key has a permission or a local alias"""
    presets: NotRequired[list[KeyPreset] | None]
    """Garage Lite: what presets let this key do"""
    policyBuckets: NotRequired[list[KeyPolicyBucket] | None]
    """Garage Lite: what other statements of bucket policies let this key do"""
    account: NotRequired[str]
    """Garage Lite: the account whose rights the key has."""
    disabled: NotRequired[bool]
    """Garage Lite: its account is disabled."""
    policy: NotRequired[str]
    """Garage Lite: the identity policy."""
    unusedActions: NotRequired[list[str]]
    """Garage Lite: the policy's actions that have no effect here."""
    identityBuckets: NotRequired[list[IdentityBucket]]
    """Garage Lite: where its account or identity policy gives it a right."""


ListKeysInfoResponse = list[GetKeyInfoResponse]
"""The response of ListKeysInfo."""


class GetKeyInfoParameters(TypedDict, total=False):
    """The query of GetKeyInfo."""

    id: str
    """Access key ID"""
    search: str
    """ID, name or ID prefix; it must match exactly one item"""
    showSecretKey: bool
    """Include the secret access key"""


class UpdateKeyRequestBody(TypedDict, total=False):
    """Key settings to apply."""

    name: str | None
    """Key name"""
    expiration: DateTime | None
    """Expiration time"""
    neverExpires: bool | None
    """Remove the expiration time"""
    allow: KeyPerm | None
    """Permissions to grant"""
    deny: KeyPerm | None
    """Permissions to revoke"""
    account: str | None
    """Garage Lite: for a new key, the account whose rights it has."""
    policy: str | None
    """Garage Lite: the identity policy as JSON text. The empty text removes it."""
    permanentDelete: bool | None
    """Garage Lite: for a new key. With false, its identity policy denies deleting versions and
    buckets, and changing versioning and lifecycle rules."""


CreateKeyRequest = UpdateKeyRequestBody
"""The request body of CreateKey."""


CreateKeyResponse = GetKeyInfoResponse
"""The response of CreateKey."""


class ImportKeyRequest(TypedDict):
    """An existing key to import."""

    accessKeyId: str
    """Access key ID"""
    secretAccessKey: str
    """Secret access key"""
    name: NotRequired[str | None]
    """Key name"""
    account: NotRequired[str | None]
    """Garage Lite: for a new key, the account whose rights it has."""
    policy: NotRequired[str | None]
    """Garage Lite: the identity policy as JSON text. The empty text removes it."""
    expiration: NotRequired[DateTime | None]
    """Garage Lite: when the key expires."""


ImportKeyResponse = GetKeyInfoResponse
"""The response of ImportKey. It has a `warning` if the credentials are short."""


class UpdateKeyParameters(TypedDict):
    """The query of UpdateKey."""

    id: str
    """Access key ID"""
    body: NotRequired[UpdateKeyRequestBody]
    """The body of the request"""


UpdateKeyResponse = GetKeyInfoResponse
"""The response of UpdateKey."""


class DeleteKeyParameters(TypedDict):
    """The query of DeleteKey."""

    id: str
    """Access key ID"""


class DeleteExpiredResponseInner(TypedDict):
    """An entry of the list: the keys or tokens that were deleted."""

    id: str
    """Its ID"""
    name: str
    """Its name"""


DeleteExpiredResponse = list[DeleteExpiredResponseInner]
"""The keys or tokens that were deleted."""
