"""The types of the Admin API operations on buckets, their aliases and their permissions."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import UNCHECKED, Count, DateTime, Schema


class ListBucketsParameters(TypedDict, total=False):
    """The query of ListBuckets and ListBucketsInfo."""

    offset: str
    """ID of the first item to return"""
    limit: Count
    """Maximum number of items to return. By default, all are returned."""


class BucketLocalAlias(TypedDict):
    """A bucket alias that is local to one key."""

    accessKeyId: str
    """Access key ID"""
    alias: str
    """Alias"""


class ListBucketsResponseItem(TypedDict):
    """A bucket."""

    id: str
    """Bucket ID"""
    created: DateTime
    """Creation time"""
    globalAliases: list[str]
    """Global aliases"""
    localAliases: list[BucketLocalAlias]
    """Aliases that are local to one key"""


ListBucketsResponse = list[ListBucketsResponseItem]
"""The response of ListBuckets."""


class WebsiteCondition(TypedDict, total=False):
    """The condition of a redirect rule."""

    KeyPrefixEquals: str | None
    """Match keys with this prefix"""
    HttpErrorCodeReturnedEquals: Count | None
    """Match requests that would fail with this HTTP status"""


class WebsiteRedirect(TypedDict, total=False):
    """The target of a redirect."""

    HostName: str | None
    """Host name"""
    Protocol: str | None
    """`http` or `https`"""
    HttpRedirectCode: Count | None
    """HTTP status of the redirect"""
    ReplaceKeyPrefixWith: str | None
    """Replacement for the matched prefix"""
    ReplaceKeyWith: str | None
    """Replacement for the whole key"""


class WebsiteRoutingRule(TypedDict):
    """A redirect rule."""

    Condition: NotRequired[WebsiteCondition | None]
    """Requests to which the rule applies; null for all"""
    Redirect: WebsiteRedirect
    """Redirect target"""


class WebsiteRedirectAll(TypedDict):
    """Garage Lite: the target to which all requests are redirected."""

    HostName: str
    """Host name"""
    Protocol: NotRequired[str | None]
    """`http` or `https`"""


class GetBucketInfoWebsiteResponse(TypedDict):
    """The website configuration of a bucket."""

    indexDocument: str
    """Object that is served for a directory"""
    errorDocument: NotRequired[str | None]
    """Object that is served when a page is not found"""
    routingRules: NotRequired[list[WebsiteRoutingRule]]
    """Redirect rules"""
    singlePage: NotRequired[bool]
    """Garage Lite: present if a rule serves the index document for every missing page"""
    redirectAllRequestsTo: NotRequired[WebsiteRedirectAll]
    """Garage Lite: host to which all requests are redirected"""


class CorsRule(TypedDict):
    """A CORS rule, with the element names of S3."""

    ID: NotRequired[str | None]
    """Rule name"""
    AllowedOrigin: list[str]
    """Allowed origins, each with at most one `*`"""
    AllowedMethod: list[str]
    """Allowed HTTP methods"""
    AllowedHeader: NotRequired[list[str] | None]
    """Allowed request headers"""
    ExposeHeader: NotRequired[list[str] | None]
    """Response headers that scripts may read"""
    MaxAgeSeconds: NotRequired[Count | None]
    """How long a browser may cache the preflight response, in seconds"""


class LifecycleTag(TypedDict):
    """Garage Lite: a tag that an object must have."""

    Key: str
    """Tag key"""
    Value: str
    """Tag value"""


class LifecycleFilter(TypedDict, total=False):
    """The objects to which a lifecycle rule applies."""

    And: LifecycleFilter | None
    """Conditions that must all hold"""
    Prefix: str | None
    """Key prefix"""
    ObjectSizeGreaterThan: Count | None
    """Match objects larger than this many bytes"""
    ObjectSizeLessThan: Count | None
    """Match objects smaller than this many bytes"""
    Tag: list[LifecycleTag] | None
    """Garage Lite: match objects that have all these tags"""


class LifecycleExpiration(TypedDict, total=False):
    """When objects expire."""

    Days: Count | None
    """Days after the object was written"""
    Date: str | None
    """Expiration date"""
    ExpiredObjectDeleteMarker: bool | None
    """Remove delete markers that have no older versions"""


class LifecycleNoncurrent(TypedDict):
    """When noncurrent versions expire."""

    NoncurrentDays: Count
    """Days after the version became noncurrent"""
    NewerNoncurrentVersions: NotRequired[Count | None]
    """Number of the newest noncurrent versions to keep"""


class LifecycleAbort(TypedDict):
    """When incomplete multipart uploads are aborted."""

    DaysAfterInitiation: Count
    """Days after the upload was started"""


class LifecycleRule(TypedDict):
    """A lifecycle rule, with the element names of S3."""

    ID: NotRequired[str | None]
    """Rule name"""
    Status: str
    """`Enabled` or `Disabled`"""
    Prefix: NotRequired[str | None]
    """Key prefix; the legacy form of `Filter`"""
    Filter: NotRequired[LifecycleFilter | None]
    """Objects to which the rule applies"""
    Expiration: NotRequired[LifecycleExpiration | None]
    """When objects expire"""
    NoncurrentVersionExpiration: NotRequired[LifecycleNoncurrent | None]
    """When noncurrent versions expire"""
    AbortIncompleteMultipartUpload: NotRequired[LifecycleAbort | None]
    """When incomplete multipart uploads are aborted"""


class PublicAccess(TypedDict):
    """Access that is granted to everyone, with or without a key, as patterns with `*` and `?`.
    Conditions and Deny statements can narrow it."""

    read: list[str]
    """Object keys that anyone may read"""
    list: list[str]
    """Prefixes that anyone may list"""
    write: NotRequired[list[str]]
    """Object keys that anyone may write or delete. Absent if there are none"""


class GetBucketInfoResponseShareLinks(TypedDict):
    """Garage Lite: the share links that are neither expired nor revoked."""

    count: int
    """Number of links"""
    until: DateTime
    """When the last one expires"""


class ApiBucketKeyPerm(TypedDict, total=False):
    """The permissions of a key on a bucket."""

    read: bool
    """Read objects"""
    write: bool
    """Write and delete objects"""
    owner: bool
    """Change the bucket's settings and delete the bucket"""
    permanentDelete: bool
    """Garage Lite: goes with write, and is true if absent. With false, writing does not include
    deleting versions permanently."""


