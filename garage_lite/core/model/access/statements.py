"""A compiled bucket policy and its evaluation.

A policy belongs to one bucket, so a resource is either that bucket or a pattern of object keys. It
keeps its meaning when the bucket gets another name.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from garage_lite.core.model.access.actions import ALSO_DENIED, GET_OBJECT
from garage_lite.core.model.access.conditions import Condition, Facts
from garage_lite.core.model.access.wildcard import Patterns, literal_start


@dataclass(frozen=True, slots=True)
class Statement:
    deny: bool
    everyone: bool
    """Whether the statement applies to requesters who are not in `key_ids`."""
    key_ids: frozenset[str]
    """The access keys to which the statement applies, or those exempt from it if `everyone`."""
    actions: frozenset[str]
    on_bucket: bool
    objects: Patterns
    not_resource: bool = False
    conditions: tuple[Condition, ...] = ()
    sid: str = ""
    bucket_names: frozenset[str] = frozenset()
    """The names by which the resources call the bucket."""
    not_action: bool = False
    """Whether `actions` are those that the statement does not name."""
    as_in_minio: bool = False
    """Whether it is from an identity policy that has MinIO's meaning."""
    has_variables: bool = False
    """Whether it must be compiled again for each requester."""

    @property
    def covered_actions(self) -> frozenset[str]:
        if not self.deny or self.not_action:
            return self.actions
        return self.actions.union(*(ALSO_DENIED.get(action, ()) for action in self.actions))

    def applies(self, key: str | None, facts: Facts) -> bool:
        """Return whether resource and conditions match. `key` is None for the bucket itself."""
        if (self.on_bucket if key is None else self.objects.matches(key)) == self.not_resource:
            return False
        for condition in self.conditions:
            found = facts(condition.key)
            if self.deny if found is None else not condition.holds(found):
                return False
        return True

    @property
    def named_keys(self) -> frozenset[str]:
        """The access keys that the statement is for, as principals or by `aws:userid`."""
        if not self.everyone:
            return self.key_ids
        tests = [c for c in self.conditions if c.excludes_public and c.key == "aws:userid"]
        return frozenset(value for test in tests for value in test.values)

    @property
    def is_public(self) -> bool:
        """Whether the statement grants public access, as AWS defines it."""
        limited = any(condition.excludes_public for condition in self.conditions)
        return not self.deny and self.everyone and not limited


class Policy:
    """The statements of a policy, indexed by action."""

    __slots__ = (
        "_allows",
        "_denies",
        "guarded_prefixes",
        "has_variables",
        "is_public",
        "readable_prefixes",
        "statements",
    )

    def __init__(self, statements: Sequence[Statement]) -> None:
        self.statements = tuple(statements)
        self._denies = _by_action(each for each in statements if each.deny)
        self._allows = _by_action(each for each in statements if not each.deny)
        self.has_variables = any(each.has_variables for each in statements)
        self.is_public = any(each.is_public for each in statements)
        self.readable_prefixes = self._readable_prefixes()
        """By access key, prefixes under which GetObject is allowed whatever the request says,
        apart from the keys that begin with one of `guarded_prefixes`."""
        self.guarded_prefixes = tuple(
            literal_start(text)
            for each in self._denies.get(GET_OBJECT, ())
            for text in ("*" if each.not_resource else each.objects.texts)
        )

    def _readable_prefixes(self) -> dict[str, tuple[str, ...]]:
        found: dict[str, tuple[str, ...]] = {}
        for each in self._allows.get(GET_OBJECT, ()):
            if not each.conditions and not each.not_resource:
                for key_id in each.key_ids:
                    found[key_id] = found.get(key_id, ()) + each.objects.prefixes
        return found

    def mentions(self, action: str, key_id: str) -> bool:
        """Return whether an Allow statement covers the action and key, under some condition."""
        return any(each.everyone or key_id in each.key_ids for each in self._allows.get(action, ()))

    def denies(self, action: str, key_id: str, key: str | None, facts: Facts) -> bool:
        for each in self._denies.get(action, ()):
            if (key_id in each.key_ids) != each.everyone and each.applies(key, facts):
                return True
        return False

    def denies_by_name(self, action: str, key_id: str, key: str, facts: Facts) -> bool:
        """Return whether a Deny matches that has the action in `Action`.

        A Deny with `NotAction`, such as that of a vault, only limits what can be allowed.
        """
        return any(
            (key_id in each.key_ids) != each.everyone and each.applies(key, facts)
            for each in self._denies.get(action, ())
            if not each.not_action
        )

    def may_deny(self, action: str, key_id: str, key: str, facts: Facts) -> bool:
        """Return whether a Deny would match for some values of the facts that are not known."""
        return any(
            (key_id in each.key_ids) != each.everyone
            and each.objects.matches(key) != each.not_resource
            and all((found := facts(c.key)) is None or c.holds(found) for c in each.conditions)
            for each in self._denies.get(action, ())
        )

    def permits(
        self,
        action: str,
        key_id: str,
        key: str | None,
        facts: Facts,
        granted: bool,
        restricted: bool,
    ) -> bool:
        """Return whether no Deny matches, and the action is `granted` or an Allow matches.

        If `restricted`, the Allow statements for everyone do not count.
        """
        if action in self._denies and self.denies(action, key_id, key, facts):
            return False
        if granted:
            return True
        for each in self._allows.get(action, ()):
            named = not restricted if each.everyone else key_id in each.key_ids
            if named and each.applies(key, facts):
                return True
        return False


def _by_action(statements: Iterable[Statement]) -> dict[str, list[Statement]]:
    index: dict[str, list[Statement]] = {}
    for statement in statements:
        for action in statement.covered_actions:
            index.setdefault(action, []).append(statement)
    return index
