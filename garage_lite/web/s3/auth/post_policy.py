"""The policy of a POST form, which defines the uploads that its signer allows. No I/O.

See "Browser-Based Uploads Using POST (AWS Signature Version 4)", Amazon S3 API Reference.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import PUT_BYTES_MAX
from garage_lite.web.s3.protocol.errors import S3Error

_EXEMPT_FIELDS: Final = frozenset(
    ["policy", "file", "x-amz-signature", "signature", "awsaccesskeyid"]
)
"""Fields that need no condition, in addition to those that start with x-ignore-."""
_EXPIRATION: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d):([0-5]\d|60)(?:[.,]\d+)?(Z|[+-]\d\d:\d\d)",
    re.ASCII | re.IGNORECASE,
).fullmatch


class PolicyCondition(NamedTuple):
    """A condition on one form field."""

    operator: str
    """`eq` or `starts-with`."""
    field: str
    """Field name in lower case."""
    value: str

    @property
    def text(self) -> str:
        return json.dumps([self.operator, f"${self.field}", self.value], ensure_ascii=False)

    def holds(self, given: str) -> bool:
        if self.operator == "eq":
            return given == self.value
        if self.field == "content-type":
            return all(part.strip().startswith(self.value) for part in given.split(","))
        return given.startswith(self.value)


class PostPolicy(NamedTuple):
    expires_s: float
    conditions: tuple[PolicyCondition, ...]
    size_min: int = 0
    """Minimum file size in bytes."""
    size_max: int = PUT_BYTES_MAX

    def check(self, fields: Mapping[str, str], now_s: float) -> None:
        """Check that every condition holds and that every field is covered by a condition.

        `fields` are keyed by lower-case name. A missing field counts as empty. Raises AccessDenied.
        """
        if now_s >= self.expires_s:
            raise _refused("Policy expired.")
        for condition in self.conditions:
            if not condition.holds(fields.get(condition.field, "")):
                raise _refused(f"Policy Condition failed: {condition.text}")
        covered = {condition.field for condition in self.conditions} | _EXEMPT_FIELDS
        extra = [
            name for name in fields if name not in covered and not name.startswith("x-ignore-")
        ]
        if extra:
            raise _refused(f"Extra input fields: {', '.join(sorted(extra))}")


def _refused(reason: str) -> AccessDenied:
    return AccessDenied(f"Invalid according to Policy: {reason}")


def read_policy(text: str) -> PostPolicy:
    """Parse the policy field, which is base64-encoded JSON. Raises InvalidPolicyDocument."""
    try:
        document = json.loads(base64.b64decode("".join(text.split()), validate=True))
    except (ValueError, binascii.Error, RecursionError) as error:
        raise _invalid("Invalid JSON.") from error
    if not isinstance(document, dict):
        raise _invalid("Invalid JSON.")
    conditions = document.get("conditions")
    if "expiration" not in document:
        raise _invalid("Policy missing expiration.")
    if not isinstance(conditions, list):
        raise _invalid("Policy missing conditions.")
    found: list[PolicyCondition] = []
    size_min, size_max = 0, PUT_BYTES_MAX
    for item in conditions:
        if (limits := _length_range(item)) is not None:
            size_min, size_max = max(size_min, limits[0]), min(size_max, limits[1])
        else:
            found += _conditions(item)
    return PostPolicy(_expiration(document["expiration"]), tuple(found), size_min, size_max)


def _expiration(text: Any) -> float:
    found = _EXPIRATION(text) if isinstance(text, str) else None
    try:
        if found is not None:
            # The seconds are added separately, because RFC 3339 allows a leap second.
            minute = datetime.fromisoformat(f"{found[1]}{found[3]}".upper())
            return minute.timestamp() + int(found[2])
    except ValueError:
        pass
    raise _invalid(f"Invalid 'expiration' value: '{text}'")


def _length_range(item: Any) -> tuple[int, int] | None:
    if not isinstance(item, list) or not item or _lower(item[0]) != "content-length-range":
        return None
    limits = [_length(limit) for limit in item[1:]]
    if len(limits) != 2:
        raise _invalid("content-length-range takes two numbers.")
    return limits[0], limits[1]


def _length(limit: Any) -> int:
    if isinstance(limit, str) and limit.isascii() and limit.isdigit() and len(limit) < 20:
        return int(limit)
    if isinstance(limit, float) and limit.is_integer():
        limit = int(limit)
    if not isinstance(limit, int) or isinstance(limit, bool) or limit < 0:
        raise _invalid("content-length-range takes two numbers.")
    return limit


def _conditions(item: Any) -> list[PolicyCondition]:
    match item:
        case [str() as operator, str() as field, value] if field.startswith("$"):
            if operator.lower() not in ("eq", "starts-with"):
                raise _invalid(f"Invalid operator: '{operator}'")
            return [PolicyCondition(operator.lower(), field[1:].lower(), _value(value))]
        case dict() if item:
            return [
                PolicyCondition("eq", name.lower(), _value(value)) for name, value in item.items()
            ]
    raise _invalid("Invalid condition.")


def _value(value: Any) -> str:
    if isinstance(value, int) and not isinstance(value, bool):
        return str(value)
    if not isinstance(value, str):
        raise _invalid("Invalid condition.")
    return value


def _lower(value: Any) -> str:
    return value.lower() if isinstance(value, str) else ""


def _invalid(reason: str) -> S3Error:
    return S3Error("InvalidPolicyDocument", f"Invalid Policy: {reason}")
