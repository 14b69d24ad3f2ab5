"""Makes the grants and share links of moved files and folders follow them.

    plan     decide for each grant and link whether it follows, ends or stays
    begin    let each following grant hold under both names (`moving:NODE` in an account)
             ... the files move ...
    settle   give the grants and links their final names, by where the files are now

Every step can be repeated. Until `settle`, a grant is still the one under the old name, and a link
keeps its identity throughout, so no revocation is undone. A link shows one folder only: it changes
its name at the end, and meanwhile shows the files that have not moved yet.

A grant or folder link never follows into a folder that has files, unless someone who could have
given that access agrees. Nothing follows into another bucket.

A member's move gives nobody more at the new name than that member has there at the time of each
step. A grant that must be lowered for this gets the new name only at the end, like a link.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.cluster.layout.feature_gate import FeatureGate
from garage_lite.core.errors import NoSuchAccount, NoSuchBucket
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.limits import ACCOUNT_BYTES_MAX
from garage_lite.core.model.access.actions import LISTINGS, ON_OBJECTS
from garage_lite.core.model.access.identity import LEVEL_ACTIONS, delegable
from garage_lite.core.model.accounts import MOVING, Account, AccountGrant, Level
from garage_lite.core.ports import Clock
from garage_lite.core.store.accounts import Accounts
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.continuing import StoppedRenames, note_of
from garage_lite.core.store.files.selection import Selection, overlap
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.share_links import (
    LINK_ACTIONS,
    LinkKind,
    ShareLink,
    ShareLinks,
    bucket_links,
)
from garage_lite.core.wire.features import Feature


class Fate(StrEnum):
    FOLLOWS = "follows"
    ENDS = "ends"
    STAYS = "stays"
    BOTH = "both"
    """Only an outcome: files are under both names, and so is the grant."""


LOWERED: Final = "lowered"
"""The outcome of a grant that has followed with a lower level. It is no Fate, because a job's
record stores one of those, and version 0.3.0 must be able to read it."""


class Doubt(StrEnum):
    """Why a grant or link does not simply follow."""

    MERGE = "merge"
    """It would open the files that the new folder has already."""
    UNSUPPORTED = "unsupported"
    """A node is too old for it, or there is no room to store it."""
    BEYOND_RIGHTS = "beyond_rights"
    """It would give more in the new folder than the member who moves it has there."""


@dataclass(frozen=True, slots=True, eq=False)
class Follower:
    """A grant or a link of a selected file or folder."""

    holder: Account | ShareLink
    old: str
    new: str

    @property
    def name(self) -> str:
        return f"{self.holder.id}/{self.old}"


@dataclass(slots=True)
class Plan:
    fates: dict[Follower, Fate] = field(default_factory=dict)
    doubts: dict[Follower, Doubt] = field(default_factory=dict)
    lowered: dict[Follower, Level] = field(default_factory=dict)
    """The grants that follow with a lower level, which is the member's own there."""
    undecided: list[Follower] = field(default_factory=list)
    """Those that keep the move from starting."""
    may_decide: bool = True
    """Whether the user may decide about all that are in doubt."""
    is_merge: bool = False
    is_continued: bool = False
    """Whether all that the new folders have is from a rename of the same ones that was stopped."""
    unmerged: list[str] = field(default_factory=list)
    """The notes (continuing.py) of the folders, grants and links that meet no other files."""

    def pack(self) -> dict[str, str]:
        """Return the fates by name. The empty name stands for those that are created later."""
        later = Fate.STAYS if self.is_merge else Fate.FOLLOWS
        return {"": later, **{each.name: fate for each, fate in self.fates.items()}}


class Sharing(NamedTuple):
    """What changing grants and links needs."""

    catalog: CatalogCache
    listing: Listing
    accounts: Accounts
    links: ShareLinks
    features: FeatureGate
    clock: Clock
    node: NodeId


