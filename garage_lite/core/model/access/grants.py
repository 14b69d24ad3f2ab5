"""Defines the policy statements of each preset, and recognizes them in a compiled policy.

Clients reorder, merge, split and rename statements, so presets are compared by meaning. Statements
are broken down into rules of one effect, action and resource. A key has a preset if each of its
rules comes from a statement that says nothing else about that key.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final, NamedTuple

from garage_lite.core.model.access.actions import GET_LOCATION, GET_OBJECT, ON_OBJECTS
from garage_lite.core.model.access.parser import ARN, parse_policy
from garage_lite.core.model.access.statements import Policy, Statement

Members = dict[str, Any]
"""A statement as JSON."""
_Rule = tuple[bool, str, str | None, frozenset[tuple[str, str, frozenset[str]]]]
"""Whether it denies, the action, the pattern of keys or None for the bucket, and the conditions."""

_RULES_MAX: Final = 4096
"""A statement with more rules than this is too large to consist of presets."""
SID: Final = "GarageLite"
_LIST: Final = ("s3:ListBucket", "s3:ListBucketVersions")
_READ: Final = (
    "s3:GetObject",
    "s3:GetObjectVersion",
    "s3:GetObjectTagging",
    "s3:GetObjectVersionTagging",
)
_ADD: Final = (
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
)
_TAG: Final = ("s3:PutObjectTagging", "s3:DeleteObjectTagging")
_VAULT: Final = (
    *_LIST,
    *_READ,
    *_ADD,
    "s3:ListBucketMultipartUploads",
    "s3:GetBucketLocation",
    "s3:GetBucketVersioning",
    "s3:GetBucketObjectLockConfiguration",
    "s3:GetObjectRetention",
    "s3:GetObjectLegalHold",
)


class Access(StrEnum):
    READ = "read"
    READ_WRITE = "read-write"
    EDIT = "edit"
    """READ_WRITE, apart from deleting versions permanently."""
    VAULT = "vault"


_IN_PREFIX: Final = {
    Access.READ: _READ,
    Access.EDIT: (*_READ, *_ADD, *_TAG),
    Access.READ_WRITE: (*_READ, *_ADD, "s3:DeleteObjectVersion", *_TAG),
}
"""The actions on objects. Each entry includes those before it."""


@dataclass(frozen=True, slots=True)
class Grant:
    """What a preset lets one access key do."""

    key_id: str
    access: Access
    prefix: str = ""
    """Empty for a vault, and only for a vault."""

    @property
    def sid(self) -> str:
        """The start of the Sid of each of the grant's statements."""
        return SID + hashlib.sha256(f"{self.key_id}/{self.prefix}".encode()).hexdigest()[:12]


def statements_of(grant: Grant, bucket_name: str) -> list[Members]:
    """Return the statements that make up a grant."""
    bucket = ARN + bucket_name
    objects = f"{bucket}/{grant.prefix}*"

    def statement(name: str, effect: str = "Allow", **members: Any) -> Members:
        principal = {"AWS": grant.key_id}
        return {"Sid": grant.sid + name, "Effect": effect, "Principal": principal, **members}

    if grant.access is Access.VAULT:
        # The Deny keeps the key harmless if it gets the write permission or another Allow later.
        return [
            statement("Vault", Action=list(_VAULT), Resource=[bucket, objects]),
            statement("Limit", "Deny", NotAction=list(_VAULT), Resource=[bucket, objects]),
        ]
    may_write, actions = grant.access is not Access.READ, list(_IN_PREFIX[grant.access])
    in_prefix = {"StringLike": {"s3:prefix": f"{grant.prefix}*"}}
    return [
        statement("Write" if may_write else "Read", Action=actions, Resource=objects),
        statement("List", Action=list(_LIST), Resource=bucket, Condition=in_prefix),
        statement("Locate", Action="s3:GetBucketLocation", Resource=bucket),
    ]


