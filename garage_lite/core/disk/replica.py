"""This node's replica of the tables: applies each set of changes as one durable record.

The module uses the metadata store and the merge rules of core/table, and knows nothing of peers. No
other task runs between reading the rows that a change depends on and adding the result to the
writers' view. A decision that a guard makes on the writers' view is therefore final.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from garage_lite.core.block.resync_counts import CountChange, ResyncCounts
from garage_lite.core.disk.block.space import StorageSpace
from garage_lite.core.disk.growth import Row, adds_content, is_deletion
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.range_reads import RangeReads
from garage_lite.core.errors import CallerError, DiskFull
from garage_lite.core.model.rowkeys import TABLE_AT, Table
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.schema import Change, View, is_catalog

Guard = Callable[[], None]
Listener = Callable[[bytes, bytes | None], None]

_OBJECT: Final = int(Table.OBJECT)
_DELETED_TABLES: Final = frozenset({Table.OBJECT, Table.K2V_ITEM})
"""Tables in which a deletion can free much metadata."""
_NOTIFIED_TABLES: Final = frozenset([*range(Table.OBJECT), Table.K2V_ITEM, Table.CASCADE])
"""Tables other than the object table whose changes trigger a notification."""


def _ignored(key: bytes) -> None:
    """Do nothing; this is the default change callback."""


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
        self.cascades = asyncio.Event()
        """Set whenever a commit may have queued work for the cascade worker."""
        self.counts = TableMetrics()
        self.resync_counts = ResyncCounts()
        self.space: StorageSpace | None = None
        """The node's storage limit. It is set once the block store is open."""
        self._store = store
        self._listeners: list[Listener] = []
        self.item_written: Callable[[bytes], None] = _ignored
        """Callback that receives the key of each K2V item after its change is durable."""
        self.object_written: Callable[[bytes], None] = _ignored
        """Callback that receives the key of each object row after its change is durable and before
        any reader sees the new value."""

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
    ) -> None:
        """Apply the changes and return once they are durable.

        `single_node` means that no other node stores any of these rows. `decided` means that the
        changes are known to have reached a quorum or to have been chosen by Paxos, so fences do not
        reject them. The storage limit does not apply to them, nor if `over_limit` is set.

        Raises DiskFull, StorageFailed, Unavailable, and any error that `guard` raises. After
        StorageFailed the outcome is unknown; after any other error nothing has changed.
        """
        await self._store.room()
        if guard is not None:
            try:
                guard()
            except CallerError:
                await self.barrier()
                raise
            if not changes:
                await self.barrier()
        rows = plan_changes(changes, self.latest, now_ms, single_node=single_node, decided=decided)
        if not rows:
            if any(self.durable.get(one.key) != self.latest.get(one.key) for one in changes):
                # Another caller has made the same change, but it is not durable yet.
                await self.barrier()
            return
        if not (deletes_only or decided or over_limit):
            self.check_limit(rows)
        elif deletes_only and self.space is not None and self.space.limit is not None:
            self.space.deleted_count += sum(one.key[TABLE_AT] in _DELETED_TABLES for one in changes)
        try:
            await self._commit(rows, deletes_only)
        except DiskFull as error:
            if self.space is None:
                raise
            raise self.space.disk_error("disk full: there is no room for metadata") from error

    def check_limit(self, rows: Sequence[Row]) -> None:
        """Raise DiskFull if the storage limit does not allow these rows."""
        space = self.space
        if space is not None and not space.fits(1) and adds_content(rows):
            raise space.limit_error()

    def _commit(self, rows: Sequence[Row], deletes_only: bool) -> asyncio.Future[None]:
        # A record queued for the WAL cannot be withdrawn, so listeners are notified even if the
        # caller is cancelled in the meantime.
        then = partial(self._notify, rows, self.resync_counts.changes(rows, self.latest.get))
        try:
            return self._store.commit(rows, reserve=deletes_only, then=then)
        except DiskFull:
            # Read repair, anti-entropy and catalog edits do not declare their deletions.
            if deletes_only or not is_deletion(rows):
                raise
        return self._store.commit(rows, reserve=True, then=then)

    async def barrier(self) -> None:
        """Wait until everything that `latest` shows now is durable.

        This is for callers that base a response on `latest` without writing anything themselves.
        Raises the same errors as `apply`.
        """
        if self._store.busy:
            await self._store.commit((), reserve=True)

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
