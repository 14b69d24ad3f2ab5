"""Tests that replacing or removing a disk completes, or leaves a node that can start."""

from __future__ import annotations

import asyncio
import os

import pytest

from garage_lite.appliance.config_edit import with_setting
from garage_lite.appliance.data_locations import describe_location
from garage_lite.config.secret_files import write_secret
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.losses import read_losses
from garage_lite.core.disk.moved_metadata import MOVED_NAME, UNFINISHED_NAME
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.losses import LossKind
from garage_lite.server.volumes import require_metadata
from garage_lite.web.console.state.disk_job import DiskStep
from garage_lite.web.server_messages import translate_message
from tests.appliance.failing_box import Box, contents, fail


@pytest.fixture
def box(tmp_path, monkeypatch):
    monkeypatch.setattr("garage_lite.appliance.disk_job.POLL_SECONDS", 0.001)
    monkeypatch.setattr("garage_lite.appliance.metadata_copy.pause", bool)
    return Box(tmp_path)


def check_replaced(box):
    assert box.jobs.job.state == "finished", box.jobs.job.failure
    assert box.paths() == (f"{box.new}/meta", [f"{box.new}/data"])
    assert (box.new / "meta/https/settings.json").read_text() == "{}"
    assert box.loaded().rpc_secret == b"\xab" * 32
    require_metadata(box.files, box.loaded())


def check_unchanged(box, before):
    assert box.starts[-1] == box.paths() == (f"{box.old}/meta", [f"{box.old}/data"])
    assert contents(box.old) == before and not contents(box.new)


async def test_the_old_disk_keeps_its_data_and_no_node_starts_on_it(box) -> None:
    before, old_config = contents(box.old), box.loaded()
    await box.replace()
    check_replaced(box)
    assert box.starts == [(f"{box.new}/meta", [f"{box.old}/data", f"{box.new}/data"])]
    assert box.released == [str(box.old.parent)]
    assert contents(box.old) == before | {f"meta/{MOVED_NAME}": f"{box.new}/meta\n".encode()}
    with pytest.raises(GarageLiteError, match="out of date"):
        require_metadata(box.files, old_config)
    assert describe_location(box.files, str(box.old)).problem == "replaced"


async def test_a_read_only_disk_is_marked_when_it_is_offered_again(box) -> None:
    box.old_disk.is_read_only = True
    await box.replace()
    check_replaced(box)
    box.old_disk.recover()
    box.boot()
    await box.jobs.load()
    await box.jobs.mark_old_metadata(str(box.old))
    assert (box.old / "meta" / MOVED_NAME).exists() and not box.jobs.job.unmarked


async def test_other_files_on_the_disk_move_and_a_backup_keeps_it_mounted(box) -> None:
    (snapshots := box.old.parent / "snapshots/first").mkdir(parents=True)
    (snapshots / "manifest").write_text("rows")
    write_secret(f"{box.old.parent}/token", "secret")
    text = with_setting(box.config.read_text(), "", "metadata_snapshots_dir", str(snapshots.parent))
    box.config.write_text(with_setting(text, "admin", "admin_token_file", f"{box.old}/../token"))
    box.backups = [f"{box.old.parent}/backup", "/elsewhere"]
    job = await box.replace()
    check_replaced(box)
    assert "old" not in box.config.read_text() and box.loaded().admin.admin_token == "secret"
    assert box.files.names(f"{box.loaded().metadata_snapshots_dir}/first") == ["manifest"]
    assert job.backups == box.backups[:1] and box.released == [""]


async def test_an_added_disk_is_removed_without_a_restart(box) -> None:
    added = await box.add_disk("added")
    await box.jobs.request(await box.jobs.plan(f"{box.root}/added/"))
    await box.run()
    assert box.paths() == (f"{box.old}/meta", [f"{box.old}/data"]) and not box.starts
    assert list(box.reports) == [str(added)] and box.released == [f"{box.root}/added"]


async def test_the_first_disk_leaves_its_metadata_to_a_disk_that_is_there(box) -> None:
    missing, added = await box.add_disk("missing"), await box.add_disk("added")
    (missing / MARKER_NAME).unlink()
    await box.jobs.request(await box.jobs.plan(f"{box.old}/meta"))
    await box.run()
    assert box.paths() == (f"{added.parent}/meta", [str(missing), str(added)])


class PowerCut(BaseException):
    pass


@pytest.mark.parametrize(
    "name", [UNFINISHED_NAME, "settings.json", MOVED_NAME, "garage.toml.draft", "garage.toml.new"]
)
@pytest.mark.tier("medium")
async def test_the_job_continues_after_a_power_cut_in_its_first_step(box, name) -> None:
    opens, job = box.files.open, await box.jobs.request(await box.jobs.plan("", str(box.new)))

    def cut(path, mode):
        if name in path and mode.name == "CREATE":
            raise PowerCut
        return opens(path, mode)

    box.files.open = cut
    with pytest.raises(PowerCut):
        await box.jobs._prepare(job)
    box.files.open = opens
    box.boot()
    await box.jobs.load()
    assert box.jobs.uses_files
    await box.run()
    check_replaced(box)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("step", list(DiskStep))