class GetBucketInfoKey(TypedDict):
    """A key that has a permission or a local alias for a bucket."""

    accessKeyId: str
    """Access key ID"""
    name: str
    """Key name"""
    permissions: ApiBucketKeyPerm
    """The key's permissions on the bucket"""
    bucketLocalAliases: list[str]
    """The key's local aliases for the bucket"""


class ApiBucketQuotas(TypedDict, total=False):
    """The quotas of a bucket; null means no limit."""

    maxSize: Count | None
    """Maximum total size in bytes"""
    maxObjects: Count | None
    """Maximum number of objects"""


class DefaultRetention(TypedDict):
    """Garage Lite: the retention of new versions. It has either days or years."""

    mode: Annotated[str, Schema(enum=["GOVERNANCE", "COMPLIANCE"])]
    """Retention mode. COMPLIANCE cannot be undone for the versions that it locks."""
    days: NotRequired[Annotated[Count, Schema(minimum=1)] | None]
    """Period in days"""
    years: NotRequired[Annotated[Count, Schema(minimum=1)] | None]
    """Period in years"""


class ObjectLock(TypedDict):
    """Garage Lite: the Object Lock of a bucket."""

    defaultRetention: DefaultRetention | None
    """Default retention, if any"""


class PresetAccess(TypedDict):
    """Garage Lite: what a preset allows, and where."""

    access: Literal["read", "read-write", "vault"]
    """Kind of access"""
    permanentDelete: NotRequired[bool]
    """Garage Lite: present, and false, if writing does not include deleting versions
    permanently."""
    prefix: str | None
    """The prefix, followed by * unless it ends in a slash; null for a vault"""


