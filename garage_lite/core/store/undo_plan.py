"""Decides what an Undo of one author's changes brings back. Pure.

1. A version comes back if that author deleted or overwrote it after the chosen time, unless it has
   come back before. It gets the path at which the author found it.
2. What the author wrote after that time does not come back, except the first content of a file
   that the author added.
3. What was written during an alert or an earlier Undo may be damaged, and is only counted. If the
   author overwrote such content, the file gets the content from before both.
4. Only what the author wrote after that time is replaced (`Undo.takes_back`).
5. A change whose author was not recorded counts as this author's if it is in the chosen folder.

`restore_plan.py` decides what happens if the path is taken.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from garage_lite.core.model.authors import NODE, Period, author_of
from garage_lite.core.model.former_names import FormerPath, former_paths, moved_version, path_at
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.model.system_files import is_programs_own
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.restore_plan import KeyPlan, KeyPlanner, Missed, Rules, Wanted
from garage_lite.core.store.timeline import (
    NEVER_MS,
    Change,
    all_paths,
    content_written,
    origin_of,
    saved_ms,
)
lazy from garage_lite.core.store.restore_checks import RestorePoint

UNDONE: Final = "undone"
"""The attribute of a version that an Undo has copied to another key: the time of its loss."""
DAYS_MAX: Final = 366
"""The changes of earlier days are counted with the first of this many."""
_RENAME_MS: Final = 3_600_000
"""Ransomware may rename a file first, so a day's changes begin with a rename this much earlier."""
_AFTER_ALERT_MS: Final = 300_000
"""The last damaged file may be written after the last deletion that an alert has counted."""
_BEFORE_DAMAGE_MS: Final = 1000
"""The first scrambled copy may be stored just before the first original is deleted."""
_CONTENTS_MAX: Final = 10_000


@dataclass(slots=True)
class UndoFacts:
    """What was known about the bucket when the Undo was confirmed."""

    now_ms: int
    alerted: list[Period] = field(default_factory=list)
    undone: list[Period] = field(default_factory=list)
    accepted_until_ms: int = 0
    """The owner has said that the author's changes up to this time were intended."""
    utc_offset_ms: int = 0
    """That of the owner's days."""


@dataclass(slots=True)
class Day:
    """The author's changes of one day whose files are not back."""

    since_ms: int
    """The time from which an Undo includes them all."""
    deleted: int = 0
    replaced: int = 0
    undecided: int = 0
    """Those before the chosen time that the owner has neither undone nor accepted."""


def add_days(total: dict[int, Day], more: Mapping[int, Day]) -> None:
    """Both are by the number of the day since 1970."""
    for number, added in more.items():
        day = total.setdefault(number, Day(added.since_ms))
        day.since_ms = min(day.since_ms, added.since_ms)
        day.deleted += added.deleted
        day.replaced += added.replaced
        day.undecided += added.undecided


@dataclass(slots=True)
class UndoPlan(KeyPlan):
    days: dict[int, Day] = field(default_factory=dict)
    files_back: int = 0
    """The versions that were lost after the chosen time, and have come back already."""


class Reach(NamedTuple):
    """The part of the past that a bucket or one generation of its backup shows."""

    history_start_ms: int
    """Versions that were lost before this time may be missing."""
    counted_ms: range = range(NEVER_MS)
    """The changes that count in its days. Another generation counts the others."""
    is_backup: bool = False
    """A generation does not show what has come back since it was made."""


class Undo(Rules):
    def __init__(self, point: RestorePoint, facts: UndoFacts, reach: Reach) -> None:
        super().__init__(point)
        self.facts, self.reach = facts, reach
        alerted = [
            each._replace(until_ms=each.until_ms + _AFTER_ALERT_MS) for each in facts.alerted
        ]
        self.suspect_periods = [*alerted, *facts.undone]

    def planner(self, current: VersionEntry) -> KeyPlanner:
        return _UndoKey(self, current)

    def is_author(self, author: str | None, path: bytes) -> bool:
        if author is None:
            return path.startswith(self.point.prefix)
        return author == self.point.author

    def includes(self, change: Change, path: bytes) -> bool:
        return change.at_ms > self.point.to_ms and self.is_author(change.by, path)

    def takes_back(self, current: VersionEntry) -> bool:
        origin = origin_of(current)
        if origin is not None and origin.is_from(self.point):
            return False
        if not self.includes(content_written(current), current.key):
            return False
        # Whoever else has given it this name has chosen it to be there.
        last_renames = former_paths(current.attributes, current.key)[-1:]
        return all(self.is_author(each.renamed_by, current.key) for each in last_renames)

    def may_be_added(self, current: VersionEntry) -> bool:
        return self.takes_back(current) and origin_of(current) is None


def _is_temporary(path: bytes | None) -> bool:
    """Return whether programs make such a file for themselves."""
    return path is not None and is_programs_own(path)


class _Loss(NamedTuple):
    """The deletion or replacement of a version by the author."""

    version: VersionEntry
    change: Change
    paths: Sequence[FormerPath]
    """The paths of the version, up to the one that it had at that moment."""
    is_only_renamed: bool = False
    """See `Wanted.only_if_overwritten`."""


