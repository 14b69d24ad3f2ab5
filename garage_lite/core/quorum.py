"""Quorum sizes, and the test of whether a set of responses forms a quorum.

In `consistent` mode R + W > rf, so a read sees every acknowledged write. The sizes are Garage's
(read/write): 1/1 for rf 1, 1/2 for rf 2, 2/2 for rf 3, 2/3 for rf 4 and 3/3 for rf 5. The
`degraded` mode lowers the read quorum to one, and `dangerous` also lowers the write quorum to one.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from functools import cache


class Consistency(Enum):
    CONSISTENT = "consistent"
    DEGRADED = "degraded"
    DANGEROUS = "dangerous"


@dataclass(frozen=True, slots=True)
class Quorums:
    """The number of replicas, out of `replicas`, that must respond to a read and to a write."""

    replicas: int
    read: int
    write: int


@cache
def quorums(replication_factor: int, mode: Consistency) -> Quorums:
    read = (replication_factor + 1) // 2
    write = replication_factor + 1 - read
    if mode is not Consistency.CONSISTENT:
        read = 1
    if mode is Consistency.DANGEROUS:
        write = 1
    return Quorums(replication_factor, read, write)


class QuorumResult(Enum):
    WAIT = "wait"
    DONE = "done"
    IMPOSSIBLE = "impossible"


def quorum_result(needed: int, contacted: int, succeeded: int, failed: int) -> QuorumResult:
    """Return whether a quorum of `needed` out of `contacted` is reached, pending or impossible."""
    if succeeded >= needed:
        return QuorumResult.DONE
    if contacted - failed < needed:
        return QuorumResult.IMPOSSIBLE
    return QuorumResult.WAIT