class Following:
    """The grants and links of one move. `member` is the id of the moving account, unless that is an
    administrator."""

    def __init__(
        self, sharing: Sharing, source: BucketId, target: BucketId, chosen: Selection, member: str
    ) -> None:
        self._sharing, self._catalog = sharing, sharing.catalog
        self._source, self._target, self._chosen, self._member = source, target, chosen, member
        self._setting = MOVING + sharing.node.hex()[:16]

    def followers(self) -> Iterator[Follower]:
        """Yield the grants and links at and below the selected files and folders."""
        places: list[tuple[Account | ShareLink, str]] = [
            (account, grant.folder)
            for account in self._catalog.accounts()
            for grant in account.grants()
            if grant.bucket == self._source and account.level(grant.bucket, grant.folder)
        ]
        links = bucket_links(self._catalog, self._source, self._sharing.clock.now_ms())
        for holder, old in [*places, *((link, link.key) for link in links)]:
            if (new := self._chosen.target_of(old.encode())) is not None:
                yield Follower(holder, old, new.decode())

    def is_own(self, follower: Follower) -> bool:
        """Return whether the user may end it, or give it more."""
        holder = follower.holder
        return not self._member or (
            isinstance(holder, ShareLink) and holder.account == self._member
        )

    def _limits(self, followers: list[Follower]) -> dict[Follower, Level | None]:
        """Return those that would give more at the new name than the moving member has there now,
        each with the highest level that it can have, or None if it can't follow."""
        found: dict[Follower, Level | None] = {}
        needs = {level: LEVEL_ACTIONS[level] & (ON_OBJECTS | LISTINGS) for level in Level}
        if not self._sharing.features.may_store(Feature.EXTENDED_GRANTS):
            del needs[Level.EDIT]
        member = self._catalog.account(self._member)
        for each in followers if self._member else ():
            held = set[str]()
            if member is not None and member.is_active:
                with suppress(NoSuchBucket):  # Nobody has a right in a deleted bucket.
                    held = delegable(member, self._catalog.bucket_by_id(self._target), each.new)
            if isinstance(holder := each.holder, ShareLink):
                found |= {} if held.issuperset(LINK_ACTIONS[holder.kind]) else {each: None}
                continue
            limit = next((level for level in reversed(needs) if needs[level] <= held), None)
            if limit is None or not limit.includes(holder.level(self._source, each.old)):
                found[each] = limit
        return found

    async def plan(self, choice: Fate | None, stopped: StoppedRenames) -> Plan:
        """Decide without changing anything. `choice` is the user's for those that would open
        existing files, and any choice accepts the end of those that can't follow."""
        plan, followers = Plan(), list(self.followers())
        is_occupied = _cached(partial(self._has_entries, self._target))
        for item in self._chosen.items:
            plan.is_merge = plan.is_merge or (item.is_folder and await is_occupied(item.target))
        if self._source != self._target:
            plan.fates = {one: Fate.ENDS if self.is_own(one) else Fate.STAYS for one in followers}
            return plan
        for old, new, link in self._folders():
            if not (plan.is_merge and await is_occupied(new)) or await stopped.continues(
                old, new, link
            ):
                plan.unmerged.append(note_of(self._source, old, new, link))
        unmerged, folders = set(plan.unmerged), (i for i in self._chosen.items if i.is_folder)
        plan.is_continued = all(note_of(self._source, *item) in unmerged for item in folders)
        unsupported, limits = self._unsupported(followers), self._limits(followers)
        plan.lowered = {each: level for each, level in limits.items() if level}
        for each in followers:
            new = each.new.encode()
            is_continued = note_of(self._source, each.old.encode(), new, each.holder.id) in unmerged
            may_open = plan.is_merge and not is_continued and self._opens_folder(each)
            if each in unsupported:
                plan.doubts[each] = Doubt.UNSUPPORTED
            elif each in limits and each not in plan.lowered:
                plan.doubts[each] = Doubt.BEYOND_RIGHTS
            elif may_open and await is_occupied(new):
                plan.doubts[each] = Doubt.MERGE
            if (doubt := plan.doubts.get(each)) is None:
                plan.fates[each] = Fate.FOLLOWS
                continue
            plan.may_decide &= self.is_own(each)
            plan.fates[each] = (choice or Fate.FOLLOWS) if doubt is Doubt.MERGE else Fate.ENDS
            if choice is None or not self.is_own(each):
                plan.undecided.append(each)
        return plan

    def _folders(self) -> Iterator[tuple[bytes, bytes, str]]:
        """Yield both names of each renamed folder, and of each grant and folder link with the id of
        its holder."""
        if self._source == self._target:
            yield from ((*item, "") for item in self._chosen.items if item.is_folder)
            for each in self.followers():
                if isinstance(each.holder, Account) or each.holder.kind == LinkKind.FOLDER:
                    yield each.old.encode(), each.new.encode(), each.holder.id

    def notes(self) -> set[str]:
        """Return the notes that an earlier rename of these folders can have left."""
        return {
            note_of(self._source, *names, link)
            for old, new, link in self._folders()
            for names in ((old, new), (new, old))
        }

    async def split(self, unmerged: Collection[str]) -> list[str]:
        """Return those of the notes whose folders have files under both names."""
        has_any, wanted = _cached(partial(self._exists, self._source, True)), set(unmerged)
        return [
            note
            for old, new, link in list(self._folders())
            if (note := note_of(self._source, old, new, link)) in wanted
            and await has_any(new)
            and await has_any(old)
        ]

    async def items_left(self) -> list[int]:
        """Return the numbers of the selected files and folders that have not moved entirely."""
        is_left = partial(self._exists, self._source, self._source == self._target)
        return [n for n, item in enumerate(self._chosen.items) if await is_left(item.source)]

    def _opens_folder(self, follower: Follower) -> bool:
        """Return whether it would give its holder something new in the new folder."""
        if isinstance(holder := follower.holder, ShareLink):
            return holder.kind == LinkKind.FOLDER
        level = holder.level(self._source, follower.old)
        there = (each for each in holder.grants() if each.bucket == self._target)
        return not any(follower.new.startswith(e.folder) and e.level.includes(level) for e in there)

    def _unsupported(self, followers: list[Follower]) -> set[Follower]:
        sharing, found = self._sharing, set[Follower]()
        keys = {one.holder: one.new for one in followers if isinstance(one.holder, ShareLink)}
        are_links_movable = sharing.features.may_store(Feature.MOVED_LINKS) and (
            sharing.links.can_move(keys, sharing.clock.now_ms())
        )
        may_extend = sharing.features.may_store(Feature.EXTENDED_GRANTS)
        changed: dict[str, Account] = {}
        for each in followers:
            if isinstance(account := each.holder, ShareLink):
                found |= set() if are_links_movable else {each}
                continue
            after = changed.get(account.id, account)
            after = after.with_moved_grant(self._source, each.old, each.new, keep=True)
            level = account.level(self._source, each.old)
            is_extended = level and AccountGrant(self._source, each.new, level).is_extended
            if len(after.encode()) > ACCOUNT_BYTES_MAX or (is_extended and not may_extend):
                found.add(each)
            else:
                changed[account.id] = after
        return found

    async def _has_entries(self, bucket: BucketId, folder: bytes) -> bool:
        """Old versions count, since a grant opens them. The folder's own key does not."""
        page = await self._sharing.listing.versions(
            bucket, prefix=folder, key_marker=folder, limit=1
        )
        return bool(page.entries)

    async def _exists(self, bucket: BucketId, with_deleted: bool, name: bytes) -> bool:
        """Return whether a file exists, or a folder has any."""
        listing = self._sharing.listing
        read = listing.versions if with_deleted else listing.objects
        page = await read(bucket, prefix=name, limit=1)
        return any(name.endswith(b"/") or entry.key == name for entry in page.entries)

    def _pairs(self, account: Account, following: list[Follower]) -> list[list[str]] | None:
        """Return the account's moves on this node, with those of this move replaced."""
        top = f"{self._source.hex()}/"
        others = [
            [old, new]
            for old, new in account.settings.get(self._setting) or ()
            if not (old.startswith(top) and self._chosen.item_of(old[len(top) :].encode()))
        ]
        return others + [[top + each.old, top + each.new] for each in following] or None

    async def begin(self, fates: Mapping[str, str]) -> None:
        """Open the new names to the grants that follow with their whole level, and to no others."""
        following = [each for each in self.followers() if fates.get(each.name) == Fate.FOLLOWS]
        limits = self._limits([each for each in following if isinstance(each.holder, Account)])

        def begun(own: list[Follower], now: Account, stamp: int) -> Account:
            return now.with_settings(stamp, **{self._setting: self._pairs(now, own)})

        for account in self._catalog.accounts():
            own = [e for e in following if e.holder.id == account.id and e not in limits]
            if self._pairs(account, own) != account.settings.get(self._setting):
                await self._change(account, partial(begun, own))

    async def settle(self, fates: Mapping[str, str], *, is_complete: bool) -> dict[Follower, str]:
        """Bring each grant and link to where its files are, and return what became of them.
        `is_complete` says that the move has tried every file."""
        outcomes: dict[Follower, Fate] = {}
        is_rename = self._source == self._target
        # Versions that a complete move has left under the old name are not going to follow.
        is_left = _cached(partial(self._exists, self._source, is_rename and not is_complete))
        has_arrived = _cached(partial(self._exists, self._target, is_rename))
        followers = list(self.followers())
        unsupported = self._unsupported([each for each in followers if each.name not in fates])
        limits = self._limits(followers)
        for each in followers:
            fate = Fate(fates.get(each.name, fates[""]))
            if each.name not in fates and (each in unsupported or not is_rename):
                fate = Fate.STAYS
            if fate is Fate.FOLLOWS and each in limits and not limits[each]:
                fate = Fate.STAYS
            left, arrived = await is_left(each.old.encode()), await has_arrived(each.new.encode())
            outcomes[each] = _outcome(each, fate, left, arrived, is_complete=is_complete)
        await self._settle_links(outcomes)

        def settled(own: list[Follower], now: Account, stamp: int) -> Account:
            now = now.with_settings(stamp, **{self._setting: self._pairs(now, [])})
            for each in own:
                if (outcome := outcomes[each]) is Fate.ENDS:
                    now = now.with_level(self._source, each.old, None, stamp)
                else:
                    keep, limit = outcome is Fate.BOTH, limits.get(each)
                    now = now.with_moved_grant(self._source, each.old, each.new, limit, keep=keep)
            return _without_ended_moves(now, stamp)

        changing = [each for each, outcome in outcomes.items() if outcome is not Fate.STAYS]
        for account in self._catalog.accounts():
            own = [each for each in changing if each.holder.id == account.id]
            if own or self._pairs(account, []) != account.settings.get(self._setting):
                await self._change(account, partial(settled, own))
        return {
            each: LOWERED if outcome is Fate.FOLLOWS and each in limits else outcome
            for each, outcome in outcomes.items()
        }

    async def _settle_links(self, outcomes: Mapping[Follower, Fate]) -> None:
        links, now_ms = self._sharing.links, self._sharing.clock.now_ms()
        moved: dict[ShareLink, str] = {}
        ended: list[ShareLink] = []
        for each, outcome in outcomes.items():
            if isinstance(each.holder, ShareLink) and outcome is Fate.FOLLOWS:
                moved[each.holder] = each.new
            elif isinstance(each.holder, ShareLink) and outcome is Fate.ENDS:
                ended.append(each.holder)
        if ended:
            await links.revoke_each(ended, now_ms)
        if moved:
            await links.move(moved, now_ms)

    async def _change(self, account: Account, change: Callable[[Account, int], Account]) -> None:
        try:
            await self._sharing.accounts.change(account, change)
        except NoSuchAccount:
            return  # Its grants ended with it.


