"""A bucket's access settings as stored: its policy, public access block and object ownership."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.limits import BUCKET_POLICY_CACHE_BYTES
from garage_lite.core.model.access import actions
from garage_lite.core.model.access.conditions import PREFIX, Facts
from garage_lite.core.model.access.grants import PresetPolicy
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.statements import Policy, Statement
from garage_lite.core.model.access.wildcard import Patterns, is_simple
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.compatibility import ANONYMOUS_POLICY
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.policy import EVERYTHING, PUBLIC_READ, PolicyDocument

PUBLIC_ACCESS_BLOCK: Final = "public_access_block"
"""Name of the bucket document that lists the `Block` settings that are on."""
OWNERSHIP: Final = "ownership"
"""Name of the bucket document that holds an `Ownership`."""
ACL_ATTRIBUTE: Final = "acl"
"""Name of the version attribute that holds `PRIVATE` or `PUBLIC_READ`."""
ACL_GENERATION: Final = "acl_generation"
"""Name of a bucket document that changes whenever ACLs are switched on again, and of the version
attribute that holds its value from the time when the ACL was set. Both start out absent."""
PRIVATE: Final = "private"
AUTHENTICATED_READ: Final = "authenticated-read"
"""The canned ACL that lets every access key list a bucket."""
ANONYMOUS_ID: Final = "-"
"""The key id for which anonymous requests are evaluated."""

_DENY_ALL: Final = PresetPolicy(
    [Statement(True, True, frozenset(), actions.ALL, True, Patterns("*"))]
)
_PUBLIC_ACTIONS: Final = frozenset([actions.GET_OBJECT, actions.LIST_BUCKET, actions.GET_LOCATION])


class Block(StrEnum):
    """The settings of a public access block."""

    NEW_ACLS = "BlockPublicAcls"
    ACLS = "IgnorePublicAcls"
    NEW_POLICY = "BlockPublicPolicy"
    POLICY = "RestrictPublicBuckets"


class Ownership(StrEnum):
    ENFORCED = "BucketOwnerEnforced"
    PREFERRED = "BucketOwnerPreferred"
    WRITER = "ObjectWriter"


def blocks(bucket: Bucket, setting: Block) -> bool:
    return setting in (bucket.documents.get(PUBLIC_ACCESS_BLOCK) or ())


def has_object_acls(bucket: Bucket) -> bool:
    """Return whether the bucket's owner has switched ACLs on objects on."""
    return bucket.documents.get(OWNERSHIP) in (Ownership.PREFERRED, Ownership.WRITER)


def has_public_objects(bucket: Bucket) -> bool:
    """Return whether the ACL `public-read` makes an object of this bucket public."""
    return has_object_acls(bucket) and not blocks(bucket, Block.ACLS)


def is_listed_by_acl(bucket: Bucket, *, signed: bool = True) -> bool:
    """Return whether the bucket's ACL lets any key, or else an unsigned request, list it."""
    return (
        (bucket.acl.value == PUBLIC_READ or (signed and bucket.acl.value == AUTHENTICATED_READ))
        and not blocks(bucket, Block.ACLS)
        and bucket.documents.get(OWNERSHIP) != Ownership.ENFORCED
    )


def with_acl(attributes: LwwMap[Any], bucket: Bucket, acl: str | None) -> LwwMap[Any]:
    """Add an ACL to the attributes of a new version. Any later update wins over it."""
    if acl is None:
        return attributes
    entries: dict[str, Lww[Any]] = {**attributes.entries, ACL_ATTRIBUTE: Lww(0, acl)}
    if acl == PUBLIC_READ and (generation := bucket.documents.get(ACL_GENERATION)) is not None:
        entries[ACL_GENERATION] = Lww(0, generation)
    return LwwMap(entries)


def acl_of(bucket: Bucket, version: ObjectVersion) -> str | None:
    """Return a version's ACL. `public-read` lapses when ACLs are switched off and on again."""
    acl: str | None = version.attributes.get(ACL_ATTRIBUTE)
    is_current = version.attributes.get(ACL_GENERATION) == bucket.documents.get(ACL_GENERATION)
    return acl if is_current or acl != PUBLIC_READ else None


def is_public_object(bucket: Bucket, version: ObjectVersion) -> bool:
    """Return whether the version's ACL lets everyone read it."""
    return has_public_objects(bucket) and acl_of(bucket, version) == PUBLIC_READ


