"""Authorizes S3 requests with core/model/access/authority.py, and explains refusals.

Decisions that depend on the stored object are completed in handlers/object_access.py.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.model.access.actions import (
    GET_LOCATION,
    GET_OBJECT,
    LIST_BUCKET,
    LISTINGS,
    ON_EXISTING_OBJECTS,
)
from garage_lite.core.model.access.authority import (
    NEEDED_WITH_ACLS,
    Authority,
    is_granted,
    needed_permission,
)
from garage_lite.core.model.access.conditions import PREFIX
from garage_lite.core.model.access.implied import SOURCE_RULES, Need, Rule, versioned
from garage_lite.core.model.access.presets import grants_of
from garage_lite.core.model.access.settings import (
    binding_policy,
    names_key,
)
from garage_lite.core.model.access.statements import Policy
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.compatibility import stored_key
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.s3.auth.actions import ACTIONS, RULES
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.own_folders import toward_own
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import S3Request

BITS: Final = {
    RequiredPermission.READ: int(Permission.READ),
    RequiredPermission.WRITE: int(Permission.WRITE),
    RequiredPermission.OWNER: int(Permission.OWNER),
}
"""Plain integers, because combining flags creates a Flag, which costs more than the rest of a
check."""
NOT_SIGNED: Final = "Access Denied. Anonymous requests are not allowed."

_EDIT: Final = int(Permission.EDIT)
_GRANTED_BY_ACLS: Final = frozenset([LIST_BUCKET, *NEEDED_WITH_ACLS])
_REPAIRS: Final = frozenset(["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"])
_NEEDS_KEY: Final = _REPAIRS | {"DeleteBucket"}
_SHOWS_FOLDERS: Final = frozenset(["ListObjects", "ListObjectsV2", "ListObjectVersions"])
_KEYS_IN_BODY: Final = frozenset(["DeleteObjects", "PostObject"])


def policy_for(request: S3Request, bucket: Bucket) -> Policy | None:
    """Return the bucket's policy, together with the rights of the requester's identity."""
    if request.identity is None:
        return binding_policy(bucket, request.verified.key.id)
    return request.identity.policy(bucket)


def bind_variables(catalog: CatalogCache, request: S3Request, bucket: Bucket) -> None:
    """Give a signed request an identity if the bucket's policy depends on its name."""
    if "variables" in (bucket.policy.value or ()) and not request.is_anonymous:
        request.identity = catalog.identity(request.key_id)


def permissions_of(request: S3Request, bucket: Bucket) -> Permission:
    if request.identity is None:
        return bucket.permissions_of(request.verified.key.id)
    return request.identity.permissions(bucket)


def _authority(facts: RequestFacts) -> Authority:
    request, bucket = facts.request, facts.bucket
    return Authority(bucket, request.verified.key.id, policy_for(request, bucket))


def check_permission(request: S3Request, bucket: Bucket, permission: RequiredPermission) -> None:
    """Raise AccessDenied unless the request's key has the permission on the bucket. K2V keeps no
    versions, so EDIT counts as WRITE."""
    bits = permissions_of(request, bucket).value
    if not bits & BITS[permission] and not (
        bits & _EDIT and permission is RequiredPermission.WRITE
    ):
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


def refusal(facts: RequestFacts) -> AccessDenied | None:
    """Return the error for the first rule that the request fails on the target of `facts`, if any.

    None is not final while `facts.needs_version` is set. Raises the errors of invalid tags.
    """
    request, rules = facts.request, SOURCE_RULES if facts.is_source else RULES
    if (rule := _authority(facts).failed_rule(facts, rules[facts.operation])) is None:
        return None
    action = versioned(rule.action, facts.version_id)
    if rule.need is Need.ALLOWED:
        return _explained(denial(request, action, facts.bucket), rule, action)
    return _explained(denied_by_policy(request, action), rule, action)


def require(facts: RequestFacts) -> None:
    """Raise the error of `refusal`, if there is one."""
    if (error := refusal(facts)) is not None:
        raise error


