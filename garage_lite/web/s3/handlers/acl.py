"""Canned ACLs of buckets and objects. Grants to single users are not supported.

An object's ACL is stored only while the bucket's ownership controls switch ACLs on, so switching
them on makes no earlier upload public. `ACL_GENERATION` does the same when they are switched on
again.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.settings import (
    ACL_ATTRIBUTE,
    ACL_GENERATION,
    AUTHENTICATED_READ,
    OWNERSHIP,
    PRIVATE,
    Block,
    Ownership,
    blocks,
    has_object_acls,
    is_listed_by_acl,
    is_public_object,
)
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.handlers.object_access import addressed_version
from garage_lite.web.s3.protocol.config_xml import read_body, text
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import CANNED_ACLS, check_supported_headers
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import owner_xml, parse_body, xml_response
from garage_lite.web.s3.protocol.xml import escape

CREATES_OBJECT: Final = frozenset(
    ["PutObject", "PostObject", "CopyObject", "CreateMultipartUpload"]
)
_XML_BYTES_MAX: Final = 64 * 1024
_OWNER_CONTROLS: Final = "bucket-owner-full-control"
_PUBLIC: Final = frozenset([PUBLIC_READ, "public-read-write", AUTHENTICATED_READ])
_STORED_AS: Final = {
    PUBLIC_READ: PUBLIC_READ,
    **dict.fromkeys([PRIVATE, "bucket-owner-read", _OWNER_CONTROLS], PRIVATE),
}
"""The bucket's owner owns every object, so the ACLs that add only its rights equal `private`."""
_GRANTS: Final = ((Permission.READ, "READ"), (Permission.WRITE | Permission.EDIT, "WRITE"))
_GROUPS: Final = {PUBLIC_READ: "AllUsers", AUTHENTICATED_READ: "AuthenticatedUsers"}
_GROUP_READ: Final = (
    '<Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group">'
    "<URI>http://acs.amazonaws.com/groups/global/{}</URI></Grantee>"
    "<Permission>READ</Permission></Grant>"
)


def check_upload(request: S3Request) -> None:
    """Check the ACL of a new object against the bucket's settings, and set `acl`.

    Raises AccessDenied or S3Error.
    """
    bucket, canned = request.bucket, request.object_headers.get("x-amz-acl")
    if canned not in CANNED_ACLS:
        return  # the handler rejects an unknown ACL
    _check_settings(bucket, canned)
    if has_object_acls(bucket):
        if canned not in _STORED_AS:
            raise _unsupported()
        request.acl = _STORED_AS[canned]


def _check_settings(bucket: Bucket, canned: str | None) -> None:
    """Refuse an ACL that the ownership controls or the public access block forbid."""
    if bucket.documents.get(OWNERSHIP) == Ownership.ENFORCED and canned != _OWNER_CONTROLS:
        raise S3Error("AccessControlListNotSupported", "The bucket does not allow ACLs")
    if canned in _PUBLIC and blocks(bucket, Block.NEW_ACLS):
        raise AccessDenied(
            "Access Denied. The ACL is public, and the bucket has BlockPublicAcls set."
        )


def _unsupported() -> S3Error:
    return S3Error(
        "NotImplemented",
        "Only the canned ACLs 'private' and 'public-read' are implemented, and"
        " 'authenticated-read' on a bucket. An object can be"
        " 'public-read' only if the bucket's ownership controls switch ACLs on.",
        ("Header", "x-amz-acl"),
    )


async def _requested_acl(request: S3Request) -> str | None:
    """Return the canned ACL of a request, or None if it asks for something else.

    A document equals `private` if it gives no key more than that key's permissions already do.
    """
    canned = request.header("x-amz-acl")
    if canned is not None:
        return canned
    body = await read_body(request, _XML_BYTES_MAX)
    grants = parse_body(body, "AccessControlPolicy").child("AccessControlList") if body else None
    if grants is None:
        return None
    given = set()
    for grant in grants.children:
        grantee = grant.child("Grantee")
        if grantee is None or grantee.value("URI") or grantee.value("EmailAddress"):
            return None
        given.add((text(grantee, "ID") or request.access_key.id, text(grant, "Permission")))
    held = {
        (key_id, each) for key_id, bits in request.bucket.keys.items() for each in _grants(bits)
    }
    # Leaving out another key would not take its permissions away, and `private` does not either.
    return PRIVATE if given <= held else None


