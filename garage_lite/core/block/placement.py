"""Assigns new blocks to data directories, in proportion to the directories' capacities.

Ids are divided into 1,024 slices, as hashes are in Garage's `data_layout`. The blocks of an upload
belong to the slice of its data id, so that they share a disk. Each slice has one primary
directory, which receives its new blocks while that disk works.

A change of directories or capacities moves as few slices as possible. A directory keeps its slices
up to its new share, and the excess goes to directories below their share. Stored blocks stay where
they are.

A directory is identified by the random id in its marker file and never by its path, because a disk
may later be mounted elsewhere.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.codec import decode, encode
from garage_lite.core.health.disks import MAY_TAKE_WRITES, TAKES_WRITES, DiskState

TAG = 1
SLICES: Final = 1024
DIRECTORIES_MAX: Final = 255
ID_BYTES: Final = 16
_SLICE_BYTES: Final = slice(2, 4)


def slice_of(id: bytes) -> int:
    """Return the slice of a hash or a data id. Bytes 0 and 1 of a hash select its folders."""
    return int.from_bytes(id[_SLICE_BYTES], "big") % SLICES


def in_slice_of(upload: bytes, id: bytes) -> bytes:
    """Return the random id of a part, changed so that it has the slice of its upload.

    A block's references then tell its slice, which a restore and a replica use.
    """
    return id[: _SLICE_BYTES.start] + upload[_SLICE_BYTES] + id[_SLICE_BYTES.stop :]


class Candidate(NamedTuple):
    """What decides whether a directory gets new blocks."""

    id: bytes
    weight: int
    state: DiskState
    is_slow: bool = False


def write_order(
    candidates: Sequence[Candidate], slice: int, primary: bytes, current: bytes | None = None
) -> list[bytes]:
    """Return the directories in which to try a write, the best one first.

    An upload stays in its `current` directory for as long as that takes writes, even slowly.
    Otherwise working disks come first, then failing or slow ones, and then those whose fault may
    have passed. Among equals, the slice's `primary` wins, and the others share its slices by
    weighted rendezvous hashing.
    """

    def rank(each: Candidate) -> tuple[bool, bool, bool, bool, bool, float]:
        digest = blake3(each.id + slice.to_bytes(2, "big")).digest(4)
        draw = (int.from_bytes(digest, "big") + 1) / 2**32
        return (
            each.state not in TAKES_WRITES,
            each.id != current,
            each.is_slow,
            each.state is not DiskState.WORKING,
            each.id != primary,
            -math.log(draw) / each.weight,
        )

    usable = [each for each in candidates if each.weight and each.state in MAY_TAKE_WRITES]
    return [each.id for each in (sorted(usable, key=rank) if len(usable) > 1 else usable)]


@dataclass(frozen=True, slots=True)
class DirectoryWeight:
    """The id and weight of a data directory."""

    id: bytes
    weight: int
    """The capacity, in any unit common to all directories, or 0 if it accepts no new blocks."""


@dataclass(frozen=True, slots=True)
class Placement:
    """The directory ids of each slice."""

    primary: tuple[bytes, ...]
    """The primary directory of each slice."""

    def shares(self) -> dict[bytes, int]:
        """Return the number of slices for which each directory is the primary."""
        count: dict[bytes, int] = {}
        for id in self.primary:
            count[id] = count.get(id, 0) + 1
        return count

    def encode(self) -> bytes:
        """The last field is unused. Stored rows may list each slice's former directories there."""
        ids = sorted(set(self.primary))
        number = {id: index for index, id in enumerate(ids)}
        return encode(TAG, [ids, bytes(number[id] for id in self.primary), []])

    @classmethod
    def decode(cls, data: bytes) -> Placement:
        ids, primary, _ = decode(data, TAG)
        return cls(tuple(ids[index] for index in primary))


def quotas(shares: Sequence[DirectoryWeight]) -> dict[bytes, int]:
    """Return the number of slices per directory, by the largest remainder method. Ties go to the
    smaller id.

    Raises ValueError if no directory accepts blocks, if an id appears twice, or if there are more
    directories than a placement can encode.
    """
    if len({share.id for share in shares}) != len(shares) or len(shares) > DIRECTORIES_MAX:
        raise ValueError("directories must be distinct, and at most 255")
    total = sum(share.weight for share in shares)
    if total <= 0:
        raise ValueError("no directory takes blocks")
    result = {share.id: share.weight * SLICES // total for share in shares}
    left = SLICES - sum(result.values())
    by_remainder = sorted(shares, key=lambda s: (-(s.weight * SLICES % total), s.id))
    for share in by_remainder[:left]:
        result[share.id] += 1
    return result


def place(shares: Sequence[DirectoryWeight], present: Placement | None = None) -> Placement:
    """Return the placement over these directories that moves the fewest slices from `present`.

    Directories that are no longer listed, or have weight 0, get none. The result is deterministic.
    Raises ValueError as `quotas` does.
    """
    quota = quotas(shares)
    if present is None:
        return Placement(tuple(_interleaved(quota)))
    primary: list[bytes | None] = []
    room = dict(quota)
    for id in present.primary:
        if room.get(id, 0) > 0:
            room[id] -= 1
            primary.append(id)
        else:
            primary.append(None)
    vacancies = _interleaved(room)
    return Placement(tuple(next(vacancies) if id is None else id for id in primary))


def _interleaved(room: dict[bytes, int]) -> Iterator[bytes]:
    """Yield each id as often as `room` allows, evenly interleaved so that consecutive slices do not
    share a disk."""
    turns = [
        ((2 * turn + 1) / (2 * count), id)
        for id, count in room.items()
        if count > 0
        for turn in range(count)
    ]
    return iter([id for _, id in sorted(turns)])
