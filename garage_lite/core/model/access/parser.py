"""Validates the text of a bucket policy and compiles it.

Whatever this server would not enforce is refused, because a policy that is stored but ignored would
mislead its owner.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from functools import lru_cache
from typing import Any, Final

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.limits import BUCKET_POLICY_BYTES_MAX, BUCKET_POLICY_DEPTH_MAX
from garage_lite.core.model.access import actions
from garage_lite.core.model.access.conditions import (
    EXISTING_TAG,
    LISTING_KEYS,
    Condition,
    compile_condition,
)
from garage_lite.core.model.access.statements import Policy, Statement
from garage_lite.core.model.access.variables import NO_VARIABLES, Variables, substituted
from garage_lite.core.model.access.wildcard import Patterns
from garage_lite.core.text.documents import json_problem, repair_json
from garage_lite.core.text.message import said, shortened, with_code
from garage_lite.core.text.normalize import TextError, decode_text

ARN: Final = "arn:aws:s3:::"
_IAM_ARN: Final = "arn:aws:iam::"
_VERSIONS: Final = ("2012-10-17", "2008-10-17")
_NEGATABLE: Final = ("Principal", "Action", "Resource")
_FIELDS: Final = ("Sid", "Effect", "Condition", *_NEGATABLE, *(f"Not{n}" for n in _NEGATABLE))
_WITHOUT_EFFECT: Final = (
    "s3:CreateBucket",
    "s3:HeadBucket",
    "s3:ListAllMyBuckets",
    "s3:ListenBucketNotification",
    "s3:ListenNotification",
)
"""Actions that policies for MinIO allow beside others. No bucket policy decides them here."""


def policy_text(body: bytes) -> str:
    """Check the size, encoding and depth of a new policy. Raises MalformedPolicy."""
    if len(body) > BUCKET_POLICY_BYTES_MAX:
        raise too_large()
    try:
        text = repair_json(decode_text(body, keep_line_ends=True))
    except TextError as error:
        raise MalformedPolicy(said(t"Policies must be UTF-8: {error}")) from None
    if len(text.encode()) > BUCKET_POLICY_BYTES_MAX:
        raise too_large()
    depth, quoted, escaped = 0, False, False
    for position, character in enumerate(text):
        if quoted:
            quoted, escaped = escaped or character != '"', not escaped and character == "\\"
            continue
        quoted = character == '"'
        depth += (character in "[{") - (character in "]}")
        if depth > BUCKET_POLICY_DEPTH_MAX:
            raise _invalid_json(json.JSONDecodeError("Nested too deeply", text, position))
    return text


def too_large() -> MalformedPolicy:
    return MalformedPolicy(
        said(
            t"Policy exceeds the maximum allowed document size of {BUCKET_POLICY_BYTES_MAX} bytes."
        )
    )


def parse_policy(
    text: str, bucket_names: Collection[str] | None = None, variables: Variables = NO_VARIABLES
) -> Policy:
    """Compile a policy. Raises MalformedPolicy.

    Each resource must use one of `bucket_names`. None skips that check, for a stored policy.
    """
    return Policy(parse_statements(text, lambda each: _statement(each, bucket_names, variables)))


def parse_statements[T](text: str, compile_one: Callable[[dict[str, Any]], T]) -> list[T]:
    """Return each statement of a bucket or identity policy, compiled. Raises MalformedPolicy."""
    try:
        # Numbers stay text, as in the values of a request.
        root = json.loads(text, object_pairs_hook=unique_members, parse_int=str, parse_float=str)
    except json.JSONDecodeError as error:
        raise _invalid_json(error) from None
    except RecursionError:
        raise MalformedPolicy("Policies must be valid JSON: Nested too deeply") from None
    _check_fields(root, ("Version", "Id", "ID", "Statement"), "A policy")
    if root.get("Version", _VERSIONS[0]) not in _VERSIONS:
        raise MalformedPolicy("The policy must contain a valid version string")
    found = root.get("Statement")
    found = [found] if isinstance(found, dict) else found
    if not isinstance(found, list):
        raise MalformedPolicy("Missing required field Statement")
    statements = []
    for number, members in enumerate(found, 1):
        try:
            _check_fields(members, _FIELDS, "A statement")
            statements.append(compile_one(members))
        except MalformedPolicy as error:
            why = shortened(error.message, 300)
            text = with_code(
                said(t"{why:message} (statement {number})"), "policy.statement", why=why
            )
            raise MalformedPolicy(text) from None
    return statements


def _invalid_json(error: json.JSONDecodeError) -> MalformedPolicy:
    return MalformedPolicy(said(t"Policies must be valid JSON: {json_problem(error):message}"))


def unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object. Reject duplicate names, since only one of them could take effect."""
    members: dict[str, Any] = {}
    for name, value in pairs:
        if name in members:
            raise MalformedPolicy(said(t"The field {name[:100]!a} appears twice in one object"))
        members[name] = value
    return members


