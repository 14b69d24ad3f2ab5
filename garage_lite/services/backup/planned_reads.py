"""Reads the blobs of many small objects with few requests, in the order of packs and offsets."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from garage_lite.core.limits import BLOCK_BYTES_MAX, KIB
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.services.backup.repository.blobs import Blobs, Range
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES
from garage_lite.services.backup.repository.pack import Entry

REQUESTS_MAX: Final = 8
"""At 200 ms, so many requests for one segment each fill a link of 20 Mbps."""
_RANGE_BYTES: Final = 512 * KIB
_PLACE: Final = (
    "SELECT name, kind, offset, length, compressed FROM blobs JOIN packs ON id = pack"
    " WHERE blob = ? ORDER BY is_suspect, pack LIMIT 1"
)


def plan(places: Iterable[tuple[bytes, int, Entry]]) -> list[Range]:
    """Group blobs into requests, none of which includes a segment that no blob needs."""
    ranges: list[Range] = []
    for name, kind, entry in sorted(places, key=lambda each: (each[0], each[2].offset)):
        if ranges and ranges[-1].pack == name:
            first, last = ranges[-1].entries[0], ranges[-1].entries[-1]
            step = entry.offset // SEGMENT_BYTES - (last.offset + last.length - 1) // SEGMENT_BYTES
            if step <= 1 and entry.offset + entry.length - first.offset <= _RANGE_BYTES:
                ranges[-1].entries.append(entry)
                continue
        ranges.append(Range(name, kind, [entry]))
    return ranges


async def read_together(blobs: Blobs, names: Sequence[bytes]) -> dict[bytes, bytes]:
    """Return the content of those blobs whose first copy is good. Raises BackupFailed."""

    def places() -> list[tuple[bytes, int, Entry]]:
        return [
            (pack, kind, Entry(name, offset, length, compressed))
            for name in dict.fromkeys(names)
            for pack, kind, offset, length, compressed in blobs.scratch.db.execute(_PLACE, [name])
            if offset >= 0 and 0 <= length <= BLOCK_BYTES_MAX  # The cache may be damaged.
        ]

    waiting, found = deque(plan(await blobs.scratch.run(places))), dict[bytes, bytes]()

    async def read() -> None:
        while waiting:
            for blob in await blobs.read_range(waiting.popleft()):
                if (content := blob.content) is not None:
                    found[blob.name] = content

    await gather_or_cancel(read() for _ in range(REQUESTS_MAX))
    return found
