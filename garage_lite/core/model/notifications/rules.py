"""A bucket's notification rules, which are the entry `DOCUMENT` of `Bucket.documents`.

A rule names its target by an ARN. Only the administrator defines targets, so no rule holds a URL.
"""

from __future__ import annotations

import re
from collections.abc import Container, Sequence
from enum import StrEnum
from itertools import combinations
from typing import Final, TypedDict
from urllib.parse import unquote_to_bytes

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KEY_BYTES_MAX, NOTIFICATION_RULES_MAX
from garage_lite.core.model.buckets import Bucket

DOCUMENT: Final = "notification"
TARGETS: Final = "notification-targets"
"""The cluster setting that maps each target's name to {url, token}."""
TARGET_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_-]{0,63}")
_ID_BYTES_MAX: Final = 255
_ARN_CHARS_MAX: Final = 255


class EventName(StrEnum):
    """The events that a node reports. A rule spells them with `s3:` in front."""

    PUT = "ObjectCreated:Put"
    POST = "ObjectCreated:Post"
    COPY = "ObjectCreated:Copy"
    COMPLETE = "ObjectCreated:CompleteMultipartUpload"
    DELETE = "ObjectRemoved:Delete"
    MARKER = "ObjectRemoved:DeleteMarkerCreated"
    EXPIRED = "LifecycleExpiration:Delete"
    EXPIRED_MARKER = "LifecycleExpiration:DeleteMarkerCreated"


_SELECTED: Final[dict[str, frozenset[EventName]]] = {
    **{f"s3:{name}": frozenset([name]) for name in EventName},
    **{
        f"s3:{group}:*": frozenset(name for name in EventName if name.startswith(group))
        for group in ("ObjectCreated", "ObjectRemoved", "LifecycleExpiration")
    },
}
"""The events that each spelling in a rule selects."""


class Rule(TypedDict):
    id: str
    kind: str
    """The element that holds the ARN in S3's XML: Queue, Topic or CloudFunction."""
    arn: str
    events: list[str]
    prefix: str
    suffix: str


def rules_of(bucket: Bucket) -> Sequence[Rule]:
    document = bucket.documents.get(DOCUMENT)
    return document["rules"] if document else ()


def document_of(rules: Sequence[Rule]) -> dict[str, list[Rule]] | None:
    return {"rules": list(rules)} if rules else None


def arn_of(target: str, region: str) -> str:
    return f"arn:aws:sqs:{region}:000000000000:{target}"


def target_of(arn: str) -> str | None:
    """Return the name of the target in an ARN, or None. The region and account are ignored."""
    match arn.split(":"):
        case (
            ["arn", "minio", "sqs", _, name, "webhook"]
            | ["arn", _, "sqs" | "sns", _, _, name]
            | ["arn", _, "lambda", _, _, "function", name]
        ) if TARGET_NAME.fullmatch(name) and len(arn) <= _ARN_CHARS_MAX:
            return name
    return None


def matching(rules: Sequence[Rule], name: EventName, key: bytes) -> list[Rule]:
    """Return the rules that select an event on `key`."""
    return [
        rule
        for rule in rules
        if any(name in _SELECTED.get(each, ()) for each in rule["events"])
        and key.startswith(_spellings(rule["prefix"]))
        and key.endswith(_spellings(rule["suffix"]))
    ]


def _spellings(value: str) -> tuple[bytes, ...]:
    """Return a filter's value as written, as MinIO reads it, and URL-decoded, as AWS reads it."""
    if "%" not in value and "+" not in value:
        return (value.encode(),)
    return value.encode(), unquote_to_bytes(value.replace("+", " "))


def check_rules(rules: Sequence[Rule], targets: Container[str]) -> None:
    """Raise InvalidArgument unless the rules are valid and name only `targets`."""
    if len(rules) > NOTIFICATION_RULES_MAX:
        raise InvalidArgument(
            f"A bucket can have at most {NOTIFICATION_RULES_MAX} notification rules."
        )
    for rule in rules:
        _check_rule(rule, targets)
    selected = [{name for each in rule["events"] for name in _SELECTED[each]} for rule in rules]
    for (one, events), (other, others) in combinations(zip(rules, selected, strict=True), 2):
        if one["id"] == other["id"]:
            raise InvalidArgument(f"Two notification rules have the id {one['id']!r}.")
        if events & others and _filters_overlap(one, other):
            raise InvalidArgument(
                f"Configuration is ambiguously defined. The rules {one['id']!r} and"
                f" {other['id']!r} select the same event type, and their prefixes and suffixes"
                " overlap."
            )


def _check_rule(rule: Rule, targets: Container[str]) -> None:
    if len(rule["id"].encode()) > _ID_BYTES_MAX:
        raise InvalidArgument(f"The id of a rule can have at most {_ID_BYTES_MAX} bytes.")
    if max(len(rule["prefix"].encode()), len(rule["suffix"].encode())) > KEY_BYTES_MAX:
        raise InvalidArgument(f"A prefix or suffix can have at most {KEY_BYTES_MAX} bytes.")
    if not rule["events"] or len(rule["events"]) > len(_SELECTED):
        raise InvalidArgument(f"A rule needs 1 to {len(_SELECTED)} events.")
    for event in rule["events"]:
        if event not in _SELECTED:
            raise InvalidArgument(
                f"The event is not supported for notifications: {event[:100]!r}. Use"
                " s3:ObjectCreated:*, s3:ObjectRemoved:*, s3:LifecycleExpiration:* or one of their"
                " events."
            )
    target = target_of(rule["arn"])
    if target is None:
        raise InvalidArgument(
            f"The ARN is not well formed: {rule['arn'][:_ARN_CHARS_MAX]!r}. Use"
            f" {arn_of('TARGET', 'REGION')} or arn:minio:sqs::TARGET:webhook."
        )
    if target not in targets:
        raise InvalidArgument(
            "Unable to validate the following destination configurations: there is no target"
            f" named {target}. The administrator defines one with"
            " `garage-lite notification set-target`."
        )


def _filters_overlap(one: Rule, other: Rule) -> bool:
    short, long = sorted((one["prefix"], other["prefix"]), key=len)
    short_end, long_end = sorted((one["suffix"], other["suffix"]), key=len)
    return long.startswith(short) and long_end.endswith(short_end)
