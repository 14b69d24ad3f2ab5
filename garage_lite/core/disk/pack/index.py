"""Reads and changes the pack index (`core/block/pack_index.py`) in the metadata store.

Lookups see only durable rows. A record is destroyed only after the change that made it garbage is
durable, so a reader that fails and finds the same location again has met real damage.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from garage_lite.core.block.format import LEAVES, leaf_of
from garage_lite.core.block.pack_format import HEADER_BYTES, STORED_BYTES_MAX, Location, PackRecord
from garage_lite.core.block.pack_index import (
    PackState,
    decode_location,
    decode_record,
    encode_location,
    garbage_row,
    location_row,
    record_row,
    state_row,
)
from garage_lite.core.block.read_ahead import LocationReadAhead
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import DamagedRow
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row, rest_of
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Change, Update, View

ROWS_MAX: Final = 512
"""Maximum number of records or packs that one WAL record changes."""
OFFSET_MAX: Final = 2**32 - 1


def set_location(record: PackRecord) -> Update:
    return Update(location_row(record.block), encode_location(record.location))


def set_state(pack: bytes, state: PackState) -> Update:
    return Update(state_row(pack), state.encode())


def request_compaction(pack: bytes, now_us: int) -> Update:
    return Update(garbage_row(pack), str(now_us).encode())


def seal(pack: bytes, size: int, now_us: int) -> list[Change]:
    return [set_state(pack, PackState(size, sealed=True)), request_compaction(pack, now_us)]


class PackIndex:
    """The index of this node's packs. Every method may raise StorageFailed."""

    def __init__(self, replica: Replica, clock: Clock) -> None:
        self.clock, self.metadata = clock, replica.store
        self.is_damaged = False
        """Set when a location could not be read, which calls for a rescan of all packs."""
        self._replica = replica

    def location(self, block: BlockHash) -> Location | None:
        return self._location(self._replica.durable, block)

    def latest_location(self, block: BlockHash) -> Location | None:
        """Return the location including changes that are not durable yet, for use in `update`."""
        return self._location(self._replica.latest, block)

    def _location(self, view: View, block: BlockHash) -> Location | None:
        try:
            value = view.get(location_row(block))
        except DamagedRow:
            self.is_damaged = True
            return None
        return None if value is None else decode_location(value)

    def read_ahead(self) -> LocationReadAhead:
        return LocationReadAhead(self._replica.durable.get, self._replica.durable.scan)

    def latest(self, key: bytes) -> bytes | None:
        return self._replica.latest.get(key)

    def state(self, pack: bytes) -> PackState:
        value = self._replica.durable.get(state_row(pack))
        return PackState() if value is None else PackState.decode(value)

    def states(self) -> Iterator[tuple[bytes, PackState]]:
        """Yield every pack that the index knows, in order."""
        start = state_row(b"")
        for keys, values in self._replica.durable.scan(start, after_prefix(start)):
            yield from zip(map(rest_of, keys), map(PackState.decode, values), strict=True)

    def next_garbage(self, after: bytes) -> tuple[bytes, bytes] | None:
        """Return the first pack after `after` that awaits compaction, and the value of its row."""
        start, end = garbage_row(after) + b"\0", after_prefix(garbage_row(b""))
        for keys, values in self._replica.durable.scan(start, end):
            if keys:
                return rest_of(keys[0]), values[0]
        return None

    def records(
        self, pack: bytes, start: int = 0, end: int = OFFSET_MAX
    ) -> Iterator[list[PackRecord]]:
        """Yield the live records that begin in [start, end), in order and in short lists."""
        first, last = record_row(pack, start), record_row(pack, end)
        for keys, values in self._replica.durable.scan(first, last):
            yield [decode_record(key, value) for key, value in zip(keys, values, strict=True)]

    def records_beyond(self, pack: bytes, size: int) -> Iterator[list[PackRecord]]:
        """Yield the live records that a pack of this size lacks, in lists that may be empty."""
        start = max(size - 2 * BLOCK_BYTES, 0)
        if not any(self.records(pack, start, size)):  # A very large one may reach that far.
            start = max(size - HEADER_BYTES - STORED_BYTES_MAX, 0)
        for records in self.records(pack, start):
            yield [record for record in records if record.location.end > size]

    def records_after(self, cursor: bytes) -> Iterator[list[PackRecord]]:
        """Yield the live records of all packs in order, in short lists. `cursor` is empty, or the
        rest of the key of the record after which to continue."""
        table = local_row(Table.PACK_RECORD, b"")
        for keys, values in self._replica.durable.scan(table + cursor + b"\0", after_prefix(table)):
            yield list(map(decode_record, keys, values, strict=True))

    def next_leaf(self, leaf: int) -> tuple[int, list[PackRecord]] | None:
        """Return the first value from `leaf` on of the first two bytes of a hash, and its blocks.

        Damaged rows are skipped. The list may be empty.
        """
        if leaf >= LEAVES:
            return None
        start, end = location_row(leaf.to_bytes(2, "big")), after_prefix(location_row(b""))
        found: list[PackRecord] = []
        try:
            for keys, values in self._replica.durable.scan(start, end):
                for key, value in zip(keys, values, strict=True):
                    block = BlockHash(rest_of(key))
                    if found and leaf_of(block) != leaf:
                        return leaf, found
                    leaf = leaf_of(block)
                    found.append(PackRecord(block, decode_location(value)))
        except DamagedRow:
            self.is_damaged = True
            return leaf if found else self._last_damaged_leaf(leaf), found
        return (leaf, found) if found else None

    def _last_damaged_leaf(self, leaf: int) -> int:
        """Find the end of a damaged range, which in a small index spans thousands of leaves."""
        step = 1
        while step:
            if leaf + step < LEAVES and not self._is_readable(leaf + step):
                leaf, step = leaf + step, step * 2
            else:
                step //= 2
        return leaf

    def _is_readable(self, leaf: int) -> bool:
        start = location_row(leaf.to_bytes(2, "big"))
        try:
            next(iter(self._replica.durable.scan(start, after_prefix(start))), None)
        except DamagedRow:
            return False
        return True

    async def update(self, decide: Callable[[], Sequence[Change]]) -> None:
        """Durably write the changes that `decide` returns. No other write comes between the two.

        The write may use the space that a full disk reserves for deletions. Also raises DiskFull
        and Unavailable.
        """
        changes: list[Change] = []
        now_ms = self.clock.now_ms()
        await self._replica.apply(changes, now_ms, lambda: changes.extend(decide()), True)

    async def write(self, changes: Sequence[Change]) -> None:
        """Like `update`, for changes that do not depend on other rows."""
        if changes:
            await self._replica.apply(changes, self.clock.now_ms(), None, True)
