"""Decides what a requester may do, from its key's permissions, the bucket's policy and ACLs.

A Deny statement overrides everything else. Otherwise a permission, an Allow statement or an ACL is
enough. Decisions that depend on the stored object are completed in handlers/access/objects.py.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.actions import GET_OBJECT, LIST_BUCKET, ON_EXISTING_OBJECTS
from garage_lite.core.model.access.conditions import PREFIX, no_facts
from garage_lite.core.model.access.presets import grants_of
from garage_lite.core.model.access.settings import (
    ACL_ATTRIBUTE,
    Block,
    blocks,
    has_object_acls,
    has_public_objects,
    is_listed_by_acl,
    names_key,
    permits,
    policy_of,
)
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.model.tags import Tags
from garage_lite.web.s3.auth.actions import ACTIONS, VERSIONED, versioned
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.protocol.errors import as_s3_error
from garage_lite.web.s3.protocol.operations import OPERATIONS, RequiredPermission
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import ANONYMOUS

BITS: Final = {
    RequiredPermission.READ: int(Permission.READ),
    RequiredPermission.WRITE: int(Permission.WRITE),
    RequiredPermission.OWNER: int(Permission.OWNER),
}
"""Plain integers, because combining flags creates a Flag, which costs more than the rest of a
check."""
NOT_SIGNED: Final = "Access Denied. Anonymous requests are not allowed."

_READ, _WRITE, _OWNER = BITS.values()
_NEEDED: Final = {
    name: BITS[operation.permission]
    for operation in OPERATIONS.values()
    if operation.permission in BITS
    for name in (ACTIONS[operation.name], versioned(ACTIONS[operation.name], "any"))
}
"""The permission that grants each action. Other actions need the owner permission."""
_NEEDED_WITH_ACLS: Final = {
    **dict.fromkeys(["s3:GetObjectAcl", "s3:GetObjectVersionAcl"], _READ),
    **dict.fromkeys(["s3:PutObjectAcl", "s3:PutObjectVersionAcl"], _READ | _WRITE),
}
"""Permissions that also grant an action if ACLs are on. An application's key is rarely an owner."""
_GRANTED_BY_ACLS: Final = frozenset([LIST_BUCKET, *_NEEDED_WITH_ACLS])
_REPAIRS: Final = frozenset(["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"])
_NEEDS_KEY: Final = _REPAIRS | {"DeleteBucket"}
_SPECIAL: Final = _NEEDS_KEY | {"DeleteObjects", "PostObject", "PutObjectTagging"}
_ALSO_READS: Final = {
    "s3:GetObjectAttributes": GET_OBJECT,
    "s3:GetObjectVersionAttributes": VERSIONED[GET_OBJECT],
}


def check_permission(request: S3Request, bucket: Bucket, permission: RequiredPermission) -> None:
    """Raise AccessDenied unless the request's key has the permission on the bucket."""
    if not (bucket.keys.get(request.verified.key.id) or 0) & BITS[permission]:
        raise _no_permission(permission)


def _no_permission(permission: RequiredPermission) -> AccessDenied:
    return AccessDenied(
        f"Access Denied. This key does not have {permission.value} permission on the bucket."
    )


def check_owner(request: S3Request, bucket: Bucket, header: str) -> None:
    """Check an expected-owner header, which must be the id of a key with the owner permission.

    Raises AccessDenied.
    """
    expected = request.header(header)
    if expected is not None and not bucket.permissions_of(expected) & Permission.OWNER:
        raise AccessDenied("Access Denied. The bucket owner is not the expected one.")


def is_granted(bucket: Bucket, key_id: str, action: str) -> bool:
    """Return whether a key's permissions or the bucket's ACL allow an action, policy aside."""
    bits = bucket.keys.get(key_id) or 0
    if bits & _NEEDED.get(action, _OWNER):
        return True
    if action in _NEEDED_WITH_ACLS:
        return has_object_acls(bucket) and not _NEEDED_WITH_ACLS[action] & ~bits
    return action == LIST_BUCKET and is_listed_by_acl(bucket, signed=key_id != ANONYMOUS.key.id)


def is_allowed(request: S3Request, action: str, key: bytes, version_id: str | None = None) -> bool:
    """Return whether the requester may perform `action`, as AWS names it, on an object key.

    `version_id` is for a version that the request names elsewhere than in its URL, or "" for none.
    """
    facts = RequestFacts(request)
    if version_id is not None:
        facts.overrides = {"s3:versionid": version_id or None}
    bucket, key_id = request.bucket, request.verified.key.id
    granted = is_granted(bucket, key_id, action)
    return permits(bucket, action, key_id, key.decode(), facts.get, granted=granted)


def check_access(request: S3Request, bucket: Bucket, key_id: str, granted: bool) -> None:
    """Authorize a request on its bucket. Raises AccessDenied.

    `granted` tells whether the key has the operation's permission. Sets `by_policy` if that is not
    what allows the request, and `checks_object` if the decision needs the stored object.
    """
    name, policy = request.operation.name, policy_of(bucket)
    action = ACTIONS[name]
    if request.query:
        action = versioned(action, request.query.get("versionId"))
    elif action == GET_OBJECT and policy is not None:
        prefixes = policy.readable_prefixes.get(key_id, ())
        if request.key.decode().startswith(prefixes):
            request.by_policy = not granted
            return
    if not granted and action in _GRANTED_BY_ACLS:
        granted = is_granted(bucket, key_id, action)
    request.by_policy = not granted
    if name in _SPECIAL and _needs_no_decision_here(request, action, granted):
        return
    if policy is None:
        if granted:
            return
    elif action in policy.tests_existing_tags or action in _ALSO_READS:
        if granted or policy.mentions(action, key_id):
            request.checks_object = True
            return
    else:
        facts = RequestFacts(request).get if policy.has_conditions else no_facts
        restricted = policy.is_public and blocks(bucket, Block.POLICY)
        if policy.permits(action, key_id, request.key.decode() or None, facts, granted, restricted):
            return
    if name == "HeadBucket" and _may_head_by_preset(request, bucket, key_id):
        return
    if action != GET_OBJECT or not (has_public_objects(bucket) or may_list_key(request, bucket)):
        raise denial(request, action)
    request.checks_object = True


