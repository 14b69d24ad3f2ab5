"""Decides whether a requester, whose signature is verified, may make an S3 request.

An operation has *rules* (actions.py), each of which names an action such as s3:PutObject.
core/model/access/authority.py decides each action: it needs a *permission* of the key on the bucket
(read, write or owner), an ACL or an Allow statement, and a Deny statement overrides them all. An
action that a permission or an ACL allows is *granted*.

A request has an *identity* if its key belongs to an account or has a policy of its own, or if the
bucket's policy has variables. A *preset* is a set of statements in the bucket's policy with which
the console or a command has given a key a folder or a vault.

This module reads no objects. Decisions that depend on the stored object are completed in
handlers/object_access.py.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.model.access.actions import (
    GET_LOCATION,
    GET_OBJECT,
    LIST_BUCKET,
    LISTINGS,
    ON_EXISTING_OBJECTS,
)
from garage_lite.core.model.access.authority import NEEDED_WITH_ACLS, Authority, is_granted
from garage_lite.core.model.access.conditions import PREFIX
from garage_lite.core.model.access.implied import SOURCE_RULES, Need, versioned
from garage_lite.core.model.access.presets import grants_of
from garage_lite.core.model.access.settings import binding_policy, names_key
from garage_lite.core.model.access.statements import Policy
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.compatibility import stored_key
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.s3.auth.actions import ACTIONS, RULES
from garage_lite.web.s3.auth.denials import (
    NOT_SIGNED,
    denial,
    denial_of_rule,
    denied_by_policy,
    lacks_permission,
)
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.own_folders import subfolders_on_the_way
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import AccessDecision, S3Request

BITS: Final = {
    RequiredPermission.READ: int(Permission.READ),
    RequiredPermission.WRITE: int(Permission.WRITE),
    RequiredPermission.OWNER: int(Permission.OWNER),
}
"""Plain integers, because combining flags creates a Flag, which costs more than the rest of a
check."""

_EDIT: Final = int(Permission.EDIT)
_GRANTED_BY_ACLS: Final = frozenset([LIST_BUCKET, *NEEDED_WITH_ACLS])
_POLICY_OPERATIONS: Final = frozenset(["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"])
_NEVER_ANONYMOUS: Final = _POLICY_OPERATIONS | {"DeleteBucket"}
"""The operations that need a signature, even if a policy allows them to everyone."""
_OBJECT_LISTINGS: Final = frozenset(["ListObjects", "ListObjectsV2", "ListObjectVersions"])
_NAME_OBJECTS_IN_BODY: Final = frozenset(["DeleteObjects", "PostObject"])
_TOP_LEVEL_LISTING: Final = {PREFIX: [""], "s3:delimiter": ["/"]}
"""What a policy's conditions see in a listing of the bucket's top folder."""


# --- the decision on a request


def check_access(request: S3Request, *, has_permission: bool) -> AccessDecision:
    """Return on which terms the request may proceed on its bucket. The request is not changed.

    `has_permission` tells whether the key has the permission that the operation normally needs.
    Raises AccessDenied if the request is refused, or the error for an invalid key or tag.
    """
    bucket = request.bucket
    key_id = request.verified.key.id
    operation = request.operation.name
    policy = policy_for(request, bucket)
    action = action_of(request) if request.query else ACTIONS[operation]

    # This shortcut spares most downloads the evaluation of the rules, which would allow them too.
    is_plain_read = action == GET_OBJECT and not request.query
    if is_plain_read and policy is not None and _is_always_readable(policy, key_id, request.key):
        return AccessDecision(by_policy=not has_permission)

    # An ACL or the edit permission can stand in for the usual permission.
    granted = has_permission
    if not granted and (action in _GRANTED_BY_ACLS or (bucket.keys.get(key_id) or 0) & _EDIT):
        granted = is_granted(bucket, key_id, action)

    if operation in _NEVER_ANONYMOUS and request.is_anonymous:
        raise AccessDenied(NOT_SIGNED)
    if operation in _POLICY_OPERATIONS and granted and request.access_key.policy.value is None:
        # An owner must be able to repair a bucket policy that denies everything. A key with a
        # policy of its own is not exempt, because that policy may be meant to forbid this.
        return AccessDecision(by_policy=False)
    if operation in _NAME_OBJECTS_IN_BODY:
        if not granted and not _may_allow_some_object(policy, key_id, action):
            raise denial(request, action)
        return _decide_for_body(request, by_policy=not granted)

    facts = RequestFacts(request)
    error = refusal(facts)
    if error is not None:
        return _limited_access(facts, error)._replace(by_policy=not granted)
    if policy is not None and action in LISTINGS and operation != "HeadBucket":
        _check_missing_prefix(request, action)
    return AccessDecision(by_policy=not granted, checks_object=facts.needs_version)


def _is_always_readable(policy: Policy, key_id: str, object_key: bytes) -> bool:
    """Return whether an Allow without conditions covers the object, and no Deny could match it."""
    name = object_key.decode()
    is_allowed = name.startswith(policy.readable_prefixes.get(key_id, ()))
    return is_allowed and not name.startswith(policy.guarded_prefixes)


def _may_allow_some_object(policy: Policy | None, key_id: str, action: str) -> bool:
    """Return whether any Allow gives the key this action, or its variant for named versions."""
    if policy is None:
        return False
    return policy.mentions(action, key_id) or policy.mentions(versioned(action, "any"), key_id)


def _decide_for_body(request: S3Request, *, by_policy: bool) -> AccessDecision:
    """Decide a request that names its objects in its body. Raises like `check_access`."""
    if request.form is None:
        # The body of DeleteObjects has not been read yet. Its handler authorizes each entry.
        return AccessDecision(by_policy=by_policy)
    facts = RequestFacts(request)
    facts.key = stored_key(request.bucket, request.form.key)
    require(facts)
    return AccessDecision(
        by_policy=by_policy, checks_object=facts.needs_version, form_key=facts.key
    )


def _check_missing_prefix(request: S3Request, action: str) -> None:
    """Refuse a listing without a prefix if the same listing with an empty prefix is denied.

    Both show the same names, but a condition such as StringLike never matches an absent prefix.
    """
    if "prefix" in request.query:
        return
    facts = RequestFacts(request)
    facts.prefix = ""
    if not _authority(facts).allows(facts, action, granted=True):
        raise denied_by_policy(request, action)


# --- requests that fail their rules, but get a limited answer


def _limited_access(facts: RequestFacts, error: AccessDenied) -> AccessDecision:
    """Return how a request that fails its rules may still be answered, or else raise `error`.

    Applications need these answers to work in one folder. None shows anything outside that folder
    but the names of the folders above it.
    """
    request = facts.request
    operation = request.operation.name
    action = action_of(request)
    if action == GET_OBJECT and (may_list_key(facts) or _names_own_folder(facts)):
        # The later check refuses the read again. It only chooses between a 403 and a 404.
        return AccessDecision(checks_object=True)
    if operation in _OBJECT_LISTINGS:
        decision = _limited_listing(request, action)
        if decision is not None:
            return decision
    if operation == "HeadBucket" and (_may_list_a_folder(request) or _may_head_by_preset(facts)):
        # A policy can't allow HeadBucket without allowing a listing of the whole bucket, but
        # `restic init` needs it. It reveals no more than GetBucketLocation.
        return AccessDecision()
    if operation == "GetObjectAcl" and request.access_key.is_device and may_list_key(facts):
        # An ACL names other keys. s3cmd asks for it before a copy, and goes on only after a 501.
        raise S3Error("NotImplemented", "ACLs are not available with a device's key.")
    raise error


def _limited_listing(request: S3Request, action: str) -> AccessDecision | None:
    """Return how to limit a refused listing to the requester's folders, or None to refuse it."""
    facts = RequestFacts(request)
    prefix = request.query.get("prefix", "")
    subfolders = subfolders_on_the_way(request, _authority(facts), action, prefix)
    if not subfolders:
        return None
    if request.query.get("delimiter") == "/":
        return AccessDecision(shown_folders=subfolders)

    # For a recursive listing, mc and s3cmd send a folder's name as it was typed. `Phone` would also
    # match `Phone.txt`, so a device gets the listing of `Phone/` instead, if it may have that.
    facts.prefix = f"{prefix}/"
    if request.access_key.is_device and refusal(facts) is None:
        return AccessDecision(listed_prefix=facts.prefix)
    return None