class KeyPresets(NamedTuple):
    """The presets of one access key."""

    grants: tuple[Grant, ...]
    statements: frozenset[int]
    """The indexes of the statements that make them up."""


class PresetPolicy(Policy):
    """A policy that knows its presets."""

    __slots__ = ("presets", "presets_only")

    def __init__(self, statements: Sequence[Statement]) -> None:
        self.presets = _find_presets(statements)
        """By access key id."""
        kept = [
            replace(each, key_ids=key_ids)
            for index, each in enumerate(statements)
            if (key_ids := frozenset(one for one in each.key_ids if self.is_preset(index, one)))
        ]
        self.presets_only = Policy(kept) if kept else None
        """The policy without its other statements."""
        super().__init__(statements)

    def is_preset(self, index: int, key_id: str) -> bool:
        """Return whether the statement with this index belongs to a preset of the key."""
        return key_id in self.presets and index in self.presets[key_id].statements


def _find_presets(statements: Sequence[Statement]) -> dict[str, KeyPresets]:
    by_key: dict[str, dict[int, Statement]] = {}
    for index, each in enumerate(statements):
        size = len(each.actions) * len(each.objects.texts)
        is_plain = not (each.everyone or each.not_resource or each.has_variables)
        if is_plain and size <= _RULES_MAX:
            for key_id in sorted(each.key_ids):
                by_key.setdefault(key_id, {})[index] = each
    found = {
        key_id: _presets_of(key_id, own)
        for key_id, own in by_key.items()
        if any(GET_LOCATION in each.actions for each in own.values())
    }
    return {key_id: presets for key_id, presets in found.items() if presets.grants}


def _presets_of(key_id: str, statements: dict[int, Statement]) -> KeyPresets:
    rules = {index: _rules([each]) for index, each in statements.items()}
    grants = _candidates(key_id, statements.values())
    while True:
        present = frozenset[_Rule]().union(*rules.values())
        grants = {grant: needed for grant, needed in grants.items() if needed <= present}
        expected = frozenset[_Rule]().union(*grants.values())
        unedited = {index: own for index, own in rules.items() if own and own <= expected}
        if len(unedited) == len(rules):
            break
        rules = unedited
    # A statement that only repeats part of a preset is the owner's, and outlives the preset.
    taken: dict[int, frozenset[_Rule]] = {}
    covered: set[_Rule] = set()
    for index in sorted(rules, key=lambda index: -len(rules[index])):
        own = rules[index]
        if not own <= covered or own in taken.values() or statements[index].sid.startswith(SID):
            taken[index] = own
            covered |= own
    widest = {grant.prefix: grant for grant in grants}  # The candidates are in ascending order.
    return KeyPresets(tuple(widest.values()), frozenset(taken))


def _candidates(key_id: str, statements: Iterable[Statement]) -> dict[Grant, frozenset[_Rule]]:
    """Return a grant of each kind for every prefix that the key may read, with its rules."""
    prefixes = [
        pattern.removesuffix("*")
        for each in statements
        if not each.deny and GET_OBJECT in each.actions
        for pattern in each.objects.texts
        if pattern.endswith("*") and not any(wildcard in pattern[:-1] for wildcard in "*?")
    ]
    found = {}
    for prefix in dict.fromkeys(prefixes):
        for access in _IN_PREFIX if prefix else (Access.VAULT,):
            grant = Grant(key_id, access, prefix)
            text = json.dumps({"Statement": statements_of(grant, "bucket")})
            found[grant] = _rules(parse_policy(text).statements)
    return found


def _rules(statements: Iterable[Statement]) -> frozenset[_Rule]:
    found: set[_Rule] = set()
    for each in statements:
        tests = frozenset((c.operator, c.key, frozenset(c.values)) for c in each.conditions)
        for action in each.actions:
            patterns = each.objects.texts if action in ON_OBJECTS else (None,)
            found.update((each.deny, action, pattern, tests) for pattern in patterns)
    return frozenset(found)
