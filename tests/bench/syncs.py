"""Counts a node's syncs and the disk's flushes, and simulates a disk whose flushes are slow.

A sync is a call of fsync, fdatasync or syncfs, or a write to a file opened with O_DSYNC. The node
preloads syncs.c, so the frozen program can be measured too. With a delay, one flush runs at a time,
and the syncs that wait together share the next one. Seeks and bandwidth are not simulated.
"""

from __future__ import annotations

import struct
import subprocess
from pathlib import Path
from typing import NamedTuple

_SHARED = struct.Struct("3Q")
"""The file shared with syncs.c: syncs, simulated flushes, and the delay in microseconds."""
_FLUSHES_FIELD = 15
"""Position of the completed flushes in /sys/block/DISK/stat."""


class SyncCounts(NamedTuple):
    syncs: int | None
    """None if the server's syncs are not counted."""
    flushes: int


def disk_counts() -> SyncCounts:
    """Return the flushes of all disks so far, which include those of other processes."""
    disks = [path.read_text().split() for path in Path("/sys/block").glob("*/stat")]
    return SyncCounts(None, sum(int(f[_FLUSHES_FIELD]) for f in disks if len(f) > _FLUSHES_FIELD))


class SyncProbe:
    """Counts and delays the syncs of a process that is started with `environment`."""

    def __init__(self, directory: Path, delay_ms: float) -> None:
        """Compile syncs.c into `directory`, which needs `cc`."""
        library, self._shared = directory / "syncs.so", directory / "syncs"
        source = Path(__file__).with_suffix(".c")
        compiler = ["cc", "-O2", "-shared", "-fPIC", "-pthread"]
        subprocess.run([*compiler, "-o", library, source, "-ldl"], check=True)
        self._shared.write_bytes(_SHARED.pack(0, 0, round(delay_ms * 1000)))
        self.environment = {"LD_PRELOAD": str(library), "BENCH_SYNCS_FILE": str(self._shared)}

    def counts(self) -> SyncCounts:
        """Return the counts so far. With a delay, the flushes are those of the simulated disk."""
        syncs, flushes, delay_us = _SHARED.unpack(self._shared.read_bytes())
        return SyncCounts(syncs, flushes if delay_us else disk_counts().flushes)