class PresetKey(PresetAccess):
    """Garage Lite: the access that a preset gives a key."""

    accessKeyId: str
    """Access key ID"""
    name: str
    """Name of the key"""


class PolicyKey(TypedDict):
    """Garage Lite: the access that the bucket policy gives a key, apart from presets."""

    accessKeyId: str
    """Access key ID"""
    name: str
    """Name of the key"""
    access: list[Literal["read", "list", "write", "read-settings", "change-settings"]]
    """Kinds of access; resources, conditions and Deny statements can narrow them"""


class FormerVaultPeriod(TypedDict):
    """Garage Lite: an earlier period of a vault in compliance mode that is still in force."""

    days: int
    """Length of the period"""
    until: str
    """Earliest time at which it ends"""


class GetBucketInfoResponseWebsiteConflictsInner(TypedDict):
    """Garage Lite: a host name that leads to this website but belongs to another bucket or to a
    node."""

    host: str
    """The host name"""
    alias: str
    """The alias of this bucket that leads to the host"""
    heldBy: str | None
    """The alias of the bucket that has the host; null for a node's own name"""


class BucketAccount(TypedDict):
    """A member who has some right in a bucket."""

    name: str
    """The account's name, in any letter case."""
    folders: list[str]
    """The empty name is the whole bucket."""


class NamedKey(TypedDict):
    """An access key."""

    accessKeyId: str
    """ID of the key."""
    name: str
    """Name of the key."""


class GetBucketInfoResponseAccountQuota(TypedDict):
    """Garage Lite: the quota of an account, if the bucket counts against one."""

    account: str
    """The account's name."""
    maxSize: int
    """The total bytes of all buckets under this quota."""


class BucketSettings(TypedDict):
    """The settings that come from the table in core/store/bucket_settings.py."""

    encryption: NotRequired[str]
    """Garage Lite: `AES256` if new objects are encrypted by default (SSE-S3); otherwise absent"""
    websiteConfig: NotRequired[GetBucketInfoWebsiteResponse | None]
    """Website configuration"""
    websiteCacheSeconds: NotRequired[Annotated[Count, Schema(maximum=86400)]]
    """How long a cluster node may answer website requests from its cache, for missing keys and for
    objects whose Cache-Control gives no lifetime. 0 removes the setting. A Garage Lite
    extension."""
    quotas: ApiBucketQuotas
    """Bucket quotas"""
    corsRules: NotRequired[list[CorsRule] | None]
    """CORS rules"""
    lifecycleRules: NotRequired[list[LifecycleRule] | None]
    """Lifecycle rules"""
    publicAccessBlock: NotRequired[list[str]]
    """Garage Lite: the settings of the public access block that are on"""
    objectOwnership: NotRequired[
        Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]
    ]
    """Garage Lite: the ownership controls, if set"""
    maxRetentionDays: NotRequired[int]
    """Garage Lite: the longest retention that access keys may set; a vault without it is limited to
    its default retention"""
    ignoreLeadingSlash: NotRequired[bool]
    """Whether S3 requests ignore slashes at the start of an object key. A Garage Lite extension."""
    anonymousPolicy: NotRequired[bool]
    """Whether the bucket policy, apart from presets, applies only to anonymous requests. A change
    also needs the scope SetBucketPolicy. A Garage Lite extension."""


class BucketDetails(TypedDict, total=False):
    """The facts that only some buckets have."""

    websiteUrls: list[str]
    """Garage Lite: the website's working addresses under the node's domain"""
    websiteConflicts: list[GetBucketInfoResponseWebsiteConflictsInner]
    """Garage Lite: the host names that lead to this website but belong to another bucket or to a
    node. Absent if there are none."""
    versioning: str
    """Garage Lite: `Enabled` or `Suspended`; absent if versioning was never enabled"""
    accountQuota: GetBucketInfoResponseAccountQuota
    """Garage Lite: the quota of an account, if the bucket counts against one."""
    publicAccess: PublicAccess
    """Garage Lite: public access to the bucket"""
    accounts: list[BucketAccount]
    """Garage Lite, in GetBucketInfo only: the members with a right here."""
    identityKeys: list[NamedKey]
    """Garage Lite, in GetBucketInfo only: the keys whose identity policy gives them a right
    here."""


