"""The list of releases that nodes check, `garage-lite.update`, and its signatures. No I/O.

    <four lines>            the header (manifest.py) of the newest release
    garage-lite feed 1      file type and format version
    <128 hex digits>        Ed25519 signature of the lines above and below this one
    {"signed": ..., ...}    the list, as one line of JSON

The members of the list are:

    signed, expires     Unix times
    releases            [{"header": the four lines of a release}], with the newest last
    key_changes         [{"statement": JSON text, "signature": hex}], with the newest last

A statement is {"from": KEYS, "to": KEYS}, and KEYS is {"everyday": hex, "offline": hex or ""}.
Unknown members and further lines are ignored. A file that ends after the header is a plain list,
which names that one release. packaging/feeds.py writes all of this.
"""

from __future__ import annotations

import contextlib
import datetime
import json
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.updates.manifest import (
    BAD_SIGNATURE,
    MAGIC,
    InstalledVersion,
    ReleaseManifest,
    UpdateHeader,
    is_signed_with,
    parse_header,
    read_header,
    select_artifact,
    verifies,
    version_key,
)

FEED_MAGIC: Final = b"garage-lite feed 1\n"
KEYS_MAGIC: Final = b"garage-lite keys 1\n"
"""Precedes a statement when it is signed, so that no other signed text can pass for one."""
FEED_BYTES_MAX: Final = 256 * KIB
"""A release takes about 1.5 KiB of the list, and a change of keys 0.5 KiB."""
DAY_SECONDS: Final = 24 * 3600
PLAIN_LIST_DAYS: Final = 365
"""A plain list states no expiry, so it expires this long after its release date."""
_TIMES: Final = range(2**37)
"""The Unix times that can be shown as a date."""
_INCOMPLETE: Final = "The list of releases is incomplete, or the server sent something else"


class Keys(NamedTuple):
    """The publisher's public keys. Either one signs releases and lists."""

    everyday: str
    offline: str = ""

    @property
    def authority(self) -> str:
        """The only key that may replace these keys."""
        return self.offline or self.everyday


class Listed(NamedTuple):
    """A release in the list."""

    header: bytes
    """It has a signature of its own, which a program verifies with its built-in keys."""
    manifest: ReleaseManifest


class Feed(NamedTuple):
    signed_s: int
    expires_s: int
    releases: tuple[Listed, ...]
    """At least one, with the newest last."""
    keys: tuple[Keys, ...]
    """The keys that the reader knew, followed by those that have replaced them."""
    is_plain: bool = False

    @property
    def version(self) -> str:
        return self.releases[-1].manifest.version


def is_feed(beginning: bytes) -> bool:
    """Return whether a file begins with a complete header that names no file to follow it."""
    lines = beginning.split(b"\n", 4)
    return beginning.startswith(MAGIC) and len(lines) == 5 and not lines[3]


def read_feed(content: bytes, known: Sequence[Keys]) -> Feed:
    """Parse and verify a list. The last of `known` are the keys that the reader trusts.

    Raises UpdateRefused.
    """
    header, signature, text = split_feed(content)
    if not text:
        return _plain_list(header, known)
    try:
        found = json.loads(text)
        keys = _follow_changes(known, found["key_changes"])
        if not any(verifies(key, FEED_MAGIC + text, signature) for key in keys[-1]):
            raise UpdateRefused(BAD_SIGNATURE)
        signed, expires, releases = found["signed"], found["expires"], _releases(found["releases"])
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise UpdateRefused(_INCOMPLETE) from error
    if not (releases and all(type(time) is int and time in _TIMES for time in (signed, expires))):
        raise UpdateRefused(_INCOMPLETE)
    return Feed(signed, expires, releases, keys)


def split_feed(content: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the header, and the list's signature and text, which are empty in a plain list.

    Nothing is verified. Raises UpdateRefused.
    """
    lines = content.split(b"\n", 7)
    if not content.startswith(MAGIC) or len(lines) < 5:
        raise UpdateRefused(_INCOMPLETE)
    header = b"\n".join([*lines[:4], b""])
    if not lines[4] or not FEED_MAGIC.startswith(content[len(header) :][: len(FEED_MAGIC)]):
        return header, b"", b""
    if len(lines) < 8 or not lines[6]:
        raise UpdateRefused(_INCOMPLETE)
    return header, lines[5], lines[6]


def _plain_list(header: bytes, known: Sequence[Keys]) -> Feed:
    manifest = read_header(header, *known[-1]).manifest
    try:
        days = (datetime.date.fromisoformat(manifest.date) - datetime.date(1970, 1, 1)).days
    except ValueError:
        raise UpdateRefused(_INCOMPLETE) from None
    signed = min(max(days * DAY_SECONDS, 0), _TIMES[-1])
    expires = signed + PLAIN_LIST_DAYS * DAY_SECONDS
    return Feed(signed, expires, (Listed(header, manifest),), tuple(known), is_plain=True)


def _follow_changes(known: Sequence[Keys], changes: list[Any]) -> tuple[Keys, ...]:
    """Append the keys of each change that the authority of the keys before it has signed."""
    keys = list(known)
    for change in changes:
        match change:
            case {"statement": str(statement), "signature": str(signature)} if verifies(
                keys[-1].authority, KEYS_MAGIC + statement.encode(), signature.encode()
            ):
                stated = json.loads(statement)
                old, new = keys_of(stated["from"]), keys_of(stated["to"])
                if old == keys[-1] and new not in keys:
                    keys.append(new)
    return tuple(keys)


def keys_of(stated: Any) -> Keys:
    """Parse KEYS. Raises ValueError."""
    match stated:
        case {"everyday": str(everyday), "offline": str(offline)}:
            return Keys(everyday, offline)
    raise ValueError("these are not keys")


def _releases(entries: list[Any]) -> tuple[Listed, ...]:
    """Parse the releases. One in a form that this version does not know is for later versions."""
    found = []
    for entry in entries:
        match entry:
            case {"header": str(text)}:
                with contextlib.suppress(UpdateRefused):
                    found.append(Listed(text.encode(), parse_header(text.encode()).manifest))
    return tuple(sorted(found, key=lambda each: version_key(each.manifest.version)))


def installable(
    releases: Sequence[Listed], installed: InstalledVersion, built_in: Sequence[str]
) -> list[Listed]:
    """Return the releases that this program can verify and update to, in their order."""
    found = []
    for release in releases:
        with contextlib.suppress(UpdateRefused):
            select_artifact(UpdateHeader(release.manifest, "", 0), installed)
            if is_signed_with(release.header, *built_in):
                found.append(release)
    return found


def next_release(
    releases: Sequence[Listed], installed: InstalledVersion, built_in: Sequence[str]
) -> Listed | None:
    """Return the newest release that this program can verify and update to."""
    found = installable(releases, installed, built_in)
    return found[-1] if found else None


def day_of(time_s: int) -> str:
    return (datetime.date(1970, 1, 1) + datetime.timedelta(seconds=time_s)).isoformat()