def _may_list_a_folder(request: S3Request) -> bool:
    """Return whether the request's identity sees the bucket, and may list a folder in it."""
    if request.identity is None or not is_listed(request, request.bucket):
        return False
    facts = RequestFacts(request)
    for folder in request.identity.folders(request.bucket):
        is_whole_bucket = folder == ""
        facts.prefix = folder
        if not is_whole_bucket and _authority(facts).allows(facts, LIST_BUCKET):
            return True
    return False


def _may_head_by_preset(facts: RequestFacts) -> bool:
    """Return whether the key has a preset on the bucket, and no statement denies HeadBucket."""
    key_id = facts.request.key_id
    if not names_key(facts.bucket, key_id):
        return False
    has_preset = any(grant.key_id == key_id for grant in grants_of(facts.bucket))
    return has_preset and _authority(facts).allows(facts, LIST_BUCKET, granted=True)


# --- the rules of an operation


def action_of(request: S3Request) -> str:
    """Return the operation's own action, or its variant for versions if the URL names one."""
    return versioned(ACTIONS[request.operation.name], request.query.get("versionId"))


def refusal(facts: RequestFacts) -> AccessDenied | None:
    """Return the error for the first rule that the request fails on the target of `facts`, if any.

    None is not final while `facts.needs_version` is set. Raises the errors of invalid tags.
    """
    rules = SOURCE_RULES if facts.is_source else RULES
    rule = _authority(facts).failed_rule(facts, rules[facts.operation])
    return None if rule is None else denial_of_rule(facts, rule)


def require(facts: RequestFacts) -> None:
    """Raise the error of `refusal`, if there is one."""
    if (error := refusal(facts)) is not None:
        raise error


