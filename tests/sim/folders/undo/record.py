"""Records who wrote which content where. It imports nothing of the product.

Every upload has a content of its own, which is a number. Time is the number of a step of the story,
and the state "at" a step is the one after it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final, NamedTuple

BIN_DAYS: Final = 30
UNDO, GOING_BACK = RESTORES = ("Undo", "going back")
"""The authors of what restores do."""


def folder_of(path: str) -> str:
    return path[: path.rfind("/") + 1]


def is_safety_copy(path: str) -> bool:
    """An editor has kept the previous content of a document under this name."""
    return "~" in path


class Stored(NamedTuple):
    """A version in a listing. A rename changes neither field, and a copy gets another date."""

    content: int
    date_ms: int


class Event(NamedTuple):
    step: int
    by: str
    path: str


class Period(NamedTuple):
    """The steps of one author, from `first` up to and including `last`."""

    by: str
    first: int
    last: int
    since_ms: int
    """An alert begins with the first loss, which may be in the middle of a step."""

    def covers(self, event: Event) -> bool:
        return event.by == self.by and self.first <= event.step <= self.last


@dataclass(eq=False)
class Version:
    """One unbroken time during which a content was a current file."""

    content: int
    names: list[Event]
    """The write, and then each rename."""
    stored_at: str
    """The path whose history has it. This follows later renames of the file."""
    replaced: Version | None = None
    """The version that it was written over."""
    older: set[Version] = field(default_factory=set)
    """All versions that may lie below it in a history."""
    sources: set[Version] = field(default_factory=set)
    """If a restore has brought it back, the versions of which it may be a copy."""
    is_from_another_history: bool = False
    loss: Event | None = None
    """Its deletion or replacement."""
    is_deleted: bool = False
    stored: Stored | None = None
    """How listings show it."""
    moves: int = 0
    """How often it was renamed, also as an old version."""
    moved_step: int = 0
    """When a user last renamed it, or a later version of its file."""

    def __repr__(self) -> str:
        return f"content {self.content} of {self.path}"

    @property
    def written(self) -> Event:
        return self.names[0]

    @property
    def path(self) -> str:
        """Where it is current, or was current last."""
        return self.names[-1].path

    def path_at(self, step: int) -> str | None:
        """Return None if it was not current then."""
        if step < self.written.step or (self.loss and self.loss.step <= step):
            return None
        return [each.path for each in self.names if each.step <= step][-1]

    def descends_from(self, other: Version) -> bool:
        """Return whether only overwrites lie between the two."""
        if self.replaced is None:
            return False
        return self.replaced is other or self.replaced.descends_from(other)


class Generation(NamedTuple):
    step: int
    stored: frozenset[Stored]


class Record:
    def __init__(self) -> None:
        self.ended_ms: list[int] = []
        """When each step ended."""
        self.versions: list[Version] = []
        self.current: dict[str, Version] = {}
        self.stored: frozenset[Stored] = frozenset()
        """The versions that have not expired."""
        self.generations: list[Generation] = []
        self.damaged: set[int] = set()
        """The contents that ransomware wrote."""
        self.open_alerts: list[Period] = []
        self.ended_alerts: list[Period] = []
        """Those that the owner has seen, and has not called intended."""
        self.intended: list[Period] = []
        self.undone: list[Period] = []
        self._moved_alone = defaultdict[str, list[Version]](list)
        """The versions that have left each history, and still belong to its file."""

    @property
    def step(self) -> int:
        return len(self.ended_ms)

    def step_at(self, at_ms: int) -> int:
        """Return the step that was in progress."""
        return bisect_right(self.ended_ms, at_ms)

    def is_before_the_bin(self, step: int) -> bool:
        """Return whether what was lost in that step may have expired."""
        return step <= self.step_at(self.ended_ms[-1] - BIN_DAYS * 86_400_000)

    def extended(self, period: Period, margin_ms: int) -> Period:
        last = self.step_at(self.ended_ms[period.last] + margin_ms)
        return period._replace(last=last)

    def files(self) -> dict[str, int]:
        return {path: version.content for path, version in self.current.items()}

    def history(self, path: str) -> list[Version]:
        return [each for each in self.versions if each.stored_at == path]

    def with_content(self, content: int) -> list[Version]:
        """Return the upload, and then its copies."""
        return [each for each in self.versions if each.content == content]

    def upload_of(self, version: Version) -> Event:
        return self.with_content(version.content)[0].written

    def paths_of(self, content: int) -> set[str]:
        """Return where a content has ever been current."""
        return {name.path for each in self.with_content(content) for name in each.names}

    def ever_current_in(self, folder: str) -> set[int]:
        return {
            each.content
            for each in self.versions
            if any(name.path.startswith(folder) for name in each.names)
        }

    def write(self, by: str, path: str, content: int) -> None:
        version = Version(content, [Event(self.step, by, path)], path)
        version.replaced = self.current.get(path)
        self._make_current(by, version)
        self.versions.append(version)

    def delete(self, by: str, path: str) -> None:
        self.current[path].is_deleted = True
        self._lose(by, path)

    def _lose(self, by: str, path: str) -> None:
        self.current.pop(path).loss = Event(self.step, by, path)

    def rename(self, by: str, old: str, new: str, *, with_history: bool = True) -> None:
        """A deleted file is renamed only with its folder."""
        for each in self.history(old):
            each.moved_step = self.step
        moved = self.history(old) if with_history else [self.current[old]]
        if with_history:
            self._moved_alone[new] += self._moved_alone.pop(old, [])
        else:
            self._moved_alone[old] += moved
        if old in self.current:
            version = self.current.pop(old)
            version.names.append(Event(self.step, by, new))
            self._make_current(by, version)
        elif new in self.current:
            self.current[new].older.update(moved)
        for each in moved:
            each.stored_at = new
            each.moves += 1

    def move_folder(self, by: str, old: str, new: str) -> None:
        for path in sorted({each.stored_at for each in self.versions}):
            if path.startswith(old):
                self.rename(by, path, new + path.removeprefix(old))

    def _make_current(self, by: str, version: Version) -> None:
        if version.path in self.current:
            self._lose(by, version.path)
        for each in self.history(version.path) + self._moved_alone[version.path]:
            version.older |= {each, *each.older}
        self.current[version.path] = version

    def note_backup(self) -> None:
        self.generations.append(Generation(self.step, self.stored))

    def accept_restore(
        self, by: str, files: dict[str, int], sources: dict[str, set[Version]]
    ) -> None:
        """Take over the result of a restore, once it has been checked."""
        before = self.files()
        for path in sorted(before.keys() - files.keys()):
            self.delete(by, path)
        for path, content in sorted(files.items() - before.items()):
            self.write(by, path, content)
            copy = self.current[path]
            copy.sources = sources[path]
            copy.is_from_another_history = any(each.stored_at != path for each in copy.sources)
            copy.older.update(*(each.older for each in sources[path]))
