"""What an account, one of its keys, or a key with an identity policy may do in a bucket.

An account's grants and the identity policies become statements, which are evaluated as one policy
with those of the bucket. The policy of an account's key only narrows what the account may do.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Final

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import IDENTITY_CACHE_BYTES
from garage_lite.core.model.access import actions
from garage_lite.core.model.access.conditions import OF_USERS, PREFIX, Condition, Facts
from garage_lite.core.model.access.identity_policy import ALL, for_bucket, parse_identity_policy
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.settings import binding_policy, is_restricted
from garage_lite.core.model.access.statements import Policy, Statement
from garage_lite.core.model.access.variables import USER_ID, USERNAME
from garage_lite.core.model.access.wildcard import Patterns, literal_start
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import CREATOR, MOVING, Account, AccountGrant, Level
from garage_lite.core.model.buckets import Bucket, Permission, Versioning

LEVEL_ACTIONS: Final = {
    Level.READ: actions.FOR_READERS,
    Level.EDIT: (actions.FOR_READERS | actions.FOR_WRITERS) - actions.DESTROY_HISTORY,
    Level.WRITE: actions.FOR_READERS | actions.FOR_WRITERS,
    Level.OWNER: actions.ALL - actions.FOR_ADMINISTRATORS,
}
_EVERYTHING: Final = Statement(False, False, frozenset(), ALL, True, Patterns("*"))
_SHOWS_BUCKET: Final = actions.ALL - {actions.GET_LOCATION}

_BucketsByStart = Callable[[str], Iterable[BucketId]]


class _Narrowed(Policy):
    """A policy that permits only what `limit` permits too."""

    __slots__ = ("_limit",)

    def __init__(self, statements: Sequence[Statement], limit: Policy) -> None:
        super().__init__([*statements, *(each for each in limit.statements if each.deny)])
        self._limit = limit
        self.readable_prefixes = {
            key_id: tuple(
                max(one, other, key=len)
                for one in prefixes
                for other in limit.readable_prefixes.get(key_id, ())
                if one.startswith(other) or other.startswith(one)
            )
            for key_id, prefixes in self.readable_prefixes.items()
        }

    def permits(
        self,
        action: str,
        key_id: str,
        key: str | None,
        facts: Facts,
        granted: bool,
        restricted: bool,
    ) -> bool:
        if not self._limit.permits(action, key_id, key, facts, False, False):
            return False
        return super().permits(action, key_id, key, facts, granted, restricted)


class Identity:
    """An account, a key, or a key with its account. It is valid until one of those rows changes."""

    __slots__ = ("_local", "_policies", "account", "id", "key", "name")

    def __init__(self, key: AccessKey | None, account: Account | None) -> None:
        own = key or account
        assert own is not None
        self.key, self.account = key, account
        self.id = own.id
        """The principal for which its policies are evaluated."""
        self.name = own.id if account is None else account.name
        """The value of `aws:username`. As in MinIO, that of a key without an account is its id."""
        self._policies: dict[BucketId, tuple[Bucket, Policy]] = {}
        self._local = {} if key is None else key.aliases_by_bucket()

    def policy(self, bucket: Bucket) -> Policy:
        """Return all statements that decide this identity's requests in the bucket."""
        known = self._policies.get(bucket.id)
        if known is not None and known[0] is bucket:
            return known[1]
        policy = self._combined(
            [*self._own(bucket), *self._of_bucket(bucket)], self._limit(self._names(bucket))
        )
        _CACHES.add(self._policies, policy, len(self._key_policy or ""))
        self._policies[bucket.id] = bucket, policy
        return policy

    def statements(self, bucket: Bucket) -> list[Statement]:
        """Return the statements of its policy whose principal it is."""
        return [s for s in self.policy(bucket).statements if (self.id in s.key_ids) != s.everyone]

    def permits(self, bucket: Bucket, action: str, key: str | None, facts: Facts) -> bool:
        """Decide one action, apart from a key's permissions and from ACLs."""
        policy = self.policy(bucket)
        return policy.permits(action, self.id, key, facts, False, is_restricted(bucket, policy))

    def permits_by_name(self, action: str, name: str, facts: Facts, *, granted: bool) -> bool:
        """Decide CreateBucket for a name, or ListAllMyBuckets for the empty name."""
        policy = self._combined(self._of_names([name]), self._limit([name]))
        return policy.permits(action, self.id, None, facts, granted, False)

    @property
    def creates_buckets(self) -> bool:
        """Whether its account and policies may let it create a bucket with some name."""

        def allows(text: str | None) -> bool:
            return any(
                not each.deny
                and actions.CREATE_BUCKET in each.actions
                and (each.not_resource or any("/" not in name for name in each.objects.texts))
                for each in (() if text is None else _parsed(text, self.name))
            )

        if (account := self.account) is None:
            return allows(self._key_policy)
        may = account.is_admin or account.settings.get("creates_buckets") or allows(account.policy)
        return bool(may) and (self._key_policy is None or allows(self._key_policy))

    @property
    def is_from_minio(self) -> bool:
        text = self._key_policy if self.account is None else self.account.policy
        return text is not None and any(each.as_in_minio for each in _parsed(text, self.name))

    def sees(self, bucket: Bucket) -> bool:
        """Return whether something in the bucket was given to this identity."""
        lists = (self._own(bucket), self._limit(self._names(bucket)))
        return all(each is None or _gives_something(each) for each in lists)

    def may_empty_bin(self, bucket: Bucket) -> bool:
        """Decide this for an account in the console. In its private space, writing is enough."""
        assert self.account is not None
        needed = Level.EDIT if bucket.documents.get(CREATOR) == self.id else Level.WRITE
        level = self.account.level(bucket.id) or Level.READ
        denied = (each.covered_actions for each in self.statements(bucket) if each.deny)
        return level.includes(needed) and not any(actions.DELETE_VERSION in one for one in denied)

    def reach(self, find: _BucketsByStart, every: Collection[BucketId]) -> Collection[BucketId]:
        """Return the buckets that it may see, and possibly more, apart from those that it sees by a
        local alias. `find` returns the buckets whose resources can begin with a text."""

        def named(text: str | None) -> Collection[BucketId]:
            statements = () if text is None else _parsed(text, self.name)
            gives = [each for each in statements if not each.deny and each.actions & _SHOWS_BUCKET]
            starts = {start for each in gives for start in _resource_starts(each.objects)}
            if "" in starts or any(each.not_resource for each in gives):
                return every
            return {bucket for start in starts for bucket in find(start)}

        if (account := self.account) is None:
            return named(self._key_policy)
        own = every if account.is_admin else named(account.policy)
        if own is not every:
            own = {*own, *_GRANTS.of(account)}
        return own if self._key_policy is None else min(own, named(self._key_policy), key=len)

    def folders(self, bucket: Bucket) -> list[str]:
        """Return the folders in which something was given to it. "" is the whole bucket."""
        found = _folders(self._own(bucket))
        if (limit := self._limit(self._names(bucket))) is not None:
            pairs = [sorted((one, other)) for one in found for other in _folders(limit)]
            found = {inner for outer, inner in pairs if inner.startswith(outer)}
        return sorted(found)

    def folders_from_bucket(self, bucket: Bucket) -> set[str]:
        """Return the folders that the bucket's own permissions and policy give to a key."""
        if self.account is not None:
            return set()
        named = [s for s in self._of_bucket(bucket) if self.id in s.key_ids and not s.everyone]
        return _folders(named) | ({""} if bucket.keys.get(self.id) else set())

    def permissions(self, bucket: Bucket) -> Permission:
        """Return the permissions for K2V, which policies cannot describe."""
        if self.account is None:
            return bucket.permissions_of(self.id)
        if self._key_policy is not None:
            return Permission.NONE
        if self.account.is_admin:
            return Permission.ALL
        if (level := self.account.level(bucket.id)) is None:
            return Permission.NONE
        return Permission.READ if level == Level.READ else Permission.READ | Permission.WRITE

    @property
    def _key_policy(self) -> str | None:
        return None if self.key is None else self.key.policy.value

    def _combined(self, statements: list[Statement], limit: list[Statement] | None) -> Policy:
        return Policy(statements) if limit is None else _Narrowed(statements, Policy(limit))

    def _names(self, bucket: Bucket) -> list[str]:
        return self._local.get(bucket.id.hex(), []) + [name for name, _ in bucket.aliases.items()]

    def _own(self, bucket: Bucket) -> list[Statement]:
        grants = () if self.account is None else _GRANTS.of(self.account).get(bucket.id, ())
        return self._of_names(self._names(bucket)) + [
            replace(each, key_ids=frozenset([self.id]))
            for grant in grants
            for each in _of_grant(bucket, grant.folder, grant.level)
        ]

    def _of_names(self, names: list[str]) -> list[Statement]:
        account = self.account
        found = self._compiled(self._key_policy if account is None else account.policy, names)
        if account is not None and account.is_admin:
            found.append(replace(_EVERYTHING, key_ids=frozenset([self.id])))
        return found

    def _limit(self, names: list[str]) -> list[Statement] | None:
        if self.account is None or self._key_policy is None:
            return None
        return self._compiled(self._key_policy, names)

    def _compiled(self, text: str | None, names: list[str]) -> list[Statement]:
        statements = () if text is None else for_bucket(_parsed(text, self.name), names)
        return [replace(each, key_ids=frozenset([self.id])) for each in statements]

    def _of_bucket(self, bucket: Bucket) -> Sequence[Statement]:
        policy = binding_policy(bucket, self.id)
        if policy is not None and policy.has_variables:
            policy = parse_policy(bucket.policy.value["text"], None, _variables(self.name))
        if policy is None or self.account is None:
            return () if policy is None else policy.statements
        # A key that the policy names would get more than its account.
        return [each for each in policy.statements if each.deny or not each.named_keys]


