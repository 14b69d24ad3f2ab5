"""Cells of the table on ext4, with the real program, its default settings and real time.

They take minutes and mostly wait, so several run at once. DISK_CELLS is a regular expression that
selects others, such as "added-disk-hang", or "." for the whole table.
"""

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.disks.table import cells
from tests.disks.table.real import RealMachine
from tests.support.requirements import require_programs, require_root

pytestmark = pytest.mark.tier("slow")

CELLS = (
    (cells.ONLY, cells.BAD),
    (cells.ONLY, cells.FULL),
    (cells.ADDED, cells.BURST),
    (cells.ADDED, cells.READ_ONLY),
    (cells.ADDED, cells.BACK),
    (cells.BACKUP, cells.GONE),
    (cells.MEMBER, cells.HANG),
)


def check_on_ext4(folder, role, fault):
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        cells.check_cell(stack, RealMachine(stack, folder), folder, role, fault)


@pytest.mark.timeout(3600)
def test_cells_on_ext4(tmp_path):
    require_root("mount loop devices")
    require_programs("mkfs.ext4", "debugfs", "fsfreeze", "unshare", "nsenter")
    pattern = os.environ.get("DISK_CELLS")
    named = {"-".join(cell).replace(" ", "-"): cell for cell in (cells.CELLS if pattern else CELLS)}
    with ThreadPoolExecutor(len(CELLS)) as pool:
        runs = {
            name: pool.submit(check_on_ext4, tmp_path / name, *cell)
            for name, cell in named.items()
            if re.search(pattern or "", name)
        }
    assert runs, f"DISK_CELLS matches none of {list(named)}"
    failed = {name: run.exception() for name, run in runs.items() if run.exception()}
    if failed:
        raise ExceptionGroup(f"failed: {', '.join(failed)}", list(failed.values()))