def _check_fields(members: Any, known: Collection[str], what: str) -> None:
    if not isinstance(members, dict):
        raise MalformedPolicy(said(t"{what:message} must be a JSON object"))
    for name in members:
        if name not in known:
            raise MalformedPolicy(said(t"Unknown field {name[:100]!a}"))


def is_deny(members: dict[str, Any]) -> bool:
    if members.get("Effect") not in ("Allow", "Deny"):
        raise MalformedPolicy("Effect must be Allow or Deny")
    return bool(members["Effect"] == "Deny")


def _statement(
    members: Any, bucket_names: Collection[str] | None, variables: Variables
) -> Statement:
    deny = is_deny(members)
    principal, not_principal = either(members, "Principal")
    if not_principal and not deny:
        raise MalformedPolicy("NotPrincipal can only be used with the Effect Deny")
    key_ids = _key_ids(principal)
    action, not_action = either(members, "Action")
    patterns = texts_of(action, "Action")
    if not deny and not not_action:
        patterns = [each for each in patterns if each not in _WITHOUT_EFFECT] or patterns
    groups = [_matching_actions(pattern) for pattern in patterns]
    resource, not_resource = either(members, "Resource")
    arns = texts_of(resource, "Resource", variables=True)
    resources = [_resource(arn, bucket_names) for arn in arns]
    on_bucket = any(whole for whole, _ in resources)
    objects = [pattern for _, pattern in resources if pattern is not None]
    applicable = actions.ON_BUCKETS if on_bucket != not_resource else frozenset()
    if objects or not_resource:
        applicable |= actions.ON_OBJECTS
    named = frozenset[str]().union(*groups)
    if not_action:
        named = actions.ALL - named
        groups = [named]
    if any(applicable.isdisjoint(group) for group in groups):
        raise MalformedPolicy("Action does not apply to any resource(s) in statement")
    return Statement(
        deny=deny,
        everyone=("*" in key_ids) != not_principal,
        key_ids=frozenset() if "*" in key_ids else key_ids,
        actions=named & applicable,
        on_bucket=on_bucket,
        objects=Patterns(substituted(objects, variables)),
        not_resource=not_resource,
        conditions=_conditions(members.get("Condition"), named & applicable, variables),
        has_variables="${" in json.dumps([arns, members.get("Condition")]),
        not_action=not_action,
        sid=str(members.get("Sid", "")),
        bucket_names=frozenset(
            arn.removeprefix(ARN).partition("/")[0].removesuffix("*") for arn in arns
        ),
    )


def either(members: dict[str, Any], name: str) -> tuple[Any, bool]:
    """Return the value of a field or of its Not form, and whether it is the Not form."""
    negated = f"Not{name}" in members
    if negated and name in members:
        raise MalformedPolicy(said(t"{name} and Not{name} cannot be used together"))
    if not negated and name not in members:
        raise MalformedPolicy(said(t"Missing required field {name}"))
    return members[f"Not{name}" if negated else name], negated