def delegable(member: Account, bucket: Bucket, name: str) -> set[str]:
    """Return the actions that a member can pass on for a file or folder. A grant or link has no
    conditions and no exceptions, so an action counts only if the member has it without any."""
    # A grant that is following a move must not vouch for itself. Without versioning, EDIT acts
    # like WRITE, but a grant lasts beyond that.
    moves = {setting: None for setting in member.settings.entries if setting.startswith(MOVING)}
    bucket = replace(bucket, versioning=bucket.versioning.set(Versioning.ENABLED, 0))
    allowed, denied = set[str](), set[str]()
    for each in Identity(None, member.with_settings(0, **moves)).statements(bucket):
        if each.deny:
            denied |= each.covered_actions & _may_deny(each, name)
        elif not (each.not_resource or each.everyone):
            allowed |= each.actions & _always_allows(each, name)
    return allowed - denied


def _always_allows(allow: Statement, name: str) -> set[str]:
    covers = name.startswith(allow.objects.prefixes) and not allow.conditions
    lists = allow.on_bucket and all(
        (test.operator, test.key) == ("StringLike", PREFIX)
        and test.holds([name])
        and all(value.endswith("*") for value in test.values)
        for test in allow.conditions
    )
    return {*(actions.ON_OBJECTS if covers else ()), *(actions.LISTINGS if lists else ())}


