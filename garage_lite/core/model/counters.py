"""Usage counters of a bucket.

Each replica of the bucket's partition updates its own counters in the same WAL record as the
change. The cluster-wide value is the maximum over the current replicas that are not recovering.
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import add
from typing import NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder

TAG = 1


class Counters(NamedTuple):
    """Totals, or a change to them. `Counters(objects=1, total_bytes=10)` adds one 10-byte
    object."""

    objects: int = 0
    """Number of keys whose current version has data."""
    total_bytes: int = 0
    """Total size of all retained versions."""
    uploads: int = 0
    """Open multipart uploads."""
    parts: int = 0
    part_bytes: int = 0
    """Total size of the parts of uploads that are not yet completed."""
    pending: int = 0
    """Non-multipart uploads in progress."""

    def plus(self, change: Counters) -> Counters:
        return Counters(
            *[total if total > 0 else 0 for total in map(add, self, change, strict=True)]
        )

    def encode(self) -> bytes:
        return encode(TAG, list(self))

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Counters:
        objects, total_bytes, uploads, parts, part_bytes, pending = decode(data, TAG)
        return cls(objects, total_bytes, uploads, parts, part_bytes, pending)


@row_decoder
def add_to_encoded(stored: bytes | None, change: Iterable[int]) -> bytes:
    """Add `change` to the leading fields of an encoded `Counters` row and return the new row.

    `stored` is None if no row exists. No field drops below zero. Raises StorageFailed.
    """
    fields = list(Counters()) if stored is None else decode(stored, TAG)
    for place, more in enumerate(change):
        total = fields[place] + more
        fields[place] = total if total > 0 else 0
    return encode(TAG, fields)
