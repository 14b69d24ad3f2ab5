"""Evaluates the public access that a bucket policy grants, with or without an access key.

A policy can grant three permissions: reading objects, listing, and reading the bucket's region. It
never denies anything. A name is either exact or a prefix followed by `*`. This module must not know
the policy syntax, which the caller parses.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NotRequired, TypedDict

EVERYTHING: Final = "*"
PUBLIC_READ: Final = "public-read"
"""The canned ACL that lets anyone list a bucket. It does not make any object readable."""


class PolicyDocument(TypedDict):
    """A parsed policy, as stored in the bucket's row."""

    text: str
    """The policy as its owner wrote it."""
    read: list[str]
    """Patterns of the object keys that anyone may read."""
    list: list[str | None]
    """Patterns of the prefixes that anyone may list. None allows listing with any prefix or
    none."""
    locate: NotRequired[bool]
    """Whether anyone may read the bucket's region."""


def allows_public_read(document: PolicyDocument | None, key: bytes) -> bool:
    """Return whether anyone may read the current version of `key`."""
    return document is not None and _matches_any(document["read"], key.decode())


def allows_public_list(document: PolicyDocument | None, prefix: str | None) -> bool:
    """Return whether anyone may list with `prefix`, which is None if the request has no prefix."""
    if document is None:
        return False
    prefixes = document["list"]
    if None in prefixes:
        return True
    return prefix is not None and _matches_any(
        (each for each in prefixes if each is not None), prefix
    )


def allows_public_location(document: PolicyDocument | None) -> bool:
    """Return whether anyone may read the bucket's region."""
    return document is not None and document.get("locate", False)


def _matches_any(names: Iterable[str], name: str) -> bool:
    return any(
        name.startswith(each[:-1]) if each.endswith(EVERYTHING) else name == each for each in names
    )