async def test_a_step_that_was_done_but_not_recorded_copies_nothing_again(box, step) -> None:
    box.outcome = "running"
    await box.jobs.request(await box.jobs.plan("", str(box.new)))
    job = await box.run(lambda: box.reports)
    (box.new / "meta/metalog/newer").write_text("rows")
    job.step, box.outcome = step, "finished"
    await box.jobs._save(job)
    box.boot()
    await box.jobs.load()
    await box.run()
    check_replaced(box)
    assert (box.new / "meta/metalog/newer").exists()


async def test_the_job_waits_for_disks_that_are_mounted_late_and_for_the_node(box) -> None:
    job = await box.jobs.request(await box.jobs.plan("", str(box.new)))
    box.new_disk.is_gone, box.can_start = True, False
    await box.run(lambda: job.awaited)
    assert not box.new_disk.stray_writes
    box.new_disk.recover()
    box.boot()
    await box.jobs.load()
    job = await box.run(lambda: box.jobs.job.step is DiskStep.EMPTY)
    assert job.is_running and not box.reports
    box.is_up = True
    await box.run()
    check_replaced(box)


@pytest.mark.parametrize("fault", ["full", "dead", "other bytes", "card", "cancel"])
async def test_a_failed_or_canceled_copy_changes_nothing(box, fault) -> None:
    before = contents(box.old)
    await box.jobs.request(await box.jobs.plan("", str(box.new)))
    if fault == "full":
        box.new_disk.is_full = True
    elif fault == "dead":  # Its directories are in the kernel's cache.
        box.old_disk.is_bad = lambda *_: True
    elif fault == "other bytes":
        box.files.uncache = lambda path: os.truncate(path, 1)
    elif fault == "card":
        box.settings.replace = fail
    else:
        await box.jobs.cancel()
    job = await box.run(lambda: box.starts)
    why = {"full": "too little", "dead": "stopped answering", "other bytes": "faulty"}
    assert job.state == ("canceled" if fault == "cancel" else "failed")
    assert why.get(fault, "") in job.failure
    check_unchanged(box, before)
    box.boot()
    await box.jobs.load()
    assert (translate_message("fr", box.jobs.job.failure) != job.failure) or fault not in why


async def test_a_job_that_is_canceled_later_leaves_both_disks_in_use(box) -> None:
    box.outcome = "running"
    await box.jobs.request(await box.jobs.plan("", str(box.new)))
    await box.run(lambda: box.jobs.job.is_emptying)
    with pytest.raises(GarageLiteError, match="is running"):
        await box.jobs.request(box.jobs.job.plan)
    box.is_up = False
    await box.jobs.cancel()
    asyncio.get_running_loop().call_later(0.01, setattr, box, "is_up", True)
    assert (await box.run()).state == "canceled" and not box.released
    assert set(box.reports.values()) == {"canceled"}
    assert box.paths() == (f"{box.new}/meta", [f"{box.old}/data", f"{box.new}/data"])
    box.outcome = "finished"
    await box.jobs.request(await box.jobs.plan(str(box.old), str(box.new)))
    await box.run()
    check_replaced(box)


async def test_the_current_metadata_is_never_overwritten_by_the_old(box) -> None:
    text = box.config.read_text()
    await box.replace()
    box.config.write_text(text)
    with pytest.raises(GarageLiteError, match="out of date"):
        await box.replace()


async def test_unreadable_metadata_changes_nothing_until_the_loss_is_accepted(box) -> None:
    before, path = contents(box.old), f"{box.old}/meta/https/settings.json"
    box.old_disk.bad_bytes.add((path, 0))
    await box.jobs.request(await box.jobs.plan("", str(box.new)))
    job = await box.run(lambda: box.starts)
    assert job.needs_consent and path in job.failure
    check_unchanged(box, before)
    await box.jobs.request(job.plan, accepts_loss=True)
    job = await box.run()
    assert job.state == "finished" and job.lost == [path]


@pytest.mark.parametrize("is_canceled", [False, True])
async def test_the_owner_goes_back_when_the_new_disk_is_lost(box, is_canceled) -> None:
    before, box.outcome = box.loaded(), "running"
    await box.jobs.request(await box.jobs.plan("", str(box.new)))
    await box.run(lambda: box.jobs.job.is_emptying)
    with pytest.raises(GarageLiteError, match="runs on the new disk"):
        await box.jobs.go_back()
    box.new_disk.is_gone = box.old_disk.is_gone = True
    box.is_up = box.can_start = False
    box.boot()
    await box.jobs.load()
    if is_canceled:
        await box.jobs.cancel()
    async with box.jobs.running():
        with pytest.raises(GarageLiteError, match="Connect and mount"):
            await box.jobs.go_back()
        box.old_disk.is_gone, box.can_start = False, True
        await box.jobs.go_back()
    assert box.loaded() == before and box.starts[-1] == box.paths() and not box.released
    require_metadata(box.files, before)
    (loss,) = read_losses(box.files, before.metadata_dir)
    assert loss.kind is LossKind.OLDER_METADATA and not loss.is_final  # Peers may restore it.
    assert box.jobs.job.has_gone_back and not box.jobs.job.can_go_back
    box.new_disk.recover()
    await box.jobs.mark_old_metadata(str(box.new))
    assert (box.new / "meta" / MOVED_NAME).exists()


def test_a_list_of_several_lines_is_replaced() -> None:
    text = 'data_dir = [ # ]\n  { path = "/a]", capacity = "1T" }, # it\'s\n]\nblock_size = 1\n'
    assert with_setting(text, "", "data_dir", "/b") == 'data_dir = "/b"\nblock_size = 1\n'
