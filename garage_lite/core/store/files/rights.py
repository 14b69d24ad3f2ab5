"""Decides what a principal may do in a bucket, by the catalog as it is at that moment.

An administrator may do everything. A member gets the decision that one of the member's keys would
get in S3. A link may do what its kind says, as far as its account may do it and no Deny statement
refuses it to an anonymous request. A website needs no Allow statement, because switching it on
makes the bucket's objects public; Deny statements, the ACL `private` and RestrictPublicBuckets take
that away again.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access import conditions
from garage_lite.core.model.access.actions import (
    CREATE_BUCKET,
    GET_OBJECT,
    LIST_BUCKET,
    LIST_VERSIONS,
)
from garage_lite.core.model.access.authority import Authority
from garage_lite.core.model.access.facts import OperationFacts
from garage_lite.core.model.access.implied import SOURCE_RULES, TARGET_RULES
from garage_lite.core.model.access.settings import (
    ACL_ATTRIBUTE,
    ANONYMOUS_ID,
    PRIVATE,
    Block,
    binding_policy,
    blocks,
)
from garage_lite.core.model.access.statements import Statement
from garage_lite.core.model.access.variables import USER_ID, USERNAME
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.principal import Client, Kind, Principal
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.text.message import coded
lazy from garage_lite.core.model.access.identity import Identity
lazy from garage_lite.core.store.share_links import LINK_ACTIONS, LinkKind, ShareLink

_OF_CLIENT: Final = {
    conditions.SOURCE_IP: "address",
    conditions.TLS_VERSION: "tls_version",
    "aws:useragent": "user_agent",
    "aws:referer": "referer",
}
_LISTINGS: Final = {LIST_BUCKET: "ListObjectsV2", LIST_VERSIONS: "ListObjectVersions"}
_ANONYMOUS: Final = {conditions.PRINCIPAL_TYPE: "Anonymous"}


def not_yours() -> AccessDenied:
    return AccessDenied(coded("account.denied", "Your account is not allowed to do this."))


class Standing(IntEnum):
    """How close a principal is to being allowed an action. A higher value is closer."""

    DENIED = 0
    NOT_ALLOWED = 1
    ALLOWED = 2


class FileFacts(OperationFacts):
    """The facts of one operation of the file service."""

    def __init__(
        self,
        client: Client | None,
        clock: Clock,
        operation: str,
        bucket: Bucket,
        key: bytes = b"",
        version_id: str | None = None,
        options: Mapping[str, str | None] | None = None,
    ) -> None:
        self.operation = operation
        self.bucket = bucket
        self.key = key
        self.version_id = version_id
        self.options = options or {}
        """The values of condition keys that describe the operation, such as `s3:if-none-match`."""
        self.requester: Mapping[str, str] = {}
        """The values of those that describe the requester for whom it is being decided."""
        self._client = client
        self._clock = clock

    def sent(self, key: str) -> Sequence[str] | None:
        """Return the values of a condition key. They are empty if the request lacks the key, and
        None if they are unknown because the question is about some later request."""
        value = None
        if key in self.requester:
            value = self.requester[key]
        elif key in self.options:
            value = self.options[key]
        elif self._client is None:
            return None
        elif key in _OF_CLIENT:
            value = getattr(self._client, _OF_CLIENT[key])
        elif key == "aws:securetransport":
            value = "true" if self._client.secure else "false"
        elif key in ("aws:currenttime", "aws:epochtime"):
            value = str(self._clock.now_us() // 1_000_000)
        return () if value is None else (value,)


class _Website(Authority):
    """The rights of a website's visitor, who needs no Allow statement to read a file."""

    __slots__ = ()

    def grants(self, facts: OperationFacts, action: str) -> bool:
        version = facts.version
        is_private = version is not None and version.attributes.get(ACL_ATTRIBUTE) == PRIVATE
        return action == GET_OBJECT and not is_private and not blocks(self.bucket, Block.POLICY)


