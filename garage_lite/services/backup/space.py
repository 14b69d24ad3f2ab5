"""Refuses a run before it sends data, if that data can't fit into the destination.

It counts only what is certain to be written: the blocks as they are stored, without metadata and
padding. `cleanup.py` makes room after a refusal, and handles a run that only just fails to fit.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from typing import Final

from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.services.backup.location import FRIEND, Location
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.backend import DestinationFull
from garage_lite.services.backup.repository.scratch import Scratch
from garage_lite.services.backup.source import BackupSource, stored_size_in
from garage_lite.units import format_size

SAMPLE_BLOCKS: Final = 128
_FULL_BYTES: Final = 8 * MIB
"""A disk with less free space is shown as full, and gets a run as soon as some is freed."""


async def require_space(source: BackupSource, repository: Repository, wanted_bytes: int) -> None:
    """Raise DestinationFull unless the blocks in the table `wanted` may fit. `wanted_bytes` is
    their size before compression. Raises GarageLiteError."""
    if not wanted_bytes or (free := await repository.free_bytes()) is None or wanted_bytes <= free:
        return
    if (needed := await _stored_bytes(source, repository.blobs.scratch, free)) > free:
        location = repository.location
        if location.on is not None and free < _FULL_BYTES:
            location.on.disk.note(DiskEvent.OUT_OF_SPACE)
        full = DestinationFull(_refusal(location, needed, free))
        full.lacking_bytes = needed - free
        raise full


def _refusal(location: Location, needed: int, free: int) -> str:
    more = "free some space or use a larger disk." if location.is_folder else "raise its quota."
    if location.address.startswith(FRIEND):
        more = "ask your friend for more."
    return (
        f"{location.address} is full or too small: this run needs at least {format_size(needed)},"
        f" and {format_size(free)} are free there, so it has stopped before sending that. Leave"
        f" buckets out (--leave-out), keep fewer generations, or {more}"
    )


def lowest_mean(sample: Sequence[float]) -> float:
    """Return a lower bound on the mean of values from 0 to 1, given a sample of them.

    It allows for four standard errors, and for low values that the sample has missed altogether.
    """
    error = statistics.pstdev(sample) / math.sqrt(len(sample))
    return max(statistics.fmean(sample) * (1 - 10 / len(sample)) - 4 * error, 0)


async def _stored_bytes(source: BackupSource, scratch: Scratch, free: int) -> int:
    """Return the least that the wanted blocks take. The node knows the size of those that it
    stores. The others are sampled, unless that could not make them exceed `free`."""
    known = count = size = 0
    async for rows in scratch.batches("SELECT position, size FROM wanted"):
        for position, plain in rows:
            if (stored := stored_size_in(position)) is not None:
                known += stored
            else:
                count, size = count + 1, size + plain
    if not count or known + size <= free:
        return known
    sample = await _sample(scratch, size / SAMPLE_BLOCKS if count > SAMPLE_BLOCKS else 0)
    sizes = {}
    for block in dict(sample):
        (found,) = await source.blocks([block])
        sizes[block] = 0 if found is None else found.size
    if count <= SAMPLE_BLOCKS:
        return known + sum(sizes.values())
    return known + int(size * lowest_mean([min(sizes[b] / plain, 1) for b, plain in sample]))


async def _sample(scratch: Scratch, step: float) -> list[tuple[BlockHash, int]]:
    """Return a block for every `step` bytes of those of unknown size, or all with a step of 0.

    In the order of their hashes, they are as good as random.
    """
    sample, passed = list[tuple[BlockHash, int]](), 0
    async for rows in scratch.batches("SELECT position, block, size FROM wanted ORDER BY block"):
        for position, block, size in rows:
            if stored_size_in(position) is None:
                passed += size
                sample += [(block, size)] * (round(passed / step) - len(sample) if step else 1)
    return sample
