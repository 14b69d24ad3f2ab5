"""Compares the result and the report of a restore with rules.py. It imports nothing of the product.

Each fault is a line that begins with the property that was broken.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from tests.sim.folders.undo.record import RESTORES, Record, Version, folder_of, is_safety_copy
from tests.sim.folders.undo.rules import (
    ELSEWHERE,
    EXPIRED,
    REQUIRED,
    STAYS_AWAY,
    SUSPECT,
    UNKNOWN_PATH,
    Claim,
    Restore,
    rules_for,
)

_NUMBER: Final = re.compile(r" \(\d+\)")
_WARNINGS_OF_EXPIRY: Final = ("lifecycle", "history", "moved")


class Report(NamedTuple):
    counts: Counter[str]
    """The number of files in each tally, and "failed"."""
    warnings: frozenset[str]


def _is_numbered(path: str, original: str) -> bool:
    """Return whether `path` is like "name (2).txt" for "name.txt"."""
    has_number = path != original and _NUMBER.search(path) is not None
    return has_number and _NUMBER.sub("", path) == _NUMBER.sub("", original)


class Verdict:
    def __init__(
        self, record: Record, restore: Restore, after: dict[str, int], report: Report
    ) -> None:
        """`record` has the state before the restore."""
        self._record, self._restore, self._after, self._report = record, restore, after, report
        self._rules = rules_for(record, restore)
        self.claims = list(self._rules.claims())
        self._appeared = dict(sorted(after.items() - record.files().items()))

    def faults(self) -> list[str]:
        return [*self._of_new_files(), *self._of_present_files(), *self._of_missing_files()]

    def sources(self) -> dict[str, set[Version]]:
        return {path: {each.version for each in self._claims_for(path)} for path in self._appeared}

    def _claims_for(self, path: str) -> list[Claim]:
        """Return the claims that explain a file which has appeared."""
        return [
            each
            for each in self.claims
            if each.version.content == self._appeared.get(path)
            and each.kind not in STAYS_AWAY
            and (path == each.path or _is_numbered(path, each.path))
        ]

    def _of_new_files(self) -> Iterator[str]:
        documents = [each for path, each in self._appeared.items() if not is_safety_copy(path)]
        for path, content in self._appeared.items():
            claims, what = self._claims_for(path), f"content {content} at {path}"
            if folder_of(path) not in map(folder_of, self._record.paths_of(content)):
                yield f"exposed: {what} has never been in that folder"
            elif not claims and content in self._record.damaged:
                yield f"damage is back: {what}"
            elif not claims and self._record.with_content(content)[-1].written.by in RESTORES:
                yield f"back again: {what}"
            elif not claims:
                yield f"unwanted: {what}"
            elif documents.count(content) > len(self._record.with_content(content)):
                yield f"twice: {what}"
            elif not any(each.path == path or self._is_name_taken(each) for each in claims):
                yield f"numbered without need: {what}"

    def _is_name_taken(self, claim: Claim) -> bool:
        if is_safety_copy(claim.path):
            return True
        if claim.path in self._appeared:
            return not self._is_newer_loss(claim)
        present = self._record.current.get(claim.path)
        return present is not None and not self._rules.must_replace(present, claim.version)

    def _is_newer_loss(self, claim: Claim) -> bool:
        """Of several losses of one file, the newest gets the name."""
        others = [each.version for each in self._claims_for(claim.path)]
        # Latitude: if a rename has put the two into different histories, either may get it.
        if any(self._are_apart(each, claim.version) for each in others):
            return False
        return bool(others) and all(map(claim.version.descends_from, others))

    def _are_apart(self, one: Version, other: Version) -> bool:
        paths = self._record.paths_of(one.content) | self._record.paths_of(other.content)
        return one.stored_at != other.stored_at or any(map(is_safety_copy, paths))

    def _of_present_files(self) -> Iterator[str]:
        rules, removes_new = self._rules, not self._restore.keeps_new
        for path, present in self._record.current.items():
            if self._after.get(path) == present.content:
                if removes_new and rules.must_remove(present):
                    yield f"not removed: {present}"
                continue
            originals = (each.version for each in self._claims_for(path) if each.path == path)
            is_replaced = any(rules.may_replace(present, each) for each in originals)
            # Latitude: an earlier restore's copy may go if its content is current elsewhere.
            is_moved = present.written.by in RESTORES and present.content in self._after.values()
            if not (is_replaced or is_moved or (removes_new and rules.may_remove(present))):
                yield f"work is lost: {present}, by {present.written.by}"

    def _missing(self, *kinds: str) -> dict[int, str]:
        """Return the path of each content of these claims that has not come back."""
        claims = (each for each in self.claims if each.kind in kinds)
        return {each.version.content: each.path for each in claims if not self._is_back(each)}

    def _is_back(self, claim: Claim) -> bool:
        paths = [path for path, content in self._after.items() if content == claim.version.content]
        if not all(map(is_safety_copy, paths)):
            return True
        # Latitude: a safety copy is enough if its document has moved or expired, or lost its name.
        has_moved = claim.version.moved_step > self._restore.to
        is_old = self._record.is_before_the_bin(claim.version.loss.step)
        return bool(paths) and (has_moved or is_old or self._is_name_taken(claim))

    def _is_settled(self, suspect: int, path: str) -> bool:
        """Latitude: suspect content needs no count if a restored file has its name."""
        if path not in self._after:
            return False
        is_restored = path in self._appeared or self._record.current[path].written.by in RESTORES
        return is_restored

    def _of_missing_files(self) -> Iterator[str]:
        counts = self._report.counts
        if missed := self._missing(REQUIRED):
            yield f"missed: {missed}"
        if len(elsewhere := self._missing(ELSEWHERE)) > counts[ELSEWHERE]:
            yield f"not counted as elsewhere: {elsewhere}"
        suspect = [each for each in self._missing(SUSPECT).items() if not self._is_settled(*each)]
        if len(suspect) > counts[SUSPECT]:
            yield f"not counted as suspect: {suspect}"
        # Latitude: an expired version may leave no trace, so a warning is enough for it.
        lost = self._missing(UNKNOWN_PATH)
        if self._report.warnings.isdisjoint(_WARNINGS_OF_EXPIRY):
            lost |= self._missing(EXPIRED)
        if len(lost) > counts["failed"] + counts["gone"] + counts[ELSEWHERE]:
            yield f"not counted: {lost}"

    def _rivals(self) -> int:
        """Count the versions that want a path, or a numbered name, which another wants too."""
        wanted = {(_NUMBER.sub("", each.path), each.version) for each in self.claims}
        return len(wanted) - len({path for path, _ in wanted})

    def wrong_counts(self, preview: Report) -> Iterator[str]:
        counts, foreseen = self._report.counts, preview.counts.copy()
        # Latitude: a preview may count a new file both as replaced and as moved to the bin.
        if 0 < foreseen["deleted"] - counts["deleted"] <= counts["replaced"]:
            foreseen["deleted"] = counts["deleted"]
        # Latitude: a preview does not notice if versions of two histories want the same path.
        for name in ("restored", "replaced", SUSPECT):
            if 0 < foreseen[name] - counts[name] <= self._rivals():
                foreseen[name] = counts[name]
        if abs(foreseen["beside"] - counts["beside"]) <= self._rivals():
            foreseen["beside"] = counts["beside"]
        if foreseen != counts:
            yield f"the preview differs: {dict(preview.counts)} and {dict(counts)}"
        before, appeared = self._record.current.keys(), self._appeared.keys()
        changed = {"restored": appeared, "replaced": appeared & before}
        for name, paths in changed.items():
            if counts[name] != len(paths):
                yield f"wrong count: {counts[name]} {name} for {sorted(paths)}"
