"""Decides which versions of a key an import copies. Pure.

A new version always becomes the newest of its key. Versions are therefore copied oldest first, and
a missing old version means that those after it are copied again, above it.
"""

from __future__ import annotations

import re
from collections.abc import Container
from typing import Final, NamedTuple

from garage_lite.core.limits import PART_NUMBER_MAX
from garage_lite.services.transfer.engine.interfaces import Entry, History

VERSIONS_PER_KEY_MAX: Final = 10_000
"""A key's history is held in memory. Listings cut it off after one more than this."""
_ETAG: Final = re.compile(r"([0-9a-f]{32})(?:-([1-9][0-9]{0,4}))?", re.IGNORECASE)


class Plan(NamedTuple):
    present: list[tuple[Entry, Entry]]
    """The source's versions that are already in place, each with its counterpart here."""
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

    A time may have been rounded down to seconds, because a HEAD response has no finer ones.
    """
    earlier, later = sorted((wanted.mtime_ms, found.mtime_ms))
    if earlier not in (later, later - later % 1000) or wanted.is_marker != found.is_marker:
        return False
    if has_same_content(wanted, found):
        return True
    return wanted.size == found.size and parse_etag(wanted.etag) is None


def plan_for(wanted: History, found: History, lost: Container[Entry] = ()) -> Plan:
    """Return how to give a key the source's versions in order, with the same one current.

    The versions here that are in `lost` can't be read, so they are replaced.
    """
    oldest_first = list(reversed(wanted))
    present: list[tuple[Entry, Entry]] = []
    others: list[Entry] = []
    for here in reversed(found):
        is_next = len(present) < len(wanted) and is_copy_of(oldest_first[len(present)], here)
        if is_next and here not in lost:
            present.append((oldest_first[len(present)], here))
        else:
            others.append(here)
    if len(present) == len(wanted) and present[-1][1] is not found[0]:
        newest, here = present.pop()
        if is_copy_of(newest, found[0]) and found[0] not in lost:
            present.append((newest, found[0]))
        else:  # The source has permanently deleted a newer version, or this side has added one.
            others.append(here)
    missing = oldest_first[len(present) :]
    by_second: dict[int, list[Entry]] = {}
    for entry in missing:
        by_second.setdefault(entry.mtime_ms // 1000, []).append(entry)
    misplaced = [
        here
        for here in others
        if any(is_copy_of(entry, here) for entry in by_second.get(here.mtime_ms // 1000, ()))
    ]
    return Plan(present, missing, misplaced)
