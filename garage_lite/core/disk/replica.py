"""This node's replica of the tables: applies each set of changes as one durable record.

The module uses the metadata store and the merge rules of core/table, and knows nothing of peers. No
other task runs between reading the rows that a change depends on and adding the result to the
writers' view. A decision that a guard makes on the writers' view is therefore final.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from garage_lite.core.block.resync import NOT_LOOKED_UP
from garage_lite.core.block.resync_counts import CountChange, ResyncCounts
from garage_lite.core.disk.block.space import NO_ROOM_FOR_METADATA, StorageSpace
from garage_lite.core.disk.file_index import FileIndexes
from garage_lite.core.disk.footprints import Footprints
from garage_lite.core.disk.growth import (
    Row,
    adds_content,
    adds_tombstones,
    is_control,
    is_deletion,
    removed_versions,
)
from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.disk.lsm.reserve import Reserve
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.range_reads import RangeReads
from garage_lite.core.errors import CallerError, DiskFull, NodeError
from garage_lite.core.model.rowkeys import TABLE_AT, Table
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.schema import Change, Removal, View, is_catalog
from garage_lite.core.tasks import TimeSlice

Guard = Callable[[], None]
Listener = Callable[[bytes, bytes | None], None]

_OBJECT: Final = int(Table.OBJECT)
_DELETED_TABLES: Final = frozenset({Table.OBJECT, Table.K2V_ITEM})
"""Tables in which a deletion can free much metadata."""
_NOTIFIED_TABLES: Final = frozenset(
    [*range(Table.OBJECT), Table.K2V_ITEM, Table.CASCADE, Table.LOST_BLOCK]
)
"""Tables other than the object table whose changes trigger a notification."""


def _ignored(key: bytes) -> None:
    """Do nothing; this is the default change callback."""


def _count_deleted(changes: Sequence[Change], rows: Sequence[Row], deletes: bool) -> int:
    """Return how many objects and K2V items a write deletes or replaces."""
    if deletes:
        return sum([one.key[TABLE_AT] in _DELETED_TABLES for one in changes])
    return sum([value is None and key[TABLE_AT] == _OBJECT for key, value in rows])


class LatestView:
    """The writers' view of the rows, including writes that are not yet durable."""

    def __init__(self, store: MetadataStore) -> None:
        self._store = store

    def get(self, key: bytes) -> bytes | None:
        return self._store.get(key, latest=True)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        return self._store.with_prefix(prefix, most, latest=True)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        return self._store.scan(start, end, latest=True)


