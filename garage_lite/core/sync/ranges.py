"""Finds the rows in which two replicas differ, by subdividing the key ranges that differ. Pure.

Both replicas divide a range into about a dozen parts at its boundaries (see range_index.py). Parts
with equal digests are done, and the others are divided again. For a short range, the hashes of its
rows are compared. The cost of one differing row thus grows with the logarithm of the shard's size.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from struct import Struct
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.sync.range_index import END, START, is_boundary

BITS_MAX: Final = 64
SHORT_ROWS: Final = 64
"""The hashes of this many rows cost about as much as another division."""
LISTED_ROWS_MAX: Final = 2048
_FANOUT_BITS: Final = 4
_KEY_BYTES_MAX: Final = 8192
"""Longer than any row key."""
_PART: Final = Struct(">6sQI")
_LAST: Final = bytes(6)


class Part(NamedTuple):
    """One part of a range, as it is sent to a peer."""

    boundary: bytes
    """The start of the hash of its last row. The last part of a range has zeros."""
    digest: int
    rows: int


class KeyRange(NamedTuple):
    """The keys in (after, up_to], in which the replicas differed."""

    after: bytes
    up_to: bytes
    mine: int
    theirs: int
    """The number of rows on each side."""
    bits: int = BITS_MAX
    """Those of the division that found this range."""

    @property
    def rows(self) -> int:
        return max(self.mine, self.theirs)


class Division:
    """Collects the rows or smaller ranges of a range, in ascending order, into its parts."""

    def __init__(self, up_to: bytes, bits: int) -> None:
        self._up_to, self._bits = up_to, bits
        self._digest = self._rows = 0
        self.parts: list[Part] = []
        self.ends: list[bytes] = []

    def add(self, key: bytes, hashed: int, digest: int, rows: int) -> None:
        """Add a smaller range, given with its last key and that row's hash."""
        self._digest ^= digest
        self._rows += rows
        if is_boundary(hashed, self._bits) and key != self._up_to:
            self._close(key, hashed.to_bytes(8)[: len(_LAST)])

    def finish(self) -> None:
        self._close(self._up_to, _LAST)

    def _close(self, end: bytes, boundary: bytes) -> None:
        self.parts.append(Part(boundary, self._digest, self._rows))
        self.ends.append(end)
        self._digest = self._rows = 0

    def differing(self, after: bytes, theirs: Sequence[Part]) -> list[KeyRange]:
        """Return the ranges between common boundaries in which a peer's parts differ from these."""
        positions = {part.boundary: at for at, part in enumerate(theirs[:-1])}
        found = []
        first = digest = rows = 0
        for end, part in zip(self.ends, self.parts, strict=True):
            digest ^= part.digest
            rows += part.rows
            last = len(theirs) - 1 if end == self._up_to else positions.get(part.boundary, -1)
            if last < first:
                continue
            others = theirs[first : last + 1]
            for other in others:
                digest ^= other.digest
            if digest:
                found.append(KeyRange(after, end, rows, sum(p.rows for p in others), self._bits))
            after, first, digest, rows = end, last + 1, 0, 0
        return found


class Step(Enum):
    """How to continue with a range that differs."""

    DIVIDE = auto()
    LIST = auto()
    """Send the hashes of this node's rows, and receive the keys of the other rows."""
    PAGE = auto()
    """Receive all keys and hashes page by page, because one side lacks many of the rows."""


def next_step(keys: KeyRange) -> Step:
    missing = abs(keys.mine - keys.theirs)
    if keys.rows <= SHORT_ROWS:
        return Step.LIST
    if keys.rows <= LISTED_ROWS_MAX:
        most_parts_differ = missing << _FANOUT_BITS >= keys.rows
        return Step.LIST if most_parts_differ or keys.bits <= 1 else Step.DIVIDE
    return Step.PAGE if 2 * missing >= keys.rows or keys.bits <= 1 else Step.DIVIDE


def plan(ranges: Iterable[KeyRange]) -> list[tuple[Step, KeyRange]]:
    """Return the next steps for ranges in ascending order.

    Adjacent ranges are paged as one if a side lacks a quarter of their rows, which takes fewer
    round trips.
    """
    runs: list[list[KeyRange]] = []
    for keys in ranges:
        if not runs or runs[-1][-1].up_to != keys.after:
            runs.append([])
        runs[-1].append(keys)
    steps = []
    for run in runs:
        mine, theirs = sum(keys.mine for keys in run), sum(keys.theirs for keys in run)
        whole = KeyRange(run[0].after, run[-1].up_to, mine, theirs)
        if 4 * abs(mine - theirs) >= whole.rows > LISTED_ROWS_MAX:
            steps.append((Step.PAGE, whole))
        else:
            steps += [(next_step(keys), keys) for keys in run]
    return steps


def division_bits(keys: KeyRange, indexed_bits: int) -> int:
    """Return the bits at which to divide a range, which are fewer than in the previous division.

    Both replicas know the digests at `indexed_bits` without reading, so those are not skipped.
    """
    bits = max(1, keys.rows.bit_length() - _FANOUT_BITS)
    if keys.bits > indexed_bits and keys.rows >> indexed_bits:
        bits = max(bits, indexed_bits)
    return min(bits, keys.bits - 1)


# --- encoding


def encode_parts(parts: Iterable[Part]) -> bytes:
    return b"".join([_PART.pack(*part) for part in parts])


def decode_parts(encoded: bytes) -> list[Part]:
    """Raises InvalidArgument unless `encoded` is one or more parts."""
    if not encoded or len(encoded) % _PART.size:
        raise InvalidArgument("a peer sent a malformed range")
    return [Part(*fields) for fields in _PART.iter_unpack(encoded)]


def encode_bounds(ranges: Iterable[KeyRange]) -> list[int | bytes]:
    """Encode both ends of each range: the length shared with the previous key, and the rest."""
    encoded: list[int | bytes] = []
    previous = START
    for keys in ranges:
        for key in (keys.after, keys.up_to):
            shared = _shared_bytes(previous, key)
            encoded += shared, key[shared:]
            previous = key
    return encoded


def _shared_bytes(one: bytes, other: bytes) -> int:
    """Return the length of the common prefix."""
    length = min(len(one), len(other))
    different = int.from_bytes(one[:length]) ^ int.from_bytes(other[:length])
    return length - (different.bit_length() + 7) // 8


def decode_bounds(encoded: Sequence[Any]) -> Iterator[tuple[bytes, bytes]]:
    """Yield (after, up to) for each range. Raises InvalidArgument if one is malformed or empty."""
    up_to = START
    for at in range(0, len(encoded), 4):
        match encoded[at : at + 4]:
            case [int() as shared, bytes() as rest, int() as shared_next, bytes() as rest_next]:
                after = up_to[:shared] + rest
                up_to = after[:shared_next] + rest_next
                if after < up_to <= END and max(len(after), len(up_to)) <= _KEY_BYTES_MAX:
                    yield after, up_to
                    continue
        raise InvalidArgument("a peer sent a malformed range")
