"""What a node remembers of the lists of releases that it has seen, and its verdict on the next one.

A list from the future may have a wrong date, or the node's clock may be behind. Such a list is
therefore remembered only provisionally, until the clock reaches its date. From then on, no change
of the clock makes the node forget it.
"""

from __future__ import annotations

import json
import logging
from enum import StrEnum
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said
from garage_lite.updates import key
from garage_lite.updates.feed import DAY_SECONDS, FEED_BYTES_MAX, Feed, Keys, day_of, keys_of
from garage_lite.updates.manifest import version_key

log = logging.getLogger(__name__)

FILE: Final = "update-list.json"


class Seen(NamedTuple):
    """The newest list that a node has seen."""

    keys: tuple[Keys, ...]
    """The publisher's keys in the order of their use. Only the last are still valid."""
    signed_s: int = 0
    expires_s: int = 0
    version: str = "0"
    confirmed: tuple[int, int, str] = (0, 0, "0")
    """The same three values of the newest list whose date the node's clock has reached."""


class Staleness(StrEnum):
    OLDER = "older"
    EXPIRED = "expired"


class Stale(NamedTuple):
    kind: Staleness
    message: str


def judge(feed: Feed, seen: Seen, installed: str, now_s: int | None) -> tuple[Seen, Stale | None]:
    """Return what to remember, and why the list is not current. `now_s` is None while the clock
    can't be trusted."""
    if feed.keys != seen.keys:
        seen = Seen(feed.keys)  # Whoever had a replaced key may have signed any date.
    seen = _confirm(seen, now_s)
    if _was_misdated(seen, feed, now_s):
        seen = Seen(seen.keys, *seen.confirmed, seen.confirmed)
    # A plain list has only a day, and it can't withdraw the installed version.
    unit = DAY_SECONDS if feed.is_plain else 1
    offered = (feed.signed_s // unit, version_key(feed.version))
    newest = (seen.signed_s // unit, version_key(seen.version))
    if offered < newest or (feed.is_plain and offered[1] < version_key(installed)):
        return seen, Stale(
            Staleness.OLDER,
            said(
                t"The server sent an old list of releases (version {feed.version}, signed on"
                t" {day_of(feed.signed_s)}), although a newer one exists. It may be hiding"
                t" updates."
            ),
        )
    if offered > newest:
        newer = (max(feed.signed_s, seen.signed_s), feed.expires_s, feed.version)
        seen = _confirm(Seen(feed.keys, *newer, seen.confirmed), now_s)
    if now_s is not None and now_s >= seen.expires_s:
        return seen, Stale(
            Staleness.EXPIRED,
            said(
                t"The list of releases expired on {day_of(seen.expires_s)}, so updates may be"
                t" missing. If today is not {day_of(now_s)}, correct this node's clock."
            ),
        )
    return seen, None


def _confirm(seen: Seen, now_s: int | None) -> Seen:
    if now_s is None or seen.signed_s > now_s + DAY_SECONDS:
        return seen
    return seen._replace(confirmed=(seen.signed_s, seen.expires_s, seen.version))


def _was_misdated(seen: Seen, feed: Feed, now_s: int | None) -> bool:
    """Return whether only the remembered list is from the future. If both are, it is more likely
    that this node's clock is behind."""
    return now_s is not None and feed.signed_s <= now_s + DAY_SECONDS < seen.signed_s


def _dated(signed_s: int, expires_s: int, version: str) -> tuple[int, int, str]:
    version_key(version)
    return int(signed_s), int(expires_s), version


def load_seen(files: Files, directory: str) -> Seen:
    """Return what applies to this build. A file that can't be read must not stop updates, so it
    counts as none."""
    built_in = Keys(key.PUBLIC_KEY, key.SECOND_KEY)
    try:
        content = read_whole(files, f"{directory}/{FILE}", FEED_BYTES_MAX)
        if content is None:
            return Seen((built_in,))
        stored = json.loads(content)
        keys = tuple(map(keys_of, stored["keys"]))
        newest = _dated(stored["signed"], stored["expires"], stored["version"])
        seen = Seen(keys, *newest, _dated(*stored["confirmed"]))
        is_same_address = stored["url"] == key.RELEASE_URL
    except (ValueError, TypeError, KeyError, OSError, UpdateRefused) as error:
        log.warning("%s is damaged, and the next update check replaces it (%s)", FILE, error)
        return Seen((built_in,))
    if built_in not in keys:
        return Seen((built_in,))
    return seen if is_same_address else Seen(keys)


def save_seen(files: Files, directory: str, seen: Seen) -> None:
    """The file is durable on return. Raises OSError."""
    stored = {
        "url": key.RELEASE_URL,
        "keys": [each._asdict() for each in seen.keys],
        "signed": seen.signed_s,
        "expires": seen.expires_s,
        "version": seen.version,
        "confirmed": seen.confirmed,
    }
    replace_whole(files, directory, FILE, json.dumps(stored).encode())
