"""Groups deleted files into the rows of the bin, and says which files a row stands for. Pure.

The store has no record of a folder's deletion, only a delete marker for each key, so the deletion
is inferred from the markers:

- A job of the console writes its creation time into its markers (`DeleteKey.job_ms`). They are one
  deletion however long the job took, and no other marker belongs to it.
- Other markers, such as those of an S3 client that deletes key by key, are one deletion as long as
  no pause between them exceeds `PAUSE_MS_MAX`.
- The markers of a move are grouped by pauses too, but apart from the others.

A row is the files below one name that one deletion sent to the bin. Restoring it brings back
exactly those that are still deleted. A file that was deleted earlier is in another row, and a file
that has been written again is in none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import StrEnum
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.table.file_index import cause_of

PAUSE_MS_MAX: Final = 5 * 60_000
"""Long enough for a client's retries, and for the clocks of two nodes to differ."""


class Cause(StrEnum):
    JOB = "job"
    MOVE = "move"
    OTHER = "other"

    @property
    def pause_ms_max(self) -> int:
        return 0 if self is Cause.JOB else PAUSE_MS_MAX


DELETION_PATTERN: Final = f"(?:{'|'.join(Cause)})-[0-9]{{1,18}}-[0-9]{{1,18}}"


class Deletion(NamedTuple):
    """The delete markers with this cause whose times lie in this closed interval."""

    cause: Cause
    first_ms: int
    last_ms: int

    @classmethod
    def of_marker(cls, marker: VersionEntry) -> Deletion:
        cause, time_ms = cause_of(marker.attributes, marker.mtime_ms)
        return cls(Cause(cause), time_ms, time_ms)

    @classmethod
    def parse(cls, text: object) -> Deletion:
        """Return the deletion whose property `text` has this value. Raises InvalidArgument."""
        if not isinstance(text, str) or not re.fullmatch(DELETION_PATTERN, text):
            raise InvalidArgument("`deletion` must be that of a row of the deleted files.")
        cause, first, last = text.split("-")
        return cls(Cause(cause), int(first), int(last))

    @property
    def text(self) -> str:
        return f"{self.cause}-{self.first_ms}-{self.last_ms}"

    def includes(self, other: Deletion) -> bool:
        """Return whether all delete markers of `other` belong to this deletion."""
        is_within = self.first_ms <= other.first_ms and other.last_ms <= self.last_ms
        return is_within and self.cause is other.cause


class Row(NamedTuple):
    deletion: Deletion
    path: bytes
    """The key of its only file, or else the deepest folder that holds all its files."""
    files: int
    """The keys that stand for empty folders are not counted."""
    size: int


def joined(rows: Iterable[Row]) -> list[Row]:
    """Join the rows below one name that belong to the same deletion.

    The result does not depend on how the rows were joined before. The browser relies on that to
    join the parts of a folder that took several requests (versions/rows.js).
    """
    return [_merged(group) for group in _grouped_by_deletion(rows)]


def _grouped_by_deletion(rows: Iterable[Row]) -> list[list[Row]]:
    """Sort rows into groups that have one cause, and no pause longer than that cause allows."""
    groups: list[list[Row]] = []
    for cause, same_cause in groupby(sorted(rows), attrgetter("deletion.cause")):
        pause_ms_max = cause.pause_ms_max
        end_ms: int | None = None
        for row in same_cause:
            if end_ms is None or row.deletion.first_ms - end_ms > pause_ms_max:
                groups.append([])
                end_ms = row.deletion.last_ms
            groups[-1].append(row)
            end_ms = max(end_ms, row.deletion.last_ms)
    return groups


def _merged(rows: Sequence[Row]) -> Row:
    """Return the one row that stands for the sorted rows of a deletion."""
    first = rows[0]
    if len(rows) == 1:
        return first
    paths = [row.path for row in rows]
    last_ms = max([row.deletion.last_ms for row in rows])
    return Row(
        first.deletion._replace(last_ms=last_ms),
        # A folder that holds the first and the last path in sorted order holds all between them.
        path=_common_folder(min(paths), max(paths)),
        files=sum([row.files for row in rows]),
        size=sum([row.size for row in rows]),
    )


def _common_folder(one: bytes, other: bytes) -> bytes:
    """Return the deepest folder that holds both paths. The top of the bucket is empty."""
    end = one.rfind(b"/") + 1
    while not other.startswith(one[:end]):
        end = one.rfind(b"/", 0, end - 1) + 1
    return one[:end]


class RowSet:
    """Rows that a user named, each by its path and its deletion."""

    def __init__(self, rows: Iterable[tuple[bytes, Deletion]]) -> None:
        self._deletions: dict[bytes, list[Deletion]] = {}
        for path, deletion in rows:
            self._deletions.setdefault(path, []).append(deletion)

    def covers(self, key: bytes, deletion: Deletion) -> bool:
        """Return whether a row names this file or a folder above it, and includes its deletion."""
        folders = [key[: slash.end()] for slash in re.finditer(b"/", key)]
        for path in [key, *folders]:
            for named in self._deletions.get(path, ()):
                if named.includes(deletion):
                    return True
        return False

    def prefixes(self) -> list[bytes]:
        """Return sorted, disjoint prefixes below which all files of the rows are."""
        outermost: list[bytes] = []
        for path in sorted(self._deletions):
            if not outermost or not path.startswith(outermost[-1]):
                outermost.append(path)
        return outermost
