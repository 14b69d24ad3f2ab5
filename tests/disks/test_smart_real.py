"""A real node whose smartctl reports a failing disk."""

import json
import os

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.mounts import drives_holding
from tests.support.process import NodeProcess
from tests.support.waiting import until

pytestmark = pytest.mark.tier("slow")

PENDING = {"id": 197, "name": "Current_Pending_Sector", "raw": {"value": 8, "string": "8"}}
REPORT = {
    "model_name": "WD20EZRZ",
    "smart_status": {"passed": True},
    "ata_smart_attributes": {"table": [PENDING]},
}


def test_a_warning_is_reported_soon_after_the_start_and_can_be_acknowledged(tmp_path, monkeypatch):
    program = tmp_path / "smartctl"
    program.write_text(f"#!/bin/sh\necho '{json.dumps(REPORT)}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    (tmp_path / "node").mkdir()
    node = NodeProcess(tmp_path / "node")

    def read_disk():
        (report,) = node.asked("ListDisks?node=self")["success"].values()
        return report["disks"][0]["smart"] and report["disks"][0]

    node.start()
    try:
        node.lay_out()
        until(read_disk, 100, pause=0.5, log=node.log_tail)
        disk, listed = read_disk(), node.cli("disk", "list")
        if not drives_holding(LocalFiles(), str(tmp_path.resolve())):  # as in a container
            assert disk["state"] == "working" and "not read: no local disk" in listed
            return
        assert "failing (SMART: " in listed and "warning (WD20EZRZ, " in listed
        troubles = node.asked("ListClusterTroubles")["troubles"]
        assert "disk_failing" in [each["kind"] for each in troubles]
        node.cli("disk", "acknowledge", disk["path"])
        node.stop()
        node.start()
        until(read_disk, 100, pause=0.5, log=node.log_tail)
        assert read_disk()["state"] == "working"
    finally:
        node.kill()
