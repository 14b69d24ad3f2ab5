"""The types of the Admin API operations on access keys."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.buckets import ApiBucketKeyPerm, PresetAccess
from garage_lite.web.admin.api.common import Count, DateTime


class ListKeysParameters(TypedDict, total=False):
    """The query of ListKeys and ListKeysInfo."""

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


class BucketNames(TypedDict):
    """A bucket's ID and a name to show for it."""

    bucketId: str
    """Bucket ID"""
    bucketName: str
    """A global alias of the bucket, or else the start of its ID"""


class KeyPreset(BucketNames, PresetAccess):
    """Garage Lite: the access that a preset gives this key."""


class KeyPolicyBucket(BucketNames):
    """Garage Lite: the access that a bucket's policy gives this key, apart from presets."""

    access: list[Literal["read", "list", "write", "read-settings", "change-settings"]]
    """Kinds of access; resources, conditions and Deny statements can narrow them"""


class IdentityBucket(BucketNames):
    """A bucket or folder in which a key has some right."""

    prefix: str
    """Empty for the whole bucket."""


class IdentityPolicy(TypedDict, total=False):
    """The identity policy of a key or an account, if it has one."""

    policy: str
    """Garage Lite: the identity policy."""
    unusedActions: list[str]
    """Garage Lite: the policy's actions that have no effect here."""


class KeyDetails(IdentityPolicy, total=False):
    """The facts that only some keys have, or that must be asked for."""

    warning: str
    """Only from ImportKey: why the credentials are easy to guess"""
    secretAccessKey: str | None
    """Secret access key, if it was requested"""
    account: str
    """Garage Lite: the account whose rights the key has."""
    disabled: bool
    """Garage Lite: its account is disabled."""
    identityBuckets: list[IdentityBucket]
    """Garage Lite: where its account or identity policy gives it a right."""
    presets: list[KeyPreset]
    """Garage Lite: what presets let this key do"""
    policyBuckets: list[KeyPolicyBucket]
    """Garage Lite: what other statements of bucket policies let this key do"""


class GetKeyInfoResponse(KeyDetails):
    """An access key and its permissions."""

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
    permissions: KeyPerm
    """Permissions that are not specific to a bucket"""
    buckets: list[KeyInfoBucketResponse]
    """Buckets for which the key has a permission or a local alias"""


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


class ExpirationChange(TypedDict, total=False):
    """When a key or a token expires."""

    expiration: DateTime | None
    """Expiration time"""
    neverExpires: bool | None
    """Remove the expiration time"""


class UpdateKeyRequestBody(ExpirationChange, total=False):
    """Key settings to apply."""

    name: str | None
    """Key name"""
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
    neverExpires: NotRequired[bool | None]
    """Garage Lite: the key does not expire, which is the default."""
    permanentDelete: NotRequired[bool | None]
    """Garage Lite: as in CreateKey."""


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


class GetKeyLastUseParameters(TypedDict):
    """The query of GetKeyLastUse."""

    id: str
    """Access key ID"""


class KeyUse(TypedDict):
    """A request with a valid signature of a key."""

    time: DateTime
    """When it arrived, by the clock of its node"""
    address: str | None
    """The client's IP address, `unix` for a Unix socket, or null if it is unknown"""
    node: str
    """ID of the node that received it"""


class KeyLastUse(TypedDict):
    """What the nodes have recorded about the use of a key."""

    lastUse: KeyUse | None
    """Null if no use is recorded. A node's record is lost with its metadata."""
    unansweredNodes: list[str]
    """IDs of the nodes that did not answer. The key may have been used later through them."""


class DeleteKeyParameters(TypedDict):
    """The query of DeleteKey."""

    id: str
    """Access key ID"""


class DeleteExpiredResponseInner(TypedDict):
    """A key or token that was deleted."""

    id: str
    """Its ID"""
    name: str
    """Its name"""


DeleteExpiredResponse = list[DeleteExpiredResponseInner]
"""The keys or tokens that were deleted."""
