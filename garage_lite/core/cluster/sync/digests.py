"""The digests of this node's rows, computed on first request and then kept up to date.

A single node never computes one. A digest is computed in small batches, and writes continue in
between. The metadata store reports each write as it becomes visible, so that it counts exactly
once. Writes also do the reading that splits key ranges, about one row for each row written, so an
idle node reads nothing. This module must not know about peers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from operator import eq
from typing import Final, NamedTuple

from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import DamagedRow, DiskNotResponding, StorageFailed
from garage_lite.core.sync.digest import (
    DigestCache,
    Shard,
    ShardDigest,
    row_hash,
    shard_of,
    slot_of,
)
lazy from garage_lite.core.sync.range_index import RangeIndex

ROWS_PER_YIELD: Final = 256
"""Number of rows hashed before yielding to the event loop: about 2 ms on a small board."""
PAGE_BYTES: Final = 128 * 1024
"""Size limit for the keys and hashes in one response."""
PAGE_ROWS: Final = 20_000
"""Maximum rows scanned for one response: a second on a small board, well within the RPC
deadline."""
_HASHED_BYTES: Final = 16
_COMPUTED_AT_ONCE: Final = 2


class Hashes(NamedTuple):
    """The hashes of the rows in some slots, by key."""

    by_key: dict[bytes, bytes]
    covered_to: bytes | None
    """The hashes are complete up to this key. None means up to the end of the requested range."""


class RowDigests:
    """Computes and maintains shard digests. It watches the store once the first one is
    requested."""

    def __init__(self, store: MetadataStore) -> None:
        self._store = store
        self._digests = DigestCache()
        self._computing: dict[Shard, asyncio.Future[ShardDigest]] = {}
        self._compute_permits = asyncio.Semaphore(_COMPUTED_AT_ONCE)

    def known(self, shard: Shard) -> ShardDigest | None:
        """Return the shard's digest, or None if it has not been computed."""
        return self._digests.get(shard)

    def without_reading(self, shard: Shard) -> ShardDigest | None:
        """Return the shard's digest if that requires no reads, and otherwise None."""
        digest = self._digests.get(shard)
        if digest is None and shard not in self._computing and self._is_empty(shard):
            self._store.observer = self
            digest = self._digests.set_empty(shard)
        return digest

    def _is_empty(self, shard: Shard) -> bool:
        """Return whether the shard is known to be empty, as most shards of a new node are."""
        return all(self._store.is_surely_empty(start, end) for start, end in shard.ranges())

    async def of(self, shard: Shard) -> ShardDigest:
        """Return the digest of the shard's rows as readers see them.

        Raises DamagedRow or StorageFailed.
        """
        digest = self.without_reading(shard)
        if digest is not None:
            return digest
        if shard not in self._computing:
            task = asyncio.create_task(self._compute(shard))
            self._computing[shard] = task
            task.add_done_callback(lambda _: self._computing.pop(shard))
        return await asyncio.shield(self._computing[shard])

    async def _compute(self, shard: Shard) -> ShardDigest:
        async with self._compute_permits:
            self._store.observer = self
            while True:
                self._digests.begin(shard)
                if await self._read(shard):
                    return self._digests.finish(shard)

    async def _read(self, shard: Shard) -> bool:
        """Hash the shard's rows. Return False if a bulk deletion requires starting over."""
        for start, end in shard.ranges():
            after = start
            while after < end:
                rows, covered_to = await read_off_loop(self._read_batch, after, end)
                if not self._digests.is_computing(shard):
                    return False
                self._digests.add_rows(shard, rows, end if covered_to is None else covered_to)
                after = end if covered_to is None else covered_to + b"\x00"
                if rows:
                    await asyncio.sleep(0)
        return self._digests.is_computing(shard)

    def _read_batch(
        self, start: bytes, end: bytes
    ) -> tuple[list[tuple[bytes, bytes]], bytes | None]:
        """Return a batch of current rows and the last key that it covers, or None at the end."""
        rows: list[tuple[bytes, bytes]] = []
        for keys, values in self._store.scan(start, end):
            rows += zip(keys, values, strict=True)
            if len(rows) >= ROWS_PER_YIELD:
                return rows, rows[-1][0]
        return rows, None

    async def hashes(
        self, shard: Shard, slots: Collection[int], after: bytes, up_to: bytes | None
    ) -> Hashes:
        """Return the first page of hashes of the rows in `slots` with `after` < key <= `up_to`.

        `up_to` is None for no upper bound. Raises DamagedRow or StorageFailed.
        """
        found: dict[bytes, bytes] = {}
        size = seen = 0
        for start, end in shard.ranges():
            at = max(start, after + b"\x00")
            last = end if up_to is None else min(end, up_to + b"\x00")
            while at < last:
                rows, covered_to = await read_off_loop(self._read_batch, at, last)
                for key, value in rows:
                    if slot_of(key) in slots:
                        found[key] = row_hash(key, value)
                        size += len(key) + _HASHED_BYTES
                seen += len(rows)
                if covered_to is not None and (size >= PAGE_BYTES or seen >= PAGE_ROWS):
                    return Hashes(found, covered_to)
                at = last if covered_to is None else covered_to + b"\x00"
                await asyncio.sleep(0)
        return Hashes(found, None)

    def forget(self, matches: Callable[[Shard], bool]) -> None:
        """Stop maintaining the digests of shards that this node no longer stores."""
        self._digests.forget(matches)

    # --- key ranges

    @property
    def bits(self) -> int:
        """The indexed ranges have about 2**bits rows."""
        return self._digests.indexes.bits

    def index(self, shard: Shard) -> RangeIndex | None:
        """Return the shard's ranges, or None if its digest has not been computed. They are valid
        until the caller next yields to the event loop."""
        return None if self.known(shard) is None else self._digests.indexes.of(shard)

    def read(
        self, shard: Shard, after: bytes, up_to: bytes
    ) -> tuple[list[tuple[bytes, bytes]], bytes]:
        """Return the first rows with `after` < key <= `up_to`, and the key up to which they are
        complete. Raises DamagedRow or StorageFailed."""
        found: list[tuple[bytes, bytes]] = []
        for start, end in shard.ranges():
            start, end = max(start, after + b"\x00"), min(end, up_to + b"\x00")
            if start < end:
                rows, covered_to = self._read_batch(start, end)
                found += rows
                if covered_to is not None:
                    return found, covered_to
        return found, up_to

    async def split_ranges(self, shard: Shard) -> None:
        """Split the ranges that the last writes have left. Raises DamagedRow or StorageFailed."""
        rows = 0
        while shard in self._digests.unsplit and rows < PAGE_ROWS:
            rows += self._split_range(shard)
            await asyncio.sleep(0)

    def _split_range(self, shard: Shard) -> int:
        """Read one batch for the shard's next split, and return its number of rows."""
        indexes = self._digests.indexes
        index = indexes.of(shard)
        rows: list[tuple[bytes, bytes]] = []
        if index.unsplit:
            rows, end = self.read(shard, *index.next_split())
            indexes.split(shard, end, [int.from_bytes(row_hash(*row)) for row in rows])
        if not index.unsplit:
            del self._digests.unsplit[shard]
        return len(rows)

    def _split_some(self, rows: int) -> None:
        """Split ranges until about `rows` rows have been read."""
        while rows > 0 and self._digests.unsplit:
            shard = next(iter(self._digests.unsplit))
            try:
                rows -= max(1, self._split_range(shard))
            except DamagedRow:
                # The next comparison reads the shard again, and reports the error.
                self._digests.forget(partial(eq, shard))
            except DiskNotResponding, StorageFailed:
                return  # The digests stay exact. The next write or comparison tries again.

    # --- store watcher interface

    def written(
        self,
        rows: Mapping[bytes, bytes | None],
        drops: Iterable[tuple[bytes, bytes]],
        before: Callable[[bytes], bytes | None],
    ) -> None:
        # The store does not show these rows yet, so it still matches the digests.
        self._split_some(ROWS_PER_YIELD + 2 * len(rows))
        for dropped in drops:
            self._digests.forget(_touched_by(*dropped))
        for key, value in rows.items():
            if not self._digests.watches(key):
                continue
            try:
                self._digests.changed(key, before(key), value)
            except DamagedRow:
                self._digests.forget(partial(eq, shard_of(key)))


def _touched_by(start: bytes, end: bytes) -> Callable[[Shard], bool]:
    """Return a predicate for the shards that may have rows with start <= key < end."""
    if len(start) == len(end) == 2 and int.from_bytes(end) == int.from_bytes(start) + 1:
        # One partition of one table. Dropping a shard drops such a range for each of its tables.
        return partial(eq, shard_of(start))
    return lambda shard: any(low < end and start < high for low, high in shard.ranges())
