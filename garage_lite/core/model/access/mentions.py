"""Finds the policies and rules that a file's or folder's new name would affect. Pure.

They are written by people and programs in terms of names, so a rename leaves them as they are.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access.conditions import PREFIX
from garage_lite.core.model.access.identity_policy import for_bucket, parse_identity_policy
from garage_lite.core.model.access.settings import policy_of
from garage_lite.core.model.access.statements import Statement
from garage_lite.core.model.access.variables import USER_ID, USERNAME
from garage_lite.core.model.access.wildcard import literal_start
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import rules_of


class Mention(NamedTuple):
    kind: str
    """policy, preset, account_policy, key_policy, lifecycle, notification or website."""
    name: str
    """The statement, key, account or rule, if it has a name."""
    is_of_target: bool
    """Whether it applies to the new name, rather than to the old one."""


class _Setting(NamedTuple):
    """A policy or rule, with `kind` and `name` as in a `Mention`."""

    kind: str
    name: str
    prefixes: list[str]
    """The starts of the object keys that it names."""


def mentions(
    bucket: Bucket,
    accounts: Iterable[Account],
    keys: Sequence[AccessKey],
    names: Sequence[tuple[str, str | None]],
    *,
    is_of_target: bool,
) -> list[Mention]:
    """Return the policies and rules that treat the two names of a moved item differently.

    Each pair in `names` has the item's name in this bucket, and its other name, which is None if it
    is in another bucket. `is_of_target` tells whether the first names are the new ones.
    """
    affected = set()
    for setting in _named_prefixes(bucket, accounts, keys):
        for prefix in setting.prefixes:
            if any(_distinguishes(prefix, name, other) for name, other in names):
                affected.add(Mention(setting.kind, setting.name, is_of_target))
                break
    enters_bucket = is_of_target and any(other is None for _, other in names)
    if enters_bucket:
        for rule in _lifecycle_rules(bucket):
            # A rule for the whole bucket matters only if it deletes current files. The rule that
            # empties the bin does not.
            deletes_current_files = "days" in rule or "date" in rule
            if deletes_current_files and not rule.get("prefix"):
                affected.add(Mention("lifecycle", rule.get("id", ""), is_of_target))
    return sorted(affected)


def _distinguishes(prefix: str, name: str, other: str | None) -> bool:
    """Return whether a prefix lies within the folder `name`, or covers `name` but not `other`."""
    if name.endswith("/") and prefix.startswith(name):
        return True
    if other is None:
        is_whole_bucket = prefix == ""
        return name.startswith(prefix) and not is_whole_bucket
    return name.startswith(prefix) and not other.startswith(prefix)


def _named_prefixes(
    bucket: Bucket, accounts: Iterable[Account], keys: Sequence[AccessKey]
) -> Iterator[_Setting]:
    """Yield every policy and rule that can name objects of the bucket."""
    yield from _in_bucket_policy(bucket, keys)
    yield from _in_identity_policies(bucket, accounts, keys)
    for rule in _lifecycle_rules(bucket):
        yield _Setting("lifecycle", rule.get("id", ""), [rule.get("prefix", "")])
    for notification in rules_of(bucket):
        yield _Setting("notification", notification["id"], [notification["prefix"]])
    yield _Setting("website", "", _website_prefixes(bucket))


def _in_bucket_policy(bucket: Bucket, keys: Sequence[AccessKey]) -> Iterator[_Setting]:
    """Yield the presets of each key under the key's name, and each other statement by its Sid."""
    policy = policy_of(bucket)
    if policy is None:
        return
    key_names = {key.id: key.name.value for key in keys}
    for key_id, presets in policy.presets.items():
        prefixes = [grant.prefix for grant in presets.grants]
        yield _Setting("preset", key_names.get(key_id) or key_id, prefixes)
    for index, statement in enumerate(policy.statements):
        is_preset_of_all = all(policy.is_preset(index, key_id) for key_id in statement.key_ids)
        if statement.everyone or not is_preset_of_all:
            yield _Setting("policy", statement.sid, _prefixes_of([statement]))


def _in_identity_policies(
    bucket: Bucket, accounts: Iterable[Account], keys: Sequence[AccessKey]
) -> Iterator[_Setting]:
    """Yield the policy of each account and key. A key's may call the bucket by a local alias."""
    aliases = [name for name, _ in bucket.aliases.items()]
    for account in accounts:
        prefixes = _of_identity(account.policy, account.name, aliases)
        yield _Setting("account_policy", account.name, prefixes)
    for key in keys:
        local = [name for name, target in key.local_aliases.items() if target == bucket.id.hex()]
        prefixes = _of_identity(key.policy.value, key.id, local + aliases)
        yield _Setting("key_policy", key.name.value or key.id, prefixes)


def _lifecycle_rules(bucket: Bucket) -> list[dict[str, Any]]:
    return list((bucket.lifecycle.value or {}).get("rules", ()))


def _website_prefixes(bucket: Bucket) -> list[str]:
    """Return the website's error document, and the sources and targets of its redirects."""
    site = bucket.website.value
    if site is None:
        return []
    prefixes = [site["error_document"] or ""]
    for route in site.get("rules", ()):
        prefixes.append(route.get("prefix", ""))
        prefixes.append(route["redirect"].get("replace_key", ""))
        prefixes.append(route["redirect"].get("replace_prefix", ""))
    return prefixes


def _of_identity(text: str | None, user: str, bucket_names: list[str]) -> list[str]:
    with suppress(MalformedPolicy):  # written by a later version
        if text is not None:
            parsed = parse_identity_policy(text, {USERNAME: user, USER_ID: user})
            return _prefixes_of(for_bucket([each.statement for each in parsed], bucket_names))
    return []


def _prefixes_of(statements: Iterable[Statement]) -> list[str]:
    patterns: list[str] = []
    for each in statements:
        patterns += each.objects.texts
        patterns += [value for c in each.conditions if c.key == PREFIX for value in c.values]
    return [literal_start(pattern) for pattern in patterns]
