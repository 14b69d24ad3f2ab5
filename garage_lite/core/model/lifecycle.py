"""Validates the lifecycle configuration of a bucket and computes when objects expire.

As in AWS, days are counted from the following midnight. An object stored at any time of day expires
at the end of its last day.

The results apply only to the versions as they were read. The caller that deletes a version must
check that they still hold. This module does no I/O and must not know XML, JSON or where rows are
stored.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from enum import Enum
from typing import Final, NamedTuple, NotRequired, TypedDict

from garage_lite.core.errors import InvalidArgument, InvalidSetting
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.tags import Tags, check, from_document
from garage_lite.core.text.message import said

RULES_MAX: Final = 1000
DOCUMENT_CHARACTERS_MAX: Final = 128 * 1024
ID_CHARACTERS_MAX: Final = 255
DAYS_MAX: Final = 2**31 - 1
NEWER_VERSIONS_MAX: Final = 2**31 - 1
DAY_MS: Final = 86_400_000

_DATE: Final = re.compile(r"(\d{4}-\d\d-\d\d)(?:T00:00:00(?:\.0+)?(?:Z|[+-]00:00)?)?").fullmatch
_DATE_AND_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)?").fullmatch


class LifecycleRule(TypedDict):
    """One lifecycle rule, as stored in the bucket's row. Fields that were not given are absent."""

    id: NotRequired[str]
    """Always present after `build_document`."""
    enabled: bool
    prefix: NotRequired[str]
    old_form: NotRequired[bool]
    """The prefix was given outside a Filter element and is returned the same way."""
    larger_than: NotRequired[int]
    """In bytes."""
    smaller_than: NotRequired[int]
    tags: NotRequired[list[list[str]]]
    """Tags that a version must all have, in the stored form defined in tags.py."""
    days: NotRequired[int]
    date: NotRequired[str]
    """A date such as `2030-12-31`."""
    expired_marker: NotRequired[bool]
    """Whether to remove a delete marker that no longer hides any version."""
    noncurrent_days: NotRequired[int]
    newer_noncurrent: NotRequired[int]
    """Number of newest noncurrent versions that are always retained."""
    abort_days: NotRequired[int]


class LifecycleDocument(TypedDict):
    rules: list[LifecycleRule]


EMPTIED: Final = "emptied"
"""The entry of `Bucket.documents` with the time up to which old versions have been removed, by
emptying the bin or by rules that no longer apply."""
KEPT_DAYS: Final = 30
"""How long a bucket with a bin keeps deleted and replaced files."""
ABORT_DAYS: Final = 7
"""How long the buckets that the console and the presets create keep an unfinished upload."""
_BIN_RULE_ID: Final = "expire-old-versions"
_CONSOLE_ID_PREFIX: Final = "console-"
"""Begins the id of each rule that `newRule` in the console's lifecycle.js makes."""


def bin_document(days: int = KEPT_DAYS) -> LifecycleDocument:
    """Return the rules that a versioned bucket gets from the console."""
    rule = LifecycleRule(id=_BIN_RULE_ID, enabled=True, noncurrent_days=days, expired_marker=True)
    return build_document([{**rule, "abort_days": ABORT_DAYS}])


def is_console_rule(rule: LifecycleRule) -> bool:
    """Return whether the console has made a rule, and not an S3 client or a preset."""
    rule_id = rule.get("id", "")
    return rule_id == _BIN_RULE_ID or rule_id.startswith(_CONSOLE_ID_PREFIX)


# --- validation


def build_document(rules: Sequence[LifecycleRule]) -> LifecycleDocument:
    """Validate the rules, give each one an id if it has none, and return the configuration.

    Raises InvalidArgument, InvalidSetting or InvalidTag, with AWS's message where one exists.
    """
    if len(rules) > RULES_MAX:
        raise InvalidSetting("A lifecycle configuration can have up to 1,000 rules.")
    if sum(map(_characters, rules)) > DOCUMENT_CHARACTERS_MAX:
        raise InvalidSetting("The lifecycle configuration is too large.")
    given = [rule["id"] for rule in rules if rule.get("id")]
    if len(set(given)) < len(given):
        raise InvalidArgument("Rule ID must be unique. Found same ID for more than one rule")
    names = _free_names(set(given))
    done: list[LifecycleRule] = []
    for rule in rules:
        _check(rule)
        named = rule.copy()
        named["id"] = rule.get("id") or next(names)
        done.append(named)
    return {"rules": done}