def _may_head_by_preset(request: S3Request, bucket: Bucket, key_id: str) -> bool:
    """Return whether the key has a preset on the bucket, and no statement denies HeadBucket.

    A policy cannot allow HeadBucket without allowing a listing of the whole bucket, but `restic
    init` needs it. It reveals no more than GetBucketLocation, which every preset allows.
    """
    return (
        names_key(bucket, key_id)
        and any(grant.key_id == key_id for grant in grants_of(bucket))
        and permits(bucket, LIST_BUCKET, key_id, None, RequestFacts(request).get, granted=True)
    )


def _needs_no_decision_here(request: S3Request, action: str, granted: bool) -> bool:
    """Return whether a policy cannot refuse the request, or its handler asks the policy."""
    name, key_id, policy = request.operation.name, request.key_id, policy_of(request.bucket)
    if name in _NEEDS_KEY:
        if request.is_anonymous:
            raise AccessDenied(NOT_SIGNED)
        return granted and name in _REPAIRS
    if policy is None:
        return granted
    actions = ["s3:DeleteObject", "s3:DeleteObjectVersion"] if name == "DeleteObjects" else [action]
    if not granted and not any(policy.mentions(each, key_id) for each in actions):
        raise denial(request, action)
    if request.form is not None:
        request.key = request.form.key
    return name == "DeleteObjects" or (name == "PutObjectTagging" and tests_tags(request))


def tests_tags(request: S3Request) -> bool:
    """Return whether the policy's verdict on the request depends on any tags."""
    policy, action = policy_of(request.bucket), action_of(request)
    return policy is not None and (
        action in policy.tests_request_tags or action in policy.tests_existing_tags
    )


def action_of(request: S3Request) -> str:
    return versioned(ACTIONS[request.operation.name], request.query.get("versionId"))


def may_use_version(
    request: S3Request, version: ObjectVersion | None, tags: Tags | None = None
) -> bool:
    """Decide a request, given the version that it addresses and the tags in its body."""
    facts, action = RequestFacts(request), action_of(request)
    facts.version, facts.tags = version, tags
    return all(
        _permits_version(request, request.bucket, each, request.key, facts)
        for each in (action, _ALSO_READS.get(action))
        if each is not None
    )


def may_copy(
    request: S3Request,
    bucket: Bucket,
    key: bytes,
    version_id: str | None,
    version: ObjectVersion | None,
) -> bool:
    """Return whether the requester may read the source of a copy. `version` is None if absent."""
    facts = RequestFacts(request)
    facts.version, facts.overrides = version, {"s3:versionid": version_id}
    return _permits_version(request, bucket, versioned(GET_OBJECT, version_id), key, facts)


def _permits_version(
    request: S3Request, bucket: Bucket, action: str, key: bytes, facts: RequestFacts
) -> bool:
    granted = is_granted(bucket, request.key_id, action) or (
        action == GET_OBJECT
        and facts.version is not None
        and facts.version.attributes.get(ACL_ATTRIBUTE) == PUBLIC_READ
        and has_public_objects(bucket)
    )
    return permits(bucket, action, request.key_id, key.decode(), facts.get, granted=granted)


def may_list_key(request: S3Request, bucket: Bucket, key: bytes | None = None) -> bool:
    """Return whether the requester may learn that a key, by default the request's, is absent."""
    facts = RequestFacts(request)
    facts.overrides = {PREFIX: (key or request.key).decode()}
    granted = is_granted(bucket, request.key_id, LIST_BUCKET)
    return permits(bucket, LIST_BUCKET, request.key_id, None, facts.get, granted=granted)


def must_hide(request: S3Request, error: Exception) -> bool:
    """Return whether the error would reveal a missing object to a requester who may not list."""
    return (
        as_s3_error(error).code in ("NoSuchKey", "NoSuchVersion")
        and ACTIONS[request.operation.name] in ON_EXISTING_OBJECTS
        and not may_list_key(request, request.bucket)
    )


def denial(request: S3Request, action: str, bucket: Bucket | None = None) -> AccessDenied:
    """Return the error for a refused action. It tells a key's holder where to look."""
    bucket = bucket or request.bucket
    if request.is_anonymous:
        return AccessDenied(NOT_SIGNED)
    if is_granted(bucket, request.key_id, action):
        return AccessDenied(f"Access Denied. The bucket policy denies {action}.")
    policy = policy_of(bucket)
    if policy is not None and (
        policy.mentions(action, request.key_id) or names_key(bucket, request.key_id)
    ):
        return AccessDenied(f"Access Denied. The bucket policy does not allow this {action}.")
    needed = _NEEDED.get(action, _OWNER)
    return _no_permission(next(name for name, bit in BITS.items() if bit == needed))
