"""Shard digests, which two replicas compare to find the rows in which they differ.

The digest of a shard has SLOTS slots of 64 bits. A row's key determines its slot, and a slot's
value is the XOR of the hashes of its rows. A change XORs out the row's old hash and XORs in the new
one. Changes can be applied in any order. Replicas with the same rows have the same digest. If a
small shard differs, they compare the keys and hashes of the rows in the slots that differ. A slot's
rows are spread over the whole shard, so a large shard is compared by key range (see ranges.py).

A digest covers only the rows that replicas must agree on. It excludes local rows, counters, and
inline data, which is always transferred with its version.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Sequence
from functools import cache, cached_property, lru_cache
from typing import Final, NamedTuple
from zlib import crc32

from blake3 import blake3

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import PARTITIONS
from garage_lite.core.model.rowkeys import TABLE_AND_PARTITION, partition_of_row, table_of
from garage_lite.core.table.schema import is_catalog
from garage_lite.core.table.specs import SPECS, SYNCED_TABLES, TableGroup
lazy from garage_lite.core.sync.range_index import RangeIndexes

SLOTS: Final = 64
DIGEST_BYTES: Final = 8 * SLOTS
SUMMARY_BYTES: Final = 16
HASH_BYTES: Final = 8


class Shard(NamedTuple):
    """One partition of one table group. CATALOG has only partition 0."""

    group: TableGroup
    partition: int

    def ranges(self) -> Sequence[tuple[bytes, bytes]]:
        """Return the shard's ranges of row keys in ascending order."""
        return _ranges(self)


SHARDS: Final = {
    group: tuple(Shard(group, partition) for partition in range(PARTITIONS)) for group in TableGroup
}
"""Shards by group and partition. Each sync round lists hundreds, which share these instances."""


@cache
def _ranges(shard: Shard) -> Sequence[tuple[bytes, bytes]]:
    at = shard.partition
    return tuple(
        (bytes((table, at)), ((table << 8) + at + 1).to_bytes(2, "big"))
        for table in SYNCED_TABLES[shard.group]
    )


def shard_of(key: bytes) -> Shard | None:
    """Return the shard whose digest covers the row, or None if no digest does."""
    return _shard_of_prefix(key[TABLE_AND_PARTITION])


@lru_cache(maxsize=512)
def _shard_of_prefix(key: bytes) -> Shard | None:
    if is_catalog(key):
        return Shard(TableGroup.CATALOG, 0)
    spec = SPECS.get(table_of(key))
    if spec is None or spec.group is None or not spec.synced:
        return None
    return Shard(spec.group, partition_of_row(key))


def slot_of(key: bytes) -> int:
    return crc32(key) % SLOTS


def row_hash(key: bytes, value: bytes) -> bytes:
    """Return the row's hash, HASH_BYTES long."""
    return blake3(len(key).to_bytes(2, "big") + key + value).digest(HASH_BYTES)


class ShardDigest:
    """The slot values of one shard."""

    __slots__ = ("_summary", "numbers")

    def __init__(self, encoded: bytes = bytes(DIGEST_BYTES)) -> None:
        """Decode a digest. Raises InvalidArgument if it has the wrong length."""
        if len(encoded) != DIGEST_BYTES:
            raise InvalidArgument("a digest has a wrong length")
        self.numbers = array("Q", encoded)
        self._summary: bytes | None = None
        """Cached until a row changes, because every peer requests it repeatedly."""

    def change(self, key: bytes, old: bytes | None, new: bytes | None) -> tuple[int, int]:
        """Apply the change of row `key` from `old` to `new`, and return both hashes.

        None means that the row is absent, and its hash is then 0.
        """
        before = 0 if old is None else int.from_bytes(row_hash(key, old))
        after = 0 if new is None else int.from_bytes(row_hash(key, new))
        self.numbers[slot_of(key)] ^= before ^ after
        self._summary = None
        return before, after

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, int]]:
        """Add rows, and return their keys and hashes."""
        return [(key, self.change(key, None, value)[1]) for key, value in rows]

    @property
    def is_small(self) -> bool:
        """Whether a slot is empty, which is unlikely in a shard of more than 500 rows."""
        return 0 in self.numbers

    def differing(self, other: ShardDigest) -> list[int]:
        """Return the slots in which the two digests differ."""
        pairs = enumerate(zip(self.numbers, other.numbers, strict=True))
        return [slot for slot, (mine, theirs) in pairs if mine != theirs]

    def encode(self) -> bytes:
        """Encode the digest as DIGEST_BYTES bytes for a peer or the disk, the same on every
        platform."""
        if not _BIG_ENDIAN:
            return self.numbers.tobytes()
        numbers = array("Q", self.numbers)
        numbers.byteswap()
        return numbers.tobytes()

    def summary(self) -> bytes:
        """Return a hash of the whole digest, SUMMARY_BYTES long."""
        if self._summary is None:
            self._summary = blake3(self.encode()).digest(SUMMARY_BYTES)
        return self._summary


