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
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.store.files.following import Fate, Plan, Sharing
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.files.selection import Selection, parent_of
from garage_lite.core.store.share_links import LinkKind, ShareLink, bucket_links

SAMPLES_MAX: Final = 64
_PERMISSIONS: Final = {GET_OBJECT: Permission.READ, PUT_OBJECT: Permission.WRITE}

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
    follows: list[Party] = field(default_factory=list)
    """The grants and links that take the new name."""
    mentions: list[Mention] = field(default_factory=list)
    is_partial: bool = False
    """Whether there were more places to compare than samples."""


def party_of(holder: Account | ShareLink) -> Party:
    if isinstance(holder, Account):
        return Party("account", holder.name, holder.id)
    return Party("link", holder.key, holder.account, holder.id)


def _facts(name: str | None) -> Facts:
    known = {"aws:securetransport": "true"} | ({} if name is None else OF_USERS | {USERNAME: name})
    return lambda key: (known[key],) if key in known else None


def _of_identity(identity: Identity, bucket: Bucket, action: str, key: str) -> bool:
    return identity.permits(bucket, action, key, _facts(identity.name))


def _of_key(key_id: str, bucket: Bucket, action: str, key: str) -> bool:
    granted = _PERMISSIONS[action] in bucket.permissions_of(key_id)
    return permits(bucket, action, key_id, key, _facts(key_id), granted=granted)


def _of_public(bucket: Bucket, action: str, key: str) -> bool:
    return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=False)


def _of_website(bucket: Bucket, action: str, key: str) -> bool:
    if action != GET_OBJECT or bucket.website.value is None or blocks(bucket, Block.POLICY):
        return False
    return permits(bucket, action, ANONYMOUS_ID, key, _facts(None), granted=True)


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
        for party, before, after in self._parties():
            await asyncio.sleep(0)
            changes = {
                (before(self._source, action, old), after(self._target, action, new))
                for old, new in samples
                for action in _PERMISSIONS
            }
            found.gains += [party] if (False, True) in changes else []
            found.loses += [party] if (True, False) in changes and self._plan else []
        for each, fate in self._fates.items():
            if self._plan is not None and each in self._plan.doubts:
                continue  # The plan names it, with the reason.
            named = found.follows if fate is Fate.FOLLOWS else found.loses
            if (party := party_of(each.holder)) not in named:
                named.append(party)
        found.mentions = self._mentions()
        return found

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
        for each, fate in self._fates.items():
            if fate is Fate.FOLLOWS and each.holder.id == account.id:
                account = account.with_moved_grant(self._source.id, each.old, each.new, keep=False)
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
            return mentions(bucket, accounts, keys, compared, is_of_target=is_target)

        old = of(self._source, pairs, False) if self._plan else []
        return old + of(self._target, [(new, name) for name, new in pairs], True)