def _characters(rule: LifecycleRule) -> int:
    tags = sum(len(key) + len(value) for key, value in rule.get("tags", ()))
    return len(rule.get("id", "")) + len(rule.get("prefix", "")) + tags


def _free_names(taken: set[str]) -> Iterator[str]:
    number = 0
    while True:
        number += 1
        if f"rule-{number}" not in taken:
            yield f"rule-{number}"


def _check(rule: LifecycleRule) -> None:
    if len(rule.get("id", "")) > ID_CHARACTERS_MAX:
        raise InvalidArgument("ID length should not exceed allowed limit of 255")
    if len(rule.get("prefix", "").encode()) > KEY_BYTES_MAX:
        raise InvalidSetting("The maximum size of a prefix is 1024")
    larger, smaller = rule.get("larger_than"), rule.get("smaller_than")
    if (larger is not None and larger < 0) or (smaller is not None and smaller < 1):
        raise InvalidSetting("Sizes of objects in a filter must be positive")
    if larger is not None and smaller is not None and smaller - larger < 2:
        raise InvalidSetting(
            "'ObjectSizeGreaterThan' has to be a value less than 'ObjectSizeLessThan'"
        )
    _check_positive("Days", "Expiration", rule.get("days"))
    _check_positive("NoncurrentDays", "NoncurrentVersionExpiration", rule.get("noncurrent_days"))
    _check_positive("DaysAfterInitiation", "AbortIncompleteMultipartUpload", rule.get("abort_days"))
    newer = rule.get("newer_noncurrent")
    if newer is not None and not 1 <= newer <= NEWER_VERSIONS_MAX:
        raise InvalidArgument("'NewerNoncurrentVersions' must be a positive integer")
    if "abort_days" in rule and (larger is not None or smaller is not None):
        raise InvalidSetting(
            "AbortIncompleteMultipartUpload cannot be specified with ObjectSize filters"
        )
    if "tags" in rule:
        _check_tags(rule)
    actions = ("days", "date", "expired_marker", "noncurrent_days", "abort_days")
    if not any(action in rule for action in actions):
        raise InvalidSetting("At least one action needs to be specified in a rule")


def _check_tags(rule: LifecycleRule) -> None:
    """Validate a tag filter. It cannot apply to uploads or delete markers, which have no tags."""
    keys = [key for key, _ in rule["tags"]]
    if len(set(keys)) < len(keys):
        raise InvalidSetting("Duplicate Tag Keys are not allowed.")
    for tag in from_document(rule["tags"]):
        check(tag)
    if "abort_days" in rule:
        raise InvalidSetting("AbortIncompleteMultipartUpload cannot be specified with Tags.")
    if "expired_marker" in rule:
        raise InvalidSetting("ExpiredObjectDeleteMarker cannot be specified with Tags.")


def _check_positive(field: str, action: str, days: int | None) -> None:
    if days is not None and not 1 <= days <= DAYS_MAX:
        raise InvalidArgument(said(t"'{field}' for {action} action must be a positive integer"))


def read_date(text: str) -> str | None:
    """Return the day in an Expiration's Date element, or None if the text is not a date.

    Raises InvalidArgument if the time is not midnight.
    """
    found = _DATE(text)
    if found is None:
        if _DATE_AND_TIME(text):
            raise InvalidArgument("'Date' must be at midnight GMT")
        return None
    try:
        return date.fromisoformat(found[1]).isoformat()
    except ValueError:
        return None


# --- time


def _utc_offset(now_ms: int) -> int:
    return 0


