"""Finishes Paxos rounds that proposers left undecided, and garbage-collects old Paxos state.

A register that is undecided in two consecutive scans counts as abandoned: its proposer has crashed
or cannot reach this node.

The first replica of a partition drops a register's state a day after its last ballot, when no
message from that round can still be in flight.
"""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import NodeError
from garage_lite.core.model.rowkeys import register_of
from garage_lite.core.ports import Clock
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

SCAN_SECONDS: Final = 5.0
GC_AFTER_US: Final = 25 * 3_600_000_000
"""More than a day, and longer than any message may stay in flight."""
GC_EVERY_SCANS: Final = 720


class PaxosRecoveryWorker:
    """Recovers and garbage-collects the Paxos registers that this node stores."""

    name = "Ballot worker"

    def __init__(self, tables: TableCoordinator, clock: Clock) -> None:
        self._tables = tables
        self._clock = clock
        self._seen: set[bytes] = set()
        self._settled = self._collected = self._scans = 0
        self._next: bytes | None = None

    async def work(self) -> StepResult:
        found = self._tables.registers.undecided_registers()
        for register in sorted(found & self._seen):
            await self._tables.registers.settle(register)
            self._settled += 1
        self._seen = found
        if self._scans % GC_EVERY_SCANS == 0 and self._next is None:
            self._next = b""
        self._scans += 1
        if self._next is not None:
            self._next = await self._collect(self._next)
        return IDLE if self._next is None else BUSY

    async def _collect(self, start: bytes) -> bytes | None:
        """Drop the old Paxos state in one batch of rows. Return the key to resume from, or None at
        the end."""
        registers = self._tables.registers
        before_us = self._clock.now_us() - GC_AFTER_US
        rows = registers.acceptor_states(start)
        for key, state in rows:
            register = register_of(key)
            old = state.promised.clock < before_us and not state.undecided
            if register is None or not old or not registers.is_first_owner(register):
                continue
            try:
                self._collected += await registers.forget(register, before_us)
            except NodeError:
                continue  # retried in the next pass
        return rows[-1][0] + b"\x00" if rows else None

    async def wait(self) -> None:
        await asyncio.sleep(SCAN_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress(
            freeform=(said(t"{self._settled} settled, {self._collected} forgotten"),)
        )