async def end_moves(sharing: Sharing, node: str, bucket: BucketId, names: list[bytes]) -> None:
    """Settle the grants of a node's rename that will not go on. Each one that holds under both
    names stays so if files have arrived."""
    setting, top = MOVING + node, f"{bucket.hex()}/"

    def ended(arrived: dict[tuple[str, str], bool], now: Account, stamp: int) -> Account:
        pairs = now.settings.get(setting) or ()
        for old, new in (pair for pair in pairs if arrived.get((pair[0], pair[1]))):
            now = now.with_moved_grant(bucket, old[len(top) :], new[len(top) :], keep=True)
        others = [pair for pair in pairs if (pair[0], pair[1]) not in arrived]
        return now.with_settings(stamp, **{setting: others or None})

    for account in list(sharing.catalog.accounts()):
        arrived: dict[tuple[str, str], bool] = {}
        for old, new in account.settings.get(setting) or ():
            if old.startswith(top) and overlap([old[len(top) :].encode()], names):
                prefix = new[len(top) :].encode()
                page = await sharing.listing.versions(bucket, prefix=prefix, limit=1)
                arrived[old, new] = bool(page.entries)
        if arrived:
            with suppress(NoSuchAccount):  # Its grants ended with it.
                await sharing.accounts.change(account, partial(ended, arrived))


