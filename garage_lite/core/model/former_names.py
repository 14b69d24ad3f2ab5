"""Records under which paths a renamed version has been, so that a restore can put it back. Pure.

A rename records each path and its digest. Releases up to 0.5.0 stored only the digests.
This module also decodes the other attributes in which a rename stores a list of fields.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.hlc import date_of
from garage_lite.core.model.authors import author_of
from garage_lite.core.model.objects import (
    MOVED,
    MOVED_VERSION,
    RENAMED_BY,
    REPLACED_BY_RENAME,
    ObjectVersion,
)

FORMER_NAMES: Final = "names"
"""The attribute that holds the fields of each `FormerName`, oldest first."""
NAMES_MAX: Final = 4
"""Beyond this number, a version forgets the earlier name that it had for the shortest time."""
FILE_NAMES: Final = "file-names"
"""The attribute in which version 0.5.0 stored the last names within one folder, as text."""
FORMER_PATHS: Final = "paths"
"""The attribute that holds a `FormerPath`, without its digest, for each rename, oldest first."""
PATHS_MAX: Final = 16
PATHS_BYTES_MAX: Final = 2048
"""Beyond these limits, a version forgets a path in the same way, but not its first or its last."""


class FormerName(NamedTuple):
    """The digest of a path that a version had, and when it had it."""

    digest: str
    since_ms: int
    until_ms: int


class FormerPath(NamedTuple):
    """A path that a version had, and the rename that took it away from there."""

    path: bytes | None
    """None if it is not known."""
    since_ms: int
    until_ms: int
    renamed_by: str | None = None
    to_safety_copy: bool = False
    """Whether a drive took the rename for a step of a save (core/store/files/saving.py)."""
    left_history: bool = False
    """Whether older versions of the file stayed under this path."""
    was_replaced: bool = False
    """Whether it moved only as an old version, below newer content."""
    digest: str = ""
    """Empty if even that is not known."""


_STORED_FIELDS: Final = FormerPath._fields.index("digest")


class RenameRecord(NamedTuple):
    """What a drive stores about a rename, in the attribute RENAMED_BY."""

    author: str | None
    old_name: str
    may_be_safety_copy: bool
    """Whether a program may have moved the file aside to save a new one under the old name."""


class DriveRename(NamedTuple):
    """The rename on a drive that gave a version its name."""

    record: RenameRecord
    timestamp: int
    """The value of the hybrid logical clock, which orders the rename among other writes."""
    date_us: int


def drive_rename(attributes: LwwMap[Any]) -> DriveRename | None:
    """Decode RENAMED_BY. Return None unless a drive has recorded the version's last rename."""
    attribute = attributes.entries.get(RENAMED_BY)
    if attribute is None or not attribute.value:
        return None
    record = RenameRecord(*attribute.value[: len(RenameRecord._fields)])
    date_us = renamed_us(attributes, attribute.timestamp_us)
    return DriveRename(record, attribute.timestamp_us, date_us)


class ReplacingRename(NamedTuple):
    """The rename that made a version an old one, by joining two histories."""

    at_ms: int
    author: str
    timestamp: int
    """The value of the hybrid logical clock."""


def with_replacing_rename(attributes: LwwMap[Any], rename: ReplacingRename) -> LwwMap[Any]:
    return attributes.set(REPLACED_BY_RENAME, [rename.at_ms, rename.author], rename.timestamp)


def replacing_rename(attributes: LwwMap[Any]) -> ReplacingRename | None:
    """Decode REPLACED_BY_RENAME, or return None if a version does not have it."""
    attribute = attributes.entries.get(REPLACED_BY_RENAME)
    if attribute is None or attribute.value is None:
        return None
    at_ms, author = attribute.value
    return ReplacingRename(at_ms, author, attribute.timestamp_us)


class MovedVersion(NamedTuple):
    """What a delete marker says about the version that was moved away from its key."""

    mtime_ms: int
    etag: bytes | None
    """None if an older release has written the marker."""
    author: str | None

    def describes(self, mtime_ms: int, etag: bytes) -> bool:
        """Return whether the version with this date and ETag is the one that was moved."""
        return mtime_ms == self.mtime_ms and self.etag in (None, etag)


def with_moved_version(attributes: LwwMap[Any], moved: ObjectVersion | None) -> LwwMap[Any]:
    """Return the attributes of the delete marker that a move leaves. `moved` may be unknown."""
    if moved is None:
        return attributes.set(MOVED, True, 0)
    attributes = attributes.set(MOVED, [moved.mtime_ms, renamed_ms(moved.attributes)], 0)
    return attributes.set(MOVED_VERSION, [moved.etag, author_of(moved.attributes)], 0)


def moved_version(attributes: LwwMap[Any]) -> MovedVersion | None:
    """Decode MOVED and MOVED_VERSION. Return None unless a marker says which version was moved."""
    dates = attributes.get(MOVED)
    if not isinstance(dates, list):
        return None
    mtime_ms, *_ = dates
    etag, author = attributes.get(MOVED_VERSION) or (None, None)
    return MovedVersion(mtime_ms, etag, author)


