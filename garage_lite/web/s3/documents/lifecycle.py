"""A bucket's lifecycle rules in S3's XML.

Transitions are not supported. A rule that has one is rejected entirely, because applying only the
rest of it would delete too much.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.lifecycle import (
    LifecycleDocument,
    LifecycleRule,
    build_document,
    read_date,
)
from garage_lite.core.model.setting_json import lifecycle_rule_json
from garage_lite.core.model.tags import document
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    discard_empty,
    number,
    text,
)
from garage_lite.web.s3.protocol.responses import malformed_xml
from garage_lite.web.s3.protocol.tags import read_tags
from garage_lite.web.s3.protocol.unsupported import NO_TIERS, not_implemented
from garage_lite.web.s3.protocol.xml import Element

MISSING: Final = ("NoSuchLifecycleConfiguration", "The lifecycle configuration does not exist")
_RULE: Final = frozenset(
    [
        "AbortIncompleteMultipartUpload",
        "Expiration",
        "Filter",
        "ID",
        "NoncurrentVersionExpiration",
        "Prefix",
        "Status",
    ]
)
_CRITERIA: Final = frozenset(["ObjectSizeGreaterThan", "ObjectSizeLessThan", "Prefix", "Tag"])
_USE_NONCURRENT: Final = "Use NoncurrentVersionExpiration and ExpiredObjectDeleteMarker."
_UNSUPPORTED: Final = {
    "NoncurrentVersionTransition": NO_TIERS,
    "Transition": NO_TIERS,
    "AllVersionsExpiration": _USE_NONCURRENT,
    "DelMarkerExpiration": _USE_NONCURRENT,
    "MaxNoncurrentVersions": "Use NewerNoncurrentVersions.",
}
"""What to use in place of each element. The last three are MinIO's."""
_OPTIONAL: Final = _UNSUPPORTED.keys() | {
    *("AbortIncompleteMultipartUpload", "Date", "Days", "DaysAfterInitiation", "Expiration"),
    *("ExpiredObjectDeleteMarker", "NoncurrentVersionExpiration", "Tag"),
}
"""Elements that count as absent when they are empty."""
HEADERS: Final = (("x-amz-transition-default-minimum-object-size", "all_storage_classes_128K"),)
"""S3's default. It is sent although transitions never happen, because Terraform waits for it."""


def write(document: LifecycleDocument) -> Tree:
    return {"Rule": [lifecycle_rule_json(rule) for rule in document["rules"]]}


def read(root: Element) -> LifecycleDocument:
    check_children(root, ["Rule", "ExpiryUpdatedAt"], ["Rule"])  # MinIO's exports have that time.
    return document_of(root.all("Rule"))


def document_of(elements: Iterable[Element]) -> LifecycleDocument:
    """Build a lifecycle document from Rule elements.

    Raises MalformedXML, NotImplemented, InvalidArgument or InvalidSetting.
    """
    return build_document([_rule(element) for element in elements])


def _check(element: Element, known: Iterable[str]) -> None:
    for child in element.children:
        if child.name in _UNSUPPORTED:
            raise not_implemented(f"{child.name} in lifecycle rules", _UNSUPPORTED[child.name])
    check_children(element, frozenset(known))


def _rule(element: Element) -> LifecycleRule:
    discard_empty(element, _OPTIONAL)
    _check(element, _RULE)
    status = (text(element, "Status") or "").title()
    if status not in ("Enabled", "Disabled"):
        raise malformed_xml()
    rule: LifecycleRule = {"enabled": status == "Enabled"}
    if (rule_id := text(element, "ID")) is not None:
        rule["id"] = rule_id
    filtered, prefix = element.child("Filter"), element.child("Prefix")
    if filtered is not None:
        _read_filter(filtered, prefix, rule)
    elif prefix is not None:
        rule["old_form"] = True
        rule["prefix"] = _exact(prefix)
    if (expiration := element.child("Expiration")) is not None:
        _read_expiration(expiration, rule)
    if (noncurrent := element.child("NoncurrentVersionExpiration")) is not None:
        _read_noncurrent(noncurrent, rule)
    if (abort := element.child("AbortIncompleteMultipartUpload")) is not None:
        _check(abort, ["DaysAfterInitiation"])
        rule["abort_days"] = _required(number(abort, "DaysAfterInitiation"))
    return rule


def _read_filter(element: Element, old_prefix: Element | None, rule: LifecycleRule) -> None:
    """Add the conditions of a Filter element, and of a Prefix beside it, to the rule.

    AWS requires multiple conditions to be inside an `And` with nothing beside it, but clients also
    send them as siblings. All conditions apply, so nothing expires that would not expire with an
    `And` around them.
    """
    check_children(element, [*_CRITERIA, "And"], ["Tag"])
    parts = [element]
    if (both := element.child("And")) is not None:
        check_children(both, _CRITERIA, ["Tag"])
        parts.append(both)
    named = [old_prefix, *(part.child("Prefix") for part in parts)]
    prefixes = sorted((_exact(each) for each in named if each is not None), key=len)
    if prefixes:
        if not all(map(prefixes[-1].startswith, prefixes)):
            raise malformed_xml()  # no key can have both prefixes
        rule["prefix"] = prefixes[-1]
    if larger := _numbers(parts, "ObjectSizeGreaterThan"):
        rule["larger_than"] = max(larger)
    if smaller := _numbers(parts, "ObjectSizeLessThan"):
        rule["smaller_than"] = min(smaller)
    if tags := [tag for part in parts for tag in read_tags(part)]:
        rule["tags"] = document(tags)


def _numbers(parts: Iterable[Element], name: str) -> list[int]:
    return [found for part in parts if (found := number(part, name)) is not None]


def _read_expiration(element: Element, rule: LifecycleRule) -> None:
    """Add an Expiration to the rule. Beside another action, 0 and false mean that none is set."""
    _check(element, ["Date", "Days", "ExpiredObjectAllVersions", "ExpiredObjectDeleteMarker"])
    if _boolean(element, "ExpiredObjectAllVersions"):
        raise not_implemented("ExpiredObjectAllVersions", _USE_NONCURRENT)
    days, day = number(element, "Days"), text(element, "Date")
    marker = _boolean(element, "ExpiredObjectDeleteMarker")
    if (days and day) or (days is None and day is None and marker is None):
        raise malformed_xml()
    if day is not None:
        rule["date"] = _required(read_date(day))
    elif days is not None and (days or not marker):
        rule["days"] = days
    if marker is not None and (marker or (days is None and day is None)):
        rule["expired_marker"] = marker


def _boolean(element: Element, name: str) -> bool | None:
    found = text(element, name)
    if found is None:
        return None
    return _required({"true": True, "1": True, "false": False, "0": False}.get(found.lower()))


def _read_noncurrent(element: Element, rule: LifecycleRule) -> None:
    _check(element, ["NewerNoncurrentVersions", "NoncurrentDays"])
    days, newer = number(element, "NoncurrentDays"), number(element, "NewerNoncurrentVersions")
    # MinIO lets a rule name only the number of versions to keep. One day is the shortest period.
    rule["noncurrent_days"] = 1 if newer and not days else _required(days)
    if newer:
        rule["newer_noncurrent"] = newer


def _exact(element: Element) -> str:
    """Return the element's text without stripping it, since whitespace in a prefix is
    significant."""
    if element.children:
        raise malformed_xml()
    return element.text


def _required[T](value: T | None) -> T:
    if value is None:
        raise malformed_xml()
    return value
