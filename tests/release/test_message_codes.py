"""The previous release reads the messages in the formats that are not in records.py."""

import os
import subprocess
import sys

from garage_lite.core.health import losses
from garage_lite.core.health.conditions import METADATA_FAILED
from garage_lite.core.health.disks import DiskEvent, DiskHealth, advance
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.message import said, with_code
from garage_lite.core.wire.mux import pack_error
from garage_lite.services.backup.repository import root
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.retention import Retention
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
TEMPLATE_READER = """
import ast, sys
from garage_lite.core.health.events import read_events
from garage_lite.core.health.losses import decode_copy
from garage_lite.core.wire.mux import unpack_error
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.root import open_root, parse_root

error, event, loss, root = ast.literal_eval(sys.stdin.read())
print(unpack_error(error).message)
print(*read_events([event])[0].about.detail.values())
print(*decode_copy(loss)[1][0].details)
print(*open_root(parse_root(root), Keys()).generations[0].problems)
"""


def test_the_previous_release_reads_a_text_that_has_a_template(released_tree):
    """After a failed update, it must still open a loss record and an incomplete backup."""
    message = said(t"{'nas'} does not respond.")
    about = HealthCondition(METADATA_FAILED, "ab", {"reason": message})
    summary = root.Summary(5, "attic", "0.7.0", 1, 2, 3, 4)
    generation = root.Generation(summary, [], 6, 7, problems=[message])
    backup = root.Root("id", 3, root.Owner("node", "store"), Retention(), (generation,))
    stored = (
        pack_error("BackupFailed", message),
        HealthEvent(1, Transition.BEGUN, about).pack(),
        losses.encode_copy(1, [losses.Loss(losses.LossKind.ROWS_LOST, 1, (message,))]),
        root.encode_root(backup, Keys(), os.urandom),
    )
    command = [sys.executable, "-c", TEMPLATE_READER]
    output = subprocess.check_output(command, input=repr(stored), cwd=released_tree, text=True)
    assert output.splitlines() == ["nas does not respond."] * 4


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
