"""Divides one budget for packs and read-ahead among the backup jobs of a process. No I/O.

A job never waits for memory that another one holds, since that one's destination may hang. It waits
only for its own transfers. Without any, it gets one read or a small pack even if nothing is free.
"""

from __future__ import annotations

from typing import Final
from weakref import WeakKeyDictionary, WeakSet

from garage_lite.core.limits import (
    BACKUP_BUFFER_BYTES,
    BACKUP_PACK_BYTES_MIN,
    BACKUP_PACK_FILL_BYTES,
)


class Buffers:
    def __init__(self) -> None:
        self._held: WeakKeyDictionary[object, int] = WeakKeyDictionary()
        self._writers: WeakSet[object] = WeakSet()
        self.is_memory_short = False
        """While this is set, a writer begins no pack before its previous one is written."""

    @property
    def used_bytes(self) -> int:
        return sum(self._held.values())

    @property
    def writers(self) -> int:
        """The number of jobs that are writing packs, but at least 1."""
        return len(self._writers) or 1

    def hold(self, holder: object, size: int, *, is_writer: bool = False) -> None:
        """Record all that a holder has now. A writer has a share until its `release`."""
        self._held[holder] = size
        if is_writer:
            self._writers.add(holder)

    def release(self, holder: object) -> None:
        self._held.pop(holder, None)
        self._writers.discard(holder)

    def has_room(self, size: int) -> bool:
        return self.used_bytes + size <= BACKUP_BUFFER_BYTES

    def room_for(self, writer: object) -> int:
        """Return how much more a writer may hold, within an equal share for each."""
        share = BACKUP_BUFFER_BYTES // (len(self._writers) + (writer not in self._writers))
        return min(share - self._held.get(writer, 0), BACKUP_BUFFER_BYTES - self.used_bytes)

    def pack_bytes(self, writer: object, full: int) -> int:
        """Return the size of a writer's next pack, which is at most `full`."""
        return min(full, BACKUP_PACK_FILL_BYTES, max(self.room_for(writer), BACKUP_PACK_BYTES_MIN))


BUFFERS: Final = Buffers()
