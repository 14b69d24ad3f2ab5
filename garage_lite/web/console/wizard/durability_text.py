"""Describes which failures a layout survives, for users who do not know about quorums. This module
does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from garage_lite.core.quorum import Consistency, quorums


class Words(NamedTuple):
    """A translation key and the values of its placeholders."""

    key: str
    values: Mapping[str, object]


def copies_in_words(copies: int, zones: int, mode: Consistency = Consistency.CONSISTENT) -> Words:
    """Describe the durability of `copies` replicas that are spread over `zones` zones."""
    if copies <= 1:
        return Words("copies.one", {})
    if zones <= 1:
        return Words("copies.one_place", {"copies": copies})
    # Assume that the zone with the most replicas is the one that fails.
    apart = min(copies, zones)
    in_one = -(-copies // apart)
    needed = quorums(copies, mode)
    values = {"copies": copies, "places": apart}
    if copies - in_one >= needed.write:
        return Words("copies.all_go_on", values)
    if copies - in_one >= needed.read:
        return Words("copies.reads_go_on", values)
    return Words("copies.nothing_lost", values)
