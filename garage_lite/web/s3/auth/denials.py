"""Words the error for a refused request, so that a key's holder knows which setting to look at.

This module decides no access. Each function returns an AccessDenied for its caller to raise.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.authority import is_granted, needed_permission
from garage_lite.core.model.access.implied import Need, Rule, versioned
from garage_lite.core.model.access.settings import binding_policy, names_key
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.text.message import said
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import S3Request

NOT_SIGNED: Final = "Access Denied. Anonymous requests are not allowed."
_AS_REQUIRED: Final = {
    Permission.READ: RequiredPermission.READ,
    Permission.WRITE: RequiredPermission.WRITE,
    Permission.OWNER: RequiredPermission.OWNER,
}


def denial_of_rule(facts: RequestFacts, rule: Rule) -> AccessDenied:
    """Return the error for a failed rule. If the request only implies its action, say how."""
    action = versioned(rule.action, facts.version_id)
    if rule.need is Need.ALLOWED:
        error = denial(facts.request, action, facts.bucket)
    else:
        error = denied_by_policy(facts.request, action)
    if not rule.reason:
        return error
    return AccessDenied(f"{error.message} The request needs {action} because {rule.reason}.")


def denial(request: S3Request, action: str, bucket: Bucket | None = None) -> AccessDenied:
    """Return the error for a refused action, with its most likely cause.

    `bucket` is needed only if it is not the request's, as for the source of a copy.
    """
    bucket = bucket or request.bucket
    key_id = request.key_id
    if request.is_anonymous:
        return AccessDenied(NOT_SIGNED)
    # If the key's permissions allow the action, only a Deny statement can have refused it.
    if is_granted(bucket, key_id, action) or _has_account_or_policy(request):
        return denied_by_policy(request, action)
    policy = binding_policy(bucket, key_id)
    if policy is not None and (policy.mentions(action, key_id) or names_key(bucket, key_id)):
        return AccessDenied(said(t"Access Denied. The bucket policy does not allow this {action}."))
    needed = needed_permission(action)
    if needed is Permission.WRITE and Permission.EDIT in bucket.permissions_of(key_id):
        return AccessDenied(
            "Access Denied. This key may not delete versions permanently. Delete without a version"
            " id, or allow it on the bucket's Access tab."
        )
    return lacks_permission(_AS_REQUIRED[needed])


def denied_by_policy(request: S3Request, action: str) -> AccessDenied:
    """Return the error for an action that a policy, or the key's account, has refused."""
    if _has_account_or_policy(request):
        return AccessDenied(
            said(t"Access Denied. The key's account or a policy does not allow this {action}.")
        )
    return AccessDenied(said(t"Access Denied. The bucket policy denies {action}."))


def lacks_permission(permission: RequiredPermission) -> AccessDenied:
    return AccessDenied(
        said(t"Access Denied. This key does not have {permission.value} permission on the bucket.")
    )


def _has_account_or_policy(request: S3Request) -> bool:
    return bool(request.access_key.account) or request.access_key.policy.value is not None