class _PolicyCache:
    """Compiled policies by text. The oldest are dropped when the texts exceed their budget."""

    def __init__(self) -> None:
        self.policies: dict[str, PresetPolicy] = {}
        self._size = 0

    def add(self, text: str) -> PresetPolicy:
        try:
            policy = PresetPolicy(parse_policy(text).statements)
        except MalformedPolicy:
            policy = _DENY_ALL  # written by a later version, and it may deny anything
        self._size += len(text)
        while self._size > BUCKET_POLICY_CACHE_BYTES and self.policies:
            oldest = next(iter(self.policies))
            self._size -= len(oldest)
            del self.policies[oldest]
        self.policies[text] = policy
        return policy


_CACHE: Final = _PolicyCache()


def compiled(text: str) -> PresetPolicy:
    """Return the compiled form of a stored policy."""
    return _CACHE.policies.get(text) or _CACHE.add(text)


def policy_of(bucket: Bucket) -> PresetPolicy | None:
    """Return the bucket's compiled policy, if it has one."""
    document: PolicyDocument | None = bucket.policy.value
    if document is None:
        return None
    return _CACHE.policies.get(document["text"]) or _CACHE.add(document["text"])


def binding_policy(bucket: Bucket, key_id: str) -> Policy | None:
    """Return the part of the bucket's policy that applies to a requester.

    Presets always apply, because the policy is only the place where they are stored.
    """
    policy = policy_of(bucket)
    if policy is not None and key_id != ANONYMOUS_ID and bucket.documents.get(ANONYMOUS_POLICY):
        return policy if policy is _DENY_ALL else policy.presets_only
    return policy


def is_restricted(bucket: Bucket, policy: Policy) -> bool:
    """Return whether the public access block suspends the Allow statements for everyone."""
    return policy.is_public and blocks(bucket, Block.POLICY)


def permits(
    bucket: Bucket, action: str, key_id: str, key: str | None, facts: Facts, *, granted: bool
) -> bool:
    """Decide one action. `granted` tells whether permissions or an ACL allow it.

    A Deny statement overrides everything. `key` is None for an action on the bucket itself.
    """
    policy = binding_policy(bucket, key_id)
    if policy is None:
        return granted
    return policy.permits(action, key_id, key, facts, granted, is_restricted(bucket, policy))


def names_key(bucket: Bucket, key_id: str) -> bool:
    """Return whether an Allow statement of the bucket's policy names the access key."""
    if bucket.documents.get(ANONYMOUS_POLICY):
        return (policy := policy_of(bucket)) is not None and key_id in policy.presets
    return bucket.policy.value is not None and key_id in bucket.policy.value.get("keys", ())


def policy_document(text: str, policy: Policy) -> PolicyDocument:
    """Return the stored form of a policy."""
    allows = [statement for statement in policy.statements if not statement.deny]
    keys = sorted({key_id for each in allows for key_id in each.key_ids})
    document = PolicyDocument(text=text, keys=keys)
    if policy.has_variables:
        document["variables"] = True
    return document


def is_plain_public(statement: Statement) -> bool:
    """Return whether the statement only lets everyone read or list."""
    if (
        statement.deny
        or not statement.everyone
        or statement.not_resource
        or statement.has_variables
    ):
        return False
    if not statement.actions <= _PUBLIC_ACTIONS or not all(map(is_simple, statement.objects.texts)):
        return False
    if not statement.conditions:
        return True
    first, *others = statement.conditions
    if others or first.key != PREFIX or statement.actions != {actions.LIST_BUCKET}:
        return False
    if first.operator == "StringEquals":
        return not any(value.endswith(EVERYTHING) for value in first.values)
    return first.operator == "StringLike" and all(map(is_simple, first.values))


def public_access(bucket: Bucket) -> dict[str, list[str]]:
    """Return the patterns that everyone may `read`, `list` and `write`, at most.

    Conditions and Deny statements can narrow them. A change of settings counts as writing `*`.
    """
    found: dict[str, list[str]] = {"read": [], "list": [], "write": []}
    found["list"] += [EVERYTHING] if is_listed_by_acl(bucket) else []
    policy = policy_of(bucket)
    if policy is None or is_restricted(bucket, policy):
        return found
    for statement in policy.statements:
        if statement.deny or not statement.everyone:
            continue
        objects = [EVERYTHING] if statement.not_resource else list(statement.objects.texts)
        if statement.actions & {actions.GET_OBJECT, "s3:GetObjectVersion"}:
            found["read"] += objects
        if statement.actions & actions.LISTINGS:
            found["list"] += _listed_prefixes(statement)
        if writes := statement.actions & actions.WRITES:
            found["write"] += [EVERYTHING] if writes & actions.ON_BUCKETS else objects
    return found


def _listed_prefixes(statement: Statement) -> tuple[str, ...]:
    for condition in statement.conditions:
        if condition.key == PREFIX and condition.operator in ("StringEquals", "StringLike"):
            return condition.values
    return (EVERYTHING,)
