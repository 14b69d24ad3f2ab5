"""Keeps what the wizard's restore needs to continue after a reboot. Every function blocks.

The file holds the backup's secrets. It lies in the metadata directory that is being restored,
which is about to hold the same secrets, and it is removed when the restore ends in any way. A disk
without the file, or with that of another backup, is never written to unasked.
"""

from __future__ import annotations

from typing import Final

from garage_lite.appliance.data_locations import METADATA
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads, pack, unpack
from garage_lite.web.console.state.machine import FoundBackup, RestorePlan

PLAN_NAME: Final = "restore-plan.json"


def save_plan(files: Files, plan: RestorePlan) -> None:
    """Raises OSError."""
    replace_whole(files, f"{plan.into}/{METADATA}", PLAN_NAME, dumps(pack(plan)))


def load_plan(files: Files, into: str, backup: FoundBackup) -> RestorePlan | None:
    """Return None unless `into` has a readable plan for this backup."""
    try:
        content = read_whole(files, f"{into}/{METADATA}/{PLAN_NAME}", MIB)
        plan = unpack(RestorePlan, loads(content or b""))
    except (OSError, ValueError):
        return None
    return plan if (plan.backup, plan.into) == (backup, into) else None


def remove_plan(files: Files, metadata_dir: str) -> None:
    """Raises OSError."""
    if files.exists(path := f"{metadata_dir}/{PLAN_NAME}"):
        files.remove(path)
        files.sync_directory(metadata_dir)