def _without_ended_moves(account: Account, stamp: int) -> Account:
    """Drop the moves of grants that are gone, which a node that failed may have left. They must
    not apply to a later grant with the old name."""
    given = {
        f"{each.bucket.hex()}/{each.folder}"
        for each in account.grants()
        if account.level(each.bucket, each.folder)
    }
    moves = {
        name: [pair for pair in pairs if pair[0] in given] or None
        for name, pairs in account.settings.items()
        if name.startswith(MOVING)
    }
    return account.with_settings(stamp, **moves)


def _outcome(each: Follower, fate: Fate, left: bool, arrived: bool, *, is_complete: bool) -> Fate:
    """`left` and `arrived` say whether files are under its old and its new name."""
    if not left and (arrived or (is_complete and each.old.endswith("/"))):
        return fate
    if fate is Fate.FOLLOWS and arrived and isinstance(each.holder, Account):
        return Fate.BOTH
    is_folder_link = isinstance(each.holder, ShareLink) and each.old.endswith("/")
    return fate if is_folder_link and arrived and is_complete else Fate.STAYS


def _cached(ask: Callable[[bytes], Awaitable[bool]]) -> Callable[[bytes], Awaitable[bool]]:
    answers: dict[bytes, bool] = {}

    async def answer(name: bytes) -> bool:
        if name not in answers:
            answers[name] = await ask(name)
        return answers[name]

    return answer
