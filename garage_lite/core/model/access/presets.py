"""Adds the statements of a preset to a bucket policy, finds them again, and removes them.

The policy text is the only record of a preset. Its statements have a Sid that starts with
`GarageLite` and is derived from the access key and the prefix. All other statements keep their
content and order. The functions are pure, and expect a policy that has already been validated.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket

Statement = dict[str, Any]

_SID: Final = "GarageLite"
_ARN: Final = "arn:aws:s3:::"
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
_WRITE: Final = (
    *_ADD,
    "s3:DeleteObjectVersion",
    "s3:PutObjectTagging",
    "s3:DeleteObjectTagging",
)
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
    VAULT = "vault"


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
        return _SID + hashlib.sha256(f"{self.key_id}/{self.prefix}".encode()).hexdigest()[:12]


def parse_prefix(text: str) -> str:
    """Return the prefix that an operator means: `alice` and `/alice/*` are the folder `alice/`, and
    `log-*` is the prefix `log-`. Raises InvalidArgument."""
    if text.startswith("s3://"):
        raise InvalidArgument("Give the prefix without s3:// and the bucket's name, as in alice/.")
    prefix = text.lstrip("/").removesuffix("*")
    if not prefix.strip():
        raise InvalidArgument(
            "The prefix is empty. To give a key the whole bucket, use `garage-lite bucket allow`."
        )
    if any(special in prefix for special in ("*", "?", "${")) or not prefix.isprintable():
        raise InvalidArgument(
            "A prefix can't contain ?, ${ or unprintable characters, and * only at its end."
        )
    if not text.endswith(("*", "/")):
        prefix += "/"
    if len(prefix.encode()) > KEY_BYTES_MAX:
        raise InvalidArgument(f"A prefix can have at most {KEY_BYTES_MAX:,} bytes.")
    return prefix


def format_prefix(prefix: str) -> str:
    """Return the text that `parse_prefix` turns into this prefix."""
    return prefix if prefix.endswith("/") else f"{prefix}*"


def statements_of(grant: Grant, bucket_name: str) -> list[Statement]:
    """Return the statements that make up a grant. The first one determines the others."""
    bucket = _ARN + bucket_name
    objects = f"{bucket}/{grant.prefix}*"

    def statement(name: str, effect: str = "Allow", **members: Any) -> Statement:
        principal = {"AWS": grant.key_id}
        return {"Sid": grant.sid + name, "Effect": effect, "Principal": principal, **members}

    if grant.access is Access.VAULT:
        # The Deny keeps the key harmless if it gets the write permission or another Allow later.
        return [
            statement("Vault", Action=list(_VAULT), Resource=[bucket, objects]),
            statement("Limit", "Deny", NotAction=list(_VAULT), Resource=[bucket, objects]),
        ]
    may_write = grant.access is Access.READ_WRITE
    actions = [*_READ, *_WRITE] if may_write else list(_READ)
    in_prefix = {"StringLike": {"s3:prefix": f"{grant.prefix}*"}}
    return [
        statement("Write" if may_write else "Read", Action=actions, Resource=objects),
        statement("List", Action=list(_LIST), Resource=bucket, Condition=in_prefix),
        statement("Locate", Action="s3:GetBucketLocation", Resource=bucket),
    ]


def stored_text(bucket: Bucket) -> str | None:
    return None if bucket.policy.value is None else str(bucket.policy.value["text"])


def grants_of(bucket: Bucket) -> list[Grant]:
    """Return the presets in the bucket's policy, including those of deleted keys."""
    return grants_in(stored_text(bucket))


def grants_in(text: str | None) -> list[Grant]:
    """Return the grants whose statements are all in the policy and have not been edited."""
    if text is None or _SID not in text:
        return []
    statements = _statements(_load(text))
    found = []
    for statement in statements:
        match _candidate(statement):
            case (grant, name) if all(each in statements for each in statements_of(grant, name)):
                found.append(grant)
    return found


def _candidate(statement: Statement) -> tuple[Grant, str] | None:
    """Return the grant that this could be the first statement of, and the bucket's name in it."""
    match statement:
        case {"Sid": str(sid), "Principal": {"AWS": str(key_id)}, "Resource": resource}:
            pass
        case _:
            return None
    match resource:
        case [str(bucket), _] if sid.endswith("Vault"):
            return Grant(key_id, Access.VAULT), bucket.removeprefix(_ARN)
        case str() if sid.endswith(("Read", "Write")):
            name, _, pattern = resource.removeprefix(_ARN).partition("/")
            access = Access.READ if sid.endswith("Read") else Access.READ_WRITE
            return Grant(key_id, access, pattern.removesuffix("*")), name
    return None


def rewrite(
    text: str | None, bucket_name: str, keep: Callable[[Grant], bool], add: Grant | None = None
) -> str | None:
    """Return the policy without the grants that `keep` rejects, and with `add`, which replaces the
    grant for the same key and prefix. Return None if no statement is left.

    The remaining grants are rewritten with `bucket_name`, in case the bucket has been renamed.
    """
    before = grants_in(text)
    grants = {grant.sid: grant for grant in before if keep(grant)}
    if add is not None:
        grants[add.sid] = add
    sids = (*grants, *(grant.sid for grant in before))
    added = [each for grant in grants.values() for each in statements_of(grant, bucket_name)]
    return edit_statements(
        text, lambda found: [s for s in found if not str(s.get("Sid")).startswith(sids)] + added
    )


def edit_statements(
    text: str | None, edit: Callable[[list[Statement]], list[Statement]]
) -> str | None:
    """Return the policy with the statements that `edit` returns, or None if there are none."""
    document = {"Version": "2012-10-17"} if text is None else _load(text)
    statements = edit(_statements(document))
    if not statements:
        return None
    # One statement a line is readable, and much smaller than indented JSON.
    head = "".join(f"{_json(n)}:{_json(v)}," for n, v in document.items() if n != "Statement")
    return "{" + head + '"Statement":[\n' + ",\n".join(map(_json, statements)) + "\n]}"


def _load(text: str) -> dict[str, Any]:
    """Parse a policy. A number that might not survive a round trip becomes a string, which means
    the same in a policy."""
    document: dict[str, Any] = json.loads(
        text, parse_float=str, parse_int=lambda digits: int(digits) if len(digits) < 20 else digits
    )
    return document


def _statements(document: dict[str, Any]) -> list[Statement]:
    found = document.get("Statement", [])
    return found if isinstance(found, list) else [found]


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
