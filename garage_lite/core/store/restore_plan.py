"""Decides which versions a restore brings back, and under which names. Pure.

Going back to a time follows these rules. `undo_plan.py` has those of an Undo.

1. Every version that was current at that time, and no longer is, comes back under the path that it
   had then. A file that was only renamed or moved stays where it is (`_GoingBackKey`).
2. If that path is unknown or outside the chosen folder, the version comes back under its present
   key only where that shows it to nobody new. Otherwise it is counted (`wanted_at`).
3. It replaces only a later version of the same file, which stays as an old version. Beside any
   other content, it gets a numbered name (`placement`).
4. A newer file goes to the bin only if the owner has chosen not to keep those (`is_added`).

A restore without `originals` undoes no rename, and gives each key one version (`_one_per_key`).
No restore removes content.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, StrEnum
from posixpath import splitext
from typing import Final, NamedTuple

from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.access.settings import Block, acl_of, blocks
from garage_lite.core.model.authors import NODE, author_of
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.former_names import (
    FormerPath,
    digest_of,
    former_paths,
    path_at,
    renamed_ms,
)
from garage_lite.core.model.objects import MOVED, ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.timeline import (
    ORIGINAL_SINCE,
    RESTORED_FROM,
    Change,
    EndReader,
    all_paths,
    identity_of,
    marks_move_of,
    origin_of,
)
lazy from garage_lite.core.store.restore_checks import RestorePoint

WANTED_MAX: Final = 1000
"""Renames can put any number of files under one key. Those beyond this number are only counted."""
_NUMBER_MAX: Final = 100


class Wanted(NamedTuple):
    """A version that is to come back."""

    version: VersionEntry
    path: bytes
    lost_ms: int | None
    """When it was deleted or replaced, if it was."""
    former: FormerPath | None = None
    """Where it was, if it has been renamed since."""
    is_new_there: bool = False
    """Whether it may never have been current under `path`, so that its readers must be checked."""
    only_if_overwritten: bool = False
    """Whether it was only renamed to a safety copy. That is an overwrite once `path` has had
    other content, and otherwise an ordinary rename."""
    is_suspect: bool = False
    """Whether it may be damaged, so that it is only counted."""
    is_unattributed: bool = False
    """Whether an Undo has chosen it by its folder, because the author of its loss is unknown."""


class Missed(StrEnum):
    """Why a file does not come back. Each has a tally in the report."""

    ELSEWHERE = "elsewhere"
    """It had a path that this restore does not cover."""
    GONE = "gone"
    """It was deleted, and none of its versions is left."""
    SUSPECT = "suspect"


@dataclass(slots=True)
class KeyPlan:
    """What to do about the versions of one key."""

    current: VersionEntry
    """The newest version or delete marker."""
    wanted: list[Wanted] = field(default_factory=list)
    """Of several with one path, the first gets it."""
    missed: list[tuple[Missed, VersionEntry]] = field(default_factory=list)
    excess: int = 0
    """The versions for which those lists had no room."""
    is_added: bool = False
    """Whether the current version is a newer file that goes to the bin."""
    in_bin: VersionEntry | None = None
    """The version that removing the key's delete markers would make current."""

    def want(self, wanted: Wanted) -> None:
        if len(self.wanted) < WANTED_MAX:
            self.wanted.append(wanted)
        else:
            self.excess += 1

    def miss(self, reason: Missed, version: VersionEntry) -> None:
        if len(self.missed) < WANTED_MAX:
            self.missed.append((reason, version))
        else:
            self.excess += 1

    @property
    def has_earlier_state(self) -> bool:
        """Whether an earlier version belongs under this key, or has no other place. The current
        one is then no added file, even if the earlier one fails to come back."""
        is_replaced = any(each.path == self.current.key for each in self.wanted)
        return bool(is_replaced or self.missed or self.excess)