class BucketRoutes(TypedDict, total=False):
    """The routes by which a bucket is public."""

    publicRoutes: list[str]
    """Garage Lite: the routes by which the bucket is public: `policy`, `network`, `acl`,
    `objectAcls`, `website` or `shareLinks`. Absent if it is private"""
    blockedRoutes: list[str]
    """Garage Lite: the routes that would be open without the public access block. Absent if there
    are none"""
    shareLinks: GetBucketInfoResponseShareLinks
    """Garage Lite: the share links that are neither expired nor revoked. Absent if there are
    none"""


class BucketProtection(TypedDict, total=False):
    """A bucket's locks, and the keys in its policy."""

    objectLock: ObjectLock
    """Garage Lite: present if Object Lock is enabled"""
    vault: bool
    """Garage Lite: true if the default retention starts when a version is deleted or overwritten"""
    formerVaultPeriods: list[FormerVaultPeriod]
    """Garage Lite: earlier periods of the vault that are still in force"""
    policyKeys: list[PolicyKey]
    """Garage Lite: keys that other statements of the policy give access"""
    presetKeys: list[PresetKey]
    """Garage Lite: keys that get their permissions from a preset"""


class GetBucketInfoResponse(BucketSettings, BucketDetails, BucketRoutes, BucketProtection):
    """A bucket with its settings and usage."""

    id: str
    """Bucket ID"""
    created: DateTime
    """Creation time"""
    globalAliases: list[str]
    """Global aliases"""
    websiteAccess: bool
    """Whether the bucket is served as a website"""
    keys: list[GetBucketInfoKey]
    """Keys that have a permission or a local alias for the bucket"""
    objects: Count
    """Number of objects"""
    bytes: Count
    """Total size of the objects in bytes"""
    unfinishedUploads: Count
    """Number of unfinished uploads, multipart or not"""
    unfinishedMultipartUploads: Count
    """Number of unfinished multipart uploads"""
    unfinishedMultipartUploadParts: Count
    """Number of parts in unfinished multipart uploads"""
    unfinishedMultipartUploadBytes: Count
    """Total size of those parts in bytes"""


ListBucketsInfoResponse = list[GetBucketInfoResponse]
"""The response of ListBucketsInfo."""


class GetBucketInfoParameters(TypedDict, total=False):
    """The query of GetBucketInfo."""

    id: str
    """Bucket ID"""
    globalAlias: str
    """Global alias of the bucket"""
    search: str
    """ID, name or ID prefix; it must match exactly one item"""


class CreateBucketLocalAlias(TypedDict):
    """A bucket alias that is local to one key."""

    accessKeyId: str
    """Access key ID"""
    alias: str
    """Alias"""
    allow: NotRequired[ApiBucketKeyPerm | None]
    """Permissions to grant to the key"""


class CreateBucketRequest(TypedDict, total=False):
    """The aliases of a new bucket. Both are optional."""

    globalAlias: str | None
    """Global alias"""
    localAlias: CreateBucketLocalAlias | None
    """Alias that is local to one key"""
    withBin: bool | None
    """Garage Lite: enable versioning, and keep old versions for 30 days"""


CreateBucketResponse = GetBucketInfoResponse
"""The response of CreateBucket."""


