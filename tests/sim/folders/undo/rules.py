"""What going back and Undo must do, and what they may do. It imports nothing of the product.

Wherever both outcomes are allowed, a comment that begins with "Latitude" says why.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Final, NamedTuple

from tests.sim.folders.undo.record import (
    GOING_BACK,
    RESTORES,
    UNDO,
    Event,
    Generation,
    Period,
    Record,
    Version,
    is_safety_copy,
)

REQUIRED, ALLOWED = "required", "allowed"
SUSPECT, ELSEWHERE = "suspect", "elsewhere"
"""It does not come back, and is counted under this name."""
WITHHELD: Final = "withheld"
"""It does not come back, and may be counted."""
STAYS_AWAY: Final = (SUSPECT, ELSEWHERE, WITHHELD)
EXPIRED: Final = "expired"
"""No source has it. Unless it comes back, it is counted, or the report has a warning."""
UNKNOWN_PATH: Final = "unknown path"
"""It comes back, or it is counted."""
MARGIN_MS: Final = 300_000
"""What an author writes this soon after the period of an alert may be suspect too."""
NAMES_KEPT: Final = 16
"""A version remembers this many earlier names."""


class Restore(NamedTuple):
    to: int
    to_ms: int
    """The end of that step, or for an alert a moment within the next one."""
    folder: str = ""
    by: str | None = None
    """The author whose changes an Undo takes back."""
    from_backup: bool = False
    keeps_new: bool = True
    includes_suspect: bool = False

    @property
    def kind(self) -> str:
        return GOING_BACK if self.by is None else UNDO

    @property
    def name(self) -> str:
        source = "a backup" if self.from_backup else "versions"
        return f"{self.kind} from {source}"


class Claim(NamedTuple):
    """Says whether a version comes back, and under which path."""

    version: Version
    path: str
    kind: str


def _optional(claims: Iterator[Claim]) -> Iterator[Claim]:
    for each in claims:
        yield each._replace(kind=WITHHELD if each.kind in STAYS_AWAY else ALLOWED)


class Rules(ABC):
    def __init__(self, record: Record, restore: Restore) -> None:
        self.record, self.restore = record, restore

    @abstractmethod
    def claims(self) -> Iterator[Claim]:
        """No other content may appear."""

    @abstractmethod
    def may_replace(self, present: Version, original: Version) -> bool: ...

    @abstractmethod
    def must_replace(self, present: Version, original: Version) -> bool: ...

    @abstractmethod
    def may_remove(self, present: Version) -> bool:
        """Say whether a file may go to the bin if new files are not kept."""

    @abstractmethod
    def must_remove(self, present: Version) -> bool: ...

    @abstractmethod
    def is_available(self, version: Version) -> bool:
        """Say whether a source of this restore has the version."""

    def _wanted(self, version: Version, path: str) -> Claim:
        if is_safety_copy(path):
            # Latitude: an editor's safety copy is also an old version of its document.
            return Claim(version, path, ALLOWED)
        if not self.is_available(version):
            return Claim(version, path, EXPIRED)
        if sum(each.moves for each in self.record.with_content(version.content)) > NAMES_KEPT:
            return Claim(version, path, UNKNOWN_PATH)
        return Claim(version, path, REQUIRED)

    def _copies(self, version: Version) -> list[Version]:
        """Return the later times in which its content was current, other than as a safety copy."""
        same = self.record.with_content(version.content)
        return [each for each in same[same.index(version) + 1 :] if not is_safety_copy(each.path)]

    def _is_same_file(self, present: Version, original: Version) -> bool:
        if original.stored not in self.record.stored:
            return True  # Latitude: once a history has expired, only its name is left to go by.
        if any(map(is_safety_copy, self.record.paths_of(original.content))):
            return True  # Latitude: a safety copy knows only the name of its document.
        is_earlier_state = any(each.content == present.content for each in original.older)
        return is_earlier_state or any(each.content == original.content for each in present.older)


class GoingBack(Rules):
    def claims(self) -> Iterator[Claim]:
        for version in self.record.versions:
            if version.loss is None and not is_safety_copy(version.path):
                continue
            # Latitude: if an earlier restore has put it under another path, that copy is enough.
            path = version.path_at(self.restore.to)
            if path is None:
                yield from self._of_another_time(version)
            elif self._is_inside(path):
                yield self._wanted(version, path)
            else:
                yield from self._of_another_folder(version)

    def _is_inside(self, path: str) -> bool:
        return path.startswith(self.restore.folder)

    def _of_another_folder(self, version: Version) -> Iterator[Claim]:
        """A file that was moved into the folder may come back only where it has been current."""
        if self._is_inside(version.stored_at) and not is_safety_copy(version.path):
            is_certain = self.is_available(version) and not self.restore.from_backup
            if is_certain and version.stored_at == version.path:
                yield self._wanted(version, version.path)
            elif is_certain and version.stored_at not in self.record.paths_of(version.content):
                yield Claim(version, version.stored_at, ELSEWHERE)
        yield from self._wherever_it_was(version)

    def _of_another_time(self, version: Version) -> Iterator[Claim]:
        if self._was_in_the_bin(version):
            # Latitude: taking a file out of the bin removes the record of its deletion.
            yield from self._wherever_it_was(version)

    def _wherever_it_was(self, version: Version) -> Iterator[Claim]:
        for path in sorted(self.record.paths_of(version.content)):
            if self._is_inside(path):
                yield Claim(version, path, ALLOWED)

    def _was_in_the_bin(self, version: Version) -> bool:
        """Return whether it was deleted at the time, and has been taken out of the bin since."""
        if version.loss is None or version.loss.step > self.restore.to:
            return False
        copies = (each for each in self._copies(version) if each.stored == version.stored)
        return any(each.written.step > self.restore.to for each in copies)

    def is_available(self, version: Version) -> bool:
        return version.stored in self.record.stored

    def _is_of_then(self, present: Version) -> bool:
        same = self.record.with_content(present.content)
        return any(each.path_at(self.restore.to) and not is_safety_copy(each.path) for each in same)

    def _is_new_upload(self, present: Version) -> bool:
        return self.record.upload_of(present).step > self.restore.to

    def may_replace(self, present: Version, original: Version) -> bool:
        if is_safety_copy(present.path):
            return True
        return not self._is_of_then(present) and self._is_same_file(present, original)

    def must_replace(self, present: Version, original: Version) -> bool:
        is_in_place = present.stored_at == original.stored_at
        return self._is_new_upload(present) and present.descends_from(original) and is_in_place

    def may_remove(self, present: Version) -> bool:
        is_new = is_safety_copy(present.path) or not self._is_of_then(present)
        # Latitude: for a time before the bin begins, a restored copy may count as a new file.
        is_later_copy = present.written.by in RESTORES and present.written.step > self.restore.to
        may_seem_new = is_later_copy and self.record.is_before_the_bin(self.restore.to)
        return (is_new or may_seem_new) and self._is_inside(present.path)

    def must_remove(self, present: Version) -> bool:
        # Latitude: the later version of an older file may stay if the earlier one can't come back.
        is_new_file = all(map(self._is_new_upload, (present, *present.older)))
        return is_new_file and self._is_inside(present.path)


class GoingBackFromBackup(GoingBack):
    """It reads the generations directly before and after the time."""

    def _earlier(self) -> list[Generation]:
        return [each for each in self.record.generations if each.step <= self.restore.to][-1:]

    def _later(self) -> list[Generation]:
        return [each for each in self.record.generations if each.step > self.restore.to][:1]

    def _is_in_later(self, version: Version) -> bool:
        return any(version.stored in each.stored for each in self._later())

    def is_available(self, version: Version) -> bool:
        path = version.path_at(self.restore.to)
        is_in_earlier = any(version.path_at(each.step) == path for each in self._earlier())
        return is_in_earlier or self._is_in_later(version)

    def claims(self) -> Iterator[Claim]:
        for claim in super().claims():
            yield claim
            # Latitude: if an editor has saved over a restored copy, it may get that copy's path.
            if any(map(is_safety_copy, self.record.paths_of(claim.version.content))):
                for copy in self._copies(claim.version):
                    yield Claim(claim.version, copy.path, ALLOWED)
        # Latitude: where no later generation has a file's history, the earlier one's state counts.
        for generation in self._earlier():
            for version in self.record.versions:
                path = version.path_at(generation.step)
                is_known = self._is_in_later(version) or version.loss is None
                if path and self._is_inside(path) and not is_known:
                    yield Claim(version, path, ALLOWED)


class Undo(Rules):
    def _is_undone(self, event: Event | None) -> bool:
        return event is not None and event.by == self.restore.by and event.step > self.restore.to

    def claims(self) -> Iterator[Claim]:
        for version in self.record.versions:
            if self._is_undone(version.loss):
                yield from self._of_renamed_loss(version)
                # Latitude: taking a file out of the bin does not interrupt a series of renames.
                path = self._path_before_renames(self._names_across_the_bin(version))
                yield from _optional(self._of_loss(version, path))
                if self._may_be_suspect(version):
                    yield from self._below_damage(version)

    def _of_renamed_loss(self, version: Version) -> Iterator[Claim]:
        claims = self._of_loss(version, self._path_before_renames(version.names))
        is_divided = self.record.ended_ms[self.restore.to] < self.restore.to_ms
        for rename in version.names[1:]:
            if is_divided and rename.step == self.restore.to + 1 < version.loss.step:
                # Latitude: an alert can begin in the middle of a folder's move, after this rename.
                yield from _optional(self._of_loss(version, rename.path))
                claims = _optional(claims)
        yield from claims

    def _names_across_the_bin(self, version: Version) -> list[Event]:
        same = [each for each in self.record.versions if each.stored == version.stored]
        renames = (name for each in same[: same.index(version) + 1] for name in each.names[1:])
        return [same[0].written, *renames]

    def _path_before_renames(self, names: list[Event]) -> str:
        names = names.copy()
        while len(names) > 1 and self._is_undone(names[-1]):
            names.pop()
        return names[-1].path

    def _of_loss(self, version: Version, path: str) -> Iterator[Claim]:
        if is_safety_copy(path):
            yield Claim(version, path, ALLOWED)
            return
        if self._is_undone(self.record.upload_of(version)):
            claims = self._of_own_content(version, path)
        else:
            claims = self._of_other_content(version, path)
        is_optional = (
            self._was_current_after(version)
            or self._is_of_earlier_alert(version.loss)
            or self._is_lost_as_safety_copy(version)
        )
        if not is_optional:
            yield from claims
        elif not self._has_come_back(version):
            yield from _optional(claims)

    def _was_current_after(self, lost: Version) -> bool:
        """Return whether a copy, which may be older, had its content after the loss."""
        same = self.record.with_content(lost.content)
        is_replaced_by_copy = any(each.path_at(lost.loss.step) == lost.path for each in same)
        return is_replaced_by_copy or bool(self._copies(lost))

    def _is_lost_as_safety_copy(self, version: Version) -> bool:
        """Latitude: once its document has moved, a safety copy counts as a renamed file. If
        somebody else deletes that, it is their loss to undo."""
        same = self.record.with_content(version.content)
        losses = [each.loss for each in same if is_safety_copy(each.path) and each.loss]
        return version.moved_step > version.loss.step and not all(map(self._is_undone, losses))

    def _is_of_earlier_alert(self, loss: Event) -> bool:
        """An alert can begin in the middle of a step whose losses the owner has called intended."""
        is_divided = self.record.ended_ms[loss.step - 1] < self.restore.to_ms
        return is_divided and any(each.covers(loss) for each in self.record.intended)

    def _has_come_back(self, version: Version) -> bool:
        copies = (each for each in self._copies(version) if each.sources == {version})
        return not all(self._may_be_forgotten(version, each) for each in copies)

    def _may_be_forgotten(self, version: Version, copy: Version) -> bool:
        # Latitude: a file may come back again if a restore has replaced it, or if it has expired.
        losses = [each.loss for each in self._copies(version) if each.loss]
        if copy.stored not in self.record.stored or any(each.by in RESTORES for each in losses):
            return True
        # Latitude: Undo does not rely on a copy that going back has made in another history.
        is_apart = copy.is_from_another_history or copy.stored_at != version.stored_at
        is_from_safety_copy = any(map(is_safety_copy, self.record.paths_of(version.content)))
        return copy.written.by == GOING_BACK and (is_apart or is_from_safety_copy)

    def _of_own_content(self, version: Version, path: str) -> Iterator[Claim]:
        """Only the first content of a file that the author added comes back."""
        upload = self.record.with_content(version.content)[0]
        if self.restore.includes_suspect and self.record.is_before_the_bin(upload.written.step):
            # Latitude: what it replaced may have expired, and the owner has accepted the risk.
            yield Claim(version, path, ALLOWED)
        if upload.replaced is not None and upload is version:
            return
        if version.is_deleted and self._is_reported_damage(version):
            yield Claim(version, path, WITHHELD)
            return
        if version.content in self.record.damaged:
            # Latitude: a scrambled copy under a new name is an added file too.
            is_rewritten = any(self._is_deleted_for(each, upload) for each in upload.older)
            if not is_rewritten or upload is not version:
                yield Claim(version, path, ALLOWED)
        elif upload is not version or upload.older:
            # Latitude: a new file under a name that has a history may count as a replacement.
            yield Claim(version, path, ALLOWED)
        elif self._may_be_suspect(version) or self.record.is_before_the_bin(upload.written.step):
            yield from self._back_or_suspect(version, path)
        else:
            yield self._wanted(version, path)

    def _is_deleted_for(self, older: Version, upload: Version) -> bool:
        return older.loss == upload.written and self.is_available(older)

    def _of_other_content(self, version: Version, path: str) -> Iterator[Claim]:
        if self._is_reported_damage(version):
            if self.is_available(version):
                yield Claim(version, path, SUSPECT)
        elif self._may_be_suspect(version):
            yield from self._back_or_suspect(version, path)
        else:
            yield self._wanted(version, path)

    def _is_reported_damage(self, version: Version) -> bool:
        periods = [each for each in self._suspect_periods() if each.covers(version.written)]
        if not periods or version.content not in self.record.damaged:
            return False
        if version.replaced or any(version.stored.date_ms > each.since_ms for each in periods):
            return True
        # Known gap: ransomware that copies and deletes writes its first scrambled copy before the
        # period of its alert. That copy is only suspect if somebody else has deleted it.
        return version.is_deleted and version.loss.by != version.written.by

    def _below_damage(self, suspect: Version) -> Iterator[Claim]:
        """If two authors have damaged a file, it gets the content from before both."""
        present = self.record.current.get(suspect.stored_at)
        if present is None or not self.may_remove(present):
            return
        for older in (each for each in self.record.versions if each in suspect.older):
            if older.loss and self._is_near_alert(older.loss):
                claims = self._of_other_content(older, present.path)
                is_required = self._is_damaged_twice(present, suspect, older)
                yield from claims if is_required else _optional(claims)

    def _is_damaged_twice(self, present: Version, suspect: Version, original: Version) -> bool:
        """Latitude: the original is only demanded after two overwrites and nothing else."""
        if present.replaced is not suspect or suspect.replaced is not original:
            return False
        if any(each.moves or self._copies(each) for each in (present, suspect, original)):
            return False
        has_two_authors = self._is_undone(present.written) and suspect.written.by != self.restore.by
        is_sound = original.stored in self.record.stored and not self._may_be_suspect(original)
        return has_two_authors and is_sound and self._is_reported_damage(suspect)

    def _suspect_periods(self) -> list[Period]:
        if self.restore.includes_suspect:
            return []
        return self.record.open_alerts + self.record.ended_alerts + self.record.undone

    def _may_be_suspect(self, version: Version) -> bool:
        return self._is_near_alert(self.record.upload_of(version))

    def _is_near_alert(self, event: Event) -> bool:
        periods = (self.record.extended(each, MARGIN_MS) for each in self._suspect_periods())
        return any(each.covers(event) for each in periods)

    def _back_or_suspect(self, version: Version, path: str) -> Iterator[Claim]:
        # Latitude: a node can't tell sound content from damage, so it may only count it.
        yield Claim(version, path, ALLOWED)
        if self.is_available(version):
            yield Claim(version, path, SUSPECT)

    def is_available(self, version: Version) -> bool:
        generations = self.record.generations if self.restore.from_backup else []
        # Only a generation that was made after a loss shows who caused it.
        later = [each.stored for each in generations if each.step > version.loss.step]
        return any(version.stored in each for each in (self.record.stored, *later))

    def may_replace(self, present: Version, original: Version) -> bool:
        return self.may_remove(present) and self._is_same_file(present, original)

    def must_replace(self, present: Version, original: Version) -> bool:
        is_in_place = present.stored_at == original.stored_at
        # Latitude: a file that somebody else has moved may stay.
        is_untouched = all(map(self._is_undone, present.names))
        return is_untouched and present.descends_from(original) and is_in_place

    def may_remove(self, present: Version) -> bool:
        return self._is_undone(present.written) or self._is_undone(self.record.upload_of(present))

    def must_remove(self, present: Version) -> bool:
        is_added = not present.older and not is_safety_copy(present.path)
        # Latitude: ransomware writes its first scrambled copy before the time of its alert.
        is_later = present.stored.date_ms > self.restore.to_ms
        return is_added and is_later and all(map(self._is_undone, present.names))


def rules_for(record: Record, restore: Restore) -> Rules:
    if restore.by is not None:
        return Undo(record, restore)
    if restore.from_backup:
        return GoingBackFromBackup(record, restore)
    return GoingBack(record, restore)
