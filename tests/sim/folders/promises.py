"""What a job may destroy, and when a drive merges folders. It imports nothing of the product."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from tests.sim.folders.model import Change, History, Job, Model, Place, contents, current

MERGE_SECONDS: Final = 12 * 3600
Files = dict[Place, History]


def _last_name(place: Place) -> str:
    return place[1].rstrip("/").rpartition("/")[2]


def essence(history: History) -> History:
    """Keep the contents, and which of them is current. Drop the order and the delete markers."""
    if not contents(history):
        return ()
    return (*sorted(contents(history[:-1])), current(history) or "")


def differences(found: Files, wanted: Files) -> dict[Place, tuple[History, History]]:
    both = {at: (essence(found.get(at, ())), essence(wanted.get(at, ()))) for at in found | wanted}
    return {at: pair for at, pair in sorted(both.items()) if pair[0] != pair[1]}


@dataclass
class Confirmed:
    """A move, copy or deletion covers what existed when it was confirmed."""

    job: Job
    later: set[Place] = field(default_factory=set)
    """The files that users have written or deleted since."""
    copied: set[tuple[Place, int | None]] = field(default_factory=set)
    """The sources whose content has been seen at the destination."""

    def must_keep(self, model: Model, old: Place) -> bool:
        if self.job.target is None:
            return old in self.later
        new, replaces = self.job.new(old), self.job.replace
        if model.current(old) in (None, model.current(new)):
            return False
        if model.current(new) is None:  # Only a deletion into the bin leaves a trace.
            return replaces and new in self.later and new in model.files
        return not replaces or not self.later.isdisjoint((old, new))

    def _outcomes(self, model: Model, old: Place) -> Iterator[Change]:
        job = self.job._replace(source=old, target=self.job.target and self.job.new(old))
        if not self.must_keep(model, old):
            yield from model.changes(job._replace(replace=True), "")
            if job.kind == "move" and not job.is_rename:
                yield from model.changes(job._replace(kind="copy", replace=True), "")
        if job.kind == "move" and not job.is_rename and (old, model.current(old)) in self.copied:
            yield {old: model.deleted(old, "")}

    def explain(self, model: Model, found: Files) -> Model:
        """Return the model with those of the found changes that the job was allowed to make."""
        after = model.copy()
        self.note_copies(model)
        for old in model.below(self.job.source):
            for change in self._outcomes(model, old):
                if not differences({at: found.get(at, ()) for at in change}, change):
                    after.apply(change)
                    break
        return after

    def note_copies(self, model: Model) -> None:
        for old in model.live(self.job.source) if self.job.target else ():
            if model.current(old) == model.current(self.job.new(old)):
                self.copied.add((old, model.current(old)))

    def left_out(self, model: Model) -> list[Place]:
        """Return the confirmed files that it has not handled."""
        return [
            old
            for old in model.live(self.job.source)
            if old not in self.later
            and not (self.job.kind == "copy" and (old, model.current(old)) in self.copied)
        ]


class Repeats:
    """Remembers moves and copies, to tell whether a drive's next one replaces its destination."""

    def __init__(self) -> None:
        self._unanswered: set[tuple[str, Place, Place]] = set()
        self._doubtful: set[tuple[str, Place, Place]] = set()
        self._ended_s: dict[tuple[str, Place, Place], float] = {}

    def note(self, job: Job, now_s: float, *, is_answered: bool, has_changed: bool) -> None:
        """A job `is_answered` if it is complete, and its client was still there."""
        request = job.kind, job.source, job.target
        if is_answered:
            self._unanswered.discard(request)
            self._doubtful.discard(request)
            if job.kind == "move":
                self._ended_s[request] = now_s
        else:
            (self._unanswered if has_changed else self._doubtful).add(request)

    def replaces(self, job: Job, now_s: float) -> tuple[bool, ...]:
        """Return the allowed decisions. After an attempt that changed nothing, both are safe."""
        same = job.kind, job.source, job.target
        related = {same, ("move", job.source, job.target), ("move", job.target, job.source)}
        is_recent = same in self._ended_s and now_s < self._ended_s[same] + MERGE_SECONDS
        if is_recent or related & self._unanswered:
            return (False,)
        # Folders may have been renamed since, so a name in common is a doubt.
        names = _last_name(job.source), _last_name(job.target)
        is_alike = any(
            source == job.source
            or target == job.target
            or names == (*map(_last_name, (source, target)),)
            for kind, source, target in self._unanswered | self._doubtful
            if kind == job.kind
        )
        return (False, True) if is_alike or related & self._doubtful else (True,)
