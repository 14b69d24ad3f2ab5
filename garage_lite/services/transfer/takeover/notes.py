"""What an import reports about settings and keys. Pure."""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple

from garage_lite.core.text.message import joined, said, shortened, without_period
from garage_lite.core.text.plurals import format_count

NOTES_MAX: Final = 30
"""Notes about one bucket, or about all keys."""
_TEXT_CHARS_MAX: Final = 500


class Kind(StrEnum):
    """The kinds of note, most important first."""

    PUBLIC = "public"
    """The bucket can be used without a key."""
    SKIPPED = "skipped"
    """The source has something that was not taken over."""
    CONFLICT = "conflict"
    """This cluster has something else in its place, which was kept."""
    WARNING = "warning"
    TAKEN = "taken"


class Note(NamedTuple):
    kind: str
    message: str


class Notes:
    """Collects the notes about one bucket, or about the keys."""

    def __init__(self) -> None:
        self._notes: list[Note] = []
        self._left_out = 0
        self._taken: dict[str, int] = {}

    def add(self, kind: Kind, message: str) -> None:
        note = Note(kind.value, shortened(message, _TEXT_CHARS_MAX))
        if note in self._notes:
            return
        if len(self._notes) < NOTES_MAX or kind is Kind.PUBLIC:
            self._notes.append(note)
        else:
            self._left_out += 1

    def skip(self, what: str, reason: str) -> None:
        self.add(
            Kind.SKIPPED, said(t"Not taken over: {what:message}. {without_period(reason):message}.")
        )

    def take(self, what: str) -> None:
        """Record that a setting is here as it is at the source."""
        self._taken.setdefault(what, 0)

    def count(self, what: str) -> None:
        """Like `take`, for one of several things of a kind."""
        self._taken[what] = self._taken.get(what, 0) + 1

    def summary(self) -> list[Note]:
        notes = list(self._notes)
        if self._left_out:
            notes.append(
                Note(
                    Kind.WARNING.value,
                    said(t"{format_count(self._left_out, 'more note')} not shown."),
                )
            )
        if self._taken:
            names = (
                said(t"{what:message} ({n})") if n else what for what, n in self._taken.items()
            )
            notes.append(Note(Kind.TAKEN.value, said(t"Taken over: {joined(names, ', ')}.")))
        return sorted(notes, key=lambda note: list(Kind).index(Kind(note.kind)))
