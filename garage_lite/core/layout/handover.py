"""Decides which nodes must hand rows over before a layout version retires. Pure.

Tombstones are collected without a node as soon as no active version gives it the partition. From
then on its rows could revive or delete objects, so it hands them over before that, or never.

A node that was offline then is *outdated*. It does not adopt the new layout, and serves and changes
nothing unless it is part of a majority (groups.py). membership.py has the ways out.

    record = [1, version, is outdated]
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final, NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.version import LayoutVersion

TAG: Final = 1


class HandoverRecord(NamedTuple):
    """What a node knows of its own handovers. Unlike its trackers, no other node can raise it."""

    version: int = 0
    """The newest layout version to whose replicas it has pushed all its rows."""
    is_outdated: bool = False
    """Whether other nodes of its layout have gone on without its handover."""

    def encode(self) -> bytes:
        return encode(TAG, self)

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> HandoverRecord:
        return cls(*decode(data, TAG)[:2])


def handovers(versions: Iterable[LayoutVersion]) -> Iterator[tuple[NodeId, int]]:
    """Yield each node that loses a partition, with the number of the version that takes it away."""
    for old, new in pairwise(versions):
        leaving: set[NodeId] = set()
        old_names, new_names = old.storage_nodes, new.storage_nodes
        for before, after in ((old.metadata, new.metadata), (old.data, new.data)):
            if before is not None and after is not None:
                for was, now in set(zip(before.replicas, after.replicas, strict=True)):
                    leaving |= {old_names[i] for i in was} - {new_names[i] for i in now}
        yield from ((node, new.number) for node in sorted(leaving))
