"""The coordinator's operations on a single node, which go directly to its own replica.

The replica has every row, so a guard that runs with a write is atomic with it and decides alone.
"""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.replica import Guard, Replica
from garage_lite.core.ports import Clock
from garage_lite.core.table.preconditions import Precondition, check_all
from garage_lite.core.table.schema import (
    Change,
    View,
)


class SingleNodeTables:
    """Implements `TableCoordinator` while this is the only node. The contracts are stated there."""

    def __init__(self, replica: Replica, layout: ClusterLayout, clock: Clock) -> None:
        self._replica = replica
        self._layout = layout
        self._clock = clock

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None,
        checks: Sequence[Precondition],
        deletes_only: bool,
    ) -> None:
        replica = self._replica
        if checks:
            guard = _with_checks(checks, replica.latest, guard)
        locked = self._layout.begin_write()
        try:
            now_ms = self._clock.now_us() // 1000
            await replica.apply(changes, now_ms, guard, deletes_only, single_node=True)
        finally:
            self._layout.end_write(locked)

    async def get_latest(self, key: bytes) -> bytes | None:
        value = self._replica.latest.get(key)
        if value != self._replica.durable.get(key):
            await self._replica.barrier()
        return value


def _with_checks(checks: Sequence[Precondition], latest: View, guard: Guard | None) -> Guard:
    def both() -> None:
        check_all(checks, latest, single_node=True)
        if guard is not None:
            guard()

    return both