@dataclass(frozen=True, slots=True)
class Calendar:
    """The division of time into days."""

    day_ms: int = DAY_MS
    """Length of a day. Tests use shorter days."""
    offset_ms: Callable[[int], int] = _utc_offset
    """Returns the offset of local time ahead of UTC at a given UTC time."""

    def day(self, at_ms: int) -> int:
        """Return the number of the day that contains `at_ms`."""
        return (at_ms + self.offset_ms(at_ms)) // self.day_ms

    def start(self, day: int) -> int:
        """Return the UTC time at which `day` begins."""
        local_ms = day * self.day_ms
        return local_ms - self.offset_ms(local_ms - self.offset_ms(local_ms))

    def after(self, from_ms: int, days: int) -> int:
        """Return the end of the day that comes `days` days after the day of `from_ms`."""
        return self.start(self.day(from_ms) + days + 1)

    def of_date(self, text: str) -> int:
        """Return the midnight at which a date begins, regardless of `day_ms`."""
        local_ms = int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1000
        return local_ms - self.offset_ms(local_ms - self.offset_ms(local_ms))


# --- evaluation


NONCURRENT_SINCE: Final = "noncurrent"
"""The attribute that holds the time at which a rename put versions with earlier dates above a
version. It has not been noncurrent for longer than that."""
_EXCEPTIONS: Final = {"tags", "larger_than", "smaller_than", "newer_noncurrent"}
"""The fields with which a rule spares some noncurrent versions."""


class Expiry(NamedTuple):
    at_ms: int
    rule_id: str


class VersionSummary(NamedTuple):
    """The properties of a version that lifecycle rules depend on."""

    size: int
    mtime_ms: int
    is_marker: bool
    tags: Tags = ()
    noncurrent_ms: int = 0
    """See NONCURRENT_SINCE."""


class LifecycleAction(Enum):
    KEEP = "stay"
    EXPIRE = "expire"
    """Delete the current version as a client would. In a versioned bucket, this adds a delete
    marker."""
    REMOVE = "remove"
    """Permanently delete a noncurrent version."""


def _matches_key(rule: LifecycleRule, key: str) -> bool:
    return rule["enabled"] and key.startswith(rule.get("prefix", ""))


def _matches_version(rule: LifecycleRule, version: VersionSummary) -> bool:
    return (
        version.size > rule.get("larger_than", -1)
        and ("smaller_than" not in rule or version.size < rule["smaller_than"])
        and set(from_document(rule.get("tags"))).issubset(version.tags)
    )


def rules_for(document: LifecycleDocument | None, key: bytes) -> list[LifecycleRule]:
    """Return the enabled rules whose prefix matches `key`."""
    if document is None:
        return []
    text = key.decode("utf-8", "replace")
    return [rule for rule in document["rules"] if _matches_key(rule, text)]


def noncurrent_days(document: LifecycleDocument | None, prefix: bytes) -> int | None:
    """Return after how many days every noncurrent version below a prefix is due, if ever."""
    rules = (rule for rule in rules_for(document, prefix) if not _EXCEPTIONS & rule.keys())
    return min(filter(None, (rule.get("noncurrent_days") for rule in rules)), default=None)


def shortest_period(document: LifecycleDocument | None, prefix: str = "") -> tuple[int, str] | None:
    """Return the days and the id of the first rule to remove some old version below a prefix."""
    periods = [
        (rule["noncurrent_days"], rule["id"])
        for rule in (document["rules"] if document else ())
        if rule["enabled"] and rule.get("noncurrent_days")
        if prefix.startswith(own := rule.get("prefix", "")) or own.startswith(prefix)
    ]
    return min(periods, default=None)


def bin_days(document: LifecycleDocument | None, path: bytes, size: int) -> int | None:
    """Return after how many days a rule can first remove a deleted file, or any file of a deleted
    folder. The bin does not know tags, so a rule for tags is taken to apply."""
    text, is_folder = path.decode("utf-8", "replace"), path.endswith(b"/")

    def may_apply(rule: LifecycleRule) -> bool:
        if not rule["enabled"] or "newer_noncurrent" in rule or size <= rule.get("larger_than", -1):
            return False
        if is_folder:
            return _matches_key(rule, text) or rule.get("prefix", "").startswith(text)
        return _matches_key(rule, text) and size < rule.get("smaller_than", size + 1)

    rules = filter(may_apply, document["rules"] if document else ())
    return min(filter(None, (rule.get("noncurrent_days") for rule in rules)), default=None)