class UpdateBucketWebsiteAccess(TypedDict):
    """The website configuration to apply to a bucket."""

    enabled: NotRequired[bool]
    """Whether the bucket is served as a website; false if omitted"""
    indexDocument: NotRequired[str | None]
    """Object that is served for a directory"""
    errorDocument: NotRequired[str | None]
    """Object that is served when a page is not found"""
    routingRules: NotRequired[list[WebsiteRoutingRule] | None]
    """Redirect rules; unchanged if omitted"""
    singlePage: NotRequired[bool | None]
    """Garage Lite: serve the index document for every missing page; unchanged if omitted"""
    redirectAllRequestsTo: NotRequired[WebsiteRedirectAll | None]
    """Garage Lite: redirect all requests, in place of the other settings"""


# The unchecked members go to the parsers and checks that S3 requests and imports use too.
class UpdateBucketRequestBody(TypedDict, total=False):
    """Bucket settings to apply. Omitted settings are unchanged."""

    websiteAccess: UpdateBucketWebsiteAccess | None
    """Website configuration"""
    quotas: ApiBucketQuotas | None
    """Replaces both quotas; an omitted quota is removed"""
    anonymousPolicy: Annotated[bool, UNCHECKED]
    """Whether the bucket policy, apart from presets, applies only to anonymous requests. A change
    also needs the scope SetBucketPolicy. A Garage Lite extension."""
    websiteCacheSeconds: Annotated[Count, Schema(maximum=86400), UNCHECKED]
    """How long a cluster node may answer website requests from its cache, for missing keys and for
    objects whose Cache-Control gives no lifetime. 0 removes the setting. A Garage Lite
    extension."""
    ignoreLeadingSlash: Annotated[bool, UNCHECKED]
    """Whether S3 requests ignore slashes at the start of an object key. A Garage Lite extension."""
    corsRules: list[Annotated[CorsRule, UNCHECKED]] | None
    """Replaces all CORS rules; an empty list removes them"""
    lifecycleRules: list[Annotated[LifecycleRule, UNCHECKED]] | None
    """Replaces all lifecycle rules; an empty list removes them"""


class UpdateBucketParameters(TypedDict):
    """The query of UpdateBucket."""

    id: str
    """Bucket ID"""
    body: NotRequired[UpdateBucketRequestBody]
    """The body of the request"""


UpdateBucketResponse = GetBucketInfoResponse
"""The response of UpdateBucket."""


class DeleteBucketParameters(TypedDict):
    """The query of DeleteBucket."""

    id: str
    """Bucket ID"""


class CleanupIncompleteUploadsRequest(TypedDict):
    """The uploads to abort."""

    bucketId: str
    """Bucket ID"""
    olderThanSecs: Count
    """Minimum age of the uploads in seconds"""


class CleanupIncompleteUploadsResponse(TypedDict):
    """The result of the cleanup."""

    uploadsDeleted: Count
    """Number of aborted uploads"""


class BucketKeyPermChangeRequest(TypedDict):
    """Permissions to grant or revoke."""

    bucketId: str
    """Bucket ID"""
    accessKeyId: str
    """Access key ID"""
    permissions: ApiBucketKeyPerm
    """Permissions; only those set to true are changed"""


AllowBucketKeyRequest = BucketKeyPermChangeRequest
"""The request body of AllowBucketKey."""


AllowBucketKeyResponse = GetBucketInfoResponse
"""The response of AllowBucketKey."""


DenyBucketKeyRequest = BucketKeyPermChangeRequest
"""The request body of DenyBucketKey."""


DenyBucketKeyResponse = GetBucketInfoResponse
"""The response of DenyBucketKey."""


class BucketAliasRequest(TypedDict):
    """A bucket alias: either `globalAlias`, or `localAlias` with `accessKeyId`."""

    bucketId: str
    """Bucket ID"""
    globalAlias: NotRequired[str | None]
    """Global alias"""
    localAlias: NotRequired[str | None]
    """Alias that is local to one key"""
    accessKeyId: NotRequired[str | None]
    """ID of the key that owns the local alias"""


AddBucketAliasResponse = GetBucketInfoResponse
"""The response of AddBucketAlias."""


RemoveBucketAliasResponse = GetBucketInfoResponse
"""The response of RemoveBucketAlias."""
