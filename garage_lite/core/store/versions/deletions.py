"""Groups deleted files into the rows of the bin, and says which files a row stands for. Pure.

The store has no record of a folder's deletion, only a delete marker for each key, so the deletion
is inferred from the markers:

- A job of the console writes its creation time into its markers (`DeleteKey.job_ms`). They are one
  deletion however long the job took, and no other marker belongs to it.
- Other markers, such as those of an S3 client that deletes key by key, are one deletion as long as
  no pause between them exceeds `PAUSE_MS_MAX`.
- The markers of a move are grouped by pauses too, but apart from the others.

A row is the files below one name that one deletion removed. Restoring it brings back exactly those
that are still deleted. A file that was deleted earlier is in another row, and a file that has been
written again is in none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import StrEnum
from itertools import groupby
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
        """Invert `text`. Raises InvalidArgument."""
        if not isinstance(text, str) or not re.fullmatch(DELETION_PATTERN, text):
            raise InvalidArgument("`deletion` must be that of a row of the deleted files.")
        cause, first, last = text.split("-")
        return cls(Cause(cause), int(first), int(last))

    @property
    def text(self) -> str:
        return f"{self.cause}-{self.first_ms}-{self.last_ms}"

    def includes(self, other: Deletion) -> bool:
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
    result: list[Row] = []
    for cause, same in groupby(sorted(rows), lambda row: row[0][0]):
        pause_ms = cause.pause_ms_max
        ((_, start_ms, end_ms), path, files, size), *later = same
        for (_, first_ms, last_ms), other, more_files, more_bytes in later:
            if first_ms - end_ms > pause_ms:
                result.append(Row(Deletion(cause, start_ms, end_ms), path, files, size))
                start_ms, end_ms, path, files, size = first_ms, last_ms, other, 0, 0
            elif path[-1:] != b"/" or not other.startswith(path):
                path = _common_folder(path, other)
            end_ms = last_ms if last_ms > end_ms else end_ms
            files, size = files + more_files, size + more_bytes
        result.append(Row(Deletion(cause, start_ms, end_ms), path, files, size))
    return result


def _common_folder(one: bytes, other: bytes) -> bytes:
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
        """Return whether a deleted file belongs to one of the rows."""
        paths = [key, *(key[: slash.end()] for slash in re.finditer(b"/", key))]
        return any(
            each.includes(deletion) for path in paths for each in self._deletions.get(path, ())
        )

    def prefixes(self) -> list[bytes]:
        """Return sorted, disjoint prefixes below which all their files are."""
        found: list[bytes] = []
        for path in sorted(self._deletions):
            if not found or not path.startswith(found[-1]):
                found.append(path)
        return found
