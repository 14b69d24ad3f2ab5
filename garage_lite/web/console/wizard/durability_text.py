"""What a layout survives, as a sentence for people who never heard of quorums. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from garage_lite.core.quorum import Consistency, quorums


class Words(NamedTuple):
    """A text's key, and what is filled in."""

    key: str
    values: Mapping[str, object]


def copies_in_words(copies: int, zones: int, mode: Consistency = Consistency.CONSISTENT) -> Words:
    """Of so many copies of everything, spread over as many zones as there are."""
    if copies <= 1:
        return Words("copies.one", {})
    if zones <= 1:
        return Words("copies.one_place", {"copies": copies})
    # The zone with most copies may be the one that is lost.
    apart = min(copies, zones)
    in_one = -(-copies // apart)
    needed = quorums(copies, mode)
    values = {"copies": copies, "places": apart}
    if copies - in_one >= needed.write:
        return Words("copies.all_go_on", values)
    if copies - in_one >= needed.read:
        return Words("copies.reads_go_on", values)
    return Words("copies.nothing_lost", values)
