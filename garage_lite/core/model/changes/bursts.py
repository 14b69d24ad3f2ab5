"""A burst is what one author deleted and replaced in one bucket without a long pause. Pure."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final, NamedTuple
from zlib import crc32

from garage_lite.core.model.authors import Period
from garage_lite.core.model.key_folders import common_folder

PAUSE_MS: Final = 300_000
"""A longer pause ends a burst."""
HOUR_MS: Final = 3_600_000
CONTENTS_MAX: Final = 1000
"""Beyond this number, a burst keeps the lowest fingerprints, which are a random sample."""

Subject = tuple[str, str]
"""A bucket and an author."""


def fingerprint(etag: bytes) -> int:
    """Return the short form in which a burst records the content of a file."""
    return crc32(etag)


class Burst(NamedTuple):
    """The fields are stored in this order. Version 0.5.0 stored those up to `by_name`."""

    bucket: str
    """Its id in hexadecimal."""
    by: str
    """See core/model/authors.py."""
    first_ms: int
    last_ms: int
    id: str
    """Later bursts have greater ids."""
    folder: str
    deleted: int
    replaced: int
    distinct: int
    """The files that no other burst of the last day has counted."""
    has_versions: bool
    """Whether every lost file became an old version."""
    files: int = 0
    """The files that the bucket had."""
    bucket_name: str = ""
    by_name: str = ""
    is_confirmed: bool = False
    """Whether it consists only of deletions that a person confirmed in the console."""
    contents: tuple[int, ...] = ()
    """The fingerprints of the lost files, sorted."""
    has_all_contents: bool = False

    @property
    def subject(self) -> Subject:
        return self.bucket, self.by

    @property
    def lost(self) -> int:
        return self.deleted + self.replaced

    @property
    def period(self) -> Period:
        return Period(self.by, self.first_ms - 1, self.last_ms)

    def has_content(self, content: int) -> bool:
        at = bisect_left(self.contents, content)
        return self.contents[at : at + 1] == (content,)

    def joined(self, later: Burst) -> Burst:
        added = [each for each in later.contents if not self.has_content(each)]
        both = self._replace(
            first_ms=min(self.first_ms, later.first_ms),
            last_ms=max(self.last_ms, later.last_ms),
            folder=common_folder(self.folder, later.folder),
            deleted=self.deleted + later.deleted,
            replaced=self.replaced + later.replaced,
            distinct=self.distinct + later.distinct,
            has_versions=self.has_versions and later.has_versions,
            is_confirmed=self.is_confirmed and later.is_confirmed,
            contents=tuple(sorted([*self.contents, *added])),
            has_all_contents=self.has_all_contents and later.has_all_contents,
        )
        return both.sampled(CONTENTS_MAX)

    def sampled(self, contents_max: int) -> Burst:
        if len(self.contents) <= contents_max:
            return self
        return self._replace(contents=self.contents[:contents_max], has_all_contents=False)
