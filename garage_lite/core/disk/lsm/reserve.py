"""Decides which records the metadata store accepts when its disk is nearly full.

New data is refused while the disk still has room to flush it. Clients can therefore never use the
spare WAL files. Deletions use them: one to be logged in, and the space of the other to flush and to
rewrite SSTables. The last part of the WAL is for the owner's changes alone.
"""

from __future__ import annotations

from contextlib import suppress
from enum import IntEnum
from typing import Final

from garage_lite.core.disk.lsm.compactor import Compactor
from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.disk.lsm.reclaimer import LOW_SPACE_WAL_FILES
from garage_lite.core.disk.lsm.wal_writer import SPARES_WANTED, WalWriter
from garage_lite.core.errors import DiskFull
from garage_lite.core.lsm.compaction import SSTABLE_BYTES_MAX
from garage_lite.core.lsm.wal import PAGE_BYTES

_REWRITE_DIVISOR: Final = 16
"""A merge writes SSTables of up to 1/N of the store. Rewriting one needs that much room."""
_SSTABLE_ROW_BYTES: Final = 16


class Reserve(IntEnum):
    """The reserved space that a record may use."""

    NONE = 0
    DELETION = 1
    """The record frees space, or is background work that leads to that."""
    CONTROL = 2
    """The record changes a bucket, a key, a token or a setting."""
    ALLOWANCE = 3
    """The record adds rows without which a read or a deletion would fail. Such records share a
    fixed allowance for as long as the disk is full."""


class Admission:
    """The space accounting of one store. Sizes are in bytes, as a memtable counts them."""

    def __init__(
        self,
        compactor: Compactor,
        wal: WalWriter,
        memtables: Memtables,
        live_files: LiveFiles,
        options: MetadataOptions,
    ) -> None:
        self._compactor = compactor
        self._wal = wal
        self._memtables = memtables
        self._live_files = live_files
        self._memtable_bytes = options.memtable_bytes
        self._unit = wal.file_bytes // 16
        """The size of the owner's reserve, and the least that new data leaves free."""
        self._credit = 0
        """What may still be written before the free space is measured again."""
        self._left = self._refused = 0
        self._estimate = (0, 0)
        """What the active memtable counted at some time, and the size of its rows then."""
        self._allowance = 4 * self._unit
        self._since_compaction = 0
        self._compaction_after = self._unit
        self.is_short = False
        """Whether the last measurement found no room for new data."""
        self.is_low = False
        """Whether it found little room."""

    def has_room(self, size: int, queued: int, wal_bytes: int) -> bool:
        """Return whether a record of new data fits.

        `queued` is the size of the records before it, and `wal_bytes` what they all take in the
        WAL.
        """
        if size >= self._credit:
            self._measure(queued, size)
        if self.is_short:
            return False
        return not self._compactor.disk_full or (
            not self._compactor.spare_owed
            and self._fits(wal_bytes + self._wal.file_bytes, self._memtable_bytes)
        )

    def accepts_data(self, block_bytes: int = 0) -> bool:
        """Measure the free space, and return whether the record that was last refused would fit.

        With `block_bytes`, a block of that size must fit too, and leave room for further rows.
        """
        self._credit = 0
        if not self.has_room(max(self._refused, self._unit // 64), 0, 2 * PAGE_BYTES):
            return False
        return not block_bytes or self._left >= block_bytes + self._unit

    def admit(self, size: int, queued: int, wal_bytes: int, reserve: Reserve) -> None:
        """Account for a record like that of `has_room`, or raise DiskFull."""
        if self.has_room(size, queued, wal_bytes):
            self._credit -= size
            self._refused = 0
            return
        if not reserve:
            self._refused = size
        if not reserve or (reserve == Reserve.ALLOWANCE and size > self._allowance):
            raise DiskFull
        if self._compactor.disk_full:
            # Flushing may be impossible, so memory is reserved as well.
            for_owner = 0 if reserve == Reserve.CONTROL else self._unit
            held_max = 2 * self._memtable_bytes + self._unit - for_owner
            unallocated = 0 if self._wal.spares else self._compactor.free_bytes()
            if not self._fits(wal_bytes + for_owner - unallocated, held_max):
                raise DiskFull
        if reserve == Reserve.ALLOWANCE:
            self._allowance -= size
        self._credit = 0
        self._since_compaction += size

    def _fits(self, wal_bytes: int, held_max: int) -> bool:
        room = self._wal.room() + len(self._wal.spares) * self._wal.file_bytes
        return wal_bytes <= room and self._memtables.active.bytes <= held_max

    def _measure(self, queued: int, size: int) -> None:
        stored = sum([entry.size for entry in self._live_files.manifest.sstables])
        margin = self._unit + min(stored // _REWRITE_DIVISOR, SSTABLE_BYTES_MAX)
        try:
            free = self._live_files.files.free_bytes(self._live_files.directory)
        except OSError:
            return  # A failing disk is not a full one. Writing to it reports the error.
        self._left = left = free - self._unflushed() - queued - margin
        was_short, self.is_short = self.is_short, left < size
        self.is_low = self.is_short or left < LOW_SPACE_WAL_FILES * self._wal.file_bytes
        self._compactor.refuses_data = self.is_short
        self._credit = 0 if self.is_short else min(left, self._unit // 4)
        if self.is_short and not was_short:
            self._compactor.reclaimer.check_soon()
        if left > 4 * self._unit and not self._compactor.disk_full:
            self._allowance, self._compaction_after = 4 * self._unit, self._unit
            self._since_compaction = 0

    def _unflushed(self) -> int:
        frozen = self._memtables.frozen
        return self._memtables.active.bytes + (frozen.table.bytes if frozen else 0)

    @property
    def flush_makes_room(self) -> bool:
        """Whether the memtable is worth flushing after a refusal, and certainly fits.

        Its count includes the rows that have since been replaced or deleted.
        """
        active = self._memtables.active
        if active.bytes <= self._unit:
            return False
        if abs(active.bytes - self._estimate[0]) > self._unit // 16:
            rows = [len(key) + len(value or b"") for key, value in active.rows.items()]
            self._estimate = active.bytes, sum(rows) + _SSTABLE_ROW_BYTES * len(rows)
        size = self._estimate[1]
        return size + size // 8 + self._unit // 4 <= self._compactor.free_bytes()

    @property
    def needs_compaction(self) -> bool:
        """Whether further deletions would use up the room for the rewrites that they need.

        A deletion takes space until the SSTables with the deleted row have been rewritten.
        """
        return self._since_compaction >= self._compaction_after and not self._can_rewrite()

    def _can_rewrite(self) -> bool:
        largest = max([entry.size for entry in self._live_files.manifest.sstables], default=0)
        spare = self._wal.file_bytes if len(self._wal.spares) >= SPARES_WANTED else 0
        room = self._compactor.free_bytes() + spare - self._unflushed()
        return room >= largest + largest // 4 + self._unit

    async def compact(self) -> None:
        """Rewrite what there is room for. Raises StorageFailed or Unavailable."""
        with suppress(DiskFull):
            await self._compactor.reclaimer.compact()
        if self._since_compaction and not self._can_rewrite():
            self._compaction_after += self._unit  # Repeating it at once would only wear the disk.
        self._since_compaction = 0