_BIG_ENDIAN: Final = array("H", [1]).tobytes() == b"\x00\x01"
_EMPTY: Final = ShardDigest()
"""The digest that all empty shards share. It is never changed."""


class Difference(NamedTuple):
    """The rows that two replicas must exchange for some slots."""

    pull: list[bytes]
    """Keys of the rows that only the peer has, or that differ."""
    push: list[bytes]
    """Keys of the rows that only this replica has. Rows that differ are merged here first, and the
    result is sent back only if it differs from the peer's row."""


def compare(mine: dict[bytes, bytes], theirs: dict[bytes, bytes]) -> Difference:
    """Compare two replicas' row hashes, given by key for the same slots."""
    pull = [key for key, hashed in theirs.items() if mine.get(key) != hashed]
    push = [key for key in mine if key not in theirs]
    return Difference(sorted(pull), sorted(push))


class DigestCache:
    """A node's digests, each computed on first use and maintained incrementally afterwards.

    To compute one, call `begin`, then `add_rows` for the shard's rows in ascending order, then
    `finish`. A concurrent change counts exactly once, whether its row was scanned before or after
    it. The digests of each shard's key ranges are maintained with it.
    """

    def __init__(self) -> None:
        self.unsplit: dict[Shard, None] = {}
        """The shards that may have a range to split, oldest first."""
        self._known: dict[Shard, ShardDigest] = {}
        self._partial: dict[Shard, tuple[ShardDigest, bytes]] = {}
        """Each partial digest and the last key that it covers."""

    @cached_property
    def indexes(self) -> RangeIndexes:
        return RangeIndexes()

    def get(self, shard: Shard) -> ShardDigest | None:
        """Return the shard's digest, or None if it has not been computed."""
        return self._known.get(shard)

    def set_empty(self, shard: Shard) -> ShardDigest:
        """Record that the shard has no rows, and return its digest."""
        self._forget(shard)
        self._known[shard] = _EMPTY
        return _EMPTY

    def begin(self, shard: Shard) -> None:
        self._forget(shard)
        self._partial[shard] = (ShardDigest(), b"")

    def is_computing(self, shard: Shard) -> bool:
        """Return whether the digest is being computed. `forget` cancels a computation."""
        return shard in self._partial

    def add_rows(self, shard: Shard, rows: Iterable[tuple[bytes, bytes]], up_to: bytes) -> None:
        """Add the next rows. `rows` must be all current rows after the previous call's, up to
        `up_to`."""
        digest, _ = self._partial[shard]
        self.indexes.append(shard, digest.add(rows))
        self._partial[shard] = (digest, up_to)

    def finish(self, shard: Shard) -> ShardDigest:
        digest, _ = self._partial.pop(shard)
        self._known[shard] = digest
        return digest

    def changed(self, key: bytes, old: bytes | None, new: bytes | None) -> None:
        """Apply a row change that has just become visible to readers."""
        shard = shard_of(key)
        if shard is None or old == new:
            return
        digest = self._known.get(shard)
        if digest is _EMPTY:
            digest = self._known[shard] = ShardDigest()
        if digest is None and shard in self._partial and key <= self._partial[shard][1]:
            digest = self._partial[shard][0]
        if digest is not None and self.indexes.change(shard, key, *digest.change(key, old, new)):
            self.unsplit[shard] = None

    def watches(self, key: bytes) -> bool:
        """Return whether `changed` would have any effect. If not, the old row need not be read."""
        shard = shard_of(key)
        return shard is not None and (shard in self._known or shard in self._partial)

    def forget(self, matches: Callable[[Shard], bool]) -> None:
        """Drop the digests of shards that this node no longer stores or whose rows were
        bulk-deleted."""
        for shard in [shard for shard in (*self._known, *self._partial) if matches(shard)]:
            self._forget(shard)

    def _forget(self, shard: Shard) -> None:
        if self._known.pop(shard, None) or self._partial.pop(shard, None):
            self.unsplit.pop(shard, None)
            self.indexes.forget(shard)
