"""OpenAPI schemas of admin tokens, access keys and buckets."""

from __future__ import annotations

from typing import Final

_RIGHTS: Final = {
    "read?": "boolean; Read objects",
    "write?": "boolean; Write and delete objects",
    "owner?": "boolean; Change the bucket's settings, delete it",
}
_TOKEN: Final = {
    "id": "string|null; What it begins with, before the dot; null for one of the configuration",
    "created": "date-time|null; When it was made",
    "name": "string; Name",
    "expiration": "date-time|null; Until when it is valid; null for ever",
    "expired": "boolean; Whether that is past",
    "scope": "string[]; Operations it may use; `*` is all. Who may use CreateAdminToken or"
    " UpdateAdminToken may use all",
}
_KEY: Final = {
    "accessKeyId": "string; Id",
    "name": "string; Name",
    "created?": "date-time|null; When it was made",
    "expiration?": "date-time|null; Until when it is valid; null for ever",
    "expired": "boolean; Whether that is past",
    "secretAccessKey?": "string|null; The secret, where it was asked for",
    "permissions": "KeyPerm; What it may do beside its rights on buckets",
    "buckets": "KeyInfoBucketResponse[]; Where it has a right or a name of its own",
}
_KEY_CHANGE: Final = {
    "name?": "string|null; Name",
    "expiration?": "date-time|null; Valid until then",
    "neverExpires?": "boolean|null; Valid for ever",
    "allow?": "KeyPerm|null; Let it do this",
    "deny?": "KeyPerm|null; Do not let it do this",
}
_TOKEN_CHANGE: Final = {
    "name?": "string|null; Name",
    "expiration?": "date-time|null; Valid until then",
    "neverExpires?": "boolean|null; Valid for ever",
    "scope?": "string[]|null; Names of operations, or `*`",
}
_BUCKET_AND_KEY: Final = {
    "bucketId": "string; The bucket's id",
    "accessKeyId": "string; The key's id",
    "permissions": "ApiBucketKeyPerm; Rights; only those that are true change",
}

