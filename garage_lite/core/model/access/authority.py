"""Decides what one requester may do in one bucket, from permissions, policies and ACLs.

An operation must pass every rule that implied.py lists for it. For each action, a Deny statement
overrides everything else. Otherwise a permission, an Allow statement or an ACL is enough.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.access.actions import (
    DELETE_VERSION,
    FOR_READERS,
    FOR_WRITERS,
    GET_OBJECT,
    LIST_BUCKET,
)
from garage_lite.core.model.access.facts import OperationFacts
from garage_lite.core.model.access.implied import Need, Rule, versioned
from garage_lite.core.model.access.settings import (
    ANONYMOUS_ID,
    has_object_acls,
    has_public_objects,
    is_listed_by_acl,
    is_public_object,
    is_restricted,
)
from garage_lite.core.model.access.statements import Policy
from garage_lite.core.model.buckets import Bucket, Permission, Versioning

_READ, _WRITE, _OWNER = int(Permission.READ), int(Permission.WRITE), int(Permission.OWNER)
"""Plain integers, because combining flags costs more than the rest of a check."""
_EDIT: Final = int(Permission.EDIT)
NEEDED_WITH_ACLS: Final = {
    **dict.fromkeys(["s3:GetObjectAcl", "s3:GetObjectVersionAcl"], _READ),
    **dict.fromkeys(["s3:PutObjectAcl", "s3:PutObjectVersionAcl"], _READ | _WRITE),
}
"""Permissions that also grant an action if ACLs are on. An application's key is rarely an owner."""
_NEEDED: Final = {
    **dict.fromkeys(FOR_READERS - NEEDED_WITH_ACLS.keys(), _READ),
    **dict.fromkeys((FOR_WRITERS | {"s3:PutObjectRetention"}) - NEEDED_WITH_ACLS.keys(), _WRITE),
}


def needed_permission(action: str) -> Permission:
    """Return the permission of a key that grants an action."""
    return Permission(_NEEDED.get(action, _OWNER))


def is_granted(bucket: Bucket, key_id: str, action: str) -> bool:
    """Return whether a key's permissions or the bucket's ACL allow an action, policy aside."""
    bits = bucket.keys.get(key_id) or 0
    if bits & _EDIT and (action != DELETE_VERSION or bucket.versioning.value == Versioning.OFF):
        bits |= _WRITE  # Without versioning, naming the version deletes no more than naming none.
    if bits & _NEEDED.get(action, _OWNER):
        return True
    if action in NEEDED_WITH_ACLS:
        return has_object_acls(bucket) and not NEEDED_WITH_ACLS[action] & ~bits
    return action == LIST_BUCKET and is_listed_by_acl(bucket, signed=key_id != ANONYMOUS_ID)


class Authority:
    """The rights of a key, an account or an unsigned request in one bucket."""

    __slots__ = ("bucket", "id", "policy")

    def __init__(self, bucket: Bucket, requester: str, policy: Policy | None) -> None:
        """`policy` has all statements that apply to the requester."""
        self.bucket, self.id, self.policy = bucket, requester, policy

    def grants(self, facts: OperationFacts, action: str) -> bool:
        """Return whether the action needs no Allow statement."""
        bucket = self.bucket
        if is_granted(bucket, self.id, action):
            return True
        if action != GET_OBJECT or not has_public_objects(bucket):
            return False
        if facts.is_loaded:
            return facts.version is not None and is_public_object(bucket, facts.version)
        facts.needs_version = True
        return True

    def allows(self, facts: OperationFacts, action: str, *, granted: bool = False) -> bool:
        """Decide one action. With `granted`, only a Deny refuses it."""
        granted = granted or self.grants(facts, action)
        if (policy := self.policy) is None:
            return granted
        key, restricted = facts.key.decode() or None, is_restricted(self.bucket, policy)
        return policy.permits(action, self.id, key, facts.get, granted, restricted)

    def failed_rule(self, facts: OperationFacts, rules: Iterable[Rule]) -> Rule | None:
        """Return the first mandatory rule that the operation fails, if any.

        None is not final while `facts.needs_version` is set.
        """
        policy = self.policy
        for rule in rules:
            action = versioned(rule.action, facts.version_id)
            if rule.need is Need.ALLOWED:
                if policy is None and is_granted(self.bucket, self.id, action):
                    continue
                if (rule.when is None or rule.when(facts)) and not self.allows(facts, action):
                    return rule
            elif (
                rule.need is Need.NOT_DENIED
                and policy is not None
                and policy.denies_by_name(action, self.id, facts.key.decode(), facts.get)
                and (rule.when is None or rule.when(facts))
            ):
                return rule
        return None
