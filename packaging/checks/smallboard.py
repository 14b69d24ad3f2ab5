"""Run a program as a small board would: 160 MiB of memory, and a quarter of one core.

    python3 packaging/check.py smallboard dist/garage-lite-0.7.0-amd64 server

The memory limit includes the program's page cache. This needs root and cgroups v1 or v2. Tests can
run such a program instead of the source tree (see tests/support/process.py):

    TESTED_PROGRAM="python3 $PWD/packaging/check.py smallboard $PWD/dist/garage-lite-0.7.0-amd64" \\
        .venv/bin/pytest tests/clients tests/durability --ignore-glob "*/test_full_*"

One of the ignored tests keeps its disk in memory, which would count against the limit. The other
waits for a state that a slow board rarely reaches.
"""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path
from typing import Final

GROUPS: Final = Path("/sys/fs/cgroup")
NAME: Final = "small-board"
MEMORY_BYTES: Final = 160 << 20
PERIOD_US: Final = 100_000
TIME_US: Final = 25_000


def main() -> None:
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    name = f"{NAME}-{os.getpid()}"
    if (GROUPS / "cgroup.controllers").exists():
        settings = {"memory.max": str(MEMORY_BYTES), "cpu.max": f"{TIME_US} {PERIOD_US}"}
        (GROUPS / "cgroup.subtree_control").write_text("+memory +cpu")
        join(GROUPS, name, settings)
    else:
        join(own_group("memory"), name, {"memory.limit_in_bytes": str(MEMORY_BYTES)})
        times = {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(TIME_US)}
        join(own_group("cpu"), name, times)
    os.execvp(sys.argv[1], sys.argv[1:])


def own_group(controller: str) -> Path:
    """This process's cgroup v1. A group below it also keeps the limits that the caller has."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    path = next(path for _, names, path in entries if controller in names.split(","))
    group = GROUPS / controller / path.lstrip("/")
    return group if group.is_dir() else GROUPS / controller  # a container sees only its own


def join(groups: Path, name: str, settings: dict[str, str]) -> None:
    """Remove the empty cgroups of earlier runs, then enter a new one with these settings."""
    for left in groups.glob(f"{NAME}-*"):
        with contextlib.suppress(OSError):
            left.rmdir()
    group = groups / name
    group.mkdir()
    for setting, value in settings.items():
        (group / setting).write_text(value)
    (group / "cgroup.procs").write_text(str(os.getpid()))
