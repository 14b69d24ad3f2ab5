"""This node's replica of the tables: updates in, one durable record out.

Knows the metadata store and the rules of core/table; knows no peer. Between reading the rows a
change depends on and entering the result in the writers' view nothing else runs, so a guard that
has looked at the writers' view decides for good.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import CallerError
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.metrics import TableCounts
from garage_lite.core.table.schema import Change, View, is_everywhere

Guard = Callable[[], None]
Listener = Callable[[bytes, bytes | None], None]

_OBJECT: Final = int(Table.OBJECT)
_TOLD: Final = frozenset([*range(Table.OBJECT), Table.K2V_ITEM, Table.CASCADE])
"""The other tables of whose changes somebody is told."""


def _ignored(key: bytes) -> None:
    """Nobody wants to know."""


class LatestView:
    """Rows as the next writer must see them, durable or not yet."""

    def __init__(self, store: MetadataStore) -> None:
        self._store = store

    def get(self, key: bytes) -> bytes | None:
        return self._store.get(key, latest=True)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        return self._store.with_prefix(prefix, most, latest=True)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        return self._store.scan(start, end, latest=True)


class Replica:
    """Applies changes to this node's rows and tells who listens to the tables on every node."""

    def __init__(self, store: MetadataStore) -> None:
        self.latest: View = LatestView(store)
        self.durable: View = store
        self.cascades = asyncio.Event()
        """Set whenever a commit may have left work for the cascade worker."""
        self.counts = TableCounts()
        self._store = store
        self._listeners: list[Listener] = []
        self.item_written: Callable[[bytes], None] = _ignored
        """Told the key of each K2V item that has durably changed."""
        self.object_written: Callable[[bytes], None] = _ignored
        """The same of each object row, before anybody can read what it says now."""

    def listen(self, listener: Listener) -> None:
        """`listener(key, value)` runs after each durable change of a row that every node holds."""
        self._listeners.append(listener)

    async def apply(
        self,
        changes: Sequence[Change],
        now_ms: int,
        guard: Guard | None,
        deletes_only: bool,
        *,
        alone: bool = False,
        decided: bool = False,
    ) -> None:
        """Durable on return. `alone`: no other node holds any of these rows. `decided`: they are
        known to be at a quorum, or chosen, so no fence stands against them.

        Raises what `guard` raises, DiskFull, StorageFailed, Unavailable; then nothing has changed,
        except after StorageFailed (unknown).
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
        rows = plan_changes(changes, self.latest, now_ms, alone=alone, decided=decided)
        if not rows:
            if any(self.durable.get(one.key) != self.latest.get(one.key) for one in changes):
                # Somebody else has written the same, and it is still on its way to the disk.
                await self.barrier()
            return
        # What is on its way to the log can't be called back: whoever listens hears of it even when
        # the caller goes away meanwhile.
        await self._store.commit(rows, reserve=deletes_only, then=partial(self._tell, rows))

    async def barrier(self) -> None:
        """All that `latest` shows now is durable on return: for who answers by what he saw there
        and writes nothing himself. Raises as `apply`."""
        if self._store.busy:
            await self._store.commit((), reserve=True)

    def _tell(self, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        self.counts.changed(rows)
        for key, value in rows:
            table = key[0]
            if table == _OBJECT:
                self.object_written(key)
            elif table not in _TOLD:
                continue
            elif is_everywhere(key):
                for listener in self._listeners:
                    listener(key, value)
            elif table == Table.K2V_ITEM:
                self.item_written(key)
            elif table == Table.CASCADE and value is not None:
                self.cascades.set()
