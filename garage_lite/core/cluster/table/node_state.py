"""Small named values in this node's NODE table. They are durable and never sent to peers."""

from __future__ import annotations

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.table.schema import Update


class NodeState:
    """State that a disk, a worker or the layout needs to keep across restarts."""

    def __init__(self, tables: TableCoordinator) -> None:
        self._tables = tables

    def get(self, name: str) -> bytes | None:
        return self._tables.durable().get(_row(name))

    async def set(self, name: str, value: bytes | None) -> None:
        """Store a value durably. None or an empty value deletes it."""
        await self._tables.write([Update(_row(name), value or b"")], deletes_only=True)


def _row(name: str) -> bytes:
    return local_row(Table.NODE, b"state/" + name.encode())
