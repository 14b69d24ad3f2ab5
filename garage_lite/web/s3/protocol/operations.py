"""Routing tables that map a request to its S3 operation and the permission it requires.

Every AWS operation is listed, implemented or not, so that a request never falls through to another
operation (a policy probe to a listing, or `DELETE ?acl` to a deletion). Those without a handler
return 501. Permissions are those of Garage 2.5: there is a list of reads and a list of writes, and
everything else requires owner.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from garage_lite.web.s3.protocol.errors import S3Error


class Scope(StrEnum):
    """The kind of resource that the request path addresses."""

    SERVICE = "service"
    BUCKET = "bucket"
    OBJECT = "object"


class RequiredPermission(StrEnum):
    """The permission that the access key needs. NONE allows any valid key."""

    NONE = "none"
    CREATE_BUCKET = "create bucket"
    READ = "read"
    WRITE = "write"
    OWNER = "owner"


@dataclass(frozen=True, slots=True)
class S3Operation:
    name: str
    permission: RequiredPermission


READ: Final = frozenset(
    [
        "HeadBucket",
        "GetBucketAcl",
        "GetBucketLocation",
        "GetBucketVersioning",
        "HeadObject",
        "GetObject",
        "GetObjectAttributes",
        "GetObjectLegalHold",
        "GetObjectLockConfiguration",
        "GetObjectRetention",
        "GetObjectTagging",
        "ListMultipartUploads",
        "ListObjects",
        "ListObjectsV2",
        "ListObjectVersions",
        "ListParts",
    ]
)
WRITE: Final = frozenset(
    [
        "PutObject",
        "PutObjectRetention",
        "PutObjectTagging",
        "PostObject",
        "CopyObject",
        "DeleteObject",
        "DeleteObjectTagging",
        "DeleteObjects",
        "CreateMultipartUpload",
        "UploadPart",
        "UploadPartCopy",
        "CompleteMultipartUpload",
        "AbortMultipartUpload",
    ]
)

_ROUTES: Final = """
service GET
    -                           ListBuckets
service POST
    -                           WriteGetObjectResponse
bucket HEAD
    -                           HeadBucket
bucket GET
    abac                        GetBucketAbac
    accelerate                  GetBucketAccelerateConfiguration
    acl                         GetBucketAcl
    analytics&id                GetBucketAnalyticsConfiguration
    analytics                   ListBucketAnalyticsConfigurations
    cors                        GetBucketCors
    default-storage-class       GetBucketDefaultStorageClass
    encryption                  GetBucketEncryption
    intelligent-tiering&id      GetBucketIntelligentTieringConfiguration
    intelligent-tiering         ListBucketIntelligentTieringConfigurations
    inventory&id                GetBucketInventoryConfiguration
    inventory                   ListBucketInventoryConfigurations
    lifecycle                   GetBucketLifecycleConfiguration
    location                    GetBucketLocation
    logging                     GetBucketLogging
    metadataConfiguration       GetBucketMetadataConfiguration
    metadataTable               GetBucketMetadataTableConfiguration
    metrics&id                  GetBucketMetricsConfiguration
    metrics                     ListBucketMetricsConfigurations
    notification                GetBucketNotificationConfiguration
    object-lock                 GetObjectLockConfiguration
    ownershipControls           GetBucketOwnershipControls
    policy                      GetBucketPolicy
    policyStatus                GetBucketPolicyStatus
    publicAccessBlock           GetPublicAccessBlock
    replication                 GetBucketReplication
    requestPayment              GetBucketRequestPayment
    session                     CreateSession
    tagging                     GetBucketTagging
    uploads                     ListMultipartUploads
    versioning                  GetBucketVersioning
    versions                    ListObjectVersions
    website                     GetBucketWebsite
    list-type                   ListObjectsV2
    -                           ListObjects
bucket PUT
    abac                        PutBucketAbac
    accelerate                  PutBucketAccelerateConfiguration
    acl                         PutBucketAcl
    analytics                   PutBucketAnalyticsConfiguration
    cors                        PutBucketCors
    default-storage-class       PutBucketDefaultStorageClass
    encryption                  PutBucketEncryption
    intelligent-tiering         PutBucketIntelligentTieringConfiguration
    inventory                   PutBucketInventoryConfiguration
    lifecycle                   PutBucketLifecycleConfiguration
    logging                     PutBucketLogging
    metadataAnnotationTable     UpdateBucketMetadataAnnotationTableConfiguration
    metadataInventoryTable      UpdateBucketMetadataInventoryTableConfiguration
    metadataJournalTable        UpdateBucketMetadataJournalTableConfiguration
    metrics                     PutBucketMetricsConfiguration
    notification                PutBucketNotificationConfiguration
    object-lock                 PutObjectLockConfiguration
    ownershipControls           PutBucketOwnershipControls
    policy                      PutBucketPolicy
    publicAccessBlock           PutPublicAccessBlock
    replication                 PutBucketReplication
    requestPayment              PutBucketRequestPayment
    tagging                     PutBucketTagging
    versioning                  PutBucketVersioning
    website                     PutBucketWebsite
    -                           CreateBucket
