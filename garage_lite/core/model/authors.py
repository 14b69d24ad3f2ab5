"""Records who wrote a version or a delete marker, so that their changes can be undone. Pure.

An author is the id of an access key, a slash and the id of an account that works in the console, or
one of the constants below. Version 0.5.0 recorded only access keys.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import IMPORTED

ADMINISTRATOR: Final = "/"
"""The node's own administrator, who has no account."""
ANONYMOUS: Final = "anonymous"
"""A visitor, with or without a share link."""
NODE: Final = "/:node"
"""A restore, an import or a lifecycle rule."""

_ACCESS_KEY: Final = "writer"
_OTHER_AUTHOR: Final = "author"
"""An author that is not an access key. A stored `writer` is always the id of a key."""


class Period(NamedTuple):
    """What one author did after `since_ms`, up to and including `until_ms`."""

    by: str
    since_ms: int
    until_ms: int

    def covers(self, author: str | None, at_ms: int) -> bool:
        return author == self.by and self.since_ms < at_ms <= self.until_ms


def of_account(account_id: str) -> str:
    """Return the author of a person's work in the console. The administrator has the empty id."""
    return ADMINISTRATOR + account_id


def is_access_key(author: str) -> bool:
    return author != ANONYMOUS and not author.startswith(ADMINISTRATOR)


def recorded_in(bucket: Bucket, author: str) -> str | None:
    """Return the author to store with a write. Without versions, there is nothing to undo."""
    return author if bucket.versioning.value == Versioning.ENABLED else None


def with_writer(attributes: LwwMap[Any], author: str | None) -> LwwMap[Any]:
    """Return the attributes of a new version with its author."""
    if author is None:
        return attributes
    return attributes.set(_ACCESS_KEY if is_access_key(author) else _OTHER_AUTHOR, author, 0)


def writer_of(attributes: LwwMap[Any]) -> str | None:
    """Return the id of the access key that wrote a version, if one did and that was recorded."""
    return attributes.get(_ACCESS_KEY)


def author_of(attributes: LwwMap[Any]) -> str | None:
    """Return who wrote a version, if that was recorded."""
    if IMPORTED in attributes.entries:
        return NODE
    return attributes.get(_ACCESS_KEY) or attributes.get(_OTHER_AUTHOR)
