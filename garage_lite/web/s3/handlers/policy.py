"""Bucket policies: the subset of AWS's policy language that grants public reads and listings.

    Allow, Principal *, s3:GetObject          on arn:aws:s3:::BUCKET/KEY or BUCKET/PREFIX*
    Allow, Principal *, s3:ListBucket         on arn:aws:s3:::BUCKET, optionally with s3:prefix
    Allow, Principal *, s3:GetBucketLocation  on arn:aws:s3:::BUCKET; `mc anonymous` adds it

Anything else is rejected when the policy is set, because a policy that is stored but not enforced
would mislead its owner. Access keys are governed by their own permissions.
"""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any, Final

from garage_lite.core.errors import AccessDenied, BodyTooLarge
from garage_lite.core.limits import KIB
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.policy import (
    EVERYTHING,
    PUBLIC_READ,
    PolicyDocument,
    allows_public_list,
    allows_public_location,
    allows_public_read,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import xml_response
from garage_lite.web.s3.protocol.signature import VerifiedSignature

POLICY_BYTES_MAX: Final = 20 * KIB
"""AWS's limit."""
ANONYMOUS: Final = VerifiedSignature(AccessKey("-", "", 0), "UNSIGNED-PAYLOAD")
"""The identity of unsigned requests: a key with no permissions, and the id "-" for the log."""

_READS: Final = frozenset(["GetObject", "HeadObject"])
_LISTS: Final = frozenset(["HeadBucket", "ListObjects", "ListObjectsV2"])
_LOCATES: Final = frozenset(["GetBucketLocation"])

_GET, _LIST, _LOCATE = "s3:GetObject", "s3:ListBucket", "s3:GetBucketLocation"
_BUCKET_ACTIONS: Final = frozenset([_LIST, _LOCATE])
_ARN: Final = "arn:aws:s3:::"
_VERSIONS: Final = ("2012-10-17", "2008-10-17")
_STATEMENT: Final = frozenset(["Sid", "Effect", "Principal", "Action", "Resource", "Condition"])


# --- authorization


def is_publicly_allowed(request: S3Request, bucket: Bucket) -> bool:
    """Return whether the bucket's policy allows anyone to make this request."""
    name = request.operation.name
    if name in _READS:
        # Reading a specific version is a different action, s3:GetObjectVersion.
        return not request.query.get("versionId") and (
            allows_public_read(bucket.policy.value, request.key)
            or _may_reveal_absence(request, bucket)
        )
    if name in _LOCATES:
        return allows_public_location(bucket.policy.value)
    return name in _LISTS and _lists(bucket, request.query.get("prefix"))


def _lists(bucket: Bucket, prefix: str | None) -> bool:
    return bucket.acl.value == PUBLIC_READ or allows_public_list(bucket.policy.value, prefix)


def _may_reveal_absence(request: S3Request, bucket: Bucket) -> bool:
    """Return whether the public may learn that the object does not exist."""
    return _lists(bucket, request.key.decode())


async def check_object(context: S3Context, request: S3Request) -> None:
    """Reveal only whether the object exists to a requester who may list it but not read it.

    Raises NoSuchKey or AccessDenied.
    """
    if request.key and not allows_public_read(request.bucket.policy.value, request.key):
        await context.objects.head(request.bucket.id, request.key, None)
        raise AccessDenied


def check_overrides(request: S3Request) -> None:
    """Reject response-* overrides, which only signed requests may use. Raises S3Error."""
    if any(name.startswith("response-") for name in request.query):
        raise S3Error(
            "InvalidRequest",
            "Request specific response headers cannot be used for anonymous GET requests.",
        )


def must_hide_error(error: Exception, request: S3Request) -> bool:
    """Return whether the error would reveal a missing object to a requester who may not list."""
    absent = as_s3_error(error).code in ("NoSuchKey", "NoSuchVersion")
    return absent and not _may_reveal_absence(request, request.bucket)


# --- operations


async def put_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    try:
        body = await request.body.read_all(POLICY_BYTES_MAX)
    except BodyTooLarge as error:
        raise _malformed("Policy exceeds the maximum allowed document size.") from error
    document = parse(body, request.bucket_name or "")
    await context.buckets.configure(request.bucket.id, {"policy": document})
    return HttpResponse(204)


async def get_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    text = _document(request)["text"]
    return HttpResponse(200, [("Content-Type", "application/json")], text.encode())


async def get_bucket_policy_status(context: S3Context, request: S3Request) -> HttpResponse:
    """Report the bucket as public, since every supported policy grants public access."""
    _document(request)
    return xml_response("PolicyStatus", "<IsPublic>true</IsPublic>")


async def delete_bucket_policy(context: S3Context, request: S3Request) -> HttpResponse:
    await context.buckets.configure(request.bucket.id, {"policy": None})
    return HttpResponse(204)


def _document(request: S3Request) -> PolicyDocument:
    document: PolicyDocument | None = request.bucket.policy.value
    if document is None:
        raise S3Error("NoSuchBucketPolicy", "The bucket policy does not exist")
    return document


# --- policy parsing


def parse(body: bytes, bucket: str) -> PolicyDocument:
    """Parse a policy for the bucket with the given name.

    Raises S3Error: MalformedPolicy if AWS would reject the policy, and NotImplemented if AWS would
    accept it but this server cannot enforce it.
    """
    try:
        text = body.decode()
        policy = json.loads(text, object_pairs_hook=_object)
    except (ValueError, RecursionError) as error:
        raise _malformed("Policies must be valid JSON and the first byte must be '{'") from error
    if not isinstance(policy, dict) or not {"Version", "Id", "Statement"} >= set(policy):
        raise _malformed("Unknown field")
    if policy.get("Version", _VERSIONS[0]) not in _VERSIONS:
        raise _malformed("The policy must contain a valid version string")
    statements = policy.get("Statement")
    statements = [statements] if isinstance(statements, dict) else statements
    if not isinstance(statements, list) or not statements:
        raise _malformed("Missing required field Statement")
    document = PolicyDocument(text=text, read=[], list=[])
    for statement in statements:
        _read_statement(statement, bucket, document)
    return document


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object. Reject duplicate names, since only one of them could take effect."""
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError("a member appears twice")
    return members


def _read_statement(statement: Any, bucket: str, document: PolicyDocument) -> None:
    if not isinstance(statement, dict):
        raise _malformed("Statement must be an object")
    for name in sorted(set(statement) - _STATEMENT):
        raise _unsupported(name)
    if statement.get("Effect") != "Allow":
        raise _unsupported("Effect other than Allow")
    if _is_wildcard_principal(statement.get("Principal")) is False:
        raise _unsupported("Principal other than *")
    actions = _texts(statement, "Action")
    resources = _texts(statement, "Resource")
    for action in actions:
        if action != _GET and action not in _BUCKET_ACTIONS:
            raise _unsupported(f"Action {action}")
    names = [_object_name(resource, bucket) for resource in resources]
    objects = [name for name in names if name is not None]
    reads, has_bucket_action = _GET in actions, not _BUCKET_ACTIONS.isdisjoint(actions)
    if (reads and not objects) or (has_bucket_action and None not in names):
        raise _malformed("Action does not apply to any resource(s) in statement")
    prefixes: Collection[str | None] = [None]
    if statement.get("Condition") is not None:
        if actions != [_LIST]:
            raise _unsupported("Condition on other actions than s3:ListBucket alone")
        prefixes = _prefixes(statement["Condition"])
    document["read"] += objects if reads else []
    document["list"] += prefixes if _LIST in actions else []
    if _LOCATE in actions:
        document["locate"] = True


def _is_wildcard_principal(principal: Any) -> bool:
    if isinstance(principal, dict) and set(principal) == {"AWS"}:
        principal = principal["AWS"]
    return principal in (EVERYTHING, [EVERYTHING])


def _texts(members: dict[str, Any], name: str) -> list[str]:
    """Return a member that is a string or a list of strings as a list."""
    value = members.get(name)
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list) or not values or not all(isinstance(v, str) for v in values):
        raise _malformed(f"Missing required field {name}")
    return values


def _object_name(resource: str, bucket: str) -> str | None:
    """Return the key in a resource ARN, which may end in `*`, or None if the ARN is the bucket."""
    path = resource.removeprefix(_ARN)
    name, slash, key = path.partition("/")
    if path == resource or name != bucket:
        raise _malformed(f"Policy has invalid resource: it must be in {_ARN}{bucket}")
    return _checked("Resource", key) if slash else None


def _prefixes(condition: Any) -> list[str]:
    """Return the prefixes that a condition on s3:ListBucket allows."""
    if not isinstance(condition, dict) or len(condition) != 1:
        raise _unsupported("Condition of several parts")
    ((operator, tested),) = condition.items()
    if operator not in ("StringLike", "StringEquals"):
        raise _unsupported("Condition other than StringLike and StringEquals")
    if not isinstance(tested, dict) or set(tested) != {"s3:prefix"}:
        raise _unsupported("Condition on other keys than s3:prefix")
    prefixes = [_checked("s3:prefix", prefix) for prefix in _texts(tested, "s3:prefix")]
    if operator == "StringEquals" and any(prefix.endswith(EVERYTHING) for prefix in prefixes):
        raise _unsupported("StringEquals with a prefix that ends with *")
    return prefixes


def _checked(where: str, name: str) -> str:
    if "?" in name or "${" in name or EVERYTHING in name[:-1]:
        raise _unsupported(f"{where} with a wildcard before its end, or a variable")
    return name


def _malformed(message: str) -> S3Error:
    return S3Error("MalformedPolicy", message)


def _unsupported(what: str) -> S3Error:
    return S3Error(
        "NotImplemented",
        f"A bucket policy can only let everybody read or list. Not implemented: {what[:200]}.",
    )