class Replica:
    """The local replica: applies changes to this node's rows and notifies listeners of them."""

    def __init__(self, store: MetadataStore) -> None:
        self.latest: View = LatestView(store)
        self.durable: View = store
        self.ranges = store.listing_observer = RangeReads(store)
        self.footprints = Footprints(store)
        self.file_indexes = FileIndexes(store, self.latest)
        self.once_settled = store.once_settled
        self.active_ms = 0
        """The time of the last write that was not `periodic`."""
        self.cascades = asyncio.Event()
        """Set whenever a commit may have queued work for the cascade worker."""
        self.counts = TableMetrics()
        self.resync_counts = ResyncCounts()
        self.space: StorageSpace | None = None
        """The node's storage limit. It is set once the block store is open."""
        self.store = store
        self._listeners: list[Listener] = []
        self.item_written: Callable[[bytes], None] = _ignored
        """Callback that receives the key of each K2V item after its change is durable."""
        self.object_written: Callable[[bytes], None] = _ignored
        """Callback that receives the key of each object row after its change is durable and before
        any reader sees the new value."""
        self.block_marked: Callable[[bytes], None] = _ignored
        """Callback that receives the key of each new mark of a lost block once it is durable."""

    def listen(self, listener: Listener) -> None:
        """Register `listener(key, value)` to run after each durable change of a catalog row."""
        self._listeners.append(listener)

    async def apply(
        self,
        changes: Sequence[Change],
        now_ms: int,
        guard: Guard | None,
        deletes_only: bool,
        *,
        single_node: bool = False,
        decided: bool = False,
        over_limit: bool = False,
        control: bool = False,
        periodic: bool = False,
    ) -> None:
        """Apply the changes and return once they are durable.

        `single_node` means that no other node stores any of these rows. `decided` means that the
        changes are known to have reached a quorum or to have been chosen by Paxos, so fences do not
        reject them. The storage limit does not apply to them, nor if `over_limit` is set.

        On a full disk, `deletes_only`, `over_limit` and `control` each allow one `Reserve`. Changes
        of the catalog, and those that turn out to delete stored data, need none of them.

        Raises DiskFull, StorageFailed, Unavailable, and any error that `guard` raises. After
        StorageFailed or DiskNotResponding the outcome is unknown; after any other error nothing has
        changed.
        """
        await self.store.room()
        if guard is not None:
            # The guard may read rows that are not durable yet. If no write follows, the caller
            # must still wait for them, or a crash could undo the reason for its response.
            try:
                guard()
            except CallerError:
                await self.barrier()
                raise
            if not changes:
                await self.barrier()
        is_low = self.store.admission.is_low
        rows = plan_changes(
            changes, self.latest, now_ms, single_node=single_node, decided=decided, is_low=is_low
        )
        if not rows:
            if self._has_unsynced_rows(changes):
                # Another caller has made the same change, but it is not durable yet.
                await self.barrier()
            return
        if not periodic:
            self.active_ms = now_ms
        space = self.space
        if space is not None and space.limit is not None:
            is_exempt = deletes_only or decided or over_limit
            if not is_exempt and not space.fits(1) and self._adds_to_usage(rows):
                raise space.limit_error()
            space.deleted_count += _count_deleted(changes, rows, deletes_only or over_limit)
        rows += self.file_indexes.derive(rows)
        if control:
            reserve = Reserve.CONTROL
        elif deletes_only:
            reserve = Reserve.DELETION
        else:
            reserve = Reserve.NONE
        try:
            written: Awaitable[object] = self._commit(changes, rows, reserve, over_limit)
            if is_low and single_node:
                written = self._drop_tombstones_after(written, rows, now_ms)
            await written
        except DiskFull as error:
            raise self._disk_error() from error

    def _has_unsynced_rows(self, changes: Sequence[Change]) -> bool:
        """Return whether a row that the changes name has a value that is not durable yet."""
        return any(self.durable.get(one.key) != self.latest.get(one.key) for one in changes)

    def _adds_to_usage(self, rows: Sequence[Row]) -> bool:
        """Return whether the rows store content, or record deletions of things that don't exist."""
        return adds_content(rows) or adds_tombstones(rows, self.latest.get)

    def _drop_tombstones_after(
        self, written: Awaitable[object], rows: Sequence[Row], now_ms: int
    ) -> Awaitable[object]:
        """Queue the removal of a write's tombstones, and return an awaitable for both records.

        This saves space on a nearly full disk. It is safe only on a single node, where no other
        replica has yet to learn that the versions were removed.
        """
        tombstones = removed_versions(rows)
        if not tombstones:
            return written
        return asyncio.gather(written, *self._drop(tombstones, now_ms))

    async def preload_references(self, rows: Iterable[Change]) -> None:
        """Read the block references among the rows in key order, and let other tasks run too.

        `apply` can't do that, so it would stall the node for all seeks of a batch on a cold disk.
        """
        time_slice = TimeSlice()
        with suppress(NodeError):  # The write meets the error again if it needs the row.
            for key in sorted(row.key for row in rows if row.key[TABLE_AT] == Table.BLOCK_REF):
                await time_slice.wait()
                await read_off_loop(self.store.get, key)

    def _drop(self, tombstones: Sequence[bytes], now_ms: int) -> list[asyncio.Future[None]]:
        """Drop tombstones before they are flushed, or else leave them to their worker."""
        changes = [Removal(key) for key in tombstones]
        try:
            rows = plan_changes(changes, self.latest, now_ms, single_node=True, is_low=True)
            rows += self.file_indexes.derive(rows)
            return [self._commit(changes, rows, Reserve.DELETION, False)]
        except NodeError:
            return []

    def check_limit(self, rows: Sequence[Row]) -> None:
        """Raise DiskFull if the storage limit does not allow these rows."""
        space = self.space
        if space is not None and not space.fits(1) and adds_content(rows):
            raise space.limit_error()

    def admit_setting(self, size: int) -> None:
        """Raise DiskFull unless a client may add `size` bytes to the catalog.

        Replicas cannot tell its change from one by the owner, and let both use the owner's reserve.
        """
        try:
            self.store.admit(size, Reserve.ALLOWANCE if size else Reserve.DELETION)
        except DiskFull as error:
            raise self._disk_error() from error

    @property
    def is_low(self) -> bool:
        """Whether little room is left for rows, on the disk or under the storage limit."""
        return self.store.admission.is_low or (self.space is not None and self.space.is_near_limit)

    @property
    def is_nearly_full(self) -> bool:
        """Whether the disk has little room left for rows, or the storage limit is reached."""
        return self.store.admission.is_low or (self.space is not None and self.space.is_at_limit)

    def _disk_error(self) -> DiskFull:
        cause = NO_ROOM_FOR_METADATA
        return DiskFull(cause) if self.space is None else self.space.disk_error(cause)

    def _commit(
        self, changes: Sequence[Change], rows: Sequence[Row], reserve: Reserve, is_needed: bool
    ) -> asyncio.Future[None]:
        # A record queued for the WAL cannot be withdrawn, so listeners are notified even if the
        # caller is cancelled in the meantime.
        then = partial(self._notify, rows, self.resync_counts.changes(rows, self.latest.get))
        try:
            return self.store.commit(rows, reserve=reserve, then=then)
        except DiskFull:
            # Most writers cannot know what their rows do on this replica.
            if is_control(change.key for change in changes):
                reserve = Reserve.CONTROL
            elif reserve:
                raise
            elif is_deletion(rows, self.latest.get):
                reserve = Reserve.DELETION
            elif is_needed:
                reserve = Reserve.ALLOWANCE
            else:
                raise
        return self.store.commit(rows, reserve=reserve, then=then)

    async def barrier(self) -> None:
        """Wait until everything that `latest` shows now is durable.

        This is for callers that base a response on `latest` without writing anything themselves.
        Raises the same errors as `apply`.
        """
        if self.store.busy:
            await self.store.commit((), reserve=Reserve.DELETION)

    def _notify(
        self, rows: Sequence[tuple[bytes, bytes | None]], queued: Sequence[CountChange]
    ) -> None:
        if queued:
            self.resync_counts.apply(queued)
        self.counts.record_changes(rows)
        for key, value in rows:
            table = key[TABLE_AT]
            if table == _OBJECT:
                self.object_written(key)
            elif table not in _NOTIFIED_TABLES:
                continue
            elif is_catalog(key):
                for listener in self._listeners:
                    listener(key, value)
            elif table == Table.K2V_ITEM:
                self.item_written(key)
            elif table == Table.CASCADE and value is not None:
                self.cascades.set()
            elif table == Table.LOST_BLOCK and value == NOT_LOOKED_UP:
                self.block_marked(key)
