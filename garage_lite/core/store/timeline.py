"""Works out when each version stopped being current, and who caused that. Pure.

Normally the next version or delete marker of its key says so. A rename can separate a version from
its successor, and then stores the answer: on the version that it replaces, or on the delete marker
that it leaves behind. Only versions that still exist are known, so a removed version is as if it
had never been written.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, NamedTuple

from garage_lite.core.model.authors import author_of
from garage_lite.core.model.former_names import (
    FORMER_NAMES,
    FormerPath,
    digest_of,
    former_paths,
    moved_version,
    path_at,
    renamed_ms,
    replacing_rename,
)
from garage_lite.core.model.lifecycle import NONCURRENT_SINCE
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.system_files import is_temp_file
from garage_lite.core.store.listing.pages import VersionEntry
lazy from garage_lite.core.store.restore_checks import RestorePoint

_SAVE_MS: Final = 3_600_000
NEVER_MS: Final = 2**62
ORIGIN: Final = "origin"
"""The attribute of a restore's copy that holds the fields of its `Origin`."""
ORIGINAL_SINCE: Final = "original-since"
"""The date of the source of a copy from another key. Version 0.5.0 has this instead of ORIGIN."""
RESTORED_FROM: Final = "restored-from"
"""An attribute of a restored version whose ETag differs from its source's: the source's
timestamp."""


class Change(NamedTuple):
    at_ms: int
    by: str | None
    """None if an older release has not recorded the author."""
    is_deletion: bool = False


class Origin(NamedTuple):
    """The version of which a restore has made a copy."""

    identity: str
    key_digest: str
    written_ms: int
    written_by: str | None
    lost_ms: int | None
    to_ms: int
    undone_author: str | None
    """These two are those of the restore's `RestorePoint`."""

    def is_from(self, point: RestorePoint) -> bool:
        """Return whether this restore, or an earlier run of the same one, has made the copy."""
        return (self.to_ms, self.undone_author) == (point.to_ms, point.author)


def origin_of(entry: VersionEntry) -> Origin | None:
    """Decode ORIGIN. Return None unless a restore has recorded what this version is a copy of."""
    fields = entry.attributes.get(ORIGIN)
    return None if fields is None else Origin(*fields[: len(Origin._fields)])


def origin_for_copy(source: VersionEntry, lost_ms: int | None, point: RestorePoint) -> Origin:
    written = content_written(source)
    return Origin(
        identity_of(source),
        digest_of(source.key),
        written.at_ms,
        written.by,
        lost_ms,
        point.to_ms,
        point.author,
    )


def content_written(entry: VersionEntry) -> Change:
    """Return when and by whom a version was written. A restored copy stands for its source."""
    if origin := origin_of(entry):
        return Change(origin.written_ms, origin.written_by)
    return Change(saved_ms(entry), author_of(entry.attributes))


def saved_ms(entry: VersionEntry) -> int:
    """Return a version's date, or if it was uploaded under a temporary name, when it left that."""
    first = path_at(entry.attributes, entry.key, 0)
    if first is None or first.path is None or not is_temp_file(first.path):
        return entry.mtime_ms
    is_part_of_save = 0 <= first.until_ms - entry.mtime_ms < _SAVE_MS
    return first.until_ms if is_part_of_save else entry.mtime_ms


def identity_of(entry: VersionEntry) -> str:
    """Return a name for a version that, unlike its id, stays the same when it is renamed."""
    first = path_at(entry.attributes, entry.key, 0)
    first_path = first.digest if first else digest_of(entry.key)
    described = f"{first_path} {entry.mtime_ms} ".encode() + entry.etag
    return blake2b(described, digest_size=12).hexdigest()


def marks_move_of(marker: ObjectVersion, version: VersionEntry | ObjectVersion) -> bool:
    """Return whether this is the delete marker that a move of this version has left."""
    moved = moved_version(marker.attributes)
    return moved is not None and moved.describes(version.mtime_ms, version.etag)


class EndReader:
    """Follows a listing of versions, in constant memory."""

    def __init__(self) -> None:
        self._above: VersionEntry | None = None
        self._end_above: Change | None = None

    def end_of(self, entry: VersionEntry) -> Change | None:
        """Return what made the next entry an old one, or None if it is current."""
        end = None
        if self._above is not None and self._above.key == entry.key:
            end = _end_of(entry, self._above, self._end_above)
        self._above, self._end_above = entry, end
        return end


def _end_of(entry: VersionEntry, above: VersionEntry, end_above: Change | None) -> Change:
    end, renamed = _written_over(entry, above), _replaced_by_rename(entry)
    # A rename's record is outdated if the version became current again, and then got a successor.
    if renamed is not None and renamed.at_ms >= end.at_ms:
        return renamed
    if arrival := _arrival_above(entry, above):
        return arrival
    if end_above is not None and end_above.at_ms < end.at_ms:
        # Only a wrong clock dates versions out of order. Two can't have been current at once.
        return end._replace(at_ms=end_above.at_ms)
    return end


def _written_over(entry: VersionEntry, above: VersionEntry) -> Change:
    moved = moved_version(above.attributes)
    if moved is not None and not moved.describes(entry.mtime_ms, entry.etag):
        return Change(moved.mtime_ms, moved.author)
    return Change(above.mtime_ms, author_of(above.attributes), is_deletion=above.is_marker)


def _arrival_above(entry: VersionEntry, above: VersionEntry) -> Change | None:
    """If `above` was written under another path, return the rename that brought it to `entry`.

    This decides where the delete marker between two joined files has been removed.
    """
    if FORMER_NAMES not in above.attributes.entries:
        return None
    own_paths, arrival = all_paths(entry), None
    for path in all_paths(above):
        since_ms = max(path.since_ms, above.mtime_ms, entry.mtime_ms)
        for own in own_paths:
            may_be_same = own.digest == path.digest or not (own.digest and path.digest)
            if may_be_same and max(since_ms, own.since_ms) <= min(own.until_ms, path.until_ms):
                return arrival
        arrival = Change(path.until_ms, path.renamed_by)
    return None


def all_paths(entry: VersionEntry) -> list[FormerPath]:
    present = FormerPath(
        entry.key, renamed_ms(entry.attributes), NEVER_MS, digest=digest_of(entry.key)
    )
    return [*former_paths(entry.attributes, entry.key), present]


def _replaced_by_rename(entry: VersionEntry) -> Change | None:
    dated = entry.attributes.entries.get(NONCURRENT_SINCE)
    if dated is None or dated.value is None:
        return None
    rename = replacing_rename(entry.attributes)
    if rename is None or rename.timestamp < dated.timestamp_us:
        return Change(dated.value, by=None)  # An older release has stored only the date.
    return Change(rename.at_ms, rename.author)