bucket POST
    delete                      DeleteObjects
    metadataConfiguration       CreateBucketMetadataConfiguration
    metadataTable               CreateBucketMetadataTableConfiguration
    -                           PostObject
bucket DELETE
    analytics                   DeleteBucketAnalyticsConfiguration
    cors                        DeleteBucketCors
    encryption                  DeleteBucketEncryption
    intelligent-tiering         DeleteBucketIntelligentTieringConfiguration
    inventory                   DeleteBucketInventoryConfiguration
    lifecycle                   DeleteBucketLifecycle
    metadataConfiguration       DeleteBucketMetadataConfiguration
    metadataTable               DeleteBucketMetadataTableConfiguration
    metrics                     DeleteBucketMetricsConfiguration
    ownershipControls           DeleteBucketOwnershipControls
    policy                      DeleteBucketPolicy
    publicAccessBlock           DeletePublicAccessBlock
    replication                 DeleteBucketReplication
    tagging                     DeleteBucketTagging
    website                     DeleteBucketWebsite
    -                           DeleteBucket
object HEAD
    -                           HeadObject
object GET
    acl                         GetObjectAcl
    annotation&annotationName   GetObjectAnnotation
    annotation                  ListObjectAnnotations
    attributes                  GetObjectAttributes
    legal-hold                  GetObjectLegalHold
    part                        GetPart
    retention                   GetObjectRetention
    tagging                     GetObjectTagging
    torrent                     GetObjectTorrent
    uploadId                    ListParts
    -                           GetObject
object PUT
    acl                         PutObjectAcl
    annotation                  PutObjectAnnotation
    encryption                  UpdateObjectEncryption
    legal-hold                  PutObjectLegalHold
    renameObject                RenameObject
    retention                   PutObjectRetention
    tagging                     PutObjectTagging
    uploadId@x-amz-copy-source  UploadPartCopy
    uploadId                    UploadPart
    @x-amz-copy-source          CopyObject
    -                           PutObject
object POST
    restore                     RestoreObject
    select                      SelectObjectContent
    uploads                     CreateMultipartUpload
    uploadId                    CompleteMultipartUpload
object DELETE
    annotation                  DeleteObjectAnnotation
    tagging                     DeleteObjectTagging
    uploadId                    AbortMultipartUpload
    -                           DeleteObject
"""
"""Routes by scope and method, as `query&query@header  Operation`. The first match wins, and `-` has
no condition."""

_Route = tuple[str, str, str, S3Operation]
"""(query parameter, second query parameter, header, operation). Each string may be empty."""


def _operation(name: str) -> S3Operation:
    if name in READ:
        right = RequiredPermission.READ
    elif name in WRITE:
        right = RequiredPermission.WRITE
    elif name == "ListBuckets":
        right = RequiredPermission.NONE
    elif name == "CreateBucket":
        right = RequiredPermission.CREATE_BUCKET
    else:
        right = RequiredPermission.OWNER
    return S3Operation(name, right)


def _read_routes() -> dict[tuple[Scope, str], list[_Route]]:
    routes: dict[tuple[Scope, str], list[_Route]] = {}
    group: list[_Route] = []
    for line in _ROUTES.strip().splitlines():
        if not line.startswith(" "):
            scope, method = line.split()
            group = routes.setdefault((Scope(scope), method), [])
            continue
        condition, name = line.split()
        query, _, header = condition.partition("@")
        first, _, second = ("" if query == "-" else query).partition("&")
        group.append((first, second, header, _operation(name)))
    return routes


ROUTES: Final = _read_routes()
OPERATIONS: Final[Mapping[str, S3Operation]] = {
    route[3].name: route[3] for group in ROUTES.values() for route in group
}
SUB_RESOURCES: Final = frozenset(
    route[0] for group in ROUTES.values() for route in group if route[0]
) - {"list-type"}
"""Query parameters that address a subresource instead of the bucket or object itself."""
_WITHOUT_QUERY: Final = {
    group: [route for route in routes if not route[0]] for group, routes in ROUTES.items()
}


def bucket_operations(subresource: str) -> dict[str, str]:
    """Return the names of the operations on a subresource of a bucket, by method."""
    return {
        method: operation.name
        for method in ("GET", "PUT", "DELETE")
        for first, _, _, operation in ROUTES[Scope.BUCKET, method]
        if first == subresource
    }


def find_operation(
    method: str, scope: Scope, query: Collection[str], headers: Container[str]
) -> S3Operation:
    """Return the operation of a request.

    Raises MethodNotAllowed if AWS has no such operation. That includes a subresource that does not
    support the method, which must never be treated as a request for the resource itself.
    """
    routes = ROUTES if query else _WITHOUT_QUERY
    for first, second, header, operation in routes.get((scope, method), ()):
        if (
            (not first or first in query)
            and (not second or second in query)
            and (not header or header in headers)
        ):
            if not first and not SUB_RESOURCES.isdisjoint(query):
                break
            return operation
    raise S3Error("MethodNotAllowed", "The specified method is not allowed against this resource.")
