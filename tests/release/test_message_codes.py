"""The previous release reads the codes of messages in the formats that are not in records.py."""

import subprocess
import sys

from garage_lite.core.health.conditions import METADATA_FAILED
from garage_lite.core.health.disks import DiskEvent, DiskHealth, advance
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.message import with_code
from garage_lite.core.wire.mux import pack_error
from tests.release.released_code import released_tree

__all__ = ["released_tree"]

READER = """
import ast, sys
from garage_lite.core.health.disks import DiskHealth
from garage_lite.core.health.events import read_events
from garage_lite.core.wire.mux import unpack_error

error, event, disk = ast.literal_eval(sys.argv[1])
for message in (
    unpack_error(error).message,
    read_events([event])[0].about.detail["reason"],
    DiskHealth.unpack(disk).evidence.reason,
):
    print(message, message.code, message.values)
"""


def test_the_previous_release_reads_the_text_and_its_code(released_tree):
    message = with_code("It failed.", "example", n=1)
    about = HealthCondition(METADATA_FAILED, "ab", {"reason": message})
    stored = (
        pack_error("BackupFailed", message),
        HealthEvent(1, Transition.BEGUN, about).pack(),
        advance(DiskHealth(), DiskEvent.SMART_WARNED, 1, message).pack(),
    )
    command = [sys.executable, "-c", READER, repr(stored)]
    lines = subprocess.check_output(command, cwd=released_tree, text=True).splitlines()
    assert lines == ["It failed. example {'n': 1}"] * 3
