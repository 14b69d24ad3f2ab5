"""`bucket expire-uploads`, which edits one action in a bucket's lifecycle rules."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import Final

from garage_lite.cli.remote.protection import parse_period
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.buckets import LifecycleRule

_RULE_ID: Final = "expire-uploads"


async def expire_uploads(context: Context, api: Api) -> None:
    values = context.values
    days = None if values["days"] is None else parse_period(values, "days")
    if days and values["off"]:
        raise CommandFailed("--off can't be combined with --days.")
    bucket = await api.find_bucket(values["bucket"])
    before = rules = bucket.get("lifecycleRules") or []
    if days:
        rules = _with_expiry(before, days)
    elif values["off"]:
        rules = _without_expiry(before)
    if rules != before:
        update = ops.UpdateBucket({"id": bucket["id"], "body": {"lifecycleRules": rules}})
        bucket = await api.call(update)
    _show(context, bucket.get("lifecycleRules") or [])


def _show(context: Context, rules: Sequence[LifecycleRule]) -> None:
    """Show the period for the whole bucket, and those for prefixes. The shortest one applies."""
    periods: dict[str, int] = {}
    for rule in rules:
        if days := _abort_days(rule):
            periods[_prefix(rule)] = min(days, periods.get(_prefix(rule), days))
    whole = periods.pop("", None)
    context.json.show({"days": whole, "prefixes": periods})
    rows: list[Row] = [("Unfinished uploads:", _describe(whole))]
    rows += [(f"  below {printable(prefix)}:", _describe(days)) for prefix, days in periods.items()]
    print_table(rows)


def _describe(days: int | None) -> str:
    if days is None:
        return "kept until they are aborted"
    return f"aborted {format_count(days, 'day')} after their start"


def _with_expiry(rules: Sequence[LifecycleRule], days: int) -> list[LifecycleRule]:
    """Set the days of the rules that abort all uploads, or add such a rule."""
    if not any(map(_aborts_all_uploads, rules)):
        taken = {rule.get("ID") for rule in rules}
        names = (_RULE_ID if number == 1 else f"{_RULE_ID}-{number}" for number in count(1))
        free = next(name for name in names if name not in taken)
        added: LifecycleRule = {"ID": free, "Status": "Enabled", "Filter": {"Prefix": ""}}
        return [*rules, _with_days(added, days)]
    return [_with_days(rule, days) if _aborts_all_uploads(rule) else rule for rule in rules]


def _with_days(rule: LifecycleRule, days: int) -> LifecycleRule:
    return {**rule, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": days}}


def _without_expiry(rules: Sequence[LifecycleRule]) -> list[LifecycleRule]:
    """Take the action out of the rules that abort all uploads. Drop a rule that has no other."""
    kept: list[LifecycleRule] = []
    for rule in rules:
        if not _aborts_all_uploads(rule):
            kept.append(rule)
        elif rule.get("Expiration") or rule.get("NoncurrentVersionExpiration"):
            rest = rule.copy()
            del rest["AbortIncompleteMultipartUpload"]
            kept.append(rest)
    return kept


def _aborts_all_uploads(rule: LifecycleRule) -> bool:
    return _abort_days(rule) is not None and not _prefix(rule)


def _abort_days(rule: LifecycleRule) -> int | None:
    """Return after how many days a rule aborts uploads, or None if it aborts none."""
    action = rule.get("AbortIncompleteMultipartUpload")
    return action["DaysAfterInitiation"] if action and rule["Status"] == "Enabled" else None


def _prefix(rule: LifecycleRule) -> str:
    """Return the prefix of a rule that aborts uploads. Such a rule can have no other filter."""
    return (rule.get("Filter") or {}).get("Prefix") or ""