OBJECTS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "GetAdminTokenInfoResponse": ("A token.", _TOKEN),
    "CreateAdminTokenResponse": (
        "A new token.",
        {"secretToken": "string; The token itself, shown only now", **_TOKEN},
    ),
    "UpdateAdminTokenRequestBody": ("What is to be set.", _TOKEN_CHANGE),
    "ListKeysResponseItem": (
        "An access key.",
        {
            "id": "string; Id",
            "name": "string; Name",
            "created?": "date-time|null; When it was made",
            "expiration?": "date-time|null; Until when it is valid; null for ever",
            "expired": "boolean; Whether that is past",
        },
    ),
    "GetKeyInfoResponse": ("An access key.", _KEY),
    "KeyPerm": (
        "What a key may do beside its rights on buckets.",
        {"createBucket?": "boolean; Make buckets by S3"},
    ),
    "KeyInfoBucketResponse": (
        "A bucket as a key sees it.",
        {
            "id": "string; Id",
            "globalAliases": "string[]; Names for all",
            "localAliases": "string[]; Names for this key alone",
            "permissions": "ApiBucketKeyPerm; Rights of this key",
        },
    ),
    "UpdateKeyRequestBody": ("What is to be set.", _KEY_CHANGE),
    "ImportKeyRequest": (
        "A key made elsewhere.",
        {
            "accessKeyId": "string; Its id",
            "secretAccessKey": "string; Its secret",
            "name?": "string|null; Name",
        },
    ),
    "ListBucketsResponseItem": (
        "A bucket.",
        {
            "id": "string; Id",
            "created": "date-time; When it was made",
            "globalAliases": "string[]; Names for all",
            "localAliases": "BucketLocalAlias[]; Names for one key alone",
        },
    ),
    "BucketLocalAlias": (
        "A name for one key alone.",
        {"accessKeyId": "string; The key's id", "alias": "string; The name"},
    ),
    "GetBucketInfoResponse": (
        "All of a bucket.",
        {
            "id": "string; Id",
            "created": "date-time; When it was made",
            "globalAliases": "string[]; Names for all",
            "websiteAccess": "boolean; Whether it is a website",
            "websiteConfig?": "GetBucketInfoWebsiteResponse|null; How it is one",
            "corsRules?": "CorsRule[]|null; Rules for pages of other origins",
            "lifecycleRules?": "LifecycleRule[]|null; What expires when",
            "publicAccess?": "PublicAccess|null; Garage Lite: what everybody may do",
            "keys": "GetBucketInfoKey[]; Keys with a right or a name of their own",
            "objects": "integer; Objects",
            "bytes": "integer; Bytes of objects",
            "unfinishedUploads": "integer; Uploads under way, of either kind",
            "unfinishedMultipartUploads": "integer; Multipart uploads under way",
            "unfinishedMultipartUploadParts": "integer; Their parts",
            "unfinishedMultipartUploadBytes": "integer; Bytes of these",
            "quotas": "ApiBucketQuotas; The most it may hold",
        },
    ),
    "GetBucketInfoWebsiteResponse": (
        "How a bucket is a website.",
        {
            "indexDocument": "string; Object shown for a folder",
            "errorDocument?": "string|null; Object shown where there is none",
            "routingRules?": "WebsiteRoutingRule[]; Redirects",
            "redirectAllRequestsTo?": "WebsiteRedirectAll; Garage Lite: where all requests go",
        },
    ),
    "WebsiteRoutingRule": (
        "A redirect.",
        {
            "Condition?": "WebsiteCondition|null; For which requests; null for all",
            "Redirect": "WebsiteRedirect; Where to",
        },
    ),
    "WebsiteCondition": (
        "For which requests a redirect is.",
        {
            "KeyPrefixEquals?": "string|null; The key begins so",
            "HttpErrorCodeReturnedEquals?": "integer|null; The answer would be this error",
        },
    ),
    "WebsiteRedirect": (
        "Where a redirect leads.",
        {
            "HostName?": "string|null; Host",
            "Protocol?": "string|null; http or https",
            "HttpRedirectCode?": "integer|null; Status of the answer",
            "ReplaceKeyPrefixWith?": "string|null; Put in the place of the prefix",
            "ReplaceKeyWith?": "string|null; Put in the place of the key",
        },
    ),
    "WebsiteRedirectAll": (
        "Garage Lite: where all requests are sent.",
        {"HostName": "string; Host", "Protocol?": "string|null; http or https"},
    ),
    "CorsRule": (
        "What pages of other origins may do; S3's elements.",
        {
            "ID?": "string|null; Name",
            "AllowedOrigin": "string[]; Origins, with at most one `*` each",
            "AllowedMethod": "string[]; Methods",
            "AllowedHeader?": "string[]|null; Headers of requests",
            "ExposeHeader?": "string[]|null; Headers of answers that a page may see",
            "MaxAgeSeconds?": "integer|null; How long a browser may remember it",
        },
    ),
    "PublicAccess": (
        "What everybody may do, with or without a key; `*` at the end of a name is any rest.",
        {
            "read": "string[]; Objects that may be read",
            "list": "string[]; Prefixes that may be listed",
        },
    ),
    "LifecycleRule": (
        "What expires when; S3's elements.",
        {
            "ID?": "string|null; Name",
            "Status": "string; Enabled or Disabled",
            "Prefix?": "string|null; Objects whose key begins so, in the old form",
            "Filter?": "LifecycleFilter|null; Which objects",
            "Expiration?": "LifecycleExpiration|null; When they go",
            "NoncurrentVersionExpiration?": "LifecycleNoncurrent|null; When older versions go",
            "AbortIncompleteMultipartUpload?": "LifecycleAbort|null; When uploads go",
        },
    ),
    "LifecycleFilter": (
        "Which objects a rule is for.",
        {
            "And?": "LifecycleFilter|null; All of these",
            "Prefix?": "string|null; The key begins so",
            "ObjectSizeGreaterThan?": "integer|null; It is larger, bytes",
            "ObjectSizeLessThan?": "integer|null; It is smaller, bytes",
        },
    ),
    "LifecycleExpiration": (
        "When objects go.",
        {
            "Days?": "integer|null; So many days after they were written",
            "Date?": "string|null; On that day",
            "ExpiredObjectDeleteMarker?": "boolean|null; Delete markers that hide nothing",
        },
    ),
    "LifecycleNoncurrent": (
        "When older versions go.",
        {
            "NoncurrentDays": "integer; So many days after they were overwritten",
            "NewerNoncurrentVersions?": "integer|null; But not the newest of them, so many",
        },
    ),
    "LifecycleAbort": (
        "When uploads go.",
        {"DaysAfterInitiation": "integer; So many days after they began"},
    ),
    "GetBucketInfoKey": (
        "A key of a bucket.",
        {
            "accessKeyId": "string; Id",
            "name": "string; Name",
            "permissions": "ApiBucketKeyPerm; Its rights",
            "bucketLocalAliases": "string[]; Its own names for the bucket",
        },
    ),
    "ApiBucketKeyPerm": ("Rights of a key on a bucket.", _RIGHTS),
    "ApiBucketQuotas": (
        "The most that a bucket may hold; null for no limit.",
        {"maxSize?": "integer|null; Bytes", "maxObjects?": "integer|null; Objects"},
    ),
    "CreateBucketRequest": (
        "Names of a new bucket; none is needed.",
        {
            "globalAlias?": "string|null; Name for all",
            "localAlias?": "CreateBucketLocalAlias|null; Name for one key alone",
        },
    ),
    "CreateBucketLocalAlias": (
        "A name for one key alone.",
        {
            "accessKeyId": "string; The key's id",
            "alias": "string; The name",
            "allow?": "ApiBucketKeyPerm|null; Rights of that key",
        },
    ),
    "UpdateBucketRequestBody": (
        "What is to be set; the rest stays.",
        {
            "websiteAccess?": "UpdateBucketWebsiteAccess|null; Whether and how it is a website",
            "quotas?": "ApiBucketQuotas|null; Both limits; one that is left out is none",
            "corsRules?": "CorsRule[]|null; All rules; an empty list for none",
            "lifecycleRules?": "LifecycleRule[]|null; All rules; an empty list for none",
        },
    ),
    "UpdateBucketWebsiteAccess": (
        "Whether and how a bucket is a website.",
        {
            "enabled": "boolean; Whether it is one",
            "indexDocument?": "string|null; Object shown for a folder",
            "errorDocument?": "string|null; Object shown where there is none",
            "routingRules?": "WebsiteRoutingRule[]|null; Redirects; those there are if left out",
            "redirectAllRequestsTo?": "WebsiteRedirectAll|null; Garage Lite: instead of all this",
        },
    ),
    "CleanupIncompleteUploadsRequest": (
        "Which uploads to abort.",
        {
            "bucketId": "string; Those of this bucket",
            "olderThanSecs": "integer; Begun so many seconds ago or earlier",
        },
    ),
    "CleanupIncompleteUploadsResponse": (
        "What was aborted.",
        {"uploadsDeleted": "integer; Uploads"},
    ),
    "BucketKeyPermChangeRequest": ("Rights to give or to take.", _BUCKET_AND_KEY),
    "BucketAliasRequest": (
        "A name of a bucket: `globalAlias`, or `localAlias` and `accessKeyId`.",
        {
            "bucketId": "string; The bucket's id",
            "globalAlias?": "string|null; Name for all",
            "localAlias?": "string|null; Name for one key alone",
            "accessKeyId?": "string|null; That key's id",
        },
    ),
    "InspectObjectResponse": (
        "How an object is stored.",
        {
            "bucketId": "string; Its bucket's id",
            "key": "string; Its key",
            "versions": "InspectObjectVersion[]; Its versions and uploads",
        },
    ),
    "InspectObjectVersion": (
        "A version, or an upload under way.",
        {
            "uuid": "string; Id",
            "timestamp": "date-time; When it was written",
            "encrypted": "boolean; Whether with a key of the client",
            "uploading": "boolean; Whether it is under way",
            "aborted": "boolean; Whether it was aborted",
            "deleteMarker": "boolean; Whether it says that the object is deleted",
            "inline": "boolean; Whether it is in the metadata, without blocks",
            "size?": "integer|null; Bytes",
            "etag?": "string|null; ETag",
            "headers?": "string[][]; Headers, name and value each",
            "blocks?": "InspectObjectBlock[]; Its blocks",
        },
    ),
    "InspectObjectBlock": (
        "A block of an object.",
        {
            "partNumber": "integer; Of the part it belongs to; 1 without parts",
            "offset": "integer; Where it begins",
            "hash": "string; Its name",
            "size": "integer; Bytes",
        },
    ),
}
