"""Finds the policies and rules that a file's or folder's new name would affect. Pure.

They are written by people and programs in terms of names, so a rename leaves them as they are.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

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


def mentions(
    bucket: Bucket,
    accounts: Iterable[Account],
    keys: Sequence[AccessKey],
    names: Sequence[tuple[str, str | None]],
    *,
    is_of_target: bool,
) -> list[Mention]:
    """Return what applies to a first name, or to something in it, and not alike to the second.

    The second name is None if it is in another bucket.
    """

    def differs(prefix: str) -> bool:
        return any(
            (name.endswith("/") and prefix.startswith(name))
            or (name.startswith(prefix) and not (other or "").startswith(prefix))
            for name, other in names
        )

    is_new_bucket = is_of_target and any(other is None for _, other in names)
    found = {
        (kind, name)
        for kind, name, prefixes in _named_prefixes(bucket, accounts, keys)
        if any(map(differs, prefixes))
    }
    for rule in (bucket.lifecycle.value or {}).get("rules", ()) if is_new_bucket else ():
        # A rule for the whole bucket is news only if it deletes current files, unlike the bin's.
        if not rule.get("prefix") and ("days" in rule or "date" in rule):
            found.add(("lifecycle", rule.get("id", "")))
    return [Mention(kind, name, is_of_target) for kind, name in sorted(found)]


def _named_prefixes(
    bucket: Bucket, accounts: Iterable[Account], keys: Sequence[AccessKey]
) -> Iterator[tuple[str, str, Iterable[str]]]:
    key_names = {key.id: key.name.value or key.id for key in keys}
    if (policy := policy_of(bucket)) is not None:
        for key_id, presets in policy.presets.items():
            yield "preset", key_names.get(key_id, key_id), [one.prefix for one in presets.grants]
        for index, each in enumerate(policy.statements):
            if each.everyone or not all(policy.is_preset(index, one) for one in each.key_ids):
                yield "policy", each.sid, _prefixes_of([each])
    aliases = [name for name, _ in bucket.aliases.items()]
    for account in accounts:
        yield "account_policy", account.name, _of_identity(account.policy, account.name, aliases)
    for key in keys:
        local = [name for name, target in key.local_aliases.items() if target == bucket.id.hex()]
        yield (
            "key_policy",
            key_names[key.id],
            _of_identity(key.policy.value, key.id, local + aliases),
        )
    for rule in (bucket.lifecycle.value or {}).get("rules", ()):
        yield "lifecycle", rule.get("id", ""), [rule.get("prefix", "")]
    for notification in rules_of(bucket):
        yield "notification", notification["id"], [notification["prefix"]]
    if (site := bucket.website.value) is not None:
        yield "website", "", [site["error_document"] or ""]
        for route in site.get("rules", ()):
            replaced = [
                route["redirect"].get(each, "") for each in ("replace_key", "replace_prefix")
            ]
            yield "website", "", [route.get("prefix", ""), *replaced]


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
