"""Decides which generations of a backup to keep. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Final, NamedTuple

lazy from garage_lite.web.admin.api.backup import BackupRetention

COUNT_MAX: Final = 400
"""The greatest value of each of a policy's numbers."""
_EPOCH: Final = datetime.date(1970, 1, 1)
_DAYS_MAX: Final = (datetime.date.max - _EPOCH).days


class Retention(NamedTuple):
    """Keep the `last` newest generations, and the newest one of each of the last so many days,
    weeks and months (in UTC) that have one."""

    last: int = 3
    daily: int = 7
    weekly: int = 4
    monthly: int = 12

    @property
    def is_valid(self) -> bool:
        return all(type(n) is int and 0 <= n <= COUNT_MAX for n in self) and self.last >= 1


ONLY_THE_LAST: Final = Retention(1, 0, 0, 0)
"""The policy of a folder of format 1, which has no history."""


class Candidate(NamedTuple):
    made_ms: int
    is_complete: bool


def kept(candidates: Sequence[Candidate], policy: Retention) -> list[int]:
    """Return the positions of the generations to keep, given all of them, newest first.

    The policy is applied twice: to the complete generations alone, so that incomplete ones never
    displace them, and to all generations, so that history goes on while runs are incomplete. An
    incomplete generation therefore expires when a complete one in its place would. The order is
    that in which the generations were made, so a wrong clock can't make an older one the newest.
    """
    times = {at: each.made_ms for at, each in enumerate(candidates)}
    complete = {at: made_ms for at, made_ms in times.items() if candidates[at].is_complete}
    return sorted(_chosen(times, policy) | _chosen(complete, policy))


def _chosen(times: Mapping[int, int], policy: Retention) -> set[int]:
    """`times` has the time of each generation by its position, newest first."""
    keep = set(list(times)[: policy.last])
    periods: list[tuple[int, Callable[[datetime.date], Hashable]]] = [
        (policy.daily, lambda day: day),
        (policy.weekly, lambda day: day.isocalendar()[:2]),
        (policy.monthly, lambda day: (day.year, day.month)),
    ]
    for count, period_of in periods:
        newest: dict[Hashable, int] = {}
        for at, made_ms in times.items():
            days = min(max(made_ms // 86_400_000, 0), _DAYS_MAX)
            newest.setdefault(period_of(_EPOCH + datetime.timedelta(days)), at)
        keep.update(list(newest.values())[:count])
    return keep


def retention_json(counts: Sequence[int]) -> BackupRetention:
    last, daily, weekly, monthly = counts
    return {"last": last, "daily": daily, "weekly": weekly, "monthly": monthly}