def _may_deny(deny: Statement, name: str) -> set[str]:
    is_personal = any(test.key in (USERNAME, USER_ID, *OF_USERS) for test in deny.conditions)
    if deny.everyone and not (deny.key_ids or deny.has_variables or is_personal):
        return set()  # It binds whoever gets the grant or the link as well.
    starts = [""] if deny.not_resource else deny.objects.literal_starts
    overlaps = any(name.startswith(start) or start.startswith(name) for start in starts)
    lists = deny.on_bucket != deny.not_resource
    return {*(actions.ON_OBJECTS if overlaps else ()), *(actions.LISTINGS if lists else ())}


def _resource_starts(resources: Patterns) -> Iterator[str]:
    """Yield the text before each pattern's first wildcard. A plain bucket name gets its slash."""
    for text in resources.texts:
        start = literal_start(text)
        yield f"{start}/" if start == text else start


def _variables(name: str) -> dict[str, str]:
    return {USERNAME: name, USER_ID: name}


@lru_cache(maxsize=8)
def _parsed(text: str, name: str) -> list[Statement]:
    try:
        return [each.statement for each in parse_identity_policy(text, _variables(name))]
    except MalformedPolicy:  # written by a later version, and it may deny anything
        return [replace(_EVERYTHING, deny=True)]