def allowed_options(facts: RequestFacts) -> list[str]:
    """Return the optional actions of the operation that the requester may perform."""
    return [
        rule.action
        for rule in RULES[facts.request.operation.name]
        if rule.need is Need.OPTIONAL
        if _authority(facts).allows(facts, versioned(rule.action, facts.version_id))
    ]


def check_access(request: S3Request, bucket: Bucket, key_id: str, granted: bool) -> None:
    """Authorize a request on its bucket, as far as its head tells. Raises AccessDenied.

    `granted` tells whether the key has the operation's permission. Sets `by_policy` if that is not
    what allows the request, `checks_object` if the decision needs the stored object, and
    `shown_folders` for a listing above the requester's folders.
    """
    name, policy = request.operation.name, policy_for(request, bucket)
    action = ACTIONS[name]
    if request.query:
        action = versioned(action, request.query.get("versionId"))
    elif action == GET_OBJECT and policy is not None:
        key, prefixes = request.key.decode(), policy.readable_prefixes.get(key_id, ())
        if key.startswith(prefixes) and not key.startswith(policy.guarded_prefixes):
            request.by_policy = not granted
            return
    if not granted and (action in _GRANTED_BY_ACLS or (bucket.keys.get(key_id) or 0) & _EDIT):
        granted = is_granted(bucket, key_id, action)
    request.by_policy = not granted
    if name in _NEEDS_KEY:
        if request.is_anonymous:
            raise AccessDenied(NOT_SIGNED)
        if granted and name in _REPAIRS and request.access_key.policy.value is None:
            return
    elif name in _KEYS_IN_BODY:
        actions = (action, versioned(action, "any"))
        if not granted and not (policy and any(policy.mentions(each, key_id) for each in actions)):
            raise denial(request, action)
        if request.form is None:
            return  # The handler authorizes each entry.
        request.key = stored_key(bucket, request.form.key)
    facts = RequestFacts(request)
    error = refusal(facts)
    if error is None:
        request.checks_object = facts.needs_version
        if policy is not None and action in LISTINGS and name != "HeadBucket":
            _check_missing_prefix(facts, action)
    elif action == GET_OBJECT and (may_list_key(facts) or _names_own_folder(facts)):
        request.checks_object = True  # A missing object is reported as missing.
    elif name in _SHOWS_FOLDERS:
        if not _narrow_listing(facts, action):
            raise error
    elif name == "GetObjectAcl" and request.access_key.is_device and may_list_key(facts):
        # An ACL names other keys. s3cmd asks for it before a copy, and goes on only after a 501.
        raise S3Error("NotImplemented", "ACLs are not available with a device's key.")
    elif name != "HeadBucket" or not _may_head_by_preset(facts):
        raise error


def _narrow_listing(facts: RequestFacts, action: str) -> bool:
    """Limit a refused listing to the requester's own folders. Return whether that worked."""
    request, prefix = facts.request, facts.request.query.get("prefix", "")
    if not (way := toward_own(request, _authority(facts), action, prefix)):
        return False
    if request.query.get("delimiter") == "/":
        request.shown_folders = way
        return True
    request.query["prefix"] = f"{prefix}/"  # mc and s3cmd send a folder's name as it was typed.
    return request.access_key.is_device and refusal(facts) is None


def _check_missing_prefix(facts: RequestFacts, action: str) -> None:
    """Refuse a listing without a prefix if the same listing with an empty prefix is denied."""
    if "prefix" not in facts.request.query:
        facts.prefix = ""
        if not _authority(facts).allows(facts, action, granted=True):
            raise denied_by_policy(facts.request, action)


def _may_head_by_preset(facts: RequestFacts) -> bool:
    """Return whether the key may list a folder by its identity, or has a preset on the bucket and
    no statement denies HeadBucket.

    A policy cannot allow HeadBucket without allowing a listing of the whole bucket, but `restic
    init` needs it. It reveals no more than GetBucketLocation, which every preset allows.
    """
    bucket, key_id = facts.bucket, facts.request.key_id
    if (identity := facts.request.identity) is not None and is_listed(facts.request, bucket):
        for folder in filter(None, identity.folders(bucket)):
            facts.prefix = folder
            if _authority(facts).allows(facts, LIST_BUCKET):
                return True
        facts.prefix = None
    return (
        names_key(bucket, key_id)
        and any(grant.key_id == key_id for grant in grants_of(bucket))
        and _authority(facts).allows(facts, LIST_BUCKET, granted=True)
    )


