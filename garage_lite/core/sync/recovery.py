"""Decides when a node that has lost rows may serve reads again. Pure.

A write is acknowledged once W of a shard's n replicas have it. A replica may have lost rows if its
store is new, restored from an older state or damaged. It has all acknowledged rows again after
merging those of n - W + 1 other replicas that lost nothing, because every write quorum intersects
that set. The recovery also ends when it has merged all other replicas that have not been given up,
since no further copy exists.

A store is *stale* if it was restored from an older state, or if its peers have records of a
tombstone collection that it missed (missed_collections.py). It may contain deleted rows for which
no tombstone remains. To keep them from spreading, a stale shard is hidden from all peers, and is
emptied as soon as enough other replicas are intact.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.ids import NodeId
from garage_lite.core.migrations.losses import recovery_progress
from garage_lite.core.migrations.messages import recognizable
from garage_lite.core.sync.digest import Shard
from garage_lite.core.table.specs import TableGroup
from garage_lite.core.text.message import restored

TAG = 1


class RecoverySources(NamedTuple):
    """The replicas to recover a shard from, and how many of them are needed."""

    others: frozenset[NodeId]
    needed: int


def recovered(
    wanted: RecoverySources, intact: Collection[NodeId], partial: Collection[NodeId]
) -> bool:
    """Return whether enough replicas have been merged.

    `intact` are the merged replicas that lost nothing; `partial` are those that may have lost rows.
    """
    merged = wanted.others & {*intact, *partial}
    return len(wanted.others & set(intact)) >= wanted.needed or merged == wanted.others


@dataclass(frozen=True, slots=True)
class RecoveryProgress:
    """The state of a recovery in progress, which persists across restarts."""

    reason: str
    stale: bool
    cleaned: frozenset[Shard] = frozenset()
    """Shards that no longer contain stale rows."""
    done: frozenset[Shard] = frozenset()
    """Shards that are fully recovered."""

    def hides(self, shard: Shard) -> bool:
        return self.stale and shard not in self.cleaned and shard not in self.done

    def encode(self) -> bytes:
        shards = [
            [[int(p.group), p.partition] for p in sorted(of)] for of in (self.cleaned, self.done)
        ]
        # 0.6.0 rejects a further field, so the reason's code is read but not written yet.
        return encode(TAG, [recognizable(self.reason), self.stale, *shards])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> RecoveryProgress:
        reason, stale, cleaned_shards, done_shards, code, *_ = recovery_progress(decode(data, TAG))
        cleaned, done = (
            frozenset(Shard(TableGroup(group), at) for group, at in shards)
            for shards in (cleaned_shards, done_shards)
        )
        return cls(restored(reason, code), stale, cleaned, done)


@dataclass(frozen=True, slots=True)
class Incarnation:
    """What a node remembers about a peer's store."""

    store: bytes
    """The store's random id. It is empty until the peer first reports it."""
    sequence: int
    """The sequence number of the store's newest durable record."""
    last_seen_ms: int
    """When the peer was last heard from."""
    missed_gc: bool = False
    """Whether tombstones were collected without the peer. Only records of 0.3.0 or older say so."""

    def is_continued_by(self, store: bytes, sequence: int) -> bool:
        """Return whether a store with this id and sequence can be a later state of the remembered
        one."""
        return not self.store or (self.store == store and self.sequence <= sequence)

    def encode(self) -> bytes:
        return encode(TAG, [self.store, self.sequence, self.last_seen_ms, self.missed_gc])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Incarnation:
        store, sequence, at_ms, missed = decode(data, TAG)
        return cls(store, sequence, at_ms, missed)