def _of_grant(bucket: Bucket, folder: str, level: Level) -> Iterator[Statement]:
    if level is Level.EDIT and bucket.versioning.value == Versioning.OFF:
        level = Level.WRITE  # Naming the version `null` deletes no more than naming none.
    allowed = LEVEL_ACTIONS[level]
    if not folder:
        yield replace(_EVERYTHING, actions=allowed)
        return
    inside = Patterns.below(folder)
    named = (allowed & actions.ON_OBJECTS) | {actions.GET_LOCATION}
    yield replace(_EVERYTHING, actions=named, objects=inside)
    test = Condition("StringLike", PREFIX, inside.texts, inside.matches, if_absent=False)
    yield replace(_EVERYTHING, actions=actions.LISTINGS, conditions=(test,))


def _gives_something(statements: Sequence[Statement]) -> bool:
    allowed = set[str]().union(*(each.actions for each in statements if not each.deny))
    for each in statements:
        if each.deny and not each.conditions:
            is_whole = not each.objects.texts if each.not_resource else "" in each.objects.prefixes
            allowed -= each.covered_actions - (frozenset() if is_whole else actions.ON_OBJECTS)
    return not allowed.isdisjoint(_SHOWS_BUCKET)


def _folders(statements: Sequence[Statement]) -> set[str]:
    starts = [
        start
        for each in statements
        if not each.deny and each.actions & actions.ON_OBJECTS
        for start in ([""] if each.not_resource else each.objects.literal_starts)
    ]
    return {start[: start.rfind("/") + 1] for start in starts}


class _Caches:
    """Bounds the compiled policies of all identities together. When they are full, all are
    dropped."""

    def __init__(self) -> None:
        self._filled: list[dict[BucketId, tuple[Bucket, Policy]]] = []
        self._bytes = 0

    def add(self, cache: dict[BucketId, tuple[Bucket, Policy]], policy: Policy, text: int) -> None:
        size = 2000 + 50 * text
        size += sum(
            1000 + 150 * (len(each.actions) + len(each.objects.texts)) for each in policy.statements
        )
        if self._bytes + size > IDENTITY_CACHE_BYTES:
            while self._filled:
                self._filled.pop().clear()
            self._bytes = 0
        self._filled.append(cache)
        self._bytes += size


class _Grants:
    """The grants of the account that was used last, by bucket. A list of buckets asks for each."""

    def __init__(self) -> None:
        self._account: Account | None = None
        self._by_bucket: dict[BucketId, list[AccountGrant]] = {}

    def of(self, account: Account) -> dict[BucketId, list[AccountGrant]]:
        if account is not self._account:
            found: dict[BucketId, list[AccountGrant]] = {}
            for grant in account.grants():
                found.setdefault(grant.bucket, []).append(grant)
            self._account, self._by_bucket = account, found
        return self._by_bucket


_CACHES: Final = _Caches()
_GRANTS: Final = _Grants()