def texts_of(value: Any, what: str, *, variables: bool = False) -> list[str]:
    """Return a string, or a list of strings, as a list."""
    values = value if isinstance(value, list) else [value]
    texts = [str(each).lower() if isinstance(each, bool) else each for each in values]
    if not texts or not all(isinstance(text, str) for text in texts):
        raise MalformedPolicy(said(t"{what} must be a string or a non-empty list of strings"))
    for text in texts:
        if "${" in text and not variables:
            raise MalformedPolicy(said(t"Policy variables are not supported in {what}: {text!a}"))
        if any("\ud800" <= character <= "\udfff" for character in text):
            raise MalformedPolicy(said(t"{what:message} is not valid Unicode: {text!a}"))
    return texts


def _key_ids(principal: Any) -> frozenset[str]:
    """Return the access key ids that a principal names. `*` stands for everyone."""
    kinds = principal if isinstance(principal, dict) else {"AWS": principal}
    if not kinds or not kinds.keys() <= {"AWS", "CanonicalUser"}:
        raise MalformedPolicy("Invalid principal in policy: only * and access keys are supported")
    return frozenset(
        key_id_of(name) for each in kinds.values() for name in texts_of(each, "Principal")
    )


def key_id_of(name: str) -> str:
    """Return the access key id in a principal's name or ARN. Raises MalformedPolicy."""
    if not name.startswith("arn:"):
        return name
    account, _, resource = name.removeprefix(_IAM_ARN).partition(":")
    key_id = account if resource == "root" else resource.removeprefix("user/")
    if not name.startswith(_IAM_ARN) or key_id in (resource, "*"):
        raise MalformedPolicy(said(t"Invalid principal in policy: {name!a}"))
    return key_id


def _matching_actions(pattern: str) -> frozenset[str]:
    found = _expand(pattern.lower()) if len(pattern) < 100 else None
    if not found:
        raise MalformedPolicy(said(t"Policy has invalid action: {pattern!a}"))
    return found


@lru_cache(maxsize=64)
def _expand(pattern: str) -> frozenset[str]:
    patterns = Patterns([pattern])
    return frozenset(action for action in actions.ALL if patterns.matches(action.lower()))


def _resource(arn: str, bucket_names: Collection[str] | None) -> tuple[bool, str | None]:
    """Return whether an ARN covers the bucket itself, and its pattern of object keys, if any."""
    name, slash, key = arn.removeprefix(ARN).partition("/")
    is_open = name.endswith("*") and (not slash or key == "*")
    if bucket_names is not None:
        known = name in bucket_names or (is_open and name[:-1] in ("", *bucket_names))
        if not arn.startswith(ARN) or not known:
            example = min(bucket_names, default="BUCKET")
            raise MalformedPolicy(
                said(t"Policy has invalid resource: it must be in {ARN}{example}, but is {arn!a}")
            )
    if slash:
        return False, key
    return True, "*" if is_open else None


def compile_conditions(block: Any, variables: Variables) -> tuple[Condition, ...]:
    if block is None:
        return ()
    if not isinstance(block, dict) or not all(isinstance(t, dict) and t for t in block.values()):
        raise MalformedPolicy("Condition must map each operator to condition keys and their values")
    found = []
    for operator, tested in block.items():
        for key, values in tested.items():
            texts = texts_of(values, "The value of a condition", variables="String" in operator)
            found.append(compile_condition(operator, key, substituted(texts, variables)))
    return tuple(found)


def _conditions(block: Any, named: frozenset[str], variables: Variables) -> tuple[Condition, ...]:
    found = compile_conditions(block, variables)
    for condition in found:
        if condition.key in LISTING_KEYS and named.isdisjoint(actions.LISTINGS):
            raise MalformedPolicy(
                said(t"The condition key {condition.key} applies only to listings")
            )
        others = named - actions.ON_EXISTING_OBJECTS
        if condition.key.startswith(EXISTING_TAG) and others:
            raise MalformedPolicy(said(t"s3:ExistingObjectTag does not apply to {min(others)}"))
    return found
