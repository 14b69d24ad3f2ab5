"""The lifecycle rule that a backup needs in a bucket with versioning. Pure.

Such a bucket keeps every file that a run deletes or replaces, so pruning frees nothing without a
rule. Of several rules for one object, the shortest wins. A rule is therefore only added where it
can't shorten one of the owner's.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.services.transfer.client.documents import document
from garage_lite.web.s3.protocol import xml
from garage_lite.web.s3.protocol.xml import Element, MalformedXml

DAYS: Final = 30
"""As long as a friend's box keeps deleted files, in which time an intruder's work can be undone."""
_ROOT: Final = "LifecycleConfiguration"
_RULE_END: Final = re.compile(rb"</Rule\s*>")


class Verdict(NamedTuple):
    """What the existing rules do. If both fields are None, a rule may be added."""

    days: int | None = None
    """After how long they remove all old versions of the backup's files."""
    conflict: str | None = None
    """The id of a rule of the owner's that a new one would override."""


def rules_in(configuration: bytes) -> list[Element]:
    """Raises MalformedXml, also for Google's rules, which have a form of their own."""
    rules = list(document(configuration, _ROOT).all("Rule")) if configuration else []
    if any(rule.child("Status") is None for rule in rules):
        raise MalformedXml("a rule has no status")
    return rules


def rule_id(prefix: str) -> str:
    return f"garage-lite-backup-{blake3(prefix.encode()).hexdigest()[:8]}"


def _number(parent: Element | None, name: str) -> int:
    text = ((parent and parent.value(name)) or "").strip()
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else 0


def _scope(rule: Element) -> tuple[str, bool]:
    """Return a rule's prefix, and whether it applies to every object there."""
    holder = rule.child("Filter")
    if holder is None:
        return rule.value("Prefix") or "", True
    holder = holder.child("And") or holder
    others = [each for each in holder.children if each.name != "Prefix"]
    prefix = holder.value("Prefix") or rule.value("Prefix") or ""
    return prefix, not any(each.children or each.text.strip() for each in others)


def judge(rules: list[Element], prefix: str, days: int) -> Verdict:
    """`days` is the period of the rule that would be added. A disabled rule is a choice too."""
    periods, conflicts = [], []
    for rule in rules:
        start, is_whole = _scope(rule)
        name = rule.value("ID") or start
        expiry = rule.child("NoncurrentVersionExpiration")
        is_about_versions = expiry or rule.child("NoncurrentVersionTransition")
        overlaps = prefix.startswith(start) or start.startswith(prefix)
        if name != rule_id(prefix) and not (is_about_versions and overlaps):
            continue
        period = _number(expiry, "NoncurrentDays")
        # A deleted pack has a single old version, so keeping the newest ones keeps all packs.
        expires = period > 0 and not _number(expiry, "NewerNoncurrentVersions")
        expires &= (rule.value("Status") or "").strip() == "Enabled"
        if expires and is_whole and prefix.startswith(start):
            periods.append(period)
        elif not expires or period > days or name == rule_id(prefix):
            conflicts.append(name)
    return Verdict(min(periods)) if periods else Verdict(None, next(iter(conflicts), None))


def locked_days(configuration: bytes | None) -> int:
    """Return the default retention of an object lock configuration, or 0. Raises MalformedXml."""
    rule = configuration and document(configuration, "ObjectLockConfiguration").child("Rule")
    retention = rule.child("DefaultRetention") if rule else None
    return _number(retention, "Days") + 366 * _number(retention, "Years")


def new_rule(rules: list[Element], prefix: str, days: int, *, markers: bool) -> str:
    """Return the rule in XML. With `markers`, it also removes expired delete markers."""
    scope = f"<Prefix>{xml.escape(prefix)}</Prefix>"
    # AWS refuses a configuration that mixes the old form of a prefix with filters.
    if not rules or any(rule.child("Filter") or not rule.child("Prefix") for rule in rules):
        scope = f"<Filter>{scope}</Filter>"
    cleanup = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
    return (
        f"<Rule><ID>{rule_id(prefix)}</ID>{scope}<Status>Enabled</Status>{cleanup * markers}"
        f"<NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays>"
        "</NoncurrentVersionExpiration></Rule>"
    )


def with_rule(configuration: bytes, rule: str) -> bytes:
    """Append a rule, and leave the bytes of the others as they are. Raises MalformedXml."""
    if not rules_in(configuration):
        return xml.document(_ROOT, rule)
    ends = [found.end() for found in _RULE_END.finditer(configuration)]
    if not ends:
        raise MalformedXml("the rules have a namespace prefix")
    return configuration[: ends[-1]] + rule.encode() + configuration[ends[-1] :]
