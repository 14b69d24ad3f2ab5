"""Runs operator-initiated repairs: scan local rows, wait, confirm with a quorum, then fix.

An apparent inconsistency on one node may be a write in flight, of which one row arrived before the
others. Each suspect is therefore checked again later with a quorum read, and is fixed only if it is
still inconsistent.

A repair does not survive a restart. It is idempotent, so it can simply be started again. This
module must not know what the rows mean; that is up to the `Repair`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from typing import Final, Protocol

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Change
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    DONE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

log = logging.getLogger(__name__)

RECHECK_AFTER_US: Final = 600_000_000
"""Ten minutes. Every phase of a write has a deadline of seconds, so by then all its rows have
reached their quorums or the writer has given up."""
SUSPECTS_MAX: Final = 20_000
"""Each suspect takes about 150 bytes. The scan pauses while this many are waiting."""
REST_US_MAX: Final = 30_000_000
"""Maximum sleep, so that a suspect is rechecked soon after it becomes due."""
TRANQUILITY: Final = 1


class Repair(Protocol):
    """One kind of repair: how to find inconsistencies and how to fix them."""

    @property
    def name(self) -> str:
        """Name of the repair's worker."""
        ...

    @property
    def scanned(self) -> int:
        """Number of items scanned so far."""
        ...

    def find(self) -> AsyncIterator[Collection[bytes]]:
        """Yield batches of suspects, identified by keys that the repair defines.

        An empty batch is yielded periodically when nothing is found. Raises StorageFailed.
        """
        ...

    async def fixes(self, suspects: Sequence[bytes]) -> Mapping[bytes, Sequence[Change]]:
        """Return the corrective rows for each suspect that a quorum confirms as inconsistent.

        Raises Unavailable or StorageFailed.
        """
        ...


class RepairWorker:
    """Runs one repair. Each step scans one batch or rechecks all suspects that are due."""

    def __init__(self, repair: Repair, tables: TableCoordinator, clock: Clock) -> None:
        self._repair = repair
        self._tables = tables
        self._clock = clock
        self._found = repair.find()
        self._scanning = True
        self._failure: str | None = None
        """The error that ended the scan early, or None."""
        self._suspects: dict[bytes, int] = {}
        """Monotonic time at which each suspect is due, in order of discovery and so ascending."""
        self._pace = Tranquilizer()
        self.fixed = 0

    @property
    def name(self) -> str:
        return self._repair.name

    async def work(self) -> StepResult:
        now_us = self._clock.monotonic_us()
        due = [suspect for suspect, due_us in self._suspects.items() if due_us <= now_us]
        if due:
            await self._recheck(due)
            return BUSY
        if self._scanning and len(self._suspects) < SUSPECTS_MAX:
            return await self._scan()
        if not self._suspects:
            if self._failure is None:
                log.info("%s: finished, done %d, fixed %d", *self._numbers())
            else:
                log.error("%s: incomplete, done %d, fixed %d: %s", *self._numbers(), self._failure)
            return DONE
        first = next(iter(self._suspects.values()))
        return StepResult(WorkerState.THROTTLED, min(first - now_us, REST_US_MAX))

    async def wait(self) -> None:
        return

    def progress(self) -> WorkerProgress:
        _, scanned, fixed = self._numbers()
        lines = (
            [said(t"{len(self._suspects)} waiting to be checked again")] if self._suspects else []
        )
        if self._failure is not None:
            lines.append(
                said(t"The scan failed ({self._failure:message}). Fix the cause and repair again.")
            )
            progress = said(t"incomplete: {scanned} ({fixed})")
            return WorkerProgress(progress=progress, freeform=lines, failure=self._failure)
        return WorkerProgress(progress=f"{scanned} ({fixed})", freeform=lines)

    def _numbers(self) -> tuple[str, int, int]:
        return self.name, self._repair.scanned, self.fixed

    async def _scan(self) -> StepResult:
        start_us = self._clock.monotonic_us()
        try:
            batch = await anext(self._found, None)
        except Exception as error:
            # A generator that has raised cannot continue, and would look like a completed scan.
            self._scanning = False
            self._failure = error.message if isinstance(error, GarageLiteError) else repr(error)
            raise
        if batch is None:
            self._scanning = False
            return BUSY
        end_us = self._clock.monotonic_us()
        for suspect in batch:
            self._suspects.setdefault(suspect, end_us + RECHECK_AFTER_US)
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(end_us - start_us, TRANQUILITY))

    async def _recheck(self, due: list[bytes]) -> None:
        fixes = await self._repair.fixes(due)
        for suspect in due:
            changes = fixes.get(suspect)
            if changes:
                await self._tables.write(changes, deletes_only=True)
                log.info("%s: mended %s", self.name, suspect.hex())
                self.fixed += 1
            del self._suspects[suspect]


def quorums_intersect(lookup: Lookup) -> bool:
    """Return whether read and write quorums intersect, so that reads see every acknowledged write.

    This is false in the consistency modes `degraded` and `dangerous`, where a repair could delete
    data that is still needed.
    """
    read = lookup.read_set(0)
    return read is not None and all(
        read.needed + write.needed > len(read.nodes)
        for write in lookup.write_sets(0)
        if write.version == read.version
    )


async def yield_to_loop() -> None:
    """Yield to the event loop so that requests can run."""
    await asyncio.sleep(0)
