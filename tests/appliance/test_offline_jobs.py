"""Tests the guards of a repair, and a stored request for a move."""

from __future__ import annotations

import json

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.web.console.state.machine import OfflineJob
from tests.appliance.failing_box import Box


@pytest.fixture
def box(tmp_path, monkeypatch):
    monkeypatch.setattr("garage_lite.appliance.disk_job.POLL_SECONDS", 0.001)
    return Box(tmp_path)


def leave_move(box, target, state):
    path = box.config.with_name("offline-job.json")
    path.write_text(json.dumps({"kind": "move", "target": str(target), "state": state}))
    return path


@pytest.mark.parametrize("state", ["requested", "running"])
async def test_a_stored_move_is_reported_once_as_not_done(box, state) -> None:
    request, before = leave_move(box, box.new, state), box.paths()
    await box.repairs.start_requested()
    assert (box.repairs.job.kind, box.repairs.job.results) == ("move", ["interrupted"])
    assert box.jobs.job is None and not box.repairs.uses_files and box.paths() == before
    assert not request.exists()


async def test_a_move_that_a_disk_job_took_over_is_left_to_it(box) -> None:
    request = leave_move(box, box.new, "requested")
    await box.jobs.request(await box.jobs.plan("", str(box.new)), force=True)
    box.boot()
    await box.jobs.load()
    await box.repairs.start_requested()
    await box.run()
    assert box.paths() == (f"{box.new}/meta", [f"{box.new}/data"])
    assert not request.exists() and box.repairs.job is None


async def test_no_repair_runs_while_a_disk_is_missing(box) -> None:
    (box.old / "data" / MARKER_NAME).unlink()
    box.repairs.start(job := OfflineJob("repair"))
    await box.repairs.running.wait()
    assert "unplugged" in job.failure and not list((box.old / "meta/metalog").iterdir())
