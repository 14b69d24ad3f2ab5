"""Tests that a move to another disk either completes or leaves the node as it was."""

from __future__ import annotations

import errno
import json
import random

import pytest

from garage_lite.appliance.main import ApplianceOptions, garage_toml
from garage_lite.appliance.offline_jobs import JobRunner
from garage_lite.appliance.settings import SettingsFile
from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags, write_secret
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.errors import GarageLiteError
from garage_lite.services.backup.host import Host
from garage_lite.web.console.state.machine import OfflineJob, SetupPlan

REQUEST_FILE = "offline-job.json"
PACK = random.Random(0).randbytes(5000) + bytes(3 << 20) + b"end" + bytes(8192)


def contents(root):
    files = (path for path in root.rglob("*") if path.is_file() and path.name != "lock")
    return {str(path.relative_to(root)): path.read_bytes() for path in files}


class Box:
    def __init__(self, root):
        self.old, self.new, self.config = root / 'é "old"', root / "new", root / "garage.toml"
        for path in (self.old / "meta/metalog", self.old / "data/packs", self.new):
            path.mkdir(parents=True)
        write_secret(f"{self.old}/meta/rpc_secret", "ab" * 32)
        (self.old / "data" / MARKER_NAME).write_text("marker")
        (self.old / "data/packs/1").write_bytes(PACK)
        plan = SetupPlan(str(self.old), 1, "home")
        self.config.write_text(garage_toml(plan, ApplianceOptions(str(root)), False))
        self.before, self.host, self.starts = contents(self.old), Host(), True
        self.host.files.free_bytes = lambda path: 1 << 40
        self.settings = SettingsFile(self.host.files, str(self.config), lambda: False)

    def runner(self):
        async def start_node():
            return self.starts

        return JobRunner(self.host, self.settings, start_node)

    async def move(self, cancel=False):
        await self.runner().request(OfflineJob("move", str(self.new)))
        runner = self.runner()
        await runner.start_requested()
        if cancel:
            runner.cancel()
        await runner.running.wait()
        assert not (self.config.parent / REQUEST_FILE).exists()
        return runner.job

    def loaded(self):
        return load(str(self.config), GlobalFlags())

    def check_unchanged(self):
        assert self.loaded().metadata_dir == f"{self.old}/meta"
        assert contents(self.old) == self.before and not list(self.new.iterdir())


@pytest.fixture
def box(tmp_path):
    return Box(tmp_path)


async def test_the_files_move_with_their_holes_and_added_disks_stay(box, tmp_path) -> None:
    (tmp_path / "added").mkdir()
    await box.settings.add_data_directory(str(tmp_path / "added"))
    (tmp_path / "added/data").mkdir()
    (tmp_path / "added/data" / MARKER_NAME).write_text("marker")
    (box.new / "moving/data").mkdir(parents=True)
    (box.new / "moving/data/left-by-a-power-cut").touch()
    assert (await box.move()).results == ["moved", "old_deleted"]
    assert contents(box.new) == box.before and not list(box.old.iterdir())
    assert (box.new / "data/packs/1").stat().st_blocks * 512 < len(PACK) // 2
    config = box.loaded()
    assert config.metadata_dir == f"{box.new}/meta" and config.rpc_secret is not None
    assert [each.path for each in config.data_dir] == [f"{box.new}/data", f"{tmp_path}/added/data"]


async def test_the_old_files_stay_if_the_node_does_not_start(box) -> None:
    box.starts = False
    assert (await box.move()).results == ["moved", "old_kept"]
    assert contents(box.old) == contents(box.new) == box.before


@pytest.mark.parametrize("name", ["data/packs/1", "new/meta", "garage.toml"])
async def test_a_disk_error_changes_nothing(box, name) -> None:
    def failing(call):
        def run(*arguments):
            if arguments[-1].endswith(name):
                raise OSError(errno.EIO, "Input/output error")
            return call(*arguments)

        return run

    files = box.host.files
    files.uncache, files.rename = failing(files.uncache), failing(files.rename)
    assert "Input/output error" in (await box.move()).failure
    box.check_unchanged()


async def test_a_disk_that_returns_other_bytes_is_noticed(box) -> None:
    def lose(path):
        with open(path, "r+b") as file:
            file.write(b"?")

    box.host.files.uncache = lose
    assert "its disk is faulty" in (await box.move()).failure
    box.check_unchanged()


async def test_a_small_disk_a_link_and_a_cancellation_change_nothing(box) -> None:
    assert (await box.move(cancel=True)).results == ["canceled"]
    box.host.files.free_bytes = lambda path: 1 << 30
    assert "too little free space" in (await box.move()).failure
    (box.old / "data/link").symlink_to(box.new)
    assert "symbolic link" in (await box.move()).failure
    box.check_unchanged()


async def test_unsuitable_destinations_are_refused_at_once(box, tmp_path) -> None:
    (box.new / "data").mkdir()
    for target, why in ((box.new, "holds"), (box.old / "meta", "is now"), (tmp_path / "x", "gone")):
        with pytest.raises(GarageLiteError, match=why):
            await box.runner().request(OfflineJob("move", str(target)))
    (box.new / "data").rmdir()
    box.config.write_text(f"admin_token_file = '{box.old}/meta/token'\n{box.config.read_text()}")
    with pytest.raises(GarageLiteError, match="can't edit"):
        await box.runner().request(OfflineJob("move", str(box.new)))
    assert not (tmp_path / REQUEST_FILE).exists()


async def test_an_interrupted_job_is_reported_and_not_repeated(box, tmp_path) -> None:
    saved = {"kind": "move", "target": str(box.new), "state": "running"}
    (tmp_path / REQUEST_FILE).write_text(json.dumps(saved))
    runner = box.runner()
    await runner.start_requested()
    assert runner.job.results == ["interrupted"] and not runner.uses_files
    assert not (tmp_path / REQUEST_FILE).exists()
    box.check_unchanged()


async def test_no_repair_runs_while_a_disk_is_missing(box) -> None:
    (box.old / "data" / MARKER_NAME).unlink()
    runner = box.runner()
    runner.start(job := OfflineJob("repair"))
    await runner.running.wait()
    assert "unplugged" in job.failure and not list((box.old / "meta/metalog").iterdir())
