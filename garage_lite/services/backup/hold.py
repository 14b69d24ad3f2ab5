"""Keeps the blocks that one backup of a running single node has yet to read.

Until the snapshot is open, that may be any block. Then it is each block with a reference in the
snapshot. Once the run has chosen what to copy, it is only the chosen ones that it has not reached.
The snapshot answers for each block that the node is about to delete, so memory use is constant.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Iterable
from typing import Final

from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BACKUP_FILTER_BYTES
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.source import position_of

_PROBES: Final = struct.Struct("<3I")


def _bits(block: BlockHash) -> list[tuple[int, int]]:
    """Return the byte and the mask of each of a block's bits in the Bloom filter."""
    return [
        ((each >> 3) % BACKUP_FILTER_BYTES, 1 << (each & 7)) for each in _PROBES.unpack_from(block)
    ]


class BlockHold:
    """One snapshot's hold. Create it before the snapshot, and `close` it."""

    def __init__(self, leases: BlockLeases, run: InThread) -> None:
        """`run` must be the single thread that reads the snapshot."""
        self._run, self._on_release = run, leases.note_backup_release
        self._rows: ExaminedStore | None = None
        self._chosen = bytearray(BACKUP_FILTER_BYTES)
        """A Bloom filter. A false positive only keeps a block until the run has passed it."""
        self._reached: bytes | None = None
        self._is_closed = self._has_started_again = False
        self._lease = contextlib.ExitStack()
        self._lease.enter_context(leases.hold_for_backup(self._holds))

    def close(self) -> None:
        self._is_closed = True
        self._lease.close()

    def limit_to(self, rows: ExaminedStore) -> None:
        """Hold only the blocks of this snapshot, which must be undamaged."""
        self._rows = rows
        self._on_release()

    def choose(self, blocks: Iterable[BlockHash]) -> None:
        """Note blocks that the run will read.

        After `release`, this means that the run starts again, as after making room on a full
        destination. What is left of the snapshot is then held again.
        """
        if self._reached is not None:
            self._reached, self._has_started_again = None, True
        for block in blocks:
            for index, mask in _bits(block):
                self._chosen[index] |= mask

    def release(self, position: bytes) -> None:
        """See `BackupSource.release`."""
        if self._reached is None or position > self._reached:
            self._reached = position
            self._on_release()

    async def may_have_lapsed(self, block: BlockHash) -> bool:
        """Return whether the node may have been free to delete a block. Raises GarageLiteError."""
        return self._has_started_again or await self._is_released(block)

    async def _is_released(self, block: BlockHash) -> bool:
        if self._rows is None or self._reached is None:
            return False
        if not all(self._chosen[index] & mask for index, mask in _bits(block)):
            return True
        position = await self._run(position_of, self._rows.get, block)
        # A block without a position is read first, but an unreadable row also gives none.
        return b"" < position < self._reached

    async def _holds(self, block: BlockHash) -> bool:
        """A block that the snapshot can't tell about is held."""
        if (rows := self._rows) is None:
            return True
        try:
            if not live_count(await self._run(rows.with_prefix, block_refs_prefix(block))):
                return False
            return not (self._is_closed or await self._is_released(block))
        except (GarageLiteError, OSError):
            return True
