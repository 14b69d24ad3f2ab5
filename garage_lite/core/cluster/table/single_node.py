"""The coordinator's operations on a single node, which go directly to its own replica.

The replica has every row, so a guard that runs with a write is atomic with it and decides alone.

Most of the cost of a small PUT is per write rather than per row: the bucket's preconditions and
counter, the WAL record, and the metrics. Under load, the small writes that arrive for one bucket in
one event loop iteration therefore share a record. They would wait for the same fsync anyway.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final, TypeVar

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.scan import Row
from garage_lite.core.cluster.table.version_changes import (
    VersionChange,
)
from garage_lite.core.disk.replica import Guard, Replica
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix_of
from garage_lite.core.ports import Clock
from garage_lite.core.table.preconditions import Checks, Precondition, check_all
from garage_lite.core.table.schema import (
    Change,
    View,
)
from garage_lite.core.table.version_history import decode_versions, rows_that_decide
from garage_lite.core.tasks import TaskSet

FEW_WRITES: Final = 4
"""With at most this many small writes in flight, each has its own record. A batch of one or two
costs more than it saves."""
BATCH_WRITES_MAX: Final = 32
BATCHES_MAX: Final = 16
"""Maximum batches in flight. A batch outlives clients that disconnect, so batches could pile up
behind a stalled disk. Beyond this limit each write goes on its own and is cancelled with its
client."""

T = TypeVar("T")
TimestampedRows = Callable[[int], Sequence[Change]]
"""Function from a new clock value to the rows of a write."""
_Batch = list[tuple[TimestampedRows, asyncio.Future[bool]]]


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
        over_limit: bool = False,
    ) -> None:
        replica = self._replica
        if checks:
            guard = _with_checks(checks, replica.latest, guard)
        locked = self._layout.begin_write()
        try:
            now_ms = self._clock.now_ms()
            await replica.apply(
                changes, now_ms, guard, deletes_only, single_node=True, over_limit=over_limit
            )
        finally:
            self._layout.end_write(locked)

    async def compare_and_set(
        self, prefix: bytes, function: VersionChange[T], checks: Sequence[Precondition]
    ) -> tuple[T, Sequence[Change]]:
        """Return the function's result and the rows that were written."""
        changes: list[Change] = []
        results: list[T] = []

        def decide() -> None:
            result, rows = function.apply(prefix, self.versions_for_write(prefix, function.named))
            results.append(result)
            changes.extend(rows)

        required = [*(function.conditions or ()), *checks]
        await self.write(changes, decide, required, False, over_limit=function.deletes_only)
        return results[0], changes

    def versions_for_write(
        self, prefix: bytes, named: Iterable[bytes] | None
    ) -> list[ObjectVersion]:
        """Return the versions that decide, including those that are not durable yet."""
        return decode_versions(rows_that_decide(self._replica.latest, prefix, named))

    def lookup_versions(self, prefixes: list[bytes], keys: list[bytes]) -> dict[bytes, list[Row]]:
        latest = self._replica.latest
        found: dict[bytes, list[Row]] = {}
        # A version's own row shows whether it exists, however many newer versions there are.
        for key in dict.fromkeys(keys):
            rows = found.setdefault(object_prefix_of(key), [])
            if value := latest.get(key):
                rows.append((key, value))
        for prefix in dict.fromkeys(prefixes):
            named = [key for key, _ in found.get(prefix, ())]
            found[prefix] = rows_that_decide(latest, prefix, named)
        return found

    async def get_latest(self, key: bytes) -> bytes | None:
        value = self._replica.latest.get(key)
        if value != self._replica.durable.get(key):
            await self._replica.barrier()
        return value


class WriteBatcher:
    """Collects concurrent small writes that have the same preconditions."""

    def __init__(self, write: Callable[[list[TimestampedRows], Checks], Awaitable[bool]]) -> None:
        """`write` writes a batch as one record, or returns False if each must go on its own."""
        self._write = write
        self._open: dict[Checks, _Batch] = {}
        self._tasks = TaskSet()

    def join(self, rows: TimestampedRows, checks: Checks) -> Awaitable[bool] | None:
        """Add a write to the open batch, and return whether the batch has written it.

        A batch accepts writes until its task first runs. Return None if there are too many batches.
        """
        batch = self._open.get(checks)
        if batch is None or len(batch) >= BATCH_WRITES_MAX:
            if len(self._tasks) >= BATCHES_MAX:
                return None
            batch = self._open[checks] = []
            self._tasks.spawn(self._write_batch(batch, checks))
        outcome: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        batch.append((rows, outcome))
        return outcome

    async def _write_batch(self, batch: _Batch, checks: Checks) -> None:
        self._open.pop(checks, None)
        try:
            written = await self._write([rows for rows, _ in batch], checks)
        except Exception as error:
            for _, outcome in batch:
                if not outcome.done():
                    outcome.set_exception(error)
        except BaseException:
            for _, outcome in batch:
                outcome.cancel()
            raise
        else:
            for _, outcome in batch:
                if not outcome.done():
                    outcome.set_result(written)


def _with_checks(checks: Sequence[Precondition], latest: View, guard: Guard | None) -> Guard:
    def both() -> None:
        check_all(checks, latest, single_node=True)
        if guard is not None:
            guard()

    return both