def is_listed(request: S3Request, bucket: Bucket) -> bool:
    """Return whether the request's identity may learn the bucket's name."""
    identity = request.identity
    if identity is None or not identity.is_from_minio:
        return identity is not None and identity.sees(bucket)
    facts = RequestFacts(request, (bucket, b"", None))
    top = {PREFIX: [""], "s3:delimiter": ["/"]}
    return any(
        identity.permits(bucket, action, None, lambda name: top.get(name) or facts.get(name))
        for action in (LIST_BUCKET, GET_LOCATION)
    )


def action_of(request: S3Request) -> str:
    return versioned(ACTIONS[request.operation.name], request.query.get("versionId"))


def may_list_key(target: RequestFacts) -> bool:
    """Return whether the requester may learn that the target's key is absent."""
    request, bucket = target.request, target.bucket
    facts = RequestFacts(request, (bucket, b"", None)).load(None)
    facts.prefix, facts.tags = target.key.decode(), ()
    facts.source = target if target.is_source else target.source
    return _authority(facts).allows(facts, LIST_BUCKET)


def _names_own_folder(target: RequestFacts) -> bool:
    """Return whether the target's key is the name of the requester's folder or of one above it."""
    name = target.key.removesuffix(b"/")
    return name + b"/" in toward_own(target.request, _authority(target), LIST_BUCKET, name.decode())


def hide_existence(request: S3Request, error: Exception) -> None:
    """Raise another error if this one tells a requester who may not list whether a key exists."""
    is_missing = as_s3_error(error).code in ("NoSuchKey", "NoSuchVersion")
    reveals, action = is_missing or isinstance(error, AccessDenied), action_of(request)
    if (
        reveals
        and action in ON_EXISTING_OBJECTS
        and not may_list_key(facts := RequestFacts(request))
    ):
        if action == GET_OBJECT and _names_own_folder(facts):
            raise NoSuchKey from error
        if is_missing:
            raise denial(request, action) from error


def _explained(error: AccessDenied, rule: Rule, action: str) -> AccessDenied:
    if not rule.reason:
        return error
    return AccessDenied(f"{error.message} The request needs {action} because {rule.reason}.")


def _has_own_policy(request: S3Request) -> bool:
    return bool(request.access_key.account) or request.access_key.policy.value is not None


def denied_by_policy(request: S3Request, action: str) -> AccessDenied:
    if _has_own_policy(request):
        return AccessDenied(
            f"Access Denied. The key's account or a policy does not allow this {action}."
        )
    return AccessDenied(f"Access Denied. The bucket policy denies {action}.")


def denial(request: S3Request, action: str, bucket: Bucket | None = None) -> AccessDenied:
    """Return the error for a refused action. It tells a key's holder where to look."""
    bucket = bucket or request.bucket
    if request.is_anonymous:
        return AccessDenied(NOT_SIGNED)
    if is_granted(bucket, request.key_id, action) or _has_own_policy(request):
        return denied_by_policy(request, action)
    policy = binding_policy(bucket, request.key_id)
    if policy is not None and (
        policy.mentions(action, request.key_id) or names_key(bucket, request.key_id)
    ):
        return AccessDenied(f"Access Denied. The bucket policy does not allow this {action}.")
    needed = needed_permission(action)
    if needed is Permission.WRITE and Permission.EDIT in bucket.permissions_of(request.key_id):
        return AccessDenied(
            "Access Denied. This key may not delete versions permanently. Delete without a version"
            " id, or allow it on the bucket's Access tab."
        )
    return _no_permission(next(name for name, bit in BITS.items() if bit == needed))
