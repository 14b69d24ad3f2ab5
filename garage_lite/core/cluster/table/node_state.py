"""Small named values in this node's NODE table. They are durable and never sent to peers."""

from __future__ import annotations

from garage_lite.core.disk.replica import Replica
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update


class NodeState:
    """State that a disk, a worker or the layout needs to keep across restarts."""

    def __init__(self, replica: Replica, clock: Clock) -> None:
        self._replica = replica
        self._clock = clock

    def get(self, name: str) -> bytes | None:
        return self._replica.durable.get(state_row(name))

    async def set(self, name: str, value: bytes | None) -> None:
        """Store a value durably. None or an empty value deletes it."""
        change = Update(state_row(name), value or b"")
        await self._replica.apply([change], self._clock.now_us() // 1000, None, deletes_only=True)


def state_row(name: str) -> bytes:
    return local_row(Table.NODE, b"state/" + name.encode())
