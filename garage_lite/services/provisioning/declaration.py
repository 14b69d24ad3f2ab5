"""The users, keys and buckets that a file asks for. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from garage_lite.core.model.access.identity_policy import MINIO_ID, parse_identity_policy
from garage_lite.core.model.access.parser import ARN, policy_text

Statements = list[dict[str, Any]]


@dataclass(frozen=True, slots=True)
class DeclaredKey:
    id: str
    secret: str = field(repr=False)
    name: str
    policy: Statements | None = None
    expiration: str | None = None


@dataclass(frozen=True, slots=True)
class DeclaredUser:
    account: str
    policy: Statements
    keys: Sequence[DeclaredKey]
    """The first is the user's own, by which a later run recognizes the account."""
    disabled: bool | None = None
    """None leaves an existing account as it is."""


@dataclass(frozen=True, slots=True)
class DeclaredBucket:
    """A setting that is None is left as it is."""

    name: str
    versioning: bool | None = None
    object_lock: bool | None = None
    quota: int | None = None
    policy: str | None = None
    public: bool | None = None
    website_cache_seconds: int | None = None


@dataclass(slots=True)
class Declaration:
    users: list[DeclaredUser] = field(default_factory=list)
    keys: list[DeclaredKey] = field(default_factory=list)
    """The keys without an account."""
    buckets: list[DeclaredBucket] = field(default_factory=list)
    used_buckets: set[str] = field(default_factory=set)
    """The buckets that users are given by name."""
    problems: list[str] = field(default_factory=list)
    """What the file has, but the declaration lacks."""
    warnings: list[str] = field(default_factory=list)
    """What the file may mean differently."""


def allow(actions: Sequence[str], *resources: str) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": list(actions), "Resource": [ARN + r for r in resources]}


def minio_policy(statements: Statements) -> str:
    """Return the text of an identity policy with MinIO's meaning. Raises MalformedPolicy."""
    lines = dict.fromkeys(json.dumps(_ordered(each), ensure_ascii=False) for each in statements)
    body = ",".join(f"\n  {line}" for line in lines)
    text = f'{{"Version": "2012-10-17", "Id": "{MINIO_ID}", "Statement": [{body}\n]}}'
    parse_identity_policy(policy_text(text.encode(errors="surrogatepass")))
    return text


def _ordered(value: Any) -> Any:
    """MinIO writes lists in random order, and a second export must give the same text."""
    if isinstance(value, dict):
        return {name: _ordered(each) for name, each in value.items()}
    return sorted(value, key=str) if isinstance(value, list) else value
