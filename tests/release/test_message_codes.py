"""The releases read records and errors that have the codes of their messages beside the text."""

import subprocess
import sys

from garage_lite.core.health.backups import INCOMPLETE, BackupRecord, FailedRun
from garage_lite.core.health.conditions import METADATA_FAILED
from garage_lite.core.health.disks import DiskEvent, DiskHealth, advance
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.coded import with_code
from garage_lite.core.wire.mux import pack_error
from tests.release.released_code import released_tree

__all__ = ["released_tree"]

MESSAGE = with_code("It failed.", INCOMPLETE, problems="backup.own_loss")
FORMATS = {"1225d80": 2, "ee5fa55e": 2, "cd694862": 3}
"""How many of the four formats the earlier releases have."""
READER = """
import ast, pathlib, sys

def find(definition):
    for path in pathlib.Path("garage_lite").rglob("*.py"):
        if definition in path.read_text("utf-8"):
            return __import__(".".join(path.with_suffix("").parts), fromlist=["*"])

error, event, rows, disk = ast.literal_eval(sys.argv[1])
print(find("def unpack_error(").unpack_error(error).message)
if module := find("def read_events("):
    print(module.read_events([event])[0].about.detail["reason"])
if (module := find("class BackupRecord")) and hasattr(module.BackupRecord, "load"):
    print(module.BackupRecord.load(rows.get).schedule.failure.message)
if module := find("class DiskHealth:"):
    print(module.DiskHealth.unpack(disk).evidence.reason)
"""


def test_a_release_reads_the_text(released_tree):
    about = HealthCondition(METADATA_FAILED, "ab", {"reason": MESSAGE})
    backups = BackupRecord().scheduled("/usb", 3600, 0).failed("/usb", FailedRun(1, MESSAGE))
    stored = (
        pack_error("BackupFailed", MESSAGE),
        HealthEvent(1, Transition.BEGUN, about).pack(),
        backups.rows(),
        advance(DiskHealth(), DiskEvent.SMART_WARNED, 1, MESSAGE).pack(),
    )
    command = [sys.executable, "-c", READER, repr(stored)]
    lines = subprocess.check_output(command, cwd=released_tree, text=True).splitlines()
    assert lines == [MESSAGE] * FORMATS.get(released_tree.name, len(stored))
