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
from typing import TYPE_CHECKING, Final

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
from garage_lite.core.store.share_links import LINK_ACTIONS, LinkKind, ShareLink
from garage_lite.core.text.coded import coded

if TYPE_CHECKING:
    from garage_lite.core.model.access.identity import Identity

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
        target: tuple[Bucket, bytes, str | None],
        options: Mapping[str, str | None],
    ) -> None:
        self.operation = operation
        self.bucket, self.key, self.version_id = target
        self.options = options
        """The values of condition keys that describe the operation, such as `s3:if-none-match`."""
        self.requester: Mapping[str, str] = {}
        """Those that describe the requester for whom it is being decided."""
        self._client, self._clock = client, clock

    def sent(self, key: str) -> Sequence[str] | None:
        client, value = self._client, None
        if key in self.requester or key in self.options:
            value = self.requester.get(key) or self.options[key]
        elif client is None:
            return None
        elif key in _OF_CLIENT:
            value = getattr(client, _OF_CLIENT[key])
        elif key == "aws:securetransport":
            value = "true" if client.secure else "false"
        elif key in ("aws:currenttime", "aws:epochtime"):
            value = str(self._clock.now_us() // 1_000_000)
        return () if value is None else (value,)


class _Website(Authority):
    __slots__ = ()

    def grants(self, facts: OperationFacts, action: str) -> bool:
        is_private = facts.version and facts.version.attributes.get(ACL_ATTRIBUTE) == PRIVATE
        return action == GET_OBJECT and not is_private and not blocks(self.bucket, Block.POLICY)


class _Link(Authority):
    __slots__ = ("_link",)

    def __init__(self, bucket: Bucket, link: ShareLink) -> None:
        super().__init__(bucket, ANONYMOUS_ID, binding_policy(bucket, ANONYMOUS_ID))
        self._link = link

    def allows(self, facts: OperationFacts, action: str, *, granted: bool = False) -> bool:
        link = self._link
        name = facts.key.decode() if facts.prefix is None else facts.prefix
        return (
            self.bucket.id == link.bucket_id
            and (name == link.key if link.kind == LinkKind.FILE else name.startswith(link.key))
            and action in LINK_ACTIONS[link.kind]
            and not blocks(self.bucket, Block.POLICY)
            and super().allows(facts, action, granted=True)
        )


class Rights:
    """The rights of a principal in one bucket.

    Every method raises AccessDenied if the principal's account is disabled or deleted, and
    NoSuchBucket if the bucket is.
    """

    def __init__(
        self, catalog: CatalogCache, clock: Clock, principal: Principal, bucket: Bucket
    ) -> None:
        self.catalog, self.clock, self.principal = catalog, clock, principal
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
        target = self.bucket, key, version_id
        return FileFacts(self.principal.client, self.clock, operation, target, options or {})

    def permits(self, facts: FileFacts) -> bool:
        """Decide an operation. True is not final while `facts.needs_version` is set."""
        rules = (SOURCE_RULES if facts.is_source else TARGET_RULES)[facts.operation]
        return all(each.failed_rule(facts, rules) is None for each in self._authorities(facts))

    def require(self, facts: FileFacts) -> None:
        if not self.permits(facts):
            raise not_yours()

    def may(
        self, action: str, key: bytes | None = None, version: ObjectVersion | None = None
    ) -> bool:
        """Decide one action on the bucket, or on an object that has the tags of `version`."""
        return self._allows(
            self.facts(action.removeprefix("s3:"), key or b"").load(version), action
        )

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
        link, bucket = self.principal.link, self.bucket
        if link is not None and link.kind == LinkKind.FILE:
            return key.decode() == link.key
        if self.principal.kind is Kind.VISITOR and bucket.website.value is not None:
            facts, policy = self.facts(operation, key), binding_policy(bucket, ANONYMOUS_ID)
            facts.requester = _ANONYMOUS
            if policy and policy.may_deny(GET_OBJECT, ANONYMOUS_ID, key.decode(), facts.get):
                return False
            return self.permits(facts.load(None))
        facts = self.facts(operation).load(None)
        facts.prefix = key.decode()
        return self._allows(facts, LIST_BUCKET)

    # --- listings

    def may_list(self, prefix: bytes, action: str = LIST_BUCKET, *, deep: bool = False) -> bool:
        """`deep` includes the subfolders."""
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
        own = map(str.encode, self.folders())
        if not (found := Listable(prefix, own, lambda folder: self.may_list(folder, action))):
            raise not_yours()
        return found

    def wholly_listable(self, scope: Listable, action: str = LIST_BUCKET) -> list[bytes] | None:
        """Return prefixes that hold exactly the keys of `scope`, or None if it may have gaps."""
        is_person = self.principal.kind in (Kind.ADMINISTRATOR, Kind.ACCOUNT)
        if not is_person or self.may_be_denied(action):
            return None
        prefixes, member = scope.outermost, self._member
        for each in member.policy(self.bucket).statements if member else ():
            for test in each.conditions if action in each.actions and not each.deny else ():
                # Only a pattern that ends with a wildcard holds for all subfolders too.
                is_deep = test.operator == "StringLike" and all(v[-1:] == "*" for v in test.values)
                is_partial = test.key == conditions.PREFIX and not is_deep
                if is_partial and any(test.holds([one.decode()]) for one in prefixes):
                    return None
        return prefixes if all(self.may_list(one, action, deep=True) for one in prefixes) else None

    @property
    def hides_unreadable(self) -> bool:
        """Whether a file that may not be read is treated as if it did not exist."""
        return self.principal.kind is Kind.LINK

    def folders(self) -> list[str]:
        """Return the folders that were given to an account or a key. "" is the whole bucket."""
        if self.is_administrator:
            return [""]
        if (member := self._member) is None:
            return []
        return sorted({*member.folders(self.bucket), *member.folders_from_bucket(self.bucket)})

    def folders_toward_own(self, prefix: bytes) -> list[bytes]:
        """For a prefix that an account may not list, return the subfolders that lead to its own.
        Raises AccessDenied if there are none."""
        own = [each for each in map(str.encode, self.folders()) if each.startswith(prefix)]
        if not own:
            raise not_yours()
        return sorted({each[: each.index(b"/", len(prefix)) + 1] for each in own if each != prefix})

    # --- the bucket as a whole

    @property
    def sees_bucket(self) -> bool:
        """Whether something in the bucket was given to an account or a key."""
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
        statements = () if (member := self._member) is None else member.statements(self.bucket)
        return [each for each in statements if each.deny]

    @property
    def _member(self) -> Identity | None:
        if self.principal.kind not in (Kind.ACCOUNT, Kind.KEY) or self.is_administrator:
            return None
        return self.catalog.identity(self.principal.id)

    # --- who must agree

    def _allows(self, facts: FileFacts, action: str) -> bool:
        return all(each.allows(facts, action) for each in self._authorities(facts))

    def _authorities(self, facts: FileFacts) -> Iterator[Authority]:
        """Yield each requester who must be allowed an operation, and name it in the facts."""
        (kind, _, id_, link), bucket = self.principal, facts.bucket
        if kind is Kind.KEY:
            yield self._of_key(facts)
        elif kind is Kind.VISITOR:
            facts.requester = _ANONYMOUS
            rules = Authority if bucket.website.value is None else _Website
            yield rules(bucket, ANONYMOUS_ID, binding_policy(bucket, ANONYMOUS_ID))
        elif link is not None:
            facts.requester = _ANONYMOUS
            yield _Link(bucket, link)
            if link.account:
                yield self._of_account(facts, link.account)
        elif not self.is_administrator:
            yield self._of_account(facts, id_)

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


def may_create_bucket(catalog: CatalogCache, clock: Clock, member: Principal, name: str) -> bool:
    """Return whether an account that is no administrator may create a bucket with this name."""
    identity = catalog.identity(member.id)
    assert identity.account is not None
    facts = FileFacts(
        member.client, clock, "CreateBucket", (Bucket(BucketId(b""), 0), b"", None), {}
    )
    facts.load(None).requester = {**conditions.OF_USERS, USERNAME: identity.name}
    granted = bool(identity.account.settings.get("creates_buckets"))
    return identity.permits_by_name(CREATE_BUCKET, name, facts.get, granted=granted)
