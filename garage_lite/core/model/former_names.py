"""Records under which names a renamed version has been, so that a restore can tell which of the
versions of a key had that name at an earlier time. Pure."""

from __future__ import annotations

from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.hlc import date_of

FORMER_NAMES: Final = "names"
"""The attribute that holds the fields of each `FormerName`, oldest first."""
FILE_NAMES: Final = "file-names"
"""The attribute that holds the last names that a version has had within its folder, as text."""
NAMES_MAX: Final = 4
"""Beyond this number, a version forgets the earlier name that it had for the shortest time."""


class FormerName(NamedTuple):
    digest: str
    """Empty if the name is forgotten."""
    since_ms: int
    until_ms: int


def digest_of(key: bytes) -> str:
    return blake2b(key, digest_size=6).hexdigest()


def with_former_name(attributes: LwwMap[Any], key: bytes, now_ms: int) -> list[list[Any]]:
    """Return the attribute's value for a version that gives up the name `key` now."""
    names = [FormerName(*each) for each in attributes.get(FORMER_NAMES) or ()]
    since_ms = names[-1].until_ms if names else 0
    if len(names) >= NAMES_MAX:
        names.remove(min(names, key=lambda name: name.until_ms - name.since_ms))
    return [list(name) for name in [*names, (digest_of(key), since_ms, max(now_ms, since_ms))]]


def with_file_name(attributes: LwwMap[Any], old: bytes, new: bytes) -> list[str]:
    """Return the value of FILE_NAMES after a rename. Moving a folder adds nothing to it."""
    names, (folder, _, name) = attributes.get(FILE_NAMES) or [], old.rpartition(b"/")
    is_beside = folder == new.rpartition(b"/")[0]
    return [*names, name.decode(errors="replace")][-NAMES_MAX:] if is_beside else names


def key_at(attributes: LwwMap[Any], key: bytes, at_ms: int) -> bytes:
    """Return the key that a version had at that time if that is in its folder, or else `key`."""
    former, folder = name_at(attributes, at_ms), key[: key.rfind(b"/") + 1]
    keys = (folder + name.encode() for name in attributes.get(FILE_NAMES) or ())
    return next((each for each in keys if former and digest_of(each) == former.digest), key)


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
