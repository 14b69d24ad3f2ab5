"""Accumulates a write and its derived changes into one WAL record. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import add
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS
from garage_lite.core.model import rowkeys
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import VersionKind
from garage_lite.core.model.rowkeys import CascadeKind, Table
from garage_lite.core.table.schema import View

CASCADE_DELAY_MS: Final = BLOCK_DELETE_DELAY_MS // 2
"""How long the data of a removed version is kept for readers on other nodes. Readers on this node
hold a lease instead."""
FENCE_DELAY_MS: Final = 30_000
"""How long the node that set a fence has to complete the removal."""
TOMBSTONE_DELAY_MS: Final = 25 * 3_600_000
"""How long a tombstone is kept: a day plus more than the lifetime of any message. After that, no
replica can resurrect an older row."""
UNQUEUED: Final = rowkeys.local_row(Table.NODE, b"unqueued tombstones/")
"""The start of the rows that each name a key prefix under which tombstones are missing from the
queue. The value is the time of the newest one, in milliseconds."""
_WITH_LONG_KEYS: Final = frozenset({Table.OBJECT, Table.UPLOAD, Table.K2V_ITEM})


@dataclass(slots=True)
class WriteBatch:
    """A WAL record under construction. Reads see its rows on top of the view."""

    view: View
    now_ms: int
    single_node: bool
    rows: dict[bytes, bytes | None] = field(default_factory=dict)
    counters: dict[BucketId, Counters] = field(default_factory=dict)
    by_prefix: dict[bytes, list[bytes]] = field(default_factory=dict)
    """The keys in `rows` that the changes named directly, by bloom prefix."""
    checked_blocks: set[bytes] = field(default_factory=set)
    """The key prefixes of the block references that a trigger has read. There may be thousands."""
    aborted: tuple[bytes, ...] = ()
    """The keys of the object rows that a trigger has aborted."""
    is_low: bool = False
    """Whether the disk has so little room that a deletion must not need more than it frees."""

    def put(self, key: bytes, value: bytes | None, suffix: int) -> None:
        """Set a row and index it in `by_prefix`. `suffix` is its table's `suffix_bytes`."""
        if suffix:
            self.by_prefix.setdefault(key[:-suffix], []).append(key)
        self.rows[key] = value

    def get(self, key: bytes) -> bytes | None:
        return self.rows[key] if key in self.rows else self.view.get(key)

    def siblings(
        self, prefix: bytes, before: Sequence[tuple[bytes, bytes]]
    ) -> list[tuple[bytes, bytes]]:
        """Return the rows under a bloom prefix as they will be after this batch, in ascending
        order.

        `before` holds those rows as they are now.
        """
        rows = dict(before)
        for key in self.by_prefix.get(prefix, ()):
            value = self.rows[key]
            if value is None:
                rows.pop(key, None)
            else:
                rows[key] = value
        return sorted(rows.items())

    def count(self, bucket: BucketId, change: Counters) -> None:
        before = self.counters.get(bucket)
        if before is not None:
            change = Counters(*map(add, before, change, strict=True))
        self.counters[bucket] = change

    def cascade(self, bucket: BucketId, removed: bytes, kind: bytes, cause: bytes) -> None:
        """Queue a cascade. `cause` is the key of the row whose deletion or state triggers it."""
        if self.single_node and kind == CascadeKind.FENCE:
            return
        due_us = 0
        if not self.single_node:
            data = kind in (CascadeKind.DATA, CascadeKind.PARTS)
            read = CASCADE_DELAY_MS if data and rowkeys.table_of(cause) == Table.OBJECT else 0
            fence = FENCE_DELAY_MS if kind == CascadeKind.FENCE else 0
            due_us = (self.now_ms + read + fence) * 1000
        self.rows[rowkeys.cascade_row(bucket, removed, kind, due_us)] = cause

    def drop_data(self, bucket: BucketId, kind: VersionKind, key: bytes) -> None:
        """Delete the data of the version in row `key`."""
        version = rowkeys.timestamp_of(key).id
        if kind is VersionKind.INLINE:
            self.rows[rowkeys.inline_row(bucket, version)] = None
        elif kind is VersionKind.BLOCKS:
            self.cascade(bucket, version, CascadeKind.DATA, key)
        elif kind is VersionKind.MULTIPART:
            self.cascade(bucket, version, CascadeKind.PARTS, key)

    def drop_or_queue_tombstone(self, key: bytes) -> None:
        """Queue a tombstone for garbage collection.

        A single node deletes the row at once, because no other replica could resurrect it.
        """
        if self.single_node:
            self.rows[key] = None
        else:
            self.queue_tombstone(key)

    def queue_tombstone(self, key: bytes) -> None:
        """Queue a tombstone. An entry repeats its key, so a full disk only notes the bucket."""
        if self.is_low and rowkeys.table_of(key) in _WITH_LONG_KEYS:
            self.rows[UNQUEUED + rowkeys.bucket_prefix_of(key)] = self.now_ms.to_bytes(8, "big")
            return
        due_us = (self.now_ms + TOMBSTONE_DELAY_MS) * 1000
        self.rows[rowkeys.local_row(Table.TOMBSTONE, due_us.to_bytes(8, "big") + key)] = b"\x01"