def expiry(
    rules: Sequence[LifecycleRule], version: VersionSummary, calendar: Calendar
) -> Expiry | None:
    """Return the earliest expiry of a current version and the rule that causes it, if any."""
    found: list[Expiry] = []
    for rule in rules:
        if not _matches_version(rule, version):
            continue
        if "days" in rule:
            found.append(Expiry(calendar.after(version.mtime_ms, rule["days"]), rule["id"]))
        elif "date" in rule:
            found.append(Expiry(calendar.of_date(rule["date"]), rule["id"]))
    return min(found, default=None)


def upload_expiry(
    rules: Sequence[LifecycleRule], started_ms: int, calendar: Calendar
) -> Expiry | None:
    """Return when an incomplete upload is to be aborted, and by which rule, if any."""
    found = [
        Expiry(calendar.after(started_ms, rule["abort_days"]), rule["id"])
        for rule in rules
        if "abort_days" in rule
    ]
    return min(found, default=None)


class KeyEvaluator:
    """An evaluator of the rules for the live versions of one key, newest first.

    It takes one version at a time and remembers only the newest and the previous one, however many
    there are.
    """

    def __init__(self, rules: Sequence[LifecycleRule], now_ms: int, calendar: Calendar) -> None:
        """`rules` are the rules that match the key."""
        self._rules = rules
        self._now_ms = now_ms
        self._calendar = calendar
        self._count = 0
        self._newest: VersionSummary | None = None
        self._newer: VersionSummary | None = None
        self.noncurrent_days = 0
        """After a REMOVE, the days of the rule that caused it."""
        self.spares_last_content = False
        """After a REMOVE, whether only rules of the console caused it. Those keep a file's last
        content, while all others apply exactly as in S3."""

    def evaluate(self, version: VersionSummary) -> LifecycleAction:
        """Return the action for the next older version."""
        newer, self._newer = self._newer, version
        self._count += 1
        if newer is None:
            self._newest = version
            return (
                LifecycleAction.EXPIRE
                if not version.is_marker and self._is_due(version)
                else LifecycleAction.KEEP
            )
        passed = list(self._passed_rules(version, newer))
        self.noncurrent_days = min((rule["noncurrent_days"] for rule in passed), default=0)
        self.spares_last_content = all(map(is_console_rule, passed))
        return LifecycleAction.REMOVE if self.noncurrent_days else LifecycleAction.KEEP

    @property
    def has_expired_marker(self) -> bool:
        """Whether the key has only a delete marker that hides nothing and is due for removal.

        Valid only after all versions have been evaluated.
        """
        marker = self._newest
        if marker is None or self._count > 1 or not marker.is_marker:
            return False
        wanted = any(
            rule.get("expired_marker") and _matches_version(rule, marker) for rule in self._rules
        )
        return wanted or self._is_due(marker)

    def _is_due(self, version: VersionSummary) -> bool:
        due = expiry(self._rules, version, self._calendar)
        return due is not None and due.at_ms <= self._now_ms

    def _passed_rules(
        self, version: VersionSummary, newer: VersionSummary
    ) -> Iterator[LifecycleRule]:
        """Return each rule by which a noncurrent version has expired. It became noncurrent when
        `newer` was created."""
        newer_noncurrent = self._count - 2
        since_ms = max(newer.mtime_ms, version.noncurrent_ms)
        return (
            rule
            for rule in self._rules
            if "noncurrent_days" in rule
            and _matches_version(rule, version)
            and newer_noncurrent >= rule.get("newer_noncurrent", 0)
            and self._calendar.after(since_ms, rule["noncurrent_days"]) <= self._now_ms
        )
