"""The order in which test processes get the lock on the addresses of this machine."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.support import host_network
from tests.support.tiers import ROOT
from tests.support.waiting import until

OTHER_TEST = """
import pathlib, sys
from tests.support import host_network
host_network._LOCK = pathlib.Path(sys.argv[1])
with getattr(host_network, sys.argv[2])(), open(sys.argv[1] + ".order", "a") as order:
    print(sys.argv[2], file=order)
"""


def has_ended_or_waits(process):
    locks = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
    return process.poll() is not None or any({"->", str(process.pid)} <= {*one} for one in locks)


def test_only_a_process_with_an_open_page_overtakes_a_change(tmp_path, monkeypatch):
    monkeypatch.setattr(host_network, "_LOCK", tmp_path / "lock")
    order = ["changing_addresses", "stable_addresses"]
    with ExitStack() as processes, host_network.stable_addresses():
        for name in order:
            command = [sys.executable, "-c", OTHER_TEST, tmp_path / "lock", name]
            other = processes.enter_context(subprocess.Popen(command, cwd=ROOT))
            until(lambda other=other: has_ended_or_waits(other))
        with host_network.stable_addresses():
            assert not (tmp_path / "lock.order").exists()
    assert (tmp_path / "lock.order").read_text().split() == order