def allowed_options(facts: RequestFacts) -> list[str]:
    """Return the optional actions of the operation that the requester may perform.

    For example, a GetObject succeeds without s3:GetObjectTagging, but then doesn't count the tags.
    """
    return [
        rule.action
        for rule in RULES[facts.request.operation.name]
        if rule.need is Need.OPTIONAL
        if _authority(facts).allows(facts, versioned(rule.action, facts.version_id))
    ]


# --- the rights of a requester


def policy_for(request: S3Request, bucket: Bucket) -> Policy | None:
    """Return the bucket's policy, together with the rights of the requester's identity."""
    if request.identity is None:
        return binding_policy(bucket, request.verified.key.id)
    return request.identity.policy(bucket)


def bind_variables(catalog: CatalogCache, request: S3Request, bucket: Bucket) -> None:
    """Give a signed request an identity if the bucket's policy has variables.

    Only an identity fills in a variable such as ${aws:username} with the requester's name.
    """
    has_variables = "variables" in (bucket.policy.value or ())
    if has_variables and not request.is_anonymous:
        request.identity = catalog.identity(request.key_id)


def permissions_of(request: S3Request, bucket: Bucket) -> Permission:
    """Return the key's permissions on the bucket, or those that follow from its account."""
    if request.identity is None:
        return bucket.permissions_of(request.verified.key.id)
    return request.identity.permissions(bucket)


def _authority(facts: RequestFacts) -> Authority:
    request = facts.request
    return Authority(facts.bucket, request.verified.key.id, policy_for(request, facts.bucket))


def check_permission(request: S3Request, bucket: Bucket, permission: RequiredPermission) -> None:
    """Raise AccessDenied unless the key of a K2V request has the permission on the bucket."""
    sufficient = BITS[permission]
    if permission is RequiredPermission.WRITE:
        sufficient |= _EDIT  # EDIT only lacks the removal of versions, and K2V keeps none.
    if not permissions_of(request, bucket).value & sufficient:
        raise lacks_permission(permission)


def check_owner(request: S3Request, bucket: Bucket, header: str) -> None:
    """Check an expected-owner header, which must be the id of a key with the owner permission.

    Raises AccessDenied.
    """
    expected = request.header(header)
    if expected is not None and not bucket.permissions_of(expected) & Permission.OWNER:
        raise AccessDenied("Access Denied. The bucket owner is not the expected one.")


# --- which names a requester may learn


def is_listed(request: S3Request, bucket: Bucket) -> bool:
    """Return whether the request's identity may learn the bucket's name.

    It may if it was given anything in the bucket. A policy that was imported from MinIO keeps
    MinIO's rule: it must allow a listing of the top folder, or GetBucketLocation.
    """
    identity = request.identity
    if identity is None:
        return False
    if not identity.is_from_minio:
        return identity.sees(bucket)
    facts = RequestFacts.about_bucket(request, bucket)

    def values_of(condition_key: str) -> Sequence[str] | None:
        return _TOP_LEVEL_LISTING.get(condition_key) or facts.get(condition_key)

    actions = (LIST_BUCKET, GET_LOCATION)
    return any(identity.permits(bucket, action, None, values_of) for action in actions)


def may_read(target: RequestFacts) -> bool:
    """Return whether the requester may read the target. A copy of it can need more rights."""
    return _authority(target).allows(target, versioned(GET_OBJECT, target.version_id))


def may_list_key(target: RequestFacts) -> bool:
    """Return whether the requester may learn that the target's object is absent.

    It may if it could find that out with a listing whose prefix is the object's key.
    """
    listing = RequestFacts.about_bucket(target.request, target.bucket)
    listing.prefix = target.key.decode()
    # A condition on a fact that is not known yet refuses nothing, so these must be known.
    listing.load(version=None)
    listing.tags = ()
    listing.source = target if target.is_source else target.source
    return _authority(listing).allows(listing, LIST_BUCKET)


def _names_own_folder(target: RequestFacts) -> bool:
    """Return whether the target's key is the name of the requester's folder or of one above it."""
    name = target.key.removesuffix(b"/")
    folders = subfolders_on_the_way(target.request, _authority(target), LIST_BUCKET, name.decode())
    return name + b"/" in folders


def hide_existence(request: S3Request, error: Exception) -> None:
    """Raise another error if `error` would tell a requester who may not list whether a key exists.

    Such a requester gets the same answer for a missing object as for a forbidden one. As in S3,
    that is normally AccessDenied. If this function returns, `error` may be sent.
    """
    is_missing = as_s3_error(error).code in ("NoSuchKey", "NoSuchVersion")
    is_forbidden = isinstance(error, AccessDenied)
    action = action_of(request)
    if not (is_missing or is_forbidden) or action not in ON_EXISTING_OBJECTS:
        return
    facts = RequestFacts(request)
    if may_list_key(facts):
        return
    if action == GET_OBJECT and _names_own_folder(facts):
        # rclone stops if a HEAD of its folder's name is refused, so here both cases get a 404.
        raise NoSuchKey from error
    if is_missing:
        raise denial(request, action) from error
