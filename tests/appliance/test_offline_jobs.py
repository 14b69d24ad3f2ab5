"""Tests the guards of a repair, and the job file that an earlier release may have left."""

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


async def test_a_requested_move_becomes_a_replacement_also_across_a_restart(box) -> None:
    request, box.outcome = leave_move(box, box.new, "requested"), "running"
    await box.repairs.start_requested()
    await box.run(lambda: box.reports)
    box.outcome = "finished"
    box.boot()
    await box.jobs.load()
    await box.repairs.start_requested()
    await box.run()
    await box.repairs.follow_move()
    assert box.paths() == (f"{box.new}/meta", [f"{box.new}/data"])
    assert not request.exists() and box.repairs.job is None


async def test_a_move_that_is_impossible_or_was_interrupted_is_reported(box, tmp_path) -> None:
    request = leave_move(box, tmp_path / "gone", "requested")
    await box.repairs.start_requested()
    assert "is not a folder" in box.repairs.job.failure and not request.exists()
    leave_move(box, box.new, "running")
    await box.repairs.start_requested()
    assert box.repairs.job.results == ["interrupted"] and not request.exists()
    assert box.jobs.job is None and not box.repairs.uses_files


async def test_no_repair_runs_while_a_disk_is_missing(box) -> None:
    (box.old / "data" / MARKER_NAME).unlink()
    box.repairs.start(job := OfflineJob("repair"))
    await box.repairs.running.wait()
    assert "unplugged" in job.failure and not list((box.old / "meta/metalog").iterdir())
