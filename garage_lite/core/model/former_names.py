"""Records under which paths a renamed version has been, so that a restore can put it back. Pure.

Releases up to 0.5.0 store and read only digests of the paths, so a rename writes both forms.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.hlc import date_of
from garage_lite.core.model.objects import RENAMED_BY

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
    digest: str
    """Empty if the name is forgotten."""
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


def digest_of(key: bytes) -> str:
    return blake2b(key, digest_size=6).hexdigest()


def with_former_name(attributes: LwwMap[Any], key: bytes, now_ms: int) -> list[list[Any]]:
    """Return the attribute's value for a version that gives up the name `key` now."""
    names = [FormerName(*each) for each in attributes.get(FORMER_NAMES) or ()]
    since_ms = names[-1].until_ms if names else 0
    if len(names) >= NAMES_MAX:
        names.remove(min(names, key=lambda name: name.until_ms - name.since_ms))
    return [list(name) for name in [*names, (digest_of(key), since_ms, max(now_ms, since_ms))]]


def with_former_path(attributes: LwwMap[Any], left: FormerPath) -> list[list[Any]]:
    """Return the value of FORMER_PATHS for a version that has just left a path."""
    paths = [*_recorded_paths(attributes), left]
    while _are_too_many(paths) and (between := paths[1:-1]):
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
    later_keys = [key, *(each.path for each in known if each.path)]
    names = map(FormerName._make, attributes.get(FORMER_NAMES) or ())
    others = [name for name in names if (name.digest, name.until_ms) not in recorded]
    known += [_from_digest(attributes, name, later_keys) for name in others]
    found: list[FormerPath] = []
    for each in sorted(known, key=lambda each: (each.since_ms, each.until_ms)):
        covered_ms = found[-1].until_ms if found else 0
        if covered_ms < each.since_ms:
            found.append(FormerPath(None, covered_ms, each.since_ms))
        found.append(each)
    return found


def _from_digest(attributes: LwwMap[Any], name: FormerName, keys: Sequence[bytes]) -> FormerPath:
    """Return what is known about a rename by an older release. The digest confirms its path."""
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
    for path in [*keys, *(folder + each for folder in folders for each in file_names)]:
        if digest_of(path) == name.digest:
            return former._replace(path=path)
    return former


def path_at(attributes: LwwMap[Any], key: bytes, at_ms: int) -> FormerPath | None:
    """Return the path that a version had at that time, or None if it has not been renamed since."""
    return next((each for each in former_paths(attributes, key) if at_ms < each.until_ms), None)


def key_at(attributes: LwwMap[Any], key: bytes, at_ms: int) -> bytes:
    former = path_at(attributes, key, at_ms)
    return (former and former.path) or key


def name_at(attributes: LwwMap[Any], at_ms: int) -> FormerName | None:
    """Return the name that a version had at that time, or None if it has not been renamed since."""
    for each in attributes.get(FORMER_NAMES) or ():
        if at_ms < (name := FormerName(*each)).until_ms:
            return name if name.since_ms <= at_ms else FormerName("", 0, name.since_ms)
    return None


def renamed_ms(attributes: LwwMap[Any]) -> int:
    """Return the date of a version's last rename, or 0."""
    names = attributes.get(FORMER_NAMES)
    return FormerName(*names[-1]).until_ms if names else 0


def renamed_us(attributes: LwwMap[Any], timestamp: int) -> int:
    """Return the time of a version's last rename, which has this timestamp."""
    date_ms = renamed_ms(attributes)
    return date_of(timestamp, 1000 * date_ms) if date_ms else timestamp
