"""Validates the identity policy of an account or a key, and compiles it for one bucket.

Unlike a bucket policy it has no principal, and its resources name buckets by pattern. The result is
ordinary statements, which are evaluated together with the bucket's own.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access import actions
from garage_lite.core.model.access.minio_rules import with_implied
from garage_lite.core.model.access.parser import (
    ARN,
    compile_conditions,
    either,
    is_deny,
    parse_statements,
    texts_of,
)
from garage_lite.core.model.access.statements import Statement
from garage_lite.core.model.access.variables import NO_VARIABLES, Variables, substituted
from garage_lite.core.model.access.wildcard import Patterns, remainders
from garage_lite.core.text.message import coded, said

ALL: Final = actions.ALL | {actions.CREATE_BUCKET, actions.LIST_ALL_BUCKETS}
MINIO_ID: Final = "MinIO"
"""A policy with this `Id` is evaluated as MinIO would (minio_rules.py)."""
_LISTS: Final = actions.LISTINGS | {actions.GET_LOCATION}
"""As in MinIO, the resource `BUCKET/*` covers these actions on the bucket too."""
_OTHER_SERVICES: Final = ("admin:", "iam:", "kms:", "sts:")
_OTHER_ACTIONS: Final = """
    ForceDeleteBucket HeadBucket ListenBucketNotification ListenNotification PutObjectFanOut
    ReplicateObject ReplicateDelete ReplicateTags GetObjectVersionForReplication
    ResetBucketReplicationState DeleteBucketCors GetObjectVersionTorrent
"""
"""Actions of MinIO and AWS that no request needs here."""


class IdentityStatement(NamedTuple):
    statement: Statement
    """Its `objects` are patterns of "BUCKET" and "BUCKET/KEY"."""
    unused_actions: tuple[str, ...]


def parse_identity_policy(
    text: str, variables: Variables = NO_VARIABLES
) -> list[IdentityStatement]:
    """Raises MalformedPolicy."""
    found = parse_statements(text, partial(_statement, variables))
    root = json.loads(text, parse_int=str)
    if root.get("Id", root.get("ID")) != MINIO_ID:
        return found
    return [each._replace(statement=replace(each.statement, as_in_minio=True)) for each in found]


def unused_actions(text: str) -> list[str]:
    """Return the actions in a policy that have no effect here. Raises MalformedPolicy."""
    return sorted({name for each in parse_identity_policy(text) for name in each.unused_actions})


def _statement(variables: Variables, members: dict[str, Any]) -> IdentityStatement:
    deny = is_deny(members)
    if "Principal" in members or "NotPrincipal" in members:
        raise MalformedPolicy("An identity policy has no Principal. This may be a bucket policy")
    action, not_action = either(members, "Action")
    groups = {pattern: _matching_actions(pattern) for pattern in texts_of(action, "Action")}
    unused = tuple(pattern for pattern, group in groups.items() if not group)
    named = frozenset[str]().union(*groups.values())
    named = ALL - named if not_action else named
    statement = Statement(deny, False, frozenset(), named, False, Patterns([]))
    if not named:
        return IdentityStatement(statement, unused)
    resource, not_resource = either(members, "Resource")
    arns = texts_of(resource, "Resource", variables=True)
    for arn in arns:
        if arn != "*" and (not arn.startswith(ARN) or arn == ARN):
            raise MalformedPolicy(
                coded(
                    "policy.resource_start",
                    t"A resource must be * or begin with arn:aws:s3:::NAME, not {ascii(arn)}",
                    names="arn",
                )
            )
    statement = replace(
        statement,
        objects=Patterns(arn.removeprefix(ARN) for arn in substituted(arns, variables)),
        not_resource=not_resource,
        not_action=not_action,
        conditions=compile_conditions(members.get("Condition"), variables),
    )
    return IdentityStatement(statement, unused)


@lru_cache(maxsize=64)
def _matching_actions(pattern: str) -> frozenset[str]:
    matches = Patterns([pattern.lower()] if len(pattern) < 100 else []).matches
    found = frozenset(action for action in ALL if matches(action.lower()))
    is_other = any(matches(f"s3:{name}") for name in _OTHER_ACTIONS.lower().split())
    if not found and not is_other and not pattern.lower().startswith(_OTHER_SERVICES):
        raise MalformedPolicy(said(t"Policy has invalid action: {pattern!a}"))
    return found


def for_bucket(policy: Iterable[Statement], names: Collection[str]) -> list[Statement]:
    """Return what the statements of an identity policy say about the bucket with these names."""
    found: list[Statement] = []
    for each in policy:
        patterns = each.objects.texts
        keys = {
            rest for text in patterns for name in names for rest in remainders(text, f"{name}/")
        }
        objects = Patterns(sorted(keys))
        is_named = any(map(each.objects.matches, names))
        covered = ALL - actions.ON_OBJECTS if is_named else frozenset()
        if objects.matches(""):
            covered |= ALL - actions.ON_OBJECTS if each.as_in_minio else _LISTS
        if each.not_resource:
            covered = (ALL - covered) - (actions.ON_OBJECTS if "*" in keys else frozenset())
        elif keys:
            covered |= actions.ON_OBJECTS
        if named := each.actions & covered:
            on_bucket = not each.not_resource
            own = replace(each, actions=named, on_bucket=on_bucket, objects=objects)
            found += with_implied(own) if own.as_in_minio else [own]
    return found