class KeyPlanner(ABC):
    """Makes the plan of one key from its versions and delete markers, in bounded memory."""

    def __init__(self, plan: KeyPlan) -> None:
        self.plan = plan
        self._has_only_deletions = True

    def add(self, entry: VersionEntry, end: Change | None) -> None:
        """Take the next entry, beginning with the current one."""
        if self._has_only_deletions and end is not None and not entry.is_marker:
            self.plan.in_bin = entry
        self._has_only_deletions &= entry.is_marker and MOVED not in entry.attributes.entries
        self._consider(entry, end)

    @property
    def _is_gone(self) -> bool:
        return self._has_only_deletions and not self.plan.current.key.endswith(b"/")

    @abstractmethod
    def _consider(self, entry: VersionEntry, end: Change | None) -> None:
        """`end` is None for the current entry."""

    @abstractmethod
    def finish(self) -> KeyPlan: ...


class Rules(ABC):
    """One kind of restore."""

    def __init__(self, point: RestorePoint) -> None:
        self.point = point

    @abstractmethod
    def planner(self, current: VersionEntry) -> KeyPlanner: ...

    @abstractmethod
    def takes_back(self, current: VersionEntry) -> bool:
        """Return whether a current version is one of the changes that the restore is about."""

    def may_be_added(self, current: VersionEntry) -> bool:
        """Return whether it counts as a newer file, unless its key has an earlier state."""
        return self.takes_back(current)


class PlanReader:
    """Turns the pages of a listing of versions into one plan for each key."""

    def __init__(self, planner_for: Callable[[VersionEntry], KeyPlanner]) -> None:
        self._planner_for = planner_for
        self._ends = EndReader()
        self._planner: KeyPlanner | None = None

    def feed(self, entries: Iterable[VersionEntry], *, is_last: bool) -> list[KeyPlan]:
        """Consume the next page, and return the plans of the keys that it completes."""
        plans = []
        for entry in entries:
            if self._planner is None:
                self._planner = self._planner_for(entry)
            elif self._planner.plan.current.key != entry.key:
                plans.append(self._planner.finish())
                self._planner = self._planner_for(entry)
            self._planner.add(entry, self._ends.end_of(entry))
        if is_last and self._planner is not None:
            plans.append(self._planner.finish())
            self._planner = None
        return plans


# --- which versions come back


def was_current(entry: VersionEntry, end: Change | None, at_ms: int) -> bool:
    return entry.mtime_ms <= at_ms and (end is None or at_ms < end.at_ms)


def wanted_at(
    version: VersionEntry, end: Change | None, point: RestorePoint
) -> Wanted | Missed | None:
    """Decide the path of a version of the chosen time. Return None if it is outside the folder,
    both then and now."""
    former = path_at(version.attributes, version.key, point.to_ms)
    path = version.key if former is None else former.path
    in_place = Wanted(version, version.key, end.at_ms if end else None, former)
    if point.originals and path is not None and path.startswith(point.prefix):
        return in_place._replace(path=path)
    if not version.key.startswith(point.prefix):
        return None
    if path == version.key or _was_current_here(version, end):
        return in_place
    if point.originals and path is not None:
        return Missed.ELSEWHERE
    return in_place._replace(is_new_there=True)


def _was_current_here(version: VersionEntry, end: Change | None) -> bool:
    """Return whether the readers of a version's present key have been able to read it."""
    arrivals = (each.since_ms for each in all_paths(version) if each.path == version.key)
    return end is None or min(arrivals) < end.at_ms


def as_safety_copy(current: VersionEntry, point: RestorePoint) -> Wanted | None:
    """Some editors save by renaming `doc` to `doc~`, and writing `doc` anew. If that may have
    happened to a version of the chosen time, return how it comes back."""
    former = path_at(current.attributes, current.key, point.to_ms)
    if former is None or former.path is None or not former.to_safety_copy:
        return None
    if former.path == current.key or not former.path.startswith(point.prefix):
        return None
    return Wanted(current, former.path, None, former, only_if_overwritten=True)