class _Link(Authority):
    """The rights of a link's visitor. Those of the link's account are checked separately."""

    __slots__ = ("_link",)

    def __init__(self, bucket: Bucket, link: ShareLink) -> None:
        super().__init__(bucket, ANONYMOUS_ID, binding_policy(bucket, ANONYMOUS_ID))
        self._link = link

    def allows(self, facts: OperationFacts, action: str, *, granted: bool = False) -> bool:
        """Allow the link's actions on its files, unless public access is blocked or denied."""
        name = facts.key.decode() if facts.prefix is None else facts.prefix
        if not self._covers(name) or action not in LINK_ACTIONS[self._link.kind]:
            return False
        if blocks(self.bucket, Block.POLICY):
            return False
        return super().allows(facts, action, granted=True)

    def _covers(self, name: str) -> bool:
        """Return whether a key or a listed prefix is the link's file, or is in its folder."""
        link = self._link
        if self.bucket.id != link.bucket_id:
            return False
        if link.kind == LinkKind.FILE:
            return name == link.key
        return name.startswith(link.key)


class Rights:
    """The rights of a principal in one bucket.

    Every method raises AccessDenied if the principal's account is disabled or deleted, and
    NoSuchBucket if the bucket is.
    """

    def __init__(
        self, catalog: CatalogCache, clock: Clock, principal: Principal, bucket: Bucket
    ) -> None:
        self.catalog = catalog
        self.clock = clock
        self.principal = principal
        self._bucket_id = bucket.id

    @property
    def bucket(self) -> Bucket:
        return self.catalog.bucket_by_id(self._bucket_id)

    @property
    def is_administrator(self) -> bool:
        if self.principal.kind is not Kind.ACCOUNT:
            return self.principal.kind is Kind.ADMINISTRATOR
        account = self.catalog.account(self.principal.id)
        return account is not None and account.is_active and account.is_admin

    # --- operations

    def facts(
        self,
        operation: str,
        key: bytes = b"",
        version_id: str | None = None,
        options: Mapping[str, str | None] | None = None,
    ) -> FileFacts:
        """Describe an operation of the table of implied actions, for `permits`."""
        client = self.principal.client
        return FileFacts(client, self.clock, operation, self.bucket, key, version_id, options)

    def permits(self, facts: FileFacts) -> bool:
        """Decide an operation. True is not final while `facts.needs_version` is set."""
        table = SOURCE_RULES if facts.is_source else TARGET_RULES
        rules = table[facts.operation]
        return all(each.failed_rule(facts, rules) is None for each in self._authorities(facts))

    def require(self, facts: FileFacts) -> None:
        if not self.permits(facts):
            raise not_yours()

    def may(
        self, action: str, key: bytes | None = None, version: ObjectVersion | None = None
    ) -> bool:
        """Decide one action on the bucket, or on an object that has the tags of `version`."""
        facts = self.facts(action.removeprefix("s3:"), key or b"").load(version)
        return self._allows(facts, action)

    def standing(self, action: str, key: bytes, version: ObjectVersion) -> Standing:
        """Decide one action on a version, and tell a Deny from a missing Allow."""
        facts = self.facts(action.removeprefix("s3:"), key, version.version_id).load(version)
        if self._allows(facts, action):
            return Standing.ALLOWED
        if all(each.allows(facts, action, granted=True) for each in self._authorities(facts)):
            return Standing.NOT_ALLOWED
        return Standing.DENIED

    def may_read(self, key: bytes, version: ObjectVersion | None) -> bool:
        """Decide whether the current version may be read, or else be reported as missing."""
        if version is None:
            return self.may_know_absent(key)
        return self.permits(self.facts("GetObject", key).load(version))

    def may_know_absent(self, key: bytes, operation: str = "GetObject") -> bool:
        """Decide whether a missing file is reported as missing. If not, it is refused like an
        existing one, so that the response does not reveal which names exist."""
        bucket = self.bucket
        link = self.principal.link
        if link is not None and link.kind == LinkKind.FILE:
            return key.decode() == link.key
        if self.principal.kind is Kind.VISITOR and bucket.website.value is not None:
            return self._website_may_report_absent(key, operation)
        # As in S3, this takes the right to list the name.
        facts = self.facts(operation).load(None)
        facts.prefix = key.decode()
        return self._allows(facts, LIST_BUCKET)

    def _website_may_report_absent(self, key: bytes, operation: str) -> bool:
        """Return whether the website would serve a file with this name, whatever its tags."""
        facts = self.facts(operation, key)
        facts.requester = _ANONYMOUS
        policy = binding_policy(facts.bucket, ANONYMOUS_ID)
        if policy and policy.may_deny(GET_OBJECT, ANONYMOUS_ID, key.decode(), facts.get):
            return False
        return self.permits(facts.load(None))

    # --- listings

    def may_list(self, prefix: bytes, action: str = LIST_BUCKET, *, deep: bool = False) -> bool:
        """Decide a listing of one folder, or with `deep` of all its subfolders too."""
        options = {"s3:delimiter": None if deep else "/"}
        facts = self.facts(_LISTINGS[action], options=options).load(None)
        facts.prefix = prefix.decode()
        return self.permits(facts)

    def require_list(self, prefix: bytes, action: str = LIST_BUCKET) -> None:
        """Raise AccessDenied unless everything below the prefix may be listed."""
        if not self.may_list(prefix, action, deep=True):
            if self.folders_toward_own(prefix):
                raise AccessDenied(coded("account.in_folder", "Open one of your folders first."))
            raise not_yours()

    def listable(self, prefix: bytes, action: str = LIST_BUCKET) -> Listable:
        """Return what may be listed at any depth below a prefix. Raises AccessDenied if nothing
        may. The result remembers decisions, so use it for one request or page."""
        granted = map(str.encode, self.folders())
        listable = Listable(prefix, granted, lambda folder: self.may_list(folder, action))
        if not listable:
            raise not_yours()
        return listable

    def wholly_listable(self, scope: Listable, action: str = LIST_BUCKET) -> list[bytes] | None:
        """Return prefixes that hold exactly the keys of `scope`, so that no subfolder needs a
        decision of its own. Return None if some subfolder may be hidden from the principal."""
        is_person = self.principal.kind in (Kind.ADMINISTRATOR, Kind.ACCOUNT)
        if not is_person or self.may_be_denied(action):
            return None
        prefixes = scope.outermost
        member = self._member
        if member is not None:
            statements = member.policy(self.bucket).statements
            if any(_allows_without_subfolders(each, action, prefixes) for each in statements):
                return None
        if not all(self.may_list(prefix, action, deep=True) for prefix in prefixes):
            return None
        return prefixes

    @property
    def hides_unreadable(self) -> bool:
        """Whether a file that may not be read is treated as if it did not exist."""
        return self.principal.kind is Kind.LINK

    def folders(self) -> list[str]:
        """Return the folders that are granted to an account or a key. "" is the whole bucket."""
        if self.is_administrator:
            return [""]
        if (member := self._member) is None:
            return []
        return sorted({*member.folders(self.bucket), *member.folders_from_bucket(self.bucket)})

    def folders_toward_own(self, prefix: bytes) -> list[bytes]:
        """Return the subfolders of a prefix that are granted folders, or lead to one.

        They replace the listing of a prefix that the principal may not list. Raises AccessDenied if
        no folder at or below the prefix is granted.
        """
        granted = [each for each in map(str.encode, self.folders()) if each.startswith(prefix)]
        if not granted:
            raise not_yours()
        subfolders = set()
        for folder in granted:
            if folder != prefix:
                next_slash = folder.index(b"/", len(prefix))
                subfolders.add(folder[: next_slash + 1])
        return sorted(subfolders)

    # --- the bucket as a whole

    @property
    def sees_bucket(self) -> bool:
        """Whether something in the bucket is granted to an account or a key."""
        if (member := self._member) is None:
            return self.is_administrator
        return member.sees(self.bucket) or bool(member.folders_from_bucket(self.bucket))

    @property
    def has_own_denial(self) -> bool:
        """Whether an account's identity policy denies something in this bucket."""
        return any(not each.everyone for each in self._denials())

    def may_be_denied(self, action: str) -> bool:
        """Return whether a Deny covers an account's action for some object and condition."""
        return any(action in each.covered_actions for each in self._denials())

    def _denials(self) -> list[Statement]:
        if (member := self._member) is None:
            return []
        return [each for each in member.statements(self.bucket) if each.deny]

    @property
    def _member(self) -> Identity | None:
        """The identity of a key, or of an account that is no administrator."""
        if self.principal.kind not in (Kind.ACCOUNT, Kind.KEY) or self.is_administrator:
            return None
        return self.catalog.identity(self.principal.id)

    # --- who must agree

    def _allows(self, facts: FileFacts, action: str) -> bool:
        return all(each.allows(facts, action) for each in self._authorities(facts))

    def _authorities(self, facts: FileFacts) -> Iterator[Authority]:
        """Yield each requester who must be allowed an operation. An administrator needs none.

        `facts.requester` describes the one that was yielded last, so ask each before the next.
        """
        kind = self.principal.kind
        link = self.principal.link
        bucket = facts.bucket
        if kind is Kind.KEY:
            yield self._of_key(facts)
        elif kind is Kind.VISITOR:
            facts.requester = _ANONYMOUS
            authority = Authority if bucket.website.value is None else _Website
            yield authority(bucket, ANONYMOUS_ID, binding_policy(bucket, ANONYMOUS_ID))
        elif link is not None:
            facts.requester = _ANONYMOUS
            yield _Link(bucket, link)
            if link.account:
                yield self._of_account(facts, link.account)
        elif not self.is_administrator:
            yield self._of_account(facts, self.principal.id)

    def _of_account(self, facts: FileFacts, account_id: str) -> Authority:
        identity = self.catalog.identity(account_id)
        facts.requester = {**conditions.OF_USERS, USERNAME: identity.name}
        return Authority(facts.bucket, account_id, identity.policy(facts.bucket))

    def _of_key(self, facts: FileFacts) -> Authority:
        key = self.catalog.key(self.principal.id)
        if key is None or key.expired(self.clock.now_ms()):
            raise not_yours()
        identity = self.catalog.identity(key.id)
        facts.requester = {**conditions.OF_USERS, USERNAME: identity.name, USER_ID: key.id}
        return Authority(facts.bucket, key.id, identity.policy(facts.bucket))


def _allows_without_subfolders(statement: Statement, action: str, prefixes: list[bytes]) -> bool:
    """Return whether a statement allows listing one of the prefixes by a condition on `s3:prefix`
    that its subfolders might fail."""
    if statement.deny or action not in statement.actions:
        return False
    for test in statement.conditions:
        if test.key != conditions.PREFIX:
            continue
        # Only a pattern that ends with a wildcard holds for all subfolders too.
        if test.operator == "StringLike" and all(value.endswith("*") for value in test.values):
            continue
        if any(test.holds([prefix.decode()]) for prefix in prefixes):
            return True
    return False


def may_create_bucket(catalog: CatalogCache, clock: Clock, member: Principal, name: str) -> bool:
    """Return whether an account that is no administrator may create a bucket with this name."""
    identity = catalog.identity(member.id)
    assert identity.account is not None
    no_bucket = Bucket(BucketId(b""), 0)
    facts = FileFacts(member.client, clock, "CreateBucket", no_bucket).load(None)
    facts.requester = {**conditions.OF_USERS, USERNAME: identity.name}
    granted = bool(identity.account.settings.get("creates_buckets"))
    return identity.permits_by_name(CREATE_BUCKET, name, facts.get, granted=granted)
