"""Decides which versions of a key an import copies. Pure.

A new version always becomes the newest of its key. Versions are therefore copied oldest first, and
a missing old version means that those after it are copied again, above it.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Container, Iterable
from typing import Final, NamedTuple

from garage_lite.core.limits import PART_NUMBER_MAX
from garage_lite.services.transfer.engine.interfaces import Entry, History

VERSIONS_PER_KEY_MAX: Final = 10_000
"""A key's history is held in memory. Listings cut it off after one more than this."""
_ETAG: Final = re.compile(r"([0-9a-f]{32})(?:-([1-9][0-9]{0,4}))?", re.IGNORECASE)


class Pair(NamedTuple):
    """A version of the source, and its copy here."""

    wanted: Entry
    here: Entry


class Plan(NamedTuple):
    present: list[Pair]
    """The source's versions that are already in place."""
    missing: list[Entry]
    """The source's versions to copy, oldest first."""
    misplaced: list[Entry]
    """Versions here that are duplicates once the missing ones have been copied."""


def parse_etag(etag: str) -> tuple[bytes, int] | None:
    """Return the digest and the number of parts, or None if this cluster cannot store the ETag."""
    match = _ETAG.fullmatch(etag)
    if match is None or int(match[2] or 0) > PART_NUMBER_MAX:
        return None
    return bytes.fromhex(match[1]), int(match[2] or 0)


def has_same_content(wanted: Entry, found: Entry) -> bool:
    if wanted.is_marker or found.is_marker:
        return wanted.is_marker and found.is_marker
    return wanted.size == found.size and wanted.etag.lower() == found.etag


def is_copy_of(wanted: Entry, found: Entry) -> bool:
    """Return whether `found` is what an import of `wanted` stores.

    A copy keeps its version's time, which tells versions with equal content apart. Either of the
    two may have been rounded down to seconds, because a HEAD response has no finer times.
    """
    earlier, later = sorted((wanted.mtime_ms, found.mtime_ms))
    has_same_time = earlier in (later, later - later % 1000)
    if not has_same_time or wanted.is_marker != found.is_marker:
        return False
    if has_same_content(wanted, found):
        return True
    # A copy gets a new ETag if the source's can't be stored, so only the size is left to compare.
    return wanted.size == found.size and parse_etag(wanted.etag) is None


def plan_for(wanted: History, found: History, lost: Container[Entry] = ()) -> Plan:
    """Return how to give a key the source's versions in order, with the same one current.

    `wanted` are the source's versions, at least one, and `found` those here. Both are newest first.
    A version here that is in `lost` can't be read, so it does not count as a copy.
    """

    def is_readable_copy(entry: Entry, here: Entry) -> bool:
        return is_copy_of(entry, here) and here not in lost

    # Go through both histories from their oldest versions, and pair those that are in order.
    missing = deque(reversed(wanted))
    present: list[Pair] = []
    unpaired: list[Entry] = []
    for here in reversed(found):
        if missing and is_readable_copy(missing[0], here):
            present.append(Pair(missing.popleft(), here))
        else:
            unpaired.append(here)

    # Even if all versions are here, the source's newest one must also be the current one.
    if not missing:
        newest = present.pop()
        current = found[0]
        if is_readable_copy(newest.wanted, current):
            present.append(Pair(newest.wanted, current))
        else:  # The source has permanently deleted a newer version, or this side has added one.
            missing.append(newest.wanted)
            unpaired.append(newest.here)
    return Plan(present, list(missing), misplaced=_copies_among(unpaired, missing))


def _copies_among(candidates: list[Entry], originals: Iterable[Entry]) -> list[Entry]:
    """Return the candidates that are a copy of one of the originals."""
    # A copy has the same second as its original, so long histories need not compare every pair.
    by_second: dict[int, list[Entry]] = {}
    for entry in originals:
        by_second.setdefault(entry.mtime_ms // 1000, []).append(entry)
    return [
        here
        for here in candidates
        if any(is_copy_of(entry, here) for entry in by_second.get(here.mtime_ms // 1000, ()))
    ]