class GoingBack(Rules):
    def planner(self, current: VersionEntry) -> KeyPlanner:
        return _GoingBackKey(self, current)

    def takes_back(self, current: VersionEntry) -> bool:
        to_ms = self.point.to_ms
        if current.mtime_ms <= to_ms:
            return False
        if origin := origin_of(current):
            # A backup may not know when it was lost. It then stays if it has been moved here.
            lost_ms = origin.lost_ms or renamed_ms(current.attributes)
            is_file_of_then = origin.written_ms <= to_ms < lost_ms
            return not is_file_of_then and not origin.is_from(self.point)
        source_ms: int = current.attributes.get(ORIGINAL_SINCE) or current.mtime_ms
        return source_ms > to_ms


class _GoingBackKey(KeyPlanner):
    def __init__(self, rules: GoingBack, current: VersionEntry) -> None:
        super().__init__(KeyPlan(current))
        self._rules, self._point = rules, rules.point
        self._staying: VersionEntry | None = None
        """The version of the chosen time that is current, or whose restored copy is."""

    def _consider(self, entry: VersionEntry, end: Change | None) -> None:
        if entry.is_marker or not was_current(entry, end, self._point.to_ms):
            return
        if end is None:
            self._staying = entry
            found: Wanted | Missed | None = as_safety_copy(entry, self._point)
        else:
            found = wanted_at(entry, end, self._point)
        if isinstance(found, Missed):
            self.plan.miss(found, entry)
        elif found is not None and self._is_back_and_moved(found):
            self._staying = entry
        elif found is not None:
            self.plan.want(found)

    def _is_back_and_moved(self, wanted: Wanted) -> bool:
        origin = origin_of(self.plan.current)
        is_back = origin is not None and origin.identity == identity_of(wanted.version)
        return is_back and wanted.path != wanted.version.key

    def finish(self) -> KeyPlan:
        plan, point, current = self.plan, self._point, self.plan.current
        plan.wanted.sort(key=lambda each: claim_to_key(each.version, point.to_ms), reverse=True)
        if not current.key.startswith(point.prefix):
            return plan
        if plan.wanted and not point.originals:
            self._one_per_key()
        if self._is_gone and current.mtime_ms > point.to_ms:
            plan.miss(Missed.GONE, current)
        if not (point.keeps_new or current.is_marker or self._staying or plan.has_earlier_state):
            plan.is_added = self._rules.may_be_added(current)
        return plan

    def _one_per_key(self) -> None:
        """Of the files that renames have put under this key, count all but one as missed."""
        plan, key = self.plan, self.plan.current.key
        files = [self._staying] if self._staying else []
        files += [each.version for each in plan.wanted if each.path == key]
        chosen = max(files, key=lambda each: claim_to_key(each, self._point.to_ms))
        plan.wanted = [each for each in plan.wanted if each.version is chosen or each.path != key]
        for other in files:
            if other is not chosen:
                plan.miss(Missed.ELSEWHERE, other)


def claim_to_key(version: VersionEntry, at_ms: int) -> float:
    """Rank the files under one key. The highest had that key at the time. Next is the one that
    kept its name longest, since the others were renamed onto it."""
    former = path_at(version.attributes, version.key, at_ms)
    return float("inf") if former is None or former.path == version.key else former.until_ms


# --- under which name


class Placement(Enum):
    FREE = "free"
    """No file has the name."""
    REPLACE = "replace"
    BESIDE = "beside"
    """The file that has the name stays, so a numbered name is needed."""
    IS_BACK = "is back"
    STAYS = "stays"
    """The version was only renamed."""


class Occupant(NamedTuple):
    """The file that has a wanted name."""

    version: VersionEntry
    has_same_content: bool
    is_equivalent: bool
    """Whether a copy would change nothing, not even its headers."""


