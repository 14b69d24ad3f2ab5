"""Finds the part of a source's bucket policy that can be enforced here. Pure.

Leaving out an Allow statement only takes access away. Leaving out a Deny statement would give
access that the source refuses, so one such statement rules out the whole policy.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from typing import Any, NamedTuple

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access.parser import parse_policy, policy_text, unique_members
from garage_lite.core.text.message import said, value_of


class UsablePolicy(NamedTuple):
    text: str | None
    """None if no statement remains."""
    left_out: list[tuple[int, str]]
    """The number of each Allow statement that was left out, and the reason."""
    denies: bool
    """Whether the policy has a Deny statement."""
    ineffective: list[int]
    """The numbers of the statements that were left out because the source ignores them."""


def usable_policy(
    body: bytes, bucket_names: Collection[str], has_key: Callable[[str], bool], *, is_minio: bool
) -> UsablePolicy:
    """Raises MalformedPolicy if the policy is unreadable or a Deny statement can't be enforced."""
    text = policy_text(body)
    try:
        root = json.loads(text, object_pairs_hook=unique_members)
    except ValueError:
        raise MalformedPolicy("The policy is not valid JSON") from None
    found = root.get("Statement") if isinstance(root, dict) else None
    statements = [found] if isinstance(found, dict) else found
    if not isinstance(statements, list):
        raise MalformedPolicy("The policy has no statements")
    kept: list[Any] = []
    left_out, ineffective = [], []
    for number, given in enumerate(statements, 1):
        statement = given
        if is_minio and (names := _principals(given)) and names != ["*"]:
            if "*" not in names:
                ineffective.append(number)
                continue
            statement = given | {"Principal": "*"}
        reason = _refusal(json.dumps(root | {"Statement": [statement]}), bucket_names, has_key)
        if reason is None:
            kept.append(statement)
        elif isinstance(statement, dict) and statement.get("Effect") == "Allow":
            left_out.append((number, reason))
        else:
            raise MalformedPolicy(
                said(t"Statement {number} denies access and can't be used: {reason:message}")
            )
    if kept != statements:
        text = json.dumps(root | {"Statement": kept}, separators=(",", ":"), ensure_ascii=False)
    denies = any(statement["Effect"] == "Deny" for statement in kept)
    return UsablePolicy(text if kept else None, left_out, denies, ineffective)


def _principals(statement: Any) -> list[Any]:
    """Return the principals of a statement in the form in which MinIO returns it."""
    match statement:
        case {"Principal": {"AWS": list(names)}}:
            return names
        case {"Principal": {"AWS": str(name)}}:
            return [name]
    return []


def named_keys(body: bytes | None) -> list[str]:
    """Return the access key ids that a policy names. An invalid policy names none."""
    try:
        statements = parse_policy(policy_text(body)).statements if body else ()
    except MalformedPolicy:
        return []
    return sorted({key_id for statement in statements for key_id in statement.key_ids})


def _refusal(
    text: str, bucket_names: Collection[str], has_key: Callable[[str], bool]
) -> str | None:
    """Return why a policy of one statement can't be stored, or None if it can."""
    try:
        (statement,) = parse_policy(text, bucket_names).statements
    except MalformedPolicy as error:
        return value_of(error.message, "why") or error.message
    for key_id in sorted(statement.key_ids):
        if not has_key(key_id):
            return said(t"It names the user {key_id[:100]!a}, and no access key here has that id")
    return None
