"""Records which copy of a pack is in use, while several data directories have one.

A pack that is moved leaves its old file behind, for good on a disk that is being emptied. The pack
is then *pinned* to one directory, and its other files are stale: they are not listed or
scanned, and are read only while the pinned directory is out of reach. A pin to a directory that the
node no longer uses is ignored, so the old file is used again if the new disk is lost.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from garage_lite.core.block.pack_format import ID_BYTES
from garage_lite.core.codec import decode, encode
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import StorageFailed

_TAG: Final = 1
_ROWS: Final = 16
"""The pins are spread over this many rows, so that a row has 4 KB while 2 TB are moved."""


class PackPins:
    """The stored pins. Changes raise DiskFull and StorageFailed."""

    def __init__(self, state: SmallState) -> None:
        self._state = state
        self._rows = [_load(state.get, number) for number in range(_ROWS)]
        self._changing = asyncio.Lock()
        self.is_cleanup_due = any(self._rows)
        """Whether there may be stale files to remove, or pins that are no longer needed."""

    def get(self, pack: bytes) -> bytes | None:
        """Return the id of the directory to which a pack is pinned. Any thread may call this."""
        return self._rows[pack[0] % _ROWS].get(pack)

    def packs(self) -> Iterable[bytes]:
        return [pack for row in self._rows for pack in row]

    async def pin(self, pack: bytes, directory: bytes) -> None:
        await self.pin_all({pack: directory})

    async def pin_all(self, directories: Mapping[bytes, bytes]) -> None:
        async with self._changing:
            for number in sorted({pack[0] % _ROWS for pack in directories}):
                added = {p: id for p, id in directories.items() if p[0] % _ROWS == number}
                await self._store(number, self._rows[number] | added)

    async def unpin(self, is_needless: Callable[[bytes], bool]) -> None:
        async with self._changing:
            for number, row in enumerate(self._rows):
                await self._store(number, {p: id for p, id in row.items() if not is_needless(p)})

    async def _store(self, number: int, row: dict[bytes, bytes]) -> None:
        if row == self._rows[number]:
            return
        grouped = [
            [directory, b"".join(pack for pack, id in row.items() if id == directory)]
            for directory in sorted(set(row.values()))
        ]
        await self._state.set(_name(number), encode(_TAG, grouped) if row else None)
        self._rows[number] = row


def stored_pins(get: Callable[[str], bytes | None]) -> dict[bytes, bytes]:
    """Return the directory id of each pinned pack, given the values of a node's state by name."""
    return {pack: id for number in range(_ROWS) for pack, id in _load(get, number).items()}


def _load(get: Callable[[str], bytes | None], number: int) -> dict[bytes, bytes]:
    try:
        grouped = decode(stored, _TAG) if (stored := get(_name(number))) else []
    except StorageFailed:
        return {}  # Either file of a pack has its live records.
    return {
        packs[at : at + ID_BYTES]: directory
        for directory, packs in grouped
        for at in range(0, len(packs), ID_BYTES)
    }


def _name(number: int) -> str:
    return f"pack pins/{number}"
