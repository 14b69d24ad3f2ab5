"""Simulates a power failure after every operation of a workload, in several variants each.

In every crash state, the store must open and contain every acknowledged record. Any further records
must be complete and in order, with no gaps. The store must then accept writes and open again. The
workload flushes, compacts, recycles WAL files, drops ranges, rewrites SSTables without their dead
rows, takes snapshots and restores one. A crash must never look like a failing disk.
"""

from __future__ import annotations

import pytest

from tests.core.disk.lsm.crash_workloads import (
    crash_states,
)

STATES_MIN = 12_000


@pytest.mark.tier("simulated-disks")
@pytest.mark.parametrize("seed", range(6))
def test_every_crash_keeps_what_was_acknowledged(seed: int) -> None:
    assert crash_states(seed, 120, 4) >= STATES_MIN // 6
