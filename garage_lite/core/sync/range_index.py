"""The digests of the key ranges into which a node divides each shard. Pure.

A row is a boundary at `bits` if that many of the low bits of its hash are zero. A range ends with a
boundary, so it has about 2**bits rows. Replicas with the same rows thus choose the same ranges
without agreeing on them, and a range at more bits is a union of ranges at fewer. The digest of a
range is the XOR of the hashes of its rows.

A digest is always exact, but a boundary may be missing for a while: the range in which a new one is
written must be read before it can be split. A hash is an integer here, and 0 means no row.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from functools import reduce
from operator import xor
from typing import Final

from garage_lite.core.limits import RANGE_DIGESTS_BYTES

START: Final = b""
END: Final = b"\xff"
"""Positions before and after all rows of every shard."""
BITS_MIN: Final = 6
"""Smaller ranges would cost more to split than they save when replicas are compared."""
NO_BOUNDARY: Final = 1
"""Stands for the hash at the end of a range that does not end with a boundary."""
_RANGE_BYTES: Final = 80
"""Memory for one range, apart from the bytes of its last key."""


def is_boundary(hashed: int, bits: int) -> bool:
    return hashed != 0 and not hashed & ((1 << bits) - 1)


class RangeIndex:
    """The ranges of one shard. Each has the keys after the previous one's end, up to its own."""

    __slots__ = ("_counts", "_digests", "_ends", "_hashes", "size", "unsplit")

    def __init__(self) -> None:
        self._ends = [END]
        self._hashes = array("Q", [NO_BOUNDARY])
        self._digests = array("Q", [0])
        self._counts = array("i", [0])
        self.unsplit: dict[bytes, int] = {}
        """The keys and hashes of the boundaries at which no range ends yet."""
        self.size = 0
        """Estimated memory, in bytes."""

    @property
    def rows(self) -> int:
        return sum(self._counts)

    # --- changes

    def append(self, key: bytes, hashed: int, bits: int) -> None:
        """Add a row whose key is greater than that of every row so far."""
        self._digests[-1] ^= hashed
        self._counts[-1] += 1
        if is_boundary(hashed, bits):
            self._split(len(self._ends) - 1, key, hashed, self._digests[-1], self._counts[-1])

    def change(self, key: bytes, old: int, new: int, bits: int) -> None:
        """Apply the change of a row's hash."""
        at = bisect_left(self._ends, key)
        self._digests[at] ^= old ^ new
        self._counts[at] += bool(new) - bool(old)
        if key in self.unsplit:
            self._remove_unsplit(key)
        if self._ends[at] == key:
            if is_boundary(new, bits):
                self._hashes[at] = new
            else:
                self._join(at)
        elif is_boundary(new, bits):
            self.unsplit[key] = new
            self.size += _RANGE_BYTES + len(key)

    def next_split(self) -> tuple[bytes, bytes]:
        """Return the range (after, up to] to read for `split`. `unsplit` must not be empty."""
        key = min(self.unsplit)
        at = bisect_left(self._ends, key)
        return self._ends[at - 1] if at else START, key

    def split(self, end: bytes, hashes: list[int]) -> None:
        """End a range at `end`, given the hashes of the rows from the start of `next_split` to it.

        `end` may lie before the boundary, so that a long range can be read in several steps.
        """
        at = bisect_left(self._ends, end)
        hashed = self._remove_unsplit(end) if end in self.unsplit else NO_BOUNDARY
        self._split(at, end, hashed, reduce(xor, hashes, 0), len(hashes))
        if at and self._hashes[at - 1] == NO_BOUNDARY:
            self._join(at - 1)

    def coarsen(self, bits: int) -> None:
        """Join the ranges that do not end with a boundary at `bits` to their successors."""
        for at in reversed(range(len(self._ends) - 1)):
            if not is_boundary(self._hashes[at], bits):
                self._join(at)
        for key in [key for key, hashed in self.unsplit.items() if not is_boundary(hashed, bits)]:
            self._remove_unsplit(key)

    def _split(self, at: int, end: bytes, hashed: int, digest: int, count: int) -> None:
        self._digests[at] ^= digest
        self._counts[at] -= count
        self._ends.insert(at, end)
        self._hashes.insert(at, hashed)
        self._digests.insert(at, digest)
        self._counts.insert(at, count)
        self.size += _RANGE_BYTES + len(end)

    def _join(self, at: int) -> None:
        self.size -= _RANGE_BYTES + len(self._ends.pop(at))
        del self._hashes[at]
        digest, count = self._digests.pop(at), self._counts.pop(at)
        self._digests[at] ^= digest
        self._counts[at] += count

    def _remove_unsplit(self, key: bytes) -> int:
        self.size -= _RANGE_BYTES + len(key)
        return self.unsplit.pop(key)

    # --- queries

    def end_after(self, key: bytes) -> bytes:
        """Return the first end of a range after `key`, which must be less than END."""
        return self._ends[bisect_right(self._ends, key)]

    def ranges(self, after: bytes, up_to: bytes) -> Iterator[tuple[bytes, int, int, int]]:
        """Yield the last key, its hash, the digest and the row count of each whole range in (after,
        up_to]. There are none unless a range starts at `after`."""
        span = self._span(after, up_to)
        columns = self._ends[span], self._hashes[span], self._digests[span], self._counts[span]
        return zip(*columns, strict=True)

    def digest(self, after: bytes, up_to: bytes) -> int | None:
        """Return the digest of (after, up_to], or None unless that consists of whole ranges."""
        span = self._span(after, up_to)
        if span.start >= span.stop or self._ends[span.stop - 1] != up_to:
            return None
        return reduce(xor, self._digests[span])

    def _span(self, after: bytes, up_to: bytes) -> slice:
        first = bisect_right(self._ends, after)
        if after != (self._ends[first - 1] if first else START):
            return slice(0, 0)
        return slice(first, bisect_right(self._ends, up_to))


class RangeIndexes:
    """The indexes of all shards. Their ranges double whenever they exceed RANGE_DIGESTS_BYTES."""

    def __init__(self) -> None:
        self.bits = BITS_MIN
        self.size = 0
        self._indexes: dict[tuple[int, int], RangeIndex] = {}

    def of(self, shard: tuple[int, int]) -> RangeIndex:
        """Return the shard's index, which is empty at first."""
        index = self._indexes.get(shard)
        if index is None:
            index = self._indexes[shard] = RangeIndex()
        return index

    def append(self, shard: tuple[int, int], rows: Iterable[tuple[bytes, int]]) -> None:
        index, bits = self.of(shard), self.bits
        before = index.size
        for key, hashed in rows:
            index.append(key, hashed, bits)
        self._resize(index.size - before)

    def change(self, shard: tuple[int, int], key: bytes, old: int, new: int) -> bool:
        """Apply the change of a row's hash. Return whether the shard has a range to split."""
        index = self.of(shard)
        before = index.size
        index.change(key, old, new, self.bits)
        if index.size != before:
            self._resize(index.size - before)
        return bool(index.unsplit)

    def split(self, shard: tuple[int, int], end: bytes, hashes: list[int]) -> None:
        index = self.of(shard)
        before = index.size
        index.split(end, hashes)
        self._resize(index.size - before)

    def forget(self, shard: tuple[int, int]) -> None:
        if shard in self._indexes:
            self.size -= self._indexes.pop(shard).size

    def _resize(self, added: int) -> None:
        self.size += added
        while self.size > RANGE_DIGESTS_BYTES:
            self.bits += 1
            for index in self._indexes.values():
                index.coarsen(self.bits)
            self.size = sum(index.size for index in self._indexes.values())