def placement_if_free(wanted: Wanted, marker: ObjectVersion | None) -> Placement:
    """Decide what happens at a path that has no file. `marker` is its delete marker."""
    has_had_other_file = marker is not None and not marks_move_of(marker, wanted.version)
    is_only_renamed = wanted.only_if_overwritten and not has_had_other_file
    return Placement.STAYS if is_only_renamed else Placement.FREE


def placement_if_taken(wanted: Wanted) -> Placement:
    """Decide what happens at a path that another file gets or keeps."""
    if wanted.path.endswith(b"/"):
        return Placement.IS_BACK
    is_beside_already = wanted.only_if_overwritten and wanted.version.is_latest
    return Placement.STAYS if is_beside_already else Placement.BESIDE


def placement(wanted: Wanted, occupant: Occupant, rules: Rules) -> Placement:
    """Decide what happens at a path that has a file."""
    if occupant.is_equivalent and not would_go_to_bin(wanted, occupant.version, rules):
        return Placement.IS_BACK
    if _may_replace(wanted, occupant.version, rules):
        return Placement.REPLACE
    if occupant.has_same_content:
        return Placement.IS_BACK
    if wanted.is_suspect and author_of(occupant.version.attributes) == NODE:
        return Placement.IS_BACK  # A restore has brought back what the file had before the damage.
    return placement_if_taken(wanted)


def would_go_to_bin(wanted: Wanted, there: VersionEntry, rules: Rules) -> bool:
    """Return whether the plan of its own key takes a file for an added one. It can't then stand in
    for the wanted version, even with the same content."""
    is_other_key = there.key != wanted.version.key
    return is_other_key and not rules.point.keeps_new and rules.may_be_added(there)


def _may_replace(wanted: Wanted, there: VersionEntry, rules: Rules) -> bool:
    is_same_key = there.key == wanted.version.key
    if is_same_key and not rules.point.originals:
        return True
    if not rules.takes_back(there):
        # Only a backup has a version whose permanent deletion made an older one current again.
        arrived_ms = max(there.mtime_ms, renamed_ms(there.attributes))
        return is_same_key and wanted.former is None and arrived_ms <= rules.point.to_ms
    origin = origin_of(there)
    is_copy_from_same_key = origin and origin.key_digest == digest_of(wanted.version.key)
    last_renames = former_paths(wanted.version.attributes, wanted.version.key)[-1:]
    is_saved_over_it = any(each.to_safety_copy and each.path == there.key for each in last_renames)
    is_same_file = bool(is_same_key or is_copy_from_same_key or is_saved_over_it)
    return is_same_file or not rules.point.keeps_new


def numbered_names(path: bytes) -> Iterator[bytes]:
    stem, extension = splitext(path)
    for number in range(2, _NUMBER_MAX + 1):
        name = b"%s (%d)%s" % (stem, number, extension)
        if len(name) <= KEY_BYTES_MAX:
            yield name


def restored_acl(bucket: Bucket, then: ObjectVersion) -> str | None:
    """Return the ACL for a copy of `then`: its own, unless the bucket blocks new public ACLs."""
    acl = acl_of(bucket, then)
    return None if acl == PUBLIC_READ and blocks(bucket, Block.NEW_ACLS) else acl


def has_same_content(current: ObjectVersion, then: ObjectVersion) -> bool:
    has_same_etag = (current.size, current.etag_text) == (then.size, then.etag_text)
    return has_same_etag or current.attributes.get(RESTORED_FROM) == then.timestamp.text


def is_equivalent(bucket: Bucket, current: ObjectVersion, then: ObjectVersion) -> bool:
    """Return whether `current` has the content, headers, tags and ACL of `then`, and is encrypted
    if that is."""
    dated_headers = with_file_date(then.headers, then.mtime_ms)
    return (
        has_same_content(current, then)
        and acl_of(bucket, current) in (acl_of(bucket, then), restored_acl(bucket, then))
        and (current.meta.encryption is not None or then.meta.encryption is None)
        and sorted(current.headers) in (sorted(then.headers), sorted(dated_headers))
        and from_attributes(current.attributes) == from_attributes(then.attributes)
    )
