#!/usr/bin/env python3
"""Run a program as a small board would: 160 MiB of memory, and a quarter of one core.

    python3 packaging/check.py smallboard dist/garage-lite-0.1.0-amd64 server

The memory is that of the program with its share of the disk's cache. Needs root, and control groups
of either version. Tests can use such a program in place of the tree's (see tests/process.py):

    TESTED_PROGRAM="python3 $PWD/packaging/check.py smallboard $PWD/dist/garage-lite-0.1.0-amd64" \\
        .venv/bin/pytest tests/clients tests/durability --ignore-glob "*/test_full_*"

Of those left out, one has its disk in memory, which here would be the program's, and one waits for
a moment that a slow board hardly has.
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
        join(GROUPS / "memory", name, {"memory.limit_in_bytes": str(MEMORY_BYTES)})
        times = {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(TIME_US)}
        join(GROUPS / "cpu", name, times)
    os.execvp(sys.argv[1], sys.argv[1:])


def join(groups: Path, name: str, settings: dict[str, str]) -> None:
    """Make a group with these settings and enter it; those that nobody is in any more go."""
    for left in groups.glob(f"{NAME}-*"):
        with contextlib.suppress(OSError):
            left.rmdir()
    group = groups / name
    group.mkdir()
    for setting, value in settings.items():
        (group / setting).write_text(value)
    (group / "cgroup.procs").write_text(str(os.getpid()))


if __name__ == "__main__":
    main()
