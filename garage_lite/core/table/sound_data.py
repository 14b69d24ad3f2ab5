"""Shows in ordered passes which data is complete, so that the doctor need not look it up. Pure.

Versions, pages and references are sorted by different keys, and a lookup from one to the next costs
a seek. Instead, each table is read in order. What a row needs is added to a `Balance`, and what it
provides is subtracted. Where something is left, the doctor's lookups find out what is wrong.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Hashable, Iterable
from itertools import groupby
from typing import Final

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    BlockRef,
    Pending,
    PendingState,
    decode_page,
)
from garage_lite.core.model.objects import is_thumbnail
from garage_lite.core.model.rowkeys import END_OFFSET_BYTES, Table, data_id_of

MALFORMED: Final = (StorageFailed, ValueError, TypeError, LookupError)
SLOTS: Final = 1 << 18
_MASK: Final = (1 << 64) - 1

Rows = Iterable[tuple[bytes, bytes]]


class Balance:
    """Compares two multisets in 2 MiB, by the sums of their hashes in slots of a few names each."""

    def __init__(self) -> None:
        self._sums = array("Q", bytes(8 * SLOTS))

    def add(self, name: bytes, item: Hashable, count: int = 1) -> None:
        slot = hash(name) % SLOTS
        self._sums[slot] = self._sums[slot] + count * hash((name, item)) & _MASK

    def is_even(self, name: bytes) -> bool:
        """Return True only if the counts of each of this name's items add up to zero."""
        return not self._sums[hash(name) % SLOTS]


class SoundData(Balance):
    """The balance by data id. An even one has its content, references and blocks, and no pending
    row that would delete it. Add what the versions need, and then call `read`."""

    def __init__(
        self, holds: Callable[[BlockHash], bool], has: Callable[[BlockHash], bool]
    ) -> None:
        """`holds` says whether a block belongs on this node, and `has` whether it is there."""
        super().__init__()
        self._holds, self._has = holds, has
        self._buckets: set[bytes] = set()
        """Those that have pages here. The references of the others match nothing."""

    def need_inline(self, row: bytes) -> None:
        self.add(data_id_of(row), row)

    def need_pages(self, prefix: bytes, size: int, overhead: int) -> None:
        self.add(data_id_of(prefix), (prefix, size, overhead))

    def read(self, rows_of: Callable[[Table], Rows]) -> None:
        for key, _ in rows_of(Table.INLINE):
            self.add(data_id_of(key), key, -1)
        for prefix, pages in groupby(rows_of(Table.PAGE), lambda row: row[0][:-END_OFFSET_BYTES]):
            self._count(prefix, self._pages, pages)
        for key, value in rows_of(Table.BLOCK_REF):
            self._count(key, self._reference, value)
        for key, value in rows_of(Table.PENDING):
            self._count(key, self._pending, value)

    def _count(self, key: bytes, count: Callable[..., bool], content: object) -> None:
        data = data_id_of(key)
        try:
            is_good = is_thumbnail(data) or count(key, data, content)
        except MALFORMED:  # The check of the rows reports it.
            is_good = False
        if not is_good:
            self.add(data, None)

    def _pages(self, prefix: bytes, data: DataId, pages: Rows) -> bool:
        self._buckets.add(rowkeys.bucket_of(prefix))
        end, overheads, needed = 0, {0, ENCRYPTION_OVERHEAD}, set()
        for key, value in pages:
            blocks = decode_page(value) if value else []
            start, end = end, rowkeys.end_of_page(key)
            excess = sum([block.size for block in blocks]) - (end - start)
            overheads = {each for each in overheads if excess == each * len(blocks)}
            needed.update([block.hash for block in blocks])
        for block in filter(self._holds, needed):
            self.add(data, rowkeys.block_ref_row(block, data))
        for overhead in overheads:
            self.add(data, (prefix, end, overhead), -1)
        return bool(overheads)

    def _reference(self, key: bytes, data: DataId, value: bytes) -> bool:
        block, reference = rowkeys.block_of(key), BlockRef.decode(value)
        if reference.deleted or not self._holds(block):
            return True
        if reference.bucket in self._buckets:
            self.add(data, key, -1)
        return self._has(block)

    def _pending(self, key: bytes, data: DataId, value: bytes) -> bool:
        return Pending.decode(value).state >= PendingState.DONE
