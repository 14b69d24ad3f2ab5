"""Decides which SSTables hold enough dead rows to be worth rewriting.

A row is dead if a newer row replaces it, if a range drop hides it, or if it is a deletion of a key
that no older SSTable has. Size-tiered compaction removes dead rows only when further writes fill a
tier, so a store that is emptied would keep its size.

The thresholds bound write amplification. To free one byte, an automatic rewrite copies at most one
byte on a busy store, three on an idle one, and fifteen on a nearly full disk. Each row counts as
ROW_COST_BYTES more than its size if that gives the larger share. A rewrite needs room for the live
part of one SSTable.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

ROW_COST_BYTES: Final = 256
"""The size that a row's own cost is equivalent to. Scans pay for each dead row, however small."""
_BUSY_FACTOR: Final = 64
"""How many times more dead bytes a busy store needs. Its flushes lead to merges anyway."""
_SMALL_ROWS_MAX: Final = 20_000
"""An SSTable up to this size is part of every estimate. A few large values may fill most of it."""


class Urgency(Enum):
    """The store's situation. The value is the dead share at which an SSTable is rewritten."""

    BUSY = 1 / 2
    IDLE = 1 / 4
    LOW_SPACE = 1 / 16


@dataclass(frozen=True, slots=True)
class DeadEstimate:
    """The size of an SSTable and, estimated from a sample, the part of it that is dead."""

    size: int
    rows: int
    dead_bytes: int
    dead_rows: int

    @property
    def live_bytes(self) -> int:
        return self.size - self.dead_bytes

    @property
    def dead_cost(self) -> int:
        return self.dead_bytes + ROW_COST_BYTES * self.dead_rows

    @property
    def dead_share(self) -> float:
        cost = self.size + ROW_COST_BYTES * self.rows
        return max(self.dead_bytes / self.size, self.dead_cost / cost)

    @property
    def valid_for_writes(self) -> int:
        """How many rows may be written before the SSTable needs another estimate.

        Each of them makes at most one of its rows dead.
        """
        room = Urgency.IDLE.value - self.dead_share
        if room <= 0 or self.rows <= _SMALL_ROWS_MAX:
            return 0
        return int(self.rows * max(room, Urgency.LOW_SPACE.value))


def choose_rewrites(
    estimates: Mapping[int, DeadEstimate], urgency: Urgency, dead_bytes_min: int
) -> list[int]:
    """Return the numbers of the SSTables to rewrite, in the order of `estimates`.

    Return none unless their dead rows cost `dead_bytes_min` together, because rewriting also forces
    a flush.
    """
    chosen = [number for number, one in estimates.items() if one.dead_share >= urgency.value]
    least = dead_bytes_min * (_BUSY_FACTOR if urgency is Urgency.BUSY else 1)
    return chosen if sum([estimates[number].dead_cost for number in chosen]) >= least else []
