"""A bucket's notification rules, which are the entry `DOCUMENT` of `Bucket.documents`.

A rule names its target by an ARN. Only the administrator defines targets, so no rule holds a URL.
"""

from __future__ import annotations

import re
from collections.abc import Container, Sequence
from enum import StrEnum
from itertools import combinations
from typing import Final, NotRequired, TypedDict
from urllib.parse import unquote_to_bytes

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KEY_BYTES_MAX, NOTIFICATION_RULES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.text.message import said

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
    GET = "ObjectAccessed:Get"
    HEAD = "ObjectAccessed:Head"


READS: Final = frozenset([EventName.GET, EventName.HEAD])
_IN_MINIO: Final = {EventName.EXPIRED: EventName.DELETE, EventName.EXPIRED_MARKER: EventName.MARKER}
"""MinIO reports the work of lifecycle rules as ordinary removals."""
_SELECTED: Final[dict[str, frozenset[EventName]]] = {
    **{f"s3:{name}": frozenset([name]) for name in EventName},
    **{
        f"s3:{group}:*": frozenset(name for name in EventName if name.startswith(group))
        for group in ("ObjectCreated", "ObjectRemoved", "ObjectAccessed", "LifecycleExpiration")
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
    minio: NotRequired[bool]
    """Whether events are sent in MinIO's form. A stored rule that lacks this keeps AWS's form
    whatever its ARN, so that an update does not change what its receiver gets."""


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


def is_minio_arn(arn: str) -> bool:
    return arn.startswith("arn:minio:")


def with_form(rule: Rule) -> Rule:
    """Return a new rule with the message form that its ARN asks for."""
    return {**rule, "minio": True} if is_minio_arn(rule["arn"]) else rule


def _selected(rule: Rule) -> set[EventName]:
    return {name for each in rule["events"] for name in _SELECTED.get(each, ())}


def matching(
    rules: Sequence[Rule], name: EventName, key: bytes
) -> dict[str, tuple[Rule, EventName]]:
    """Return, by target, the first rule that selects an event on `key`, and its name for it."""
    found: dict[str, tuple[Rule, EventName]] = {}
    for rule in rules:
        selected = _selected(rule)
        reported = _IN_MINIO.get(name, name) if "minio" in rule and name not in selected else name
        if (
            reported in selected
            and key.startswith(_spellings(rule["prefix"]))
            and key.endswith(_spellings(rule["suffix"]))
            and (target := target_of(rule["arn"]))
        ):
            found.setdefault(target, (rule, reported))
    return found


def _spellings(value: str) -> tuple[bytes, ...]:
    """Return a filter's value as written, as MinIO reads it, and URL-decoded, as AWS reads it."""
    if "%" not in value and "+" not in value:
        return (value.encode(),)
    return value.encode(), unquote_to_bytes(value.replace("+", " "))


def check_rules(rules: Sequence[Rule], targets: Container[str]) -> None:
    """Raise InvalidArgument unless the rules are valid and name only `targets`."""
    if len(rules) > NOTIFICATION_RULES_MAX:
        raise InvalidArgument(
            said(t"A bucket can have at most {NOTIFICATION_RULES_MAX} notification rules.")
        )
    for rule in rules:
        _check_rule(rule, targets)
    selected = map(_selected, rules)
    for (one, events), (other, others) in combinations(zip(rules, selected, strict=True), 2):
        if one["id"] == other["id"]:
            raise InvalidArgument(said(t"Two notification rules have the id {one['id']!r}."))
        if others <= events and _scope(one) == _scope(other):
            # `mc event add --ignore-existing` reports success if it finds the second sentence.
            raise InvalidArgument(
                said(
                    t"Configuration is ambiguously defined: the rule {one['id']!r} already sends"
                    t" these events. An object key name filtering rule defined with overlapping"
                    t" prefixes, overlapping suffixes, or overlapping combinations of prefixes and"
                    t" suffixes for the same event types."
                )
            )
        may_overlap = is_minio_arn(one["arn"]) and is_minio_arn(other["arn"])
        if events & others and _filters_overlap(one, other) and not may_overlap:
            raise InvalidArgument(
                said(
                    t"Configuration is ambiguously defined. The rules {one['id']!r} and"
                    t" {other['id']!r} select the same event type, and their prefixes and suffixes"
                    t" overlap."
                )
            )


def _scope(rule: Rule) -> tuple[str, str, str]:
    return rule["arn"], rule["prefix"], rule["suffix"]


def _check_rule(rule: Rule, targets: Container[str]) -> None:
    if len(rule["id"].encode()) > _ID_BYTES_MAX:
        raise InvalidArgument(said(t"The id of a rule can have at most {_ID_BYTES_MAX} bytes."))
    if max(len(rule["prefix"].encode()), len(rule["suffix"].encode())) > KEY_BYTES_MAX:
        raise InvalidArgument(said(t"A prefix or suffix can have at most {KEY_BYTES_MAX} bytes."))
    if not rule["events"] or len(rule["events"]) > len(_SELECTED):
        raise InvalidArgument(said(t"A rule needs 1 to {len(_SELECTED)} events."))
    for event in rule["events"]:
        if event not in _SELECTED:
            raise InvalidArgument(
                said(
                    t"The event is not supported for notifications: {event[:100]!r}. Use"
                    t" s3:ObjectCreated:*, s3:ObjectRemoved:*, s3:ObjectAccessed:*,"
                    t" s3:LifecycleExpiration:* or one of their events."
                )
            )
    target = target_of(rule["arn"])
    if target not in targets and is_minio_arn(rule["arn"]) and not rule["arn"].endswith(":webhook"):
        raise InvalidArgument(
            "Only webhooks are supported as targets. Define one with"
            " `garage-lite notification set-target`, and use arn:minio:sqs::TARGET:webhook."
        )
    if target is None:
        raise InvalidArgument(
            said(
                t"The ARN is not well formed: {rule['arn'][:_ARN_CHARS_MAX]!r}. Use"
                t" {arn_of('TARGET', 'REGION')} or arn:minio:sqs::TARGET:webhook."
            )
        )
    if target not in targets:
        raise InvalidArgument(
            said(
                t"Unable to validate the following destination configurations: there is no target"
                t" named {target}. The administrator defines one with `garage-lite notification"
                t" set-target`."
            )
        )


def _filters_overlap(one: Rule, other: Rule) -> bool:
    short, long = sorted((one["prefix"], other["prefix"]), key=len)
    short_end, long_end = sorted((one["suffix"], other["suffix"]), key=len)
    return long.startswith(short) and long_end.endswith(short_end)
