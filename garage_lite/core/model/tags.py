"""Validates object and bucket tags, with AWS's error messages where they exist.

Does no I/O. Must not know how tags are written in headers or XML, or how they are stored.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import InvalidTag
from garage_lite.core.model.guests import GUEST_TAG

OBJECT_TAGS_MAX: Final = 10
BUCKET_TAGS_MAX: Final = 50
KEY_CHARACTERS_MAX: Final = 128
VALUE_CHARACTERS_MAX: Final = 256
ATTRIBUTE: Final = "tags"
"""Name of the version attribute that holds the tags."""

_UNTAGGED: Final[LwwMap[Any]] = LwwMap()
_FORBIDDEN_CATEGORIES: Final = ("Cc", "Cs")
"""Control characters, and the surrogates that stand for bytes that are not UTF-8."""


class Tag(NamedTuple):
    key: str
    value: str


Tags = tuple[Tag, ...]
"""Tags sorted by key."""


def checked(tags: Sequence[Tag], limit: int) -> Tags:
    """Validate the tags of an object or bucket that allows at most `limit` tags, and return them
    sorted. Raises InvalidTag."""
    if len(tags) > limit:
        whose = "Object" if limit == OBJECT_TAGS_MAX else "Bucket"
        raise InvalidTag(f"{whose} tags cannot be greater than {limit}")
    for tag in tags:
        check(tag)
        # Otherwise a client could take its bucket out of all backups.
        if tag.key == GUEST_TAG and limit != OBJECT_TAGS_MAX:
            raise InvalidTag(f"The TagKey {GUEST_TAG} is reserved")
    if len({tag.key for tag in tags}) < len(tags):
        raise InvalidTag("Cannot provide multiple Tags with the same key")
    return tuple(sorted(tags))


def check(tag: Tag) -> None:
    """Validate one tag. Raises InvalidTag."""
    if not 0 < len(tag.key) <= KEY_CHARACTERS_MAX or not _allowed(tag.key):
        raise InvalidTag("The TagKey you have provided is invalid")
    if len(tag.value) > VALUE_CHARACTERS_MAX or not _allowed(tag.value):
        raise InvalidTag("The TagValue you have provided is invalid")


def _allowed(text: str) -> bool:
    return all(
        unicodedata.category(one) not in _FORBIDDEN_CATEGORIES and one not in "\ufffe\uffff"
        for one in text
    )


def document(tags: Sequence[Tag]) -> list[list[str]]:
    """Convert tags to their stored form."""
    return [[tag.key, tag.value] for tag in tags]


def from_document(stored: Sequence[Sequence[str]] | None) -> Tags:
    """Return the tags in a stored document, or no tags if it is None."""
    return tuple(Tag(key, value) for key, value in stored or ())


def from_attributes(attributes: LwwMap[Any]) -> Tags:
    """Return the tags in a version's attributes."""
    return from_document(attributes.get(ATTRIBUTE))


def initial_attributes(tags: Sequence[Tag]) -> LwwMap[Any]:
    """Return the attributes of a version created with `tags`. Any later update wins over them."""
    return LwwMap({ATTRIBUTE: Lww(0, document(tags))}) if tags else _UNTAGGED
