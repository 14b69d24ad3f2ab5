"""Says who gains or loses access when files move or are copied.

The result is shown in a preview or a report. It grants and refuses nothing.

Rights are compared for samples: the first key with each of some prefixes. These are the selected
items, and the folders in them that a grant, a link or a policy names, under their old or their new
names. Conditions on addresses, tags and the like can't be evaluated here. Their statements are
among the `mentions`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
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
from garage_lite.core.store.files.following import Sharing
from garage_lite.core.store.files.following_rules import Fate, Follower, Plan
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.files.selection import Selection, parent_of
lazy from garage_lite.core.store.share_links import LinkKind, ShareLink, bucket_links, may_share

SAMPLES_MAX: Final = 64
_LATEST: Final = 1 << 62
"""The timestamp of a change that is only tried out."""
_PERMISSIONS: Final = {GET_OBJECT: Permission.READ, PUT_OBJECT: Permission.WRITE}
_GET_VERSION: Final = "s3:GetObjectVersion"

_May = Callable[[Bucket, str, str], bool]
"""Decides an action on a key."""


class Party(NamedTuple):
    """Somebody who may have access to files."""

    kind: str
    """account, key, link, public or website."""
    name: str = ""
    """For a link, its file or folder."""
    account: str = ""
    """The id of the account that it is or belongs to."""
    id: str = ""
    """Tells links to the same file or folder apart."""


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
    """Whether there were more prefixes to compare than samples."""


class LeftBehind(NamedTuple):
    """The versions that a move leaves under the old names."""

    readers: list[Party]
    """Who can read them after the move."""
    days: int | None
    """After how many days lifecycle rules remove all of them, if that is certain."""


class _Sample(NamedTuple):
    """One key, before and after the move or copy."""

    old: str
    new: str


class _PartyRights(NamedTuple):
    party: Party
    before: _May
    after: _May


class AccessChange(NamedTuple):
    """What one party may do with one sample, under its old and its new name."""

    before: Permission
    after: Permission


class Difference(Enum):
    """What a party gains or loses."""

    NOTHING = auto()
    WRITING = auto()
    """Only the right to change files that it can read anyway."""
    ACCESS = auto()


def gain_in(changes: Iterable[AccessChange]) -> Difference:
    """Return the most that a party gains for any sample."""
    gain = Difference.NOTHING
    for change in changes:
        added = change.after & ~change.before
        if not added:
            continue
        if Permission.READ not in change.before:
            return Difference.ACCESS
        gain = Difference.WRITING
    return gain


def loss_in(changes: Iterable[AccessChange]) -> Difference:
    """Return the most that a party loses for any sample, which it would gain by moving back."""
    return gain_in(AccessChange(before=each.after, after=each.before) for each in changes)


def party_of(holder: Account | ShareLink) -> Party:
    if isinstance(holder, Account):
        return Party("account", holder.name, holder.id)
    return Party("link", holder.key, holder.account, holder.id)


def devices_at(catalog: CatalogCache, bucket: Bucket, chosen: Selection) -> list[str]:
    """Return the names of the devices whose folders are selected, or are in a selected one."""
    names = []
    for key in catalog.access_keys():
        if not key.is_device:
            continue
        folders = Identity(key, None).folders(bucket)
        if any(chosen.item_of(folder.encode()) for folder in folders):
            names.append(key.name.value)
    return names


def _facts(username: str | None) -> Facts:
    """Return the condition keys of a request over HTTPS, by this user or an anonymous one."""
    known = {"aws:securetransport": "true"}
    if username is not None:
        known.update(OF_USERS)
        known[USERNAME] = username
    return lambda key: (known[key],) if key in known else None


def _identity_may(identity: Identity, bucket: Bucket, action: str, key: str) -> bool:
    return identity.permits(bucket, action, key, _facts(identity.name))


def _key_may(key_id: str, bucket: Bucket, action: str, key: str) -> bool:
    granted = _PERMISSIONS.get(action, Permission.READ) in bucket.permissions_of(key_id)
    return permits(bucket, action, key_id, key, _facts(key_id), granted=granted)


def _public_may(bucket: Bucket, action: str, key: str) -> bool:
    return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=False)


def _website_may(bucket: Bucket, action: str, key: str) -> bool:
    is_served = bucket.website.value is not None and not blocks(bucket, Block.POLICY)
    return is_served and action == GET_OBJECT and not _denies_anonymous(bucket, action, key)


def _denies_anonymous(bucket: Bucket, action: str, key: str) -> bool:
    return not permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=True)


def _link_works(bucket: Bucket, link: ShareLink, creator: Account | None, key: str) -> bool:
    """Return whether a link serves this key: no policy denies it, and its creator may share it."""
    action = PUT_OBJECT if link.kind == LinkKind.UPLOAD else GET_OBJECT
    if _denies_anonymous(bucket, action, key):
        return False
    return creator is None or may_share(Identity(None, creator), bucket, link)


def _access(may: _May, bucket: Bucket, key: str) -> Permission:
    access = Permission.NONE
    if may(bucket, GET_OBJECT, key):
        access |= Permission.READ
    if may(bucket, PUT_OBJECT, key):
        access |= Permission.WRITE
    return access


def _add_once(parties: list[Party], party: Party) -> None:
    if party not in parties:
        parties.append(party)


class Comparison:
    """Compares everybody's access before and after one move or copy."""

    def __init__(
        self, sharing: Sharing, source: Bucket, target: Bucket, chosen: Selection, plan: Plan | None
    ) -> None:
        """A copy has no `plan`, because no grant or link follows it."""
        self._sharing = sharing
        self._catalog = sharing.catalog
        self._source = source
        self._target = target
        self._chosen = chosen
        self._is_move = plan is not None
        self._plan = Plan() if plan is None else plan

        now_ms = sharing.clock.now_ms()
        self._links: list[ShareLink] = []
        for bucket_id in sorted({source.id, target.id}):
            self._links += bucket_links(self._catalog, bucket_id, now_ms)

    async def effects(self) -> Effects:
        """Return who gains or loses access, and which grants and links follow."""
        prefixes = self._prefixes_to_sample()
        samples = []
        for prefix in prefixes[:SAMPLES_MAX]:
            sample = await self._sample(prefix)
            if sample is not None:
                samples.append(sample)

        effects = Effects(is_partial=len(prefixes) > SAMPLES_MAX)
        readers = await self._add_changed_rights(effects, samples)
        await self._add_followers(effects, readers)
        effects.mentions = self._mentions()
        return effects

    async def _add_changed_rights(self, effects: Effects, samples: Sequence[_Sample]) -> set[Party]:
        """Add the parties whose rights change. Return those who can read all samples afterwards."""
        readers = set[Party]()
        for rights in self._parties():
            await asyncio.sleep(0)
            changes = {self._access_change(rights, sample) for sample in samples}

            gain = gain_in(changes)
            if gain is Difference.ACCESS:
                effects.gains.append(rights.party)
            elif gain is Difference.WRITING:
                effects.gains_writing.append(rights.party)

            # A copy leaves the originals, so nobody loses by it.
            loss = loss_in(changes) if self._is_move else Difference.NOTHING
            if loss is Difference.ACCESS:
                effects.loses.append(rights.party)
            elif loss is Difference.WRITING:
                effects.loses_writing.append(rights.party)

            if changes and all(Permission.READ in change.after for change in changes):
                readers.add(rights.party)
        return readers

    def _access_change(self, rights: _PartyRights, sample: _Sample) -> AccessChange:
        return AccessChange(
            before=_access(rights.before, self._source, sample.old),
            after=_access(rights.after, self._target, sample.new),
        )

    async def _add_followers(self, effects: Effects, readers: set[Party]) -> None:
        """Add the holders of the moved files' grants and links, according to their fates.

        `readers` can read the files after the move, so they don't lose them when one grant ends.
        """
        for follower, fate in self._plan.fates.items():
            if follower in self._plan.doubts or follower in self._plan.lowered:
                continue  # The preview lists it separately, with the reason.
            party = party_of(follower.holder)
            if fate is not Fate.FOLLOWS:
                if party not in readers:
                    _add_once(effects.loses, party)
            elif isinstance(follower.holder, ShareLink):
                await self._add_following_link(effects, follower.holder, follower)
            else:
                _add_once(effects.follows, party)

    async def _add_following_link(
        self, effects: Effects, link: ShareLink, follower: Follower
    ) -> None:
        """Add a link that gets the new name, according to whether it works before and after."""
        await asyncio.sleep(0)
        creator = self._catalog.account(link.account)
        has_active_creator = creator is not None and creator.is_active
        if link.account and not has_active_creator:
            return  # It works under neither name.

        sample = None
        if policy_of(self._source):  # Only a policy can refuse a link for some of its files.
            sample = await self._sample(follower.old.encode())
        if sample is None:
            sample = _Sample(follower.old, follower.new)

        link_after = link._replace(key=follower.new)
        creator_after = None if creator is None else self._after_move(creator)
        works_before = _link_works(self._source, link, creator, sample.old)
        works_after = _link_works(self._source, link_after, creator_after, sample.new)
        if works_before and works_after:
            _add_once(effects.follows, party_of(link))
        elif works_after:
            _add_once(effects.gains, party_of(link))
        elif works_before:
            _add_once(effects.loses, party_of(link))

    def _mentions(self) -> list[Mention]:
        """Return the rules and statements that name the old names of a move, or the new names."""
        is_same_bucket = self._source.id == self._target.id
        # Within one bucket, each name is compared with the item's other name.
        old_names: list[tuple[str, str | None]] = []
        new_names: list[tuple[str, str | None]] = []
        for item in self._chosen.items:
            old = item.source.decode()
            new = item.target.decode()
            old_names.append((old, new if is_same_bucket else None))
            new_names.append((new, old if is_same_bucket else None))

        accounts = self._catalog.accounts()
        keys = self._catalog.access_keys()
        of_source = []
        if self._is_move:
            other_keys = [key for key in keys if not key.is_device]  # `devices_at` names the rest.
            of_source = mentions(self._source, accounts, other_keys, old_names, is_of_target=False)
        return of_source + mentions(self._target, accounts, keys, new_names, is_of_target=True)

    # --- versions that stay

    async def left_behind(self) -> LeftBehind | None:
        """Return who can read the versions that a move does not take along, and for how long.

        Return None if the bucket keeps no versions.
        """
        if self._source.versioning.value == Versioning.OFF:
            return None
        keys = []
        for prefix in self._prefixes_to_sample()[:SAMPLES_MAX]:
            sample = await self._sample(prefix)
            keys.append(prefix.decode() if sample is None else sample.old)

        readers = []
        for rights in self._parties():
            await asyncio.sleep(0)
            if rights.party.kind == "link":  # A link shows no old versions.
                continue
            if any(rights.after(self._source, _GET_VERSION, key) for key in keys):
                readers.append(rights.party)
        return LeftBehind(readers, self._days_until_removed())

    def _days_until_removed(self) -> int | None:
        """Return after how many days lifecycle rules remove the old versions of all items.

        Return None if some item has no such rule, or if Object Lock may keep a version for longer.
        """
        longest = 0
        for item in self._chosen.items:
            days = noncurrent_days(self._source.lifecycle.value, item.source)
            if not days:
                return None
            longest = max(longest, days)
        return None if may_hold_locks(self._source) else longest

    # --- samples

    def _prefixes_to_sample(self) -> list[bytes]:
        """Return the selected files and folders whose rights may differ from each other."""
        items = self._chosen.items
        # One file stands for all selected files of its folder.
        files = {parent_of(item.source): item.source for item in items if not item.is_folder}
        prefixes = list(files.values())
        for name in sorted(set(map(str.encode, self._names_with_rules()))):
            prefixes += self._selected_paths_named(name)
        prefixes += (item.source for item in items if item.is_folder)
        return list(dict.fromkeys(prefixes))

    def _selected_paths_named(self, name: bytes) -> list[bytes]:
        """Return the selected paths that have this name now, or are going to get it."""
        moving_there = [
            item.source + name.removeprefix(item.target)
            for item in self._chosen.items
            if name.startswith(item.target)
        ]
        return [path for path in (name, *moving_there) if self._chosen.item_of(path)]

    def _names_with_rules(self) -> Iterator[str]:
        """Yield the prefixes that a grant, a bucket policy or a folder link names."""
        for bucket in (self._source, self._target):
            for account in self._catalog.accounts():
                yield from (each.folder for each in account.grants() if each.bucket == bucket.id)
            policy = policy_of(bucket)
            if policy is not None:
                for statement in policy.statements:
                    yield from map(literal_start, statement.objects.texts)
        yield from (link.key for link in self._links if link.kind == LinkKind.FOLDER)

    async def _sample(self, prefix: bytes) -> _Sample | None:
        """Return both names of the first key with a prefix, if it has one and that is selected."""
        page = await self._sharing.listing.versions(self._source.id, prefix=prefix, limit=1)
        if not page.entries:
            return None
        item = self._chosen.items[0]
        if self._chosen.is_contents and prefix == item.source:
            # This folder's first key need not be selected, so a made-up name stands for its files.
            return _Sample(f"{item.source.decode()}_", f"{item.target.decode()}_")
        old = page.entries[0].key
        new = self._chosen.target_of(old)
        return None if new is None else _Sample(old.decode(), new.decode())

    # --- parties

    def _parties(self) -> Iterator[_PartyRights]:
        """Yield everybody whose access may depend on a file's name, apart from the plan's links."""
        yield _PartyRights(Party("public"), _public_may, _public_may)
        yield _PartyRights(Party("website"), _website_may, _website_may)

        for account in self._catalog.accounts():
            if account.is_active and not account.is_admin:
                before = partial(_identity_may, Identity(None, account))
                after = partial(_identity_may, Identity(None, self._after_move(account)))
                yield _PartyRights(party_of(account), before, after)

        for key in self._catalog.access_keys():
            if not key.account:  # An account stands for its keys.
                may = partial(self._key_with_policy_may if key.policy.value else _key_may, key.id)
                yield _PartyRights(Party("key", key.name.value or key.id), may, may)

        planned = {follower.holder.id for follower in self._plan.fates}
        for link in self._links:
            if link.kind == LinkKind.FOLDER and link.id not in planned:
                may = partial(self._link_may, link)
                yield _PartyRights(party_of(link), may, may)

    def _after_move(self, account: Account) -> Account:
        """Return the account as it will be if the whole plan is carried out. Nothing is stored."""
        bucket = self._source.id
        for grant, fate in self._plan.fates.items():
            if grant.holder.id != account.id:
                continue
            if fate is Fate.FOLLOWS:
                limit = self._plan.lowered.get(grant)
                account = account.with_moved_grant(bucket, grant.old, grant.new, limit, keep=False)
            elif fate is Fate.ENDS:
                account = account.with_level(bucket, grant.old, level=None, stamp=_LATEST)
        return account

    def _key_with_policy_may(self, key_id: str, bucket: Bucket, action: str, key: str) -> bool:
        with suppress(AccessDenied):  # The key was deleted meanwhile.
            if _identity_may(self._catalog.identity(key_id), bucket, action, key):
                return True
        return _key_may(key_id, bucket, action, key)

    def _link_may(self, link: ShareLink, bucket: Bucket, action: str, key: str) -> bool:
        rights = Rights(self._catalog, self._sharing.clock, Principal.of_link(link, None), bucket)
        try:
            return rights.may(action, key.encode())
        except AccessDenied:  # The link's account is disabled.
            return False