def _is_written_in(damage: Period, loss: _Loss, is_added: bool) -> bool:
    """Return whether a lost version may be part of the damage of a period."""
    change = loss.change
    if is_added and not change.is_deletion and damage.covers(change.by, change.at_ms):
        return False  # It only takes the place of what the same author wrote over it.
    if change.is_deletion and change.by != damage.by:
        damage = damage._replace(since_ms=damage.since_ms - _BEFORE_DAMAGE_MS)
    return damage.covers(author_of(loss.version.attributes), saved_ms(loss.version))


class _UndoKey(KeyPlanner):
    plan: UndoPlan

    def __init__(self, undo: Undo, current: VersionEntry) -> None:
        super().__init__(UndoPlan(current))
        self._undo, self._since_ms = undo, undo.point.to_ms
        self._kept_until: dict[bytes, int] = {}
        """By ETag, until when the newer versions were current that the author did not destroy."""
        self._added: Wanted | None = None
        """The author's own oldest lost version so far, unless that has replaced another."""
        self._is_old_content = False
        """Whether the current version has the content of one that the Undo does not take back."""

    def _consider(self, entry: VersionEntry, end: Change | None) -> None:
        if entry.is_marker:
            self._consider_marker(entry)
            return
        if end is not None and entry.etag == self.plan.current.etag:
            self._is_old_content |= not self._undo.includes(content_written(entry), entry.key)
        loss = self._loss_of(entry, end)
        if loss is not None:
            self._consider_loss(loss)
        elif end is not None and self._is_below_damage(entry, end):
            self._want_instead(entry, end)
        elif end is None or end.by != NODE:  # Going back to a later time may have replaced it.
            self._keep(entry.etag, end.at_ms if end else NEVER_MS)

    def _is_below_damage(self, version: VersionEntry, end: Change) -> bool:
        """Return whether the current version has replaced only damage, which replaced this."""
        plan, undo = self.plan, self._undo
        if undo.reach.is_backup:
            return False  # A generation does not know what is current now.
        if not plan.wanted or not version.size or plan.current.is_marker:
            return False
        has_only_suspect = all(each.is_suspect and each.path == version.key for each in plan.wanted)
        is_lost_here = path_at(version.attributes, version.key, end.at_ms - 1) is None
        is_lost_to_damage = any(each.covers(end.by, end.at_ms) for each in undo.suspect_periods)
        is_lost_to_writer = end.by == author_of(plan.wanted[-1].version.attributes)
        return (
            has_only_suspect
            and is_lost_here
            and is_lost_to_damage
            and is_lost_to_writer
            and undo.takes_back(plan.current)
        )

    def _want_instead(self, version: VersionEntry, end: Change) -> None:
        """Two devices have damaged the file. The Undo of neither would give it good content."""
        loss = _Loss(version, end, all_paths(version))
        wanted = self._wanted(loss, loss.paths[-1])
        if any(each.covers(end.by, end.at_ms) for each in self._undo.facts.undone):
            self.plan.wanted.pop()  # The owner has decided that it is damaged.
        self._keep(version.etag, end.at_ms)
        self.plan.want(wanted)

    def _consider_marker(self, marker: VersionEntry) -> None:
        """The marker of a moved version stands in for that version."""
        moved = moved_version(marker.attributes)
        added = self._added
        if moved is None:
            return
        move = Change(marker.mtime_ms, author_of(marker.attributes))
        is_own_move = self._undo.includes(move, marker.key)
        if not is_own_move or moved.author == NODE:  # A restored copy has a plan of its own.
            self._keep(moved.etag, move.at_ms)
        if (
            is_own_move
            and added
            and not moved.describes(added.version.mtime_ms, added.version.etag)
        ):
            has_replaced_it = moved.mtime_ms < saved_ms(added.version)
            self._added = None if has_replaced_it else added

    def _keep(self, etag: bytes | None, until_ms: int) -> None:
        if etag is not None and len(self._kept_until) < _CONTENTS_MAX:
            self._kept_until[etag] = max(until_ms, self._kept_until.get(etag, 0))

    def _is_back(self, loss: _Loss) -> bool:
        """Return whether the content has been current again since its loss, or is about to be."""
        is_here = self._kept_until.get(loss.version.etag, 0) > loss.change.at_ms
        return is_here or loss.version.attributes.get(UNDONE) == loss.change.at_ms

    def _loss_of(self, version: VersionEntry, end: Change | None) -> _Loss | None:
        paths = former_paths(version.attributes, version.key)
        left = [each for each in paths if end is None or each.until_ms < end.at_ms]
        if end is not None:
            present = FormerPath(version.key, 0, end.at_ms)
            last = paths[len(left)] if len(left) < len(paths) else present
            if self._undo.is_author(end.by, last.path or version.key):
                return _Loss(version, end, [*left, last._replace(to_safety_copy=False)])
        for count, former in enumerate(left, 1):
            rename = Change(former.until_ms, former.renamed_by)
            if former.to_safety_copy and self._undo.includes(rename, version.key):
                # A safety copy returns to its document only when the save is over.
                later = [each.path for each in all_paths(version)[len(left) + 1 :]]
                return _Loss(version, rename, left[:count], former.path not in later)
        return None

    def _consider_loss(self, loss: _Loss) -> None:
        version, change = loss.version, loss.change
        if not (version.size or change.is_deletion):
            return  # Clients create an empty file first, so filling one destroys nothing.
        is_recent = change.at_ms > self._since_ms
        if is_recent and version.size:
            self._settle_added(loss)
        if self._is_back(loss):
            self.plan.files_back += is_recent and version.size > 0
            self._keep(version.etag, change.at_ms)
            return
        self._count(loss)
        if not is_recent:
            return
        if self._undo.includes(content_written(version), version.key):
            self._added = self._added or self._as_added_file(loss)
        else:
            self._keep(version.etag, NEVER_MS)
            self.plan.want(self._wanted(loss, self._paths_since(loss, self._since_ms)[0]))

    def _settle_added(self, older: _Loss) -> None:
        """What the author wrote was no new file if it has had the path of an older loss."""
        added, self._added = self._added, None
        if added is None:
            return
        paths = [
            each.path for each in all_paths(added.version) if each.since_ms <= (added.lost_ms or 0)
        ]
        older_paths = [each.path for each in older.paths]
        if None not in paths + older_paths and set(paths).isdisjoint(older_paths):
            self.plan.want(added)

    def _paths_since(self, loss: _Loss, since_ms: int) -> Sequence[FormerPath]:
        """Return the path at which the author found the version, and those that it then gave it."""
        first = len(loss.paths) - 1
        while first > 0:
            former = loss.paths[first - 1]
            is_known = former.path is not None
            is_own = self._undo.is_author(former.renamed_by, loss.version.key)
            if not (is_known and is_own and former.until_ms > since_ms):
                break
            first -= 1
        return loss.paths[first:]

    def _as_added_file(self, loss: _Loss) -> Wanted | None:
        """Programs write a new file under a temporary name, so it gets its first other one."""
        names = self._paths_since(loss, self._since_ms)
        lasting = [each for each in names if not _is_temporary(each.path)]
        all_paths = former_paths(loss.version.attributes, loss.version.key)
        if not lasting or any(each.left_history for each in all_paths):
            return None
        return self._wanted(loss, lasting[0], is_added=True)

    def _wanted(self, loss: _Loss, place: FormerPath, *, is_added: bool = False) -> Wanted:
        return Wanted(
            loss.version,
            place.path or loss.version.key,
            loss.change.at_ms,
            place,
            is_new_there=place.path is None,
            only_if_overwritten=loss.is_only_renamed,
            is_suspect=self._is_suspect(loss, is_added) and not self._undo.point.includes_suspect,
            is_unattributed=loss.change.by is None,
        )

    def _is_suspect(self, loss: _Loss, is_added: bool) -> bool:
        version = loss.version
        if not version.size:
            return False
        if is_added and version.mtime_ms <= self._undo.reach.history_start_ms:
            return True  # It may have replaced a version that has expired.
        return any(_is_written_in(each, loss, is_added) for each in self._undo.suspect_periods)

    def _count(self, loss: _Loss) -> None:
        """Add a loss to its day."""
        facts, change, version = self._undo.facts, loss.change, loss.version
        if (
            loss.is_only_renamed
            or not version.size
            or change.at_ms not in self._undo.reach.counted_ms
        ):
            return
        names = self._paths_since(loss, change.at_ms - _RENAME_MS)
        lasting = [each for each in names if not _is_temporary(each.path)]
        undone = [each for each in facts.undone if each.covers(change.by, change.at_ms)]
        author = author_of(version.attributes)
        if not lasting or any(each.covers(author, saved_ms(version)) for each in undone):
            return
        may_be_back = bool(undone) and self._undo.reach.is_backup
        is_undecided = facts.accepted_until_ms < change.at_ms <= self._since_ms and not may_be_back
        day = Day(
            since_ms=min(lasting[0].until_ms, change.at_ms, facts.now_ms) - 1,
            deleted=int(change.is_deletion),
            replaced=int(not change.is_deletion),
            undecided=int(is_undecided),
        )
        shown_ms = min(max(change.at_ms, facts.now_ms - (DAYS_MAX - 1) * DAY_MS), facts.now_ms)
        add_days(self.plan.days, {(shown_ms + facts.utc_offset_ms) // DAY_MS: day})

    def finish(self) -> KeyPlan:
        plan, undo, current = self.plan, self._undo, self.plan.current
        if self._added is not None:
            plan.want(self._added)
        if self._is_gone and undo.includes(content_written(current), current.key):
            plan.miss(Missed.GONE, current)
        if not (undo.point.keeps_new or current.is_marker or plan.has_earlier_state):
            plan.is_added = undo.may_be_added(current) and not self._is_old_content
        return plan