def digest_of(key: bytes) -> str:
    return blake2b(key, digest_size=6).hexdigest()


def _recorded_names(attributes: LwwMap[Any]) -> list[FormerName]:
    return [FormerName(*fields) for fields in attributes.get(FORMER_NAMES) or ()]


def name_given_up(attributes: LwwMap[Any], key: bytes, now_ms: int) -> FormerName:
    """Return the record of the name `key`, which a version has had since its last rename.

    Its period never ends before it begins, even if the clock has been set back.
    """
    since_ms = renamed_ms(attributes)
    return FormerName(digest_of(key), since_ms, until_ms=max(now_ms, since_ms))


def with_former_name(attributes: LwwMap[Any], key: bytes, now_ms: int) -> list[list[Any]]:
    """Return the value of FORMER_NAMES for a version that gives up the name `key` now."""
    names = _recorded_names(attributes)
    if len(names) >= NAMES_MAX:
        names.remove(min(names, key=lambda name: name.until_ms - name.since_ms))
    names.append(name_given_up(attributes, key, now_ms))
    return [list(name) for name in names]


def with_former_path(attributes: LwwMap[Any], left: FormerPath) -> list[list[Any]]:
    """Return the value of FORMER_PATHS for a version that has just left a path."""
    paths = [*_recorded_paths(attributes), left]
    while _are_too_many(paths) and len(paths) > 2:
        between = paths[1:-1]
        paths.remove(min(between, key=lambda each: each.until_ms - each.since_ms))
    return [list(each[:_STORED_FIELDS]) for each in paths]


def _are_too_many(paths: Sequence[FormerPath]) -> bool:
    size = sum(len(each.path or b"") for each in paths)
    return len(paths) > PATHS_MAX or size > PATHS_BYTES_MAX


def _recorded_paths(attributes: LwwMap[Any]) -> Iterator[FormerPath]:
    for fields in attributes.get(FORMER_PATHS) or ():
        former = FormerPath(*fields[:_STORED_FIELDS])
        yield former._replace(digest=digest_of(former.path or b""))


def former_paths(attributes: LwwMap[Any], key: bytes) -> list[FormerPath]:
    """Return the paths that a version had before `key`, oldest first. Their periods have no gaps,
    because a forgotten one is returned without its path."""
    if FORMER_NAMES not in attributes.entries:
        return []
    known = list(_recorded_paths(attributes))
    recorded = {(each.digest, each.until_ms) for each in known}
    other_keys = [key, *(each.path for each in known if each.path)]
    names = _recorded_names(attributes)
    only_digests = [name for name in names if (name.digest, name.until_ms) not in recorded]
    known += [_from_digest(attributes, name, other_keys) for name in only_digests]
    return _without_gaps(known)


def _without_gaps(known: Sequence[FormerPath]) -> list[FormerPath]:
    """Sort paths by their periods, and insert an unknown path wherever a period is missing."""
    paths: list[FormerPath] = []
    covered_ms = 0
    for former in sorted(known, key=lambda each: (each.since_ms, each.until_ms)):
        if covered_ms < former.since_ms:
            paths.append(FormerPath(None, covered_ms, former.since_ms))
        paths.append(former)
        covered_ms = former.until_ms
    return paths


def _from_digest(attributes: LwwMap[Any], name: FormerName, keys: Sequence[bytes]) -> FormerPath:
    """Return what is known about a rename of which only the digest of the old path is recorded.

    The path is recovered if one of these has that digest: the name that a drive has recorded, one
    of the version's other `keys`, or a file name that release 0.5.0 has stored, in their folders.
    """
    former = FormerPath(None, name.since_ms, name.until_ms, digest=name.digest)
    if rename := drive_rename(attributes):
        record = rename.record
        path = record.old_name.encode()
        if digest_of(path) == name.digest:
            return former._replace(
                path=path, renamed_by=record.author, to_safety_copy=record.may_be_safety_copy
            )
    folders = [key[: key.rfind(b"/") + 1] for key in keys]
    file_names = [each.encode() for each in attributes.get(FILE_NAMES) or ()]
    siblings = [folder + file_name for folder in folders for file_name in file_names]
    for path in [*keys, *siblings]:
        if digest_of(path) == name.digest:
            return former._replace(path=path)
    return former


def path_at(attributes: LwwMap[Any], key: bytes, at_ms: int) -> FormerPath | None:
    """Return the path that a version had at that time, or None if it has not been renamed since."""
    return next((each for each in former_paths(attributes, key) if at_ms < each.until_ms), None)


def renamed_ms(attributes: LwwMap[Any]) -> int:
    """Return the date of a version's last rename, or 0."""
    names = _recorded_names(attributes)
    return names[-1].until_ms if names else 0


def renamed_us(attributes: LwwMap[Any], timestamp: int) -> int:
    """Return the time of a version's last rename, which has this timestamp."""
    date_ms = renamed_ms(attributes)
    return date_of(timestamp, 1000 * date_ms) if date_ms else timestamp
