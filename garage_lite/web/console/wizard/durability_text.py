"""Describes which failures a layout survives, for users who do not know about quorums. This module
does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from garage_lite.core.quorum import Consistency, quorums


class DurabilityText(NamedTuple):
    """A translation key and the values of its placeholders."""

    key: str
    values: Mapping[str, object]


def describe_durability(
    copies: int, zones: int, mode: Consistency = Consistency.CONSISTENT
) -> DurabilityText:
    """Describe the durability of `copies` replicas that are spread over `zones` zones."""
    if copies <= 1:
        return DurabilityText("copies.one", {})
    if zones <= 1:
        return DurabilityText("copies.one_place", {"copies": copies})
    # Assume that the zone with the most replicas is the one that fails.
    zones_used = min(copies, zones)
    largest_zone = -(-copies // zones_used)
    needed = quorums(copies, mode)
    values = {"copies": copies, "places": zones_used}
    if copies - largest_zone >= needed.write:
        return DurabilityText("copies.all_go_on", values)
    if copies - largest_zone >= needed.read:
        return DurabilityText("copies.reads_go_on", values)
    return DurabilityText("copies.nothing_lost", values)
