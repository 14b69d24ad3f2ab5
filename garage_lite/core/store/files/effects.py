"""Says who gains or loses access when files move or are copied.

Rights are compared for samples: the first key of each selected item, and of each folder in it that
has a grant, a link or a policy of its own under either name. Conditions on addresses, tags and the
like are not known here. The statements that have them are among the `mentions`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.actions import GET_OBJECT, PUT_OBJECT
from garage_lite.core.model.access.conditions import OF_USERS, Facts
from garage_lite.core.model.access.identity import Identity
from garage_lite.core.model.access.mentions import Mention, mentions
from garage_lite.core.model.access.settings import ANONYMOUS_ID, Block, blocks, permits, policy_of
from garage_lite.core.model.access.variables import USERNAME
from garage_lite.core.model.access.wildcard import literal_start
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Bucket, Permission, Versioning
from garage_lite.core.model.lifecycle import noncurrent_days
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.following import Fate, Follower, Plan, Sharing
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.files.selection import Selection, parent_of
from garage_lite.core.store.share_links import LinkKind, ShareLink, bucket_links, may_share

SAMPLES_MAX: Final = 64
_LATEST: Final = 1 << 62
"""The timestamp of a change that is only tried out."""
_PERMISSIONS: Final = {GET_OBJECT: Permission.READ, PUT_OBJECT: Permission.WRITE}
_GET_VERSION: Final = "s3:GetObjectVersion"

_May = Callable[[Bucket, str, str], bool]
"""Decides an action on a key."""


class Party(NamedTuple):
    kind: str
    """account, key, link, public or website."""
    name: str = ""
    """For a link, its file or folder."""
    account: str = ""
    """The id of the account that it is or belongs to."""
    id: str = ""
    """Tells links to the same place apart."""


@dataclass(slots=True)
class Effects:
    gains: list[Party] = field(default_factory=list)
    loses: list[Party] = field(default_factory=list)
    gains_writing: list[Party] = field(default_factory=list)
    loses_writing: list[Party] = field(default_factory=list)
    """Those who read the files under both names, but can change them under only one."""
    follows: list[Party] = field(default_factory=list)
    """The grants and links that take the new name."""
    mentions: list[Mention] = field(default_factory=list)
    is_partial: bool = False
    """Whether there were more places to compare than samples."""


class LeftBehind(NamedTuple):
    """The versions that a move leaves under the old names."""

    readers: list[Party]
    """Who can read them after the move."""
    days: int | None
    """After how many days lifecycle rules remove all of them, if that is certain."""


def party_of(holder: Account | ShareLink) -> Party:
    if isinstance(holder, Account):
        return Party("account", holder.name, holder.id)
    return Party("link", holder.key, holder.account, holder.id)


def devices_at(catalog: CatalogCache, bucket: Bucket, chosen: Selection) -> list[str]:
    """Return the names of the devices whose folders are selected, or are in a selected one."""
    return [
        key.name.value
        for key in catalog.access_keys()
        if key.is_device
        if any(chosen.item_of(each.encode()) for each in Identity(key, None).folders(bucket))
    ]


def _facts(name: str | None) -> Facts:
    known = {"aws:securetransport": "true"} | ({} if name is None else OF_USERS | {USERNAME: name})
    return lambda key: (known[key],) if key in known else None


def _of_identity(identity: Identity, bucket: Bucket, action: str, key: str) -> bool:
    return identity.permits(bucket, action, key, _facts(identity.name))


def _of_key(key_id: str, bucket: Bucket, action: str, key: str) -> bool:
    granted = _PERMISSIONS.get(action, Permission.READ) in bucket.permissions_of(key_id)
    return permits(bucket, action, key_id, key, _facts(key_id), granted=granted)


def _of_public(bucket: Bucket, action: str, key: str) -> bool:
    return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=False)


def _of_website(bucket: Bucket, action: str, key: str) -> bool:
    if action != GET_OBJECT or bucket.website.value is None or blocks(bucket, Block.POLICY):
        return False
    return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=True)


def _access(may: _May, bucket: Bucket, key: str) -> Permission:
    read = Permission.READ if may(bucket, GET_OBJECT, key) else Permission.NONE
    return read | Permission.WRITE if may(bucket, PUT_OBJECT, key) else read


def _note(
    party: Party,
    changes: set[tuple[Permission, Permission]],
    whole: list[Party],
    writing: list[Party],
) -> None:
    """Add a party whose second rights exceed its first somewhere to one of the two lists."""
    if smaller := [first for first, second in changes if second & ~first]:
        (writing if all(Permission.READ in each for each in smaller) else whole).append(party)


class Comparison:
    """One move or copy. A copy has no `plan`."""

    def __init__(
        self, sharing: Sharing, source: Bucket, target: Bucket, chosen: Selection, plan: Plan | None
    ) -> None:
        self._sharing, self._catalog = sharing, sharing.catalog
        self._source, self._target, self._chosen, self._plan = source, target, chosen, plan
        self._fates = {} if plan is None else plan.fates
        now_ms = sharing.clock.now_ms()
        buckets = sorted({source.id, target.id})
        self._links = [one for each in buckets for one in bucket_links(self._catalog, each, now_ms)]

    async def effects(self) -> Effects:
        places = list(dict.fromkeys(self._places()))
        found = Effects(is_partial=len(places) > SAMPLES_MAX)
        samples = [
            sample for place in places[:SAMPLES_MAX] if (sample := await self._sample(place))
        ]
        readers = await self._compare(samples, found)
        for each, fate in self._fates.items():
            if self._plan is not None and (each in self._plan.doubts or each in self._plan.lowered):
                continue  # The plan names it, with the reason.
            if fate is not Fate.FOLLOWS and party_of(each.holder) in readers:
                continue
            worked, works = True, fate is Fate.FOLLOWS
            if works and isinstance(each.holder, ShareLink):
                worked, works = await self._link_works(each.holder, each)
            named = (found.follows if worked else found.gains) if works else found.loses
            if (worked or works) and (party := party_of(each.holder)) not in named:
                named.append(party)
        found.mentions = self._mentions()
        return found

    async def _compare(self, samples: Sequence[tuple[str, str]], found: Effects) -> set[Party]:
        """Note whose rights change, and return who can read every sample under its new name."""
        readers = set[Party]()
        for party, before, after in self._parties():
            await asyncio.sleep(0)
            changes = {
                (_access(before, self._source, old), _access(after, self._target, new))
                for old, new in samples
            }
            _note(party, changes, found.gains, found.gains_writing)
            if self._plan is not None:
                _note(party, {(new, old) for old, new in changes}, found.loses, found.loses_writing)
            if changes and all(Permission.READ in new for _, new in changes):
                readers.add(party)
        return readers

    async def left_behind(self) -> LeftBehind | None:
        """For a move that takes no history along. Return None if the bucket keeps none."""
        source = self._source
        if source.versioning.value == Versioning.OFF:
            return None
        places = list(dict.fromkeys(self._places()))[:SAMPLES_MAX]
        keys = [(await self._sample(place) or [place.decode()])[0] for place in places]
        readers = []
        for party, _, after in self._parties():
            await asyncio.sleep(0)
            if party.kind != "link" and any(after(source, _GET_VERSION, key) for key in keys):
                readers.append(party)
        days = [noncurrent_days(source.lifecycle.value, one.source) for one in self._chosen.items]
        is_certain = all(days) and not may_hold_locks(source)
        return LeftBehind(readers, max(filter(None, days)) if is_certain else None)

    async def _link_works(self, link: ShareLink, follower: Follower) -> tuple[bool, bool]:
        """Return whether a link that takes the new name works before and after that."""
        await asyncio.sleep(0)
        bucket, creator = self._source, self._catalog.account(link.account)
        if link.account and not (creator and creator.is_active):
            return False, False
        action = PUT_OBJECT if link.kind == LinkKind.UPLOAD else GET_OBJECT
        # Only a policy can refuse a link for some of its files.
        sample = policy_of(bucket) and await self._sample(follower.old.encode())
        old, new = sample or (follower.old, follower.new)

        def works(name: str, key: str, account: Account | None) -> bool:
            return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=True) and (
                account is None
                or may_share(Identity(None, account), bucket, link._replace(key=name))
            )

        followed = creator and self._followed(creator)
        return works(follower.old, old, creator), works(follower.new, new, followed)

    def _places(self) -> Iterator[bytes]:
        """Yield the selected files and folders whose rights may differ from each other."""
        items, names = self._chosen.items, set(map(str.encode, self._named()))
        yield from {
            parent_of(one.source): one.source for one in items if not one.is_folder
        }.values()
        for name in sorted(names):
            sources = [i.source + name[len(i.target) :] for i in items if name.startswith(i.target)]
            yield from filter(self._chosen.item_of, [name, *sources])
        yield from (item.source for item in items if item.is_folder)

    def _named(self) -> Iterator[str]:
        for bucket in (self._source, self._target):
            for account in self._catalog.accounts():
                yield from (each.folder for each in account.grants() if each.bucket == bucket.id)
            for statement in () if (policy := policy_of(bucket)) is None else policy.statements:
                yield from map(literal_start, statement.objects.texts)
        yield from (link.key for link in self._links if link.kind == LinkKind.FOLDER)

    async def _sample(self, place: bytes) -> tuple[str, str] | None:
        """Return the old and the new name of the first key in a place."""
        page = await self._sharing.listing.versions(self._source.id, prefix=place, limit=1)
        if not page.entries:
            return None
        key = page.entries[0].key
        if self._chosen.is_contents and place == self._chosen.items[0].source:
            return f"{place.decode()}_", f"{self._chosen.items[0].target.decode()}_"
        new = self._chosen.target_of(key)
        return None if new is None else (key.decode(), new.decode())

    def _parties(self) -> Iterator[tuple[Party, _May, _May]]:
        """Yield everybody who may have access, with their rights before and after."""
        yield Party("public"), _of_public, _of_public
        yield Party("website"), _of_website, _of_website
        for account in self._catalog.accounts():
            if account.is_active and not account.is_admin:
                before, after = Identity(None, account), Identity(None, self._followed(account))
                yield party_of(account), partial(_of_identity, before), partial(_of_identity, after)
        for key in self._catalog.access_keys():
            if not key.account:
                may = partial(self._of_key_with_policy if key.policy.value else _of_key, key.id)
                yield Party("key", key.name.value or key.id), may, may
        planned = {each.holder.id for each in self._fates}
        for link in self._links:
            if link.kind == LinkKind.FOLDER and link.id not in planned:
                yield party_of(link), partial(self._of_link, link), partial(self._of_link, link)

    def _followed(self, account: Account) -> Account:
        lowered = {} if self._plan is None else self._plan.lowered
        for each, fate in self._fates.items():
            if fate is Fate.FOLLOWS and each.holder.id == account.id:
                names, limit = (each.old, each.new), lowered.get(each)
                account = account.with_moved_grant(self._source.id, *names, limit, keep=False)
            elif fate is Fate.ENDS and each.holder.id == account.id:
                account = account.with_level(self._source.id, each.old, None, _LATEST)
        return account

    def _of_key_with_policy(self, key_id: str, bucket: Bucket, action: str, key: str) -> bool:
        with suppress(AccessDenied):  # It was deleted meanwhile.
            if _of_identity(self._catalog.identity(key_id), bucket, action, key):
                return True
        return _of_key(key_id, bucket, action, key)

    def _of_link(self, link: ShareLink, bucket: Bucket, action: str, key: str) -> bool:
        rights = Rights(self._catalog, self._sharing.clock, Principal.of_link(link, None), bucket)
        with suppress(AccessDenied):  # Its account is disabled.
            return rights.may(action, key.encode())
        return False

    def _mentions(self) -> list[Mention]:
        is_same = self._source.id == self._target.id
        pairs = [(item.source.decode(), item.target.decode()) for item in self._chosen.items]
        accounts, keys = self._catalog.accounts(), self._catalog.access_keys()

        def of(bucket: Bucket, names: Sequence[tuple[str, str]], is_target: bool) -> list[Mention]:
            compared = [(name, other if is_same else None) for name, other in names]
            named = [key for key in keys if is_target or not key.is_device]  # See `devices_at`.
            return mentions(bucket, accounts, named, compared, is_of_target=is_target)

        old = of(self._source, pairs, False) if self._plan else []
        return old + of(self._target, [(new, name) for name, new in pairs], True)