async def put_bucket_acl(context: S3Context, request: S3Request) -> HttpResponse:
    """Set `private`, or an ACL that allows anyone, or any key, to list the bucket."""
    canned = await _requested_acl(request)
    _check_settings(request.bucket, canned)
    check_supported_headers(request.headers)
    canned = _STORED_AS.get(canned or "", canned)
    if canned != PRIVATE and canned not in _GROUPS:
        raise _unsupported()
    acl = None if canned == PRIVATE else canned
    await context.buckets.configure(request.bucket.id, {"acl": acl})
    return HttpResponse()


async def put_object_acl(context: S3Context, request: S3Request) -> HttpResponse:
    bucket, canned = request.bucket, await _requested_acl(request)
    _check_settings(bucket, canned)
    acl, enabled = _STORED_AS.get(canned or ""), has_object_acls(bucket)
    check_supported_headers(request.headers)
    if acl is None or (acl == PUBLIC_READ and not enabled):
        raise _unsupported()
    with addressed_version(request) as version_id:
        version = await context.objects.head(bucket.id, request.key, version_id)
        generation = bucket.documents.get(ACL_GENERATION)
        if acl == PUBLIC_READ and version.attributes.get(ACL_GENERATION) != generation:
            await context.objects.set_attribute(
                bucket.id, request.key, version_id, ACL_GENERATION, generation
            )
        if enabled or version.attributes.get(ACL_ATTRIBUTE) == PUBLIC_READ:
            version = await context.objects.set_attribute(
                bucket.id, request.key, version_id, ACL_ATTRIBUTE, acl
            )
    return HttpResponse(headers=[] if version.null else [("x-amz-version-id", version.version_id)])


async def get_object_acl(context: S3Context, request: S3Request) -> HttpResponse:
    """Return the ACL that is in effect for an object. The bucket's owner owns all its objects."""
    version = request.checked_version or await context.objects.head(
        request.bucket.id, request.key, request.query.get("versionId") or None
    )
    is_public = is_public_object(request.bucket, version)
    return _acl(context, request, PUBLIC_READ if is_public else None)


async def get_bucket_acl(context: S3Context, request: S3Request) -> HttpResponse:
    """Return the permissions of the access keys and of the public as an ACL."""
    bucket = request.bucket
    return _acl(context, request, bucket.acl.value if is_listed_by_acl(bucket) else None)


def _grants(bits: int) -> list[str]:
    """Return the ACL grants for a key's permissions.

    An owner gets only FULL_CONTROL, because clients recognize a private bucket by that single
    grant.
    """
    if bits & Permission.OWNER:
        return ["FULL_CONTROL"]
    return [grant for permission, grant in _GRANTS if bits & permission]


def _acl(context: S3Context, request: S3Request, canned: str | None) -> HttpResponse:
    grants, owners = [_GROUP_READ.format(_GROUPS[canned])] if canned in _GROUPS else [], []
    for key_id, bits in request.bucket.keys.items():
        key = context.catalog.key(key_id)
        name = key.name.value if key else ""
        owners += [owner_xml(key_id, name)] if bits & Permission.OWNER else []
        grants += [
            '<Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"'
            f' xsi:type="CanonicalUser"><ID>{escape(key_id)}</ID><DisplayName>'
            f"{escape(name)}</DisplayName></Grantee><Permission>{grant}</Permission></Grant>"
            for grant in _grants(bits)
        ]
    owner = owner_xml(request.access_key.id, request.access_key.name.value)
    if request.access.by_policy and owners:
        owner = owners[0]
    return xml_response(
        "AccessControlPolicy",
        f"{owner}<AccessControlList>{''.join(grants)}</AccessControlList>",
    )
