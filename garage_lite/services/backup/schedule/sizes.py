"""Estimates how much space a backup needs, from the counters of the buckets.

A friend's box needs the most. Besides the files and their history, it keeps for 30 days each pack
that pruning has replaced, and a pack is replaced while most of it is still in use.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.store.buckets import Buckets

DAILY_CHANGE: Final = 0.005
"""The share of the data that is assumed to be replaced or deleted each day."""
REPLACED_DAYS: Final = 90
"""What a host keeps of replaced packs, in days of changes."""
_PERIOD_DAYS: Final = (1, 7, 30)


def history_days(retention: Iterable[int], interval_s: int) -> float:
    """Return how far back the generations of a policy reach."""
    last, *counts = retention
    interval = interval_s / 86_400
    periods = zip(counts, _PERIOD_DAYS, strict=True)
    return max(last * interval, *(count * max(days, interval) for count, days in periods))


def space_factor(retention: Iterable[int], interval_s: int, change: float = DAILY_CHANGE) -> float:
    """Return the space to ask a friend for, as a multiple of the data's size."""
    return round(1 + change * (history_days(retention, interval_s) + REPLACED_DAYS), 1)


async def bucket_sizes(buckets: Buckets, ids: Iterable[bytes]) -> dict[bytes, int]:
    """Return the size of each bucket's versions and open uploads. Raises QuorumNotReached."""
    found = await buckets.counters_of([BucketId(each) for each in ids])
    return {bucket: each.total_bytes + each.part_bytes for bucket, each in found.items()}
