"""A model of the versions that one bucket must, may and must not list. It imports no product code.

An acknowledged version may disappear only through a later request that covers it, a lifecycle rule
that is in force at that time, or a reported loss. Once it is removed, it must not come back.

Requests are recorded one at a time. One with an unknown outcome may take effect at any later time,
so its keys are in doubt for good: they are still checked, but take no more requests.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Final, NamedTuple

OFF, ENABLED, SUSPENDED = "OFF", "ENABLED", "SUSPENDED"
NULL: Final = "null"
SKEW_DAYS: Final = 0.001
"""How far a node's clock may be ahead of the model's."""


class Rule(NamedTuple):
    """A lifecycle rule. The model supports `days` only without versioning."""

    prefix: str = ""
    days: int | None = None
    noncurrent_days: int | None = None
    expired_marker: bool = False


class Listed(NamedTuple):
    """An entry of a version listing. `value` identifies the content, and is None for a marker."""

    key: str
    value: int | None
    id: str


@dataclass(eq=False)
class Version:
    """A version or a delete marker. Its `id` is None until a response has named it."""

    key: str
    value: int | None
    id: str | None
    written_day: float
    noncurrent_day: float | None = None
    removed_by: str | None = None
    is_optional: bool = False
    is_lost: bool = False
    """Whether a reported loss covers it, so that its content may be unreadable."""
    may_have_expired: bool = False
    """Whether a rule has covered it since it was last listed."""
    replacement: Version | None = None
    """What a request with an unknown outcome may have put in its place."""

    @property
    def may_be_gone(self) -> bool:
        return self.is_optional or self.may_have_expired or self.replacement is not None

    def __str__(self) -> str:
        what = f"delete marker {self.id}" if self.value is None else f"version {self.value}"
        return f"{what} of {self.key!r}"


class VersionModel:
    def __init__(self, today: Callable[[], float]) -> None:
        """`today` returns the time in days."""
        self.versioning = OFF
        self.in_doubt: set[str] = set()
        self._today = today
        self._rules: Sequence[Rule] = ()
        self._versions: dict[str, list[Version]] = defaultdict(list)
        """All versions that each key ever had, newest first."""

    def usable_keys(self) -> list[str]:
        return [key for key in self._versions if key not in self.in_doubt]

    def live(self, key: str) -> list[Version]:
        return [one for one in self._versions[key] if one.removed_by is None]

    def exists(self, key: str) -> bool:
        return any(one.value is not None for one in self.live(key)[:1])

    def may_expire(self, key: str) -> bool:
        self._apply_rules()
        return any(one.may_have_expired for one in self.live(key))

    def is_lost(self, entry: Listed) -> bool:
        return any(one.is_lost and one.value == entry.value for one in self.live(entry.key))

    # --- requests

    def set_rules(self, rules: Sequence[Rule]) -> None:
        self._apply_rules()
        self._rules = rules

    def write(
        self, key: str, value: int | None, version_id: str | None = None, *, is_acked: bool = True
    ) -> None:
        """Record an upload or, if `value` is None, a deletion without a version id."""
        self._begin(is_acked, key)
        is_null = self.versioning != ENABLED
        new = Version(key, value, NULL if is_null else version_id, self._today())
        new.is_optional = not is_acked
        for old in self.live(key):
            if is_null and old.id == NULL:
                if value is None:
                    self._remove(old, "a deletion", is_acked)
                else:
                    self._remove(old, "an overwrite", is_acked, new)
        if value is not None or self.versioning != OFF:
            self._add(key, [new])

    def purge(self, version: Version, *, is_acked: bool = True) -> None:
        """Record a deletion by version id."""
        self._begin(is_acked, version.key)
        self._remove(version, "a deletion by id", is_acked)
        self._make_newest_current(version.key)

    def restore(self, key: str, *, is_acked: bool = True) -> None:
        """Record the removal of the delete markers that hide a file."""
        self._begin(is_acked, key)
        for marker in takewhile(lambda one: one.value is None, self.live(key)):
            self._remove(marker, "a restore", is_acked)
        self._make_newest_current(key)

    def rename(
        self, source: str, target: str, version_id: str | None = None, *, is_acked: bool = True
    ) -> None:
        """Record that a file moves with its history to a name that has no current file."""
        self._begin(is_acked, source, target)
        originals = self.live(source)
        copies = [replace(one, key=target, id=None, is_optional=not is_acked) for one in originals]
        copies[0].id = version_id
        for original, copy in zip(originals, copies, strict=True):
            self._remove(original, "a rename", is_acked, None if copy.value is None else copy)
        self._add(target, copies)

    def report_loss(
        self, has_row: Callable[[Version], bool], is_complete: Callable[[Version], bool]
    ) -> list[Version]:
        """Excuse the requests that the remaining nodes have missed, and return the lost versions.

        The two functions say what those nodes store of a version.
        """
        self._apply_rules()
        lost = []
        for key, versions in self._versions.items():
            missing = [one for one in self.live(key) if not is_complete(one)]
            revived = [one for one in versions if one.removed_by and has_row(one)]
            lost += [one for one in missing if not one.may_be_gone]
            for one in (*missing, *revived):
                one.removed_by, one.is_optional, one.is_lost = None, True, not is_complete(one)
                self.in_doubt.add(key)
            for newer in revived:
                for older in versions[versions.index(newer) + 1 :]:
                    older.noncurrent_day = older.written_day
        return lost

    def _begin(self, is_acked: bool, *keys: str) -> None:
        assert self.in_doubt.isdisjoint(keys), f"one of {keys} is in doubt"
        self._apply_rules()
        if not is_acked:
            self.in_doubt.update(keys)

    def _add(self, key: str, versions: list[Version]) -> None:
        for current in self.live(key)[:1]:
            current.noncurrent_day = self._today()
        self._versions[key][:0] = versions

    def _remove(
        self, version: Version, cause: str, is_acked: bool, replacement: Version | None = None
    ) -> None:
        if is_acked:
            version.removed_by = cause
        else:
            version.replacement, version.is_optional = replacement, replacement is None

    def _make_newest_current(self, key: str) -> None:
        for current in self.live(key)[:1]:
            current.noncurrent_day = None

    # --- lifecycle rules

    def _apply_rules(self, listed: Sequence[Version] = ()) -> None:
        for key in self._versions:
            rules = [rule for rule in self._rules if key.startswith(rule.prefix)]
            may_be_last = True
            for one in reversed(self.live(key)):
                one.may_have_expired |= any(self._covers(rule, one, may_be_last) for rule in rules)
                may_be_last &= one.may_be_gone and one not in listed

    def _covers(self, rule: Rule, version: Version, may_be_last: bool) -> bool:
        if self.versioning == OFF:
            since, days = version.written_day, rule.days
        elif version.value is None and may_be_last and rule.expired_marker:
            return True
        else:
            since, days = version.noncurrent_day, rule.noncurrent_days
        return since is not None and days is not None and since + days <= self._today() + SKEW_DAYS

    # --- checks

    def check(self, listing: Sequence[Listed]) -> list[str]:
        """Return the violations in a complete listing, which has each key's newest entry first."""
        wrong: list[str] = []
        found: list[Version] = []
        for entry in listing:
            version = self._match(entry, found)
            if version is None:
                wrong.append(f"no request has written {entry}")
            elif version.removed_by:
                wrong.append(f"{version} has come back after {version.removed_by}")
            else:
                found.append(version)
                if not version.is_optional:
                    version.id = version.id or entry.id
        self._apply_rules(found)
        for key in self._versions:
            wrong += self._check_key(key, found)
        for version in found:
            version.may_have_expired = False
        return wrong

    def _match(self, entry: Listed, taken: list[Version]) -> Version | None:
        """Find a version by its content, and a delete marker by its id if that is known."""
        same = [v for v in self._versions[entry.key] if v.value == entry.value and v not in taken]
        if entry.value is None:
            same = [v for v in same if v.id == entry.id] or [v for v in same if v.id is None]
        return min(same, key=lambda v: (v.removed_by is not None, v.is_optional), default=None)

    def _check_key(self, key: str, found: list[Version]) -> Iterator[str]:
        live = self.live(key)
        is_ordered = [one for one in found if one.key == key] == [v for v in live if v in found]
        if not is_ordered and key not in self.in_doubt:
            yield f"the versions of {key!r} are not in the order of their requests"
        for one in live:
            other = one.replacement
            is_replaced = other and (other in found or other.may_have_expired or other.is_lost)
            if one in found or one.is_optional or is_replaced:
                continue
            if one.may_have_expired:
                one.removed_by = "its expiry"
            else:
                yield f"{one} has disappeared without a request, a rule in force or a reported loss"
